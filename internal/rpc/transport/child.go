package transport

import (
	"bufio"
	"cmp"
	"errors"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"
)

// child is a process whose pipes lead to a shell: ssh on the control host, or sh on the host of a
// store. startChild sets all fields. The Reader reads from out.
type child struct {
	*bufio.Reader
	cmd *exec.Cmd
	// in and out are our ends of the pipes to its standard input and output.
	in, out *os.File
	// ended is closed when the process has exited.
	ended  chan struct{}
	stderr lastLines
}

// startChild starts sh, and connects pipes to it. rsh is the command that reaches the host, such as
// "ssh host1"; with "", sh runs on this machine.
//
// The remote command is the single word sh, which needs no quoting. So it works with any login
// shell, and with an rsh that uses none.
func startChild(rsh string) (*child, error) {
	// Ctrl-C and a hangup reach all processes of the terminal. The trap makes rsh ignore them,
	// because the far end still has to say in which state it leaves the store.
	ignored := "INT HUP"
	if rsh == "" { // the far end itself would inherit the trap
		ignored = "INT"
	}
	c := &child{cmd: exec.Command("/bin/sh", "-c", "trap '' "+ignored+"; exec "+rsh+" sh"),
		ended: make(chan struct{})}
	stdin, in, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer stdin.Close()
	out, stdout, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, in.Close())
	}
	defer stdout.Close()
	c.in, c.out, c.Reader = in, out, bufio.NewReader(out)
	c.cmd.Stdin, c.cmd.Stdout, c.cmd.Stderr = stdin, stdout, &c.stderr
	c.cmd.WaitDelay = 100 * time.Millisecond // a ControlMaster of ssh keeps stderr open
	if err := c.cmd.Start(); err != nil {
		return nil, errors.Join(err, in.Close(), out.Close())
	}
	go func() {
		_ = c.cmd.Wait() // lastWords reads the status
		close(c.ended)
	}()
	return c, nil
}

func (c *child) Write(p []byte) (int, error) { return c.in.Write(p) }

// Close ends the child. It may be called more than once.
func (c *child) Close() error {
	c.in.Close()
	c.out.Close()
	select {
	case <-c.ended:
	case <-time.After(500 * time.Millisecond):
		_ = c.cmd.Process.Kill() // it may have ended just now
		<-c.ended
	}
	return nil
}

// lastWords ends the child, and returns the end of its standard error, or else its exit status.
func (c *child) lastWords() string {
	c.Close()
	if c.cmd.ProcessState.ExitCode() <= 0 { // success, or ended by a signal, perhaps from Close
		return c.stderr.String()
	}
	return cmp.Or(c.stderr.String(), c.cmd.ProcessState.String())
}

// lastLines is a writer that keeps the end of a process's output, for an error message.
type lastLines struct {
	mu sync.Mutex
	// text has the last 64 KiB that were written.
	text []byte
}

func (t *lastLines) Write(p []byte) (int, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.text = append(t.text, p...)
	t.text = t.text[max(0, len(t.text)-64<<10):]
	return len(p), nil
}

// String returns the last three lines as one. If a Go program has crashed, it returns the line with
// the cause instead, because the last lines are only the end of a stack trace.
func (t *lastLines) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	lines := strings.FieldsFunc(string(t.text), func(r rune) bool { return r < ' ' })
	for _, l := range lines {
		if strings.HasPrefix(l, "panic: ") || strings.HasPrefix(l, "fatal error: ") {
			return l
		}
	}
	// These lines of ssh, behind a jump host and for a new host key, would hide the cause.
	lines = slices.DeleteFunc(lines, func(l string) bool {
		return l == "stdio forwarding failed" || strings.HasPrefix(l, "Warning: Permanently added ")
	})
	return strings.Join(lines[max(0, len(lines)-3):], "; ")
}
