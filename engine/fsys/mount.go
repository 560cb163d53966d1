package fsys

import (
	"os"
	"strings"
)

// IsMountPoint tells whether something is mounted on dir, or on the target of a link at dir. Such a
// directory cannot be renamed. The result is false if dir cannot be read.
func IsMountPoint(fs FS, dir string) bool {
	dir, err := RealPath(fs, dir)
	if err != nil {
		return false
	}
	own, err := fs.Stat(dir)
	if err != nil {
		return false
	}
	// Only the kernel's list shows a bind mount, which can have the device of its parent.
	if _, isOnDisk := inode(own); isOnDisk {
		if table, err := os.ReadFile("/proc/self/mountinfo"); err == nil {
			abs, err := Abs(dir)
			return err == nil && listsMountPoint(string(table), abs)
		}
	}
	parent, err := fs.Stat(fs.PathDir(dir))
	return err == nil && parent.DeviceID() != own.DeviceID()
}

// listsMountPoint searches a table in the format of proc_pid_mountinfo(5). The fifth field of a
// line is the mount point, with octal escapes.
func listsMountPoint(table, dir string) bool {
	escaped := strings.NewReplacer(" ", `\040`, "\t", `\011`, "\n", `\012`, `\`, `\134`).
		Replace(dir)
	for line := range strings.Lines(table) {
		if fields := strings.Split(line, " "); len(fields) > 4 && fields[4] == escaped {
			return true
		}
	}
	return false
}
