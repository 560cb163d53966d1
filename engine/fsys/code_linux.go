package fsys

import (
	"fmt"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// ReleaseCode unmaps the pages of the executable that the process has touched so far. The
// initialisers of libraries touch much that no command needs. A page that is needed again comes
// back from the page cache.
func ReleaseCode() {
	smaps, err := os.ReadFile("/proc/self/smaps")
	if err != nil {
		return
	}
	var start, end uintptr
	readOnlyFile := false // the mapping from start to end shows a file, and is not writable
	for line := range strings.Lines(string(smaps)) {
		switch f := strings.Fields(line); {
		case len(f) >= 5 && strings.Contains(f[0], "-"): // the first line of a mapping
			addresses, permissions, inode := f[0], f[1], f[4]
			_, err := fmt.Sscanf(addresses, "%x-%x", &start, &end)
			readOnlyFile = err == nil && !strings.Contains(permissions, "w") && inode != "0"
		case readOnlyFile && len(f) > 1 && f[0] == "Anonymous:" && f[1] == "0":
			// Without anonymous pages (relocations, breakpoints), the mapping equals its file.
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_DONTNEED)
		}
	}
}
