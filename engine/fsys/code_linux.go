package fsys

import (
	"bufio"
	"bytes"
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// ReleaseCode unmaps the pages of the executable that the process has touched so far. The
// initialisers of libraries touch much that no command needs. A page that is needed again comes
// back from the page cache.
func ReleaseCode() {
	smaps, err := os.Open("/proc/self/smaps")
	if err != nil {
		return
	}
	defer smaps.Close()
	var start, end uintptr
	readOnlyFile := false // the mapping from start to end shows a file, and is not writable
	// The file can have 30,000 lines. To split each would make megabytes of garbage.
	for lines := bufio.NewScanner(smaps); lines.Scan(); {
		name, value, _ := bytes.Cut(lines.Bytes(), []byte(" "))
		switch {
		case bytes.Contains(name, []byte("-")): // the first line of a mapping
			var permissions, offset, device, inode string
			_, err := fmt.Sscanf(lines.Text(), "%x-%x %s %s %s %s", &start, &end, &permissions,
				&offset, &device, &inode)
			readOnlyFile = err == nil && !strings.Contains(permissions, "w") && inode != "0"
		case readOnlyFile && string(name) == "Anonymous:" &&
			bytes.HasSuffix(value, []byte(" 0 kB")):
			// Without anonymous pages (relocations, breakpoints), the mapping equals its file.
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_DONTNEED)
		}
	}
}
