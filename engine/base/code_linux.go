package base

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
	ofFile := false
	for line := range strings.Lines(string(smaps)) {
		switch f := strings.Fields(line); {
		case len(f) >= 5 && strings.Contains(f[0], "-"): // range, mode, offset, device, inode
			_, err := fmt.Sscanf(f[0], "%x-%x", &start, &end)
			ofFile = err == nil && !strings.Contains(f[1], "w") && f[4] != "0"
		case ofFile && len(f) > 1 && f[0] == "Anonymous:" && f[1] == "0":
			// A mapping with anonymous pages differs from its file, by relocations or breakpoints.
			_, _, _ = unix.Syscall(unix.SYS_MADVISE, start, end-start, unix.MADV_DONTNEED)
		}
	}
}
