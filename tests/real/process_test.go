package real

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"sync/atomic"
	"syscall"
)

// process is a program that the suite has started.
type process struct {
	name  string
	cmd   *exec.Cmd
	log   string
	ended chan struct{}
	// mayEnd: its end is no fault.
	mayEnd bool
}

// spawn starts a program in the cluster's folder. Linux kills it if the suite ends in any way.
func (c *cluster) spawn(name, program string, args ...string) *process {
	p := &process{name: name, cmd: exec.Command(program, args...),
		log: filepath.Join(c.dir, name+".out"), ended: make(chan struct{})}
	out, err := os.OpenFile(p.log, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	check(c.T, err)
	defer out.Close()
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr = c.dir, out, out
	// TiKV locks its address in this folder, whatever its network namespace is.
	p.cmd.Env = append(append(os.Environ(), "TMPDIR="+c.dir), c.env...)
	// In the session of the suite, a frozen store would bring SIGHUP on all when a shell ends.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setsid: true}
	if c.group != 0 {
		p.cmd.SysProcAttr.Credential = &syscall.Credential{Gid: c.group}
	}
	started := make(chan error)
	go func() {
		runtime.LockOSThread() // Pdeathsig follows the thread
		err := p.cmd.Start()
		started <- err
		if err == nil {
			_ = p.cmd.Wait()
			close(p.ended)
		}
	}()
	check(c.T, <-started)
	c.processes = append(c.processes, p)
	return p
}

func (p *process) runs() bool {
	select {
	case <-p.ended:
		return false
	default:
		return true
	}
}

func (p *process) signal(s syscall.Signal) { _ = p.cmd.Process.Signal(s) }

// kill ends all processes at the same moment.
func kill(all ...*process) {
	for _, p := range all {
		p.mayEnd = true
		p.signal(syscall.SIGKILL)
	}
	for _, p := range all {
		<-p.ended
	}
}

func (p *process) output() string {
	b, _ := os.ReadFile(p.log)
	return string(b)
}

var fatal = regexp.MustCompile(`(\[FATAL\]|\[PANIC\]|panic:).{0,400}`)

// lastWords returns the message with which a server has ended.
func (p *process) lastWords() string {
	out := p.output()
	if all := fatal.FindAllString(out, -1); all != nil {
		return all[len(all)-1]
	}
	return out[max(0, len(out)-600):]
}

var portsTaken atomic.Int32

// freeAddress returns an address on loopback that nothing uses. Its port is below those of outgoing
// connections, so that it is still free when a server restarts.
func freeAddress() string {
	for {
		address := fmt.Sprint("127.0.0.1:", 21000+portsTaken.Add(1)%10000)
		if l, err := net.Listen("tcp", address); err == nil {
			l.Close()
			return address
		}
	}
}
