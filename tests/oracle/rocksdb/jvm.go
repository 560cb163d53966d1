package oracle

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"sync"
	"testing"
	"time"
)

// jvm is a process of Oracle.java that reads one database after the other: starting Java takes
// longer than reading most of them. It ends at its first error, or with the tests.
type jvm struct {
	cmd      *exec.Cmd
	requests io.Writer
	answers  *bufio.Reader
	said     bytes.Buffer
}

// idle has the processes that wait for a request.
var idle = struct {
	sync.Mutex
	byVersion map[Version][]*jvm
}{byVersion: map[Version][]*jvm{}}

// askOracle runs Oracle.java with some arguments, and returns its output.
func askOracle(tb testing.TB, v Version, args []string) ([]byte, error) {
	tb.Helper()
	j := takeIdle(v)
	if j == nil {
		j = startJVM(tb, v)
	}
	out, err := j.ask(args)
	if err != nil {
		return nil, err
	}
	idle.Lock()
	defer idle.Unlock()
	idle.byVersion[v] = append(idle.byVersion[v], j)
	return out, nil
}

// takeIdle returns a waiting process; nil if there is none.
func takeIdle(v Version) *jvm {
	idle.Lock()
	defer idle.Unlock()
	all := idle.byVersion[v]
	if len(all) == 0 {
		return nil
	}
	idle.byVersion[v] = all[1:]
	return all[0]
}

func startJVM(tb testing.TB, v Version) *jvm {
	tb.Helper()
	j := &jvm{cmd: exec.Command("java", java(tb, v, "Oracle")...)}
	j.cmd.Stderr = &j.said
	requests, inErr := j.cmd.StdinPipe()
	answers, outErr := j.cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, j.cmd.Start()); err != nil {
		tb.Fatal(err)
	}
	j.requests, j.answers = requests, bufio.NewReader(answers)
	return j
}

// ask sends one request, and reads its answer. After an error, j has ended.
func (j *jvm) ask(args []string) (out []byte, _ error) {
	defer time.AfterFunc(timeout, func() { j.cmd.Process.Kill() }).Stop()
	fmt.Fprintln(j.requests, strings.Join(args, "\t")) // if j has ended, the read tells why
	for {
		line, err := j.answers.ReadString('\n')
		if err != nil {
			ended := j.cmd.Wait()
			return nil, fmt.Errorf("java: %w: %s", ended, bytes.TrimSpace(j.said.Bytes()))
		}
		if line == endOfAnswer {
			return out, nil
		}
		out = append(out, line...)
	}
}

const endOfAnswer = "end\n"
