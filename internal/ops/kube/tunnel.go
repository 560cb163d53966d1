package kube

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os/exec"
	"regexp"
	"sync"
	"syscall"
)

// tunnels lets the control host connect to a port of a pod, such as the API of PD. It keeps one
// kubectl port-forward process, and replaces it when another pod is wanted.
type tunnels struct {
	mu sync.Mutex
	// The tunnel leads to pod, and listens at address. stop ends it; nil: none runs.
	pod, address string
	stop         func()
}

// dial connects to a port of a pod. kubectl ends if that pod restarts, or does not listen yet. The
// next call then starts it again.
func (t *tunnels) dial(ctx context.Context, k kubectl, pod, port string) (net.Conn, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var dialer net.Dialer
	if t.stop != nil && t.pod == pod {
		if conn, err := dialer.DialContext(ctx, "tcp", t.address); err == nil {
			return conn, nil
		}
	}
	if err := t.start(ctx, k, pod, port); err != nil {
		return nil, err
	}
	return dialer.DialContext(ctx, "tcp", t.address)
}

// watchdog is a shell script that runs kubectl until the script's standard input closes. That input
// is a pipe from this program, so kubectl ends even if this program is killed.
//
//	"$@" &          start kubectl in the background
//	exec >&- 2>&-   close the shell's own output, so that the reader sees EOF if kubectl exits
//	read -r _       wait until standard input closes
//	kill -TERM -$$  end the process group: the shell and kubectl
const watchdog = `"$@" & exec >&- 2>&-; read -r _; kill -TERM -$$`

// forwarding matches the line in which kubectl names the local port that it has chosen.
var forwarding = regexp.MustCompile(`^Forwarding from (127\.0\.0\.1:\d+) `)

// start replaces the running port-forward with one to a port of pod, and waits until it listens.
func (t *tunnels) start(ctx context.Context, k kubectl, pod, port string) error {
	if t.stop != nil {
		t.stop()
	}
	cmd := exec.Command("/bin/sh", append([]string{"-c", watchdog, "sh"},
		k.commandLine("port-forward", "--address=127.0.0.1", "pod/"+pod, ":"+port)...)...)
	// Its own process group keeps Ctrl-C from ending kubectl. After Ctrl-C, resume still has to ask
	// PD for the settings that it has changed.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	input, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	cmd.Stderr = cmd.Stdout
	if err := cmd.Start(); err != nil {
		return err
	}
	t.pod = "" // until kubectl listens
	t.stop = sync.OnceFunc(func() {
		input.Close()
		_ = cmd.Wait() // it ends by a signal
	})
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	// If ctx ends while start waits, stop kubectl, which ends the loop below. The deferred call
	// removes this hook, so that a working tunnel outlives ctx.
	defer context.AfterFunc(ctx, t.stop)()
	said := "no answer"
	for lines := bufio.NewScanner(output); lines.Scan(); {
		said = lines.Text()
		if found := forwarding.FindStringSubmatch(said); found != nil {
			t.pod, t.address = pod, found[1]
			// kubectl prints a line for each connection, and would block on a full pipe.
			go func() { _, _ = io.Copy(io.Discard, output) }()
			return nil
		}
	}
	return errors.New("kubectl port-forward: " + said)
}

func (t *tunnels) close() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.stop != nil {
		t.stop()
	}
}
