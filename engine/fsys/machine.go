package fsys

import (
	"os"
	"sync"
)

// Machine identifies the running kernel, within which device numbers are unique. The host name is
// only the second choice: containers of one machine have different ones, and many machines are
// called localhost.
var Machine = sync.OnceValue(func() string {
	if id, err := os.ReadFile("/proc/sys/kernel/random/boot_id"); err == nil {
		return string(id)
	}
	name, _ := os.Hostname()
	return name
})
