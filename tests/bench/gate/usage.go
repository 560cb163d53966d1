package gate

import (
	"fmt"
	"os"
	"os/exec"
	"runtime/debug"
	"syscall"
)

// Usage is what a process has cost, apart from time. Only Linux tells it.
type Usage struct {
	// Read and Written are bytes, and Reads is the number of calls. They include pipes.
	Read, Written, Reads int64
	Memory               int64 // bytes, at the peak
}

// Meter measures one child. No other child may end meanwhile.
type Meter struct{ before Usage }

// StartMeter must be called directly before the child starts.
func StartMeter() (Meter, error) {
	if err := ForgetPeak(); err != nil {
		return Meter{}, err
	}
	before, err := transferred()
	return Meter{before}, err
}

// Read returns the usage of the child, which has ended.
func (m Meter) Read(child *exec.Cmd) (Usage, error) {
	now, err := transferred()
	return Usage{Read: now.Read - m.before.Read, Written: now.Written - m.before.Written,
		Reads:  now.Reads - m.before.Reads,
		Memory: child.ProcessState.SysUsage().(*syscall.Rusage).Maxrss << 10}, err
}

// ForgetPeak lowers the peak of memory of this process to what it needs now. A child reports at
// least the peak of its parent, so its figure would depend on all that has run before.
func ForgetPeak() error {
	debug.FreeOSMemory()
	const resetPeak = "5" // see proc_pid_clear_refs(5)
	return os.WriteFile("/proc/self/clear_refs", []byte(resetPeak), 0)
}

// transferred returns the traffic of this process and its ended children.
func transferred() (u Usage, err error) {
	text, err := os.ReadFile("/proc/self/io")
	if err == nil {
		_, err = fmt.Sscanf(string(text), "rchar: %d\nwchar: %d\nsyscr: %d", &u.Read, &u.Written,
			&u.Reads)
	}
	return u, err
}
