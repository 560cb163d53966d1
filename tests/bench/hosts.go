package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// This file runs a command whose directories are each on a host of their own, and measures each
// host. A script stands in for ssh, so all hosts are processes of this machine.

// controlHost is the name of the host on which the operator types.
const controlHost = "control"

// sshScript starts serveLogin as an orphan, so that Linux does not add its costs to those of the
// control host. cat ends with the login.
const sshScript = `#!/bin/sh
exec 3<&0 4>&1
("$BENCH_SELF" -host "$1" "$HOME/costs" 5>&1 <&3 >&4 3<&- 4>&- &) | cat 3<&- 4>&-
`

// cost is what one host has spent on a command.
type cost struct {
	Host string
	CPU  float64 // seconds
	RSS  int64   // bytes, the peak of the largest process
	// Read and Written count all system calls, also those on pipes. FromDisk are the bytes that the
	// page cache lacked, and those that Linux has read ahead.
	Read, Written, FromDisk int64
	// OldRead is the part of Read that is from the SSTs of the old rows; see terminal.oldDB.
	OldRead int64
}

func (c cost) usage() gate.Usage {
	return gate.Usage{Read: c.Read, Written: c.Written, Memory: c.RSS}
}

// costOf adds the traffic of a process and its ended children to their usage.
func costOf(host, pid string, use *unix.Rusage) (cost, error) {
	c := cost{Host: host, CPU: float64(use.Utime.Nano()+use.Stime.Nano()) / 1e9,
		RSS: use.Maxrss << 10}
	text, err := os.ReadFile("/proc/" + pid + "/io")
	if err == nil {
		_, err = fmt.Sscanf(string(text),
			"rchar: %d\nwchar: %d\nsyscr: %d\nsyscw: %d\nread_bytes: %d",
			&c.Read, &c.Written, new(int64), new(int64), &c.FromDisk)
	}
	return c, err
}

// adoptOrphans makes this process the parent of all its descendants that lose theirs.
func adoptOrphans() error {
	return os.NewSyscallError("prctl", unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0))
}

func awaitChildren() {
	for {
		if _, err := unix.Wait4(-1, nil, 0, nil); err != nil && err != unix.EINTR {
			return
		}
	}
}

// serveLogin runs the shell of one login, and appends its cost to a file.
func serveLogin(host, file string) error {
	shell, oldDB := exec.Command("sh"), os.Getenv(oldDBVariable)
	trace := fmt.Sprintf("%s-%d", file, os.Getpid())
	if oldDB != "" {
		shell = exec.Command("strace", "-ff", "--seccomp-bpf", "-y", "-s0", "-o", trace,
			"-e", "trace=read,pread64,readv,preadv,preadv2", "sh")
	}
	shell.Stdin, shell.Stdout, shell.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := errors.Join(adoptOrphans(), shell.Start()); err != nil {
		return err
	}
	awaitChildren()
	var use unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_CHILDREN, &use); err != nil {
		return err
	}
	c, err := costOf(host, "self", &use)
	if err != nil {
		return err
	}
	if oldDB != "" {
		if c.OldRead, err = sumOldReads(trace, oldDB); err != nil {
			return err
		}
	}
	f, err := os.OpenFile(file, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(c), f.Close())
}

const oldDBVariable = "BENCH_OLD_DB"

// readOfSST matches a line of strace. It yields the name of the file, and the bytes.
var readOfSST = regexp.MustCompile(`(?m)^\w+\(\d+<[^>]*/(\d+\.sst)[^/>]*>.* = (\d+)$`)

// sumOldReads adds up the reads of files with the name of an SST in oldDB. trace begins the names
// of strace's files.
func sumOldReads(trace, oldDB string) (sum int64, _ error) {
	files, err := filepath.Glob(trace + ".*")
	if err != nil {
		return 0, err
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err := errors.Join(err, os.Remove(file)); err != nil {
			return 0, err
		}
		for _, m := range readOfSST.FindAllStringSubmatch(string(text), -1) {
			if _, err := os.Stat(filepath.Join(oldDB, m[1])); err == nil {
				n, _ := strconv.ParseInt(m[2], 10, 64) // the expression has only digits
				sum += n
			}
		}
	}
	return sum, nil
}

// typed is a command that has run.
type typed struct {
	args    []string
	screen  string
	status  int
	seconds float64
	costs   []cost // the control host first
}

// terminal is where the operator types. home is the folder with the cluster.
type terminal struct {
	program, self, home string
	// If oldDB is set, strace counts the reads of the SSTs that this database has, too. All other
	// costs then include those of strace.
	oldDB string
}

// run runs a command with a cold cache. It shows each line of the output to watch.
func (t terminal) run(args []string, watch func(line string)) (typed, error) {
	ssh, costs := filepath.Join(t.home, "login"), filepath.Join(t.home, "costs")
	if err := errors.Join(os.WriteFile(ssh, []byte(sshScript), 0o755),
		os.WriteFile(costs, nil, 0o644), adoptOrphans(), evict(t.home),
		gate.ForgetPeak()); err != nil {
		return typed{}, err
	}
	cmd := exec.Command(t.program, args...)
	cmd.Dir = t.home
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + t.home, "BENCH_SELF=" + t.self,
		"TIKV_REPAIR_RSH=" + ssh, "TIKV_REPAIR_REMOTE_PATH=" + t.program,
		oldDBVariable + "=" + t.oldDB}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return typed{}, err
	}
	defer output.Close()
	cmd.Stderr = cmd.Stdout
	began := time.Now()
	if err := cmd.Start(); err != nil {
		return typed{}, err
	}
	var screen strings.Builder
	for lines := bufio.NewReader(output); err == nil; {
		var line string
		line, err = lines.ReadString('\n')
		screen.WriteString(line)
		watch(line)
	}
	// WNOWAIT leaves the ended process in /proc.
	var use unix.Rusage
	if err := unix.Waitid(unix.P_PID, cmd.Process.Pid, new(unix.Siginfo),
		unix.WEXITED|unix.WNOWAIT, &use); err != nil {
		return typed{}, err
	}
	done := typed{args: args, screen: screen.String(), seconds: time.Since(began).Seconds()}
	control, err := costOf(controlHost, fmt.Sprint(cmd.Process.Pid), &use)
	_ = cmd.Wait() // the status tells
	awaitChildren()
	hosts, readErr := readCosts(costs)
	done.status, done.costs = cmd.ProcessState.ExitCode(), append([]cost{control}, hosts...)
	return done, errors.Join(err, readErr)
}

// readCosts returns one cost for each host in the file of serveLogin, sorted by host.
func readCosts(file string) ([]cost, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	sums := map[string]cost{}
	for line := range bytes.Lines(text) {
		var c cost
		if err := json.Unmarshal(line, &c); err != nil {
			return nil, err
		}
		s := sums[c.Host]
		sums[c.Host] = cost{Host: c.Host, CPU: s.CPU + c.CPU, RSS: max(s.RSS, c.RSS),
			Read: s.Read + c.Read, Written: s.Written + c.Written,
			FromDisk: s.FromDisk + c.FromDisk, OldRead: s.OldRead + c.OldRead}
	}
	return slices.SortedFunc(maps.Values(sums),
		func(a, b cost) int { return strings.Compare(a.Host, b.Host) }), nil
}
