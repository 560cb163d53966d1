//go:build linux && amd64

package enginejudge

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	etcdjudge "github.com/tikv-repair/tikv-repair/tests/oracle/etcd"
	raftjudge "github.com/tikv-repair/tikv-repair/tests/oracle/raftengine"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

// library is a real engine with its settings. Each has its own language of scripts, in
// tests/oracle. All know "dump", and "done" for the end of a step.
type library interface {
	// play opens the library's files in the data directory dir, plays a script, and ends without
	// closing them. d sees its calls. It returns what the script has printed.
	play(d *disk, dir, script string) (string, error)
}

// raftEngine has the options of raft-engine.
type raftEngine []string

func (options raftEngine) play(d *disk, dir, script string) (string, error) {
	return playOnce(d, raftjudge.Player(d.t, filepath.Join(dir, "raft-engine"), d.progress,
		options...), script)
}

type etcd struct{}

func (etcd) play(d *disk, dir, script string) (string, error) {
	return playOnce(d, etcdjudge.Player(d.t, dir, d.progress), script)
}

// playOnce gives a script to a process that ends with it.
func playOnce(d *disk, cmd *exec.Cmd, script string) (string, error) {
	var out, said bytes.Buffer
	cmd.Stdin, cmd.Stdout, cmd.Stderr = strings.NewReader(script), &out, &said
	must(d.t, startWatched(cmd, d.allow))
	if err := cmd.Wait(); err != nil {
		return "", fmt.Errorf("%w: %.400s", err, bytes.TrimSpace(said.Bytes()))
	}
	return out.String(), nil
}

// rocksDB is one database of a store.
type rocksDB struct {
	version  oracle.Version
	subdir   string
	families string
	options  []string
}

func (db rocksDB) play(d *disk, dir, script string) (string, error) {
	file := d.progress + ".script"
	head := fmt.Sprintln(filepath.Join(dir, db.subdir), d.progress, db.families,
		strings.Join(db.options, " "))
	must(d.t, os.WriteFile(file, []byte(head+script), 0o600))
	j := takeJVM(d.t, db.version)
	j.disk.Store(d)
	defer time.AfterFunc(2*time.Minute, func() { j.cmd.Process.Kill() }).Stop()
	fmt.Fprintln(j.requests, file) // if j has ended, the read tells why
	var out strings.Builder
	for {
		line, err := j.answers.ReadString('\n')
		if err != nil {
			ended := j.cmd.Wait()
			return "", fmt.Errorf("java: %w: %.400s", ended, j.said.Bytes())
		}
		failure, isEnd := strings.CutPrefix(line, "end")
		if !isEnd {
			out.WriteString(line)
			continue
		}
		d.thaw()
		idleJVMs[db.version] <- j
		if failure = strings.TrimSpace(failure); failure != "" {
			return "", errors.New(failure)
		}
		return out.String(), nil
	}
}

// jvm is a process of Player.java. It serves many seeds, because its start takes longer than one.
// It ends with its standard input, and so with the test.
type jvm struct {
	cmd      *exec.Cmd
	requests io.Writer
	answers  *bufio.Reader
	said     bytes.Buffer
	disk     atomic.Pointer[disk] // nil while it starts
}

var idleJVMs = func() map[oracle.Version]chan *jvm {
	const moreThanCores = 1024
	idle := map[oracle.Version]chan *jvm{}
	for _, v := range oracle.Versions() {
		idle[v] = make(chan *jvm, moreThanCores)
	}
	return idle
}()

func takeJVM(t *testing.T, v oracle.Version) *jvm {
	select {
	case j := <-idleJVMs[v]:
		return j
	default:
	}
	j := &jvm{cmd: oracle.Player(t, v)}
	j.cmd.Stderr = &j.said
	requests, inErr := j.cmd.StdinPipe()
	answers, outErr := j.cmd.StdoutPipe()
	must(t, errors.Join(inErr, outErr))
	j.requests, j.answers = requests, bufio.NewReader(answers)
	must(t, startWatched(j.cmd, func(c call) bool {
		d := j.disk.Load()
		return d == nil || d.allow(c)
	}))
	return j
}
