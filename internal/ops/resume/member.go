package resume

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// If a majority of PD's members is lost, PD cannot elect a leader. Revive then makes one member the
// only one: it runs pd-server for a short time with --force-new-cluster. Retire keeps the other
// members from starting with their old data. The functions of this file run on the member's host.

// MemberState says what the data directory of a member is good for.
type MemberState string

// The states.
const (
	MemberStopped MemberState = "stopped"
	MemberRunning MemberState = "running"
	// MemberEmpty has no data of a cluster, and MemberBroken cannot start again.
	MemberEmpty  MemberState = "empty"
	MemberBroken MemberState = "broken"
)

// Lost tells whether the member can only start anew.
func (s MemberState) Lost() bool { return s == MemberEmpty || s == MemberBroken }

// StateOf returns the state of the member with the data directory dir.
func StateOf(fs fsys.FS, dir string) (MemberState, error) {
	files := []string{fs.PathJoin(dir, "member"), fs.PathJoin(dir, pd.StagedMember)}
	if found, err := fsys.Existing(fs, files); err != nil {
		return "", errs.IO("open", dir, err)
	} else if len(found) == 0 {
		return MemberEmpty, nil
	}
	knowledge, err := pd.Read(fs, dir)
	switch {
	case errors.Is(err, errs.ErrInUse):
		return MemberRunning, nil
	case pdstate.Lost(pd.FaultsOf(err)), err == nil && pdstate.Lost(knowledge.Faults):
		return MemberBroken, nil
	case err != nil:
		return "", err
	}
	// Join evaluates the data of the members, here of only one. New means that no store has
	// bootstrapped this PD.
	_, evidence, err := pd.Join([]*pd.MemberState{knowledge})
	if err == nil && evidence.New {
		return MemberEmpty, nil
	}
	return MemberStopped, err
}

// Server says how a member runs.
type Server struct {
	Name, PeerURL string
	// Home is the working directory of Program. Config holds its certificates and its master key.
	Home, Program, Config string
	CACert, Cert, Key     string // with which it accepts a client; empty without TLS
	// Settings are the text of the configuration, if there is no file Config.
	Settings string
	// Loopback is a host name in the member's certificate that resolves to 127.0.0.1. If it is
	// empty, the client connects to 127.0.0.1 directly.
	Loopback string
}

// reviveFor bounds the run of pd-server. A member with a large database needs minutes.
const reviveFor = 15 * time.Minute

// KeptName names the directory with the old files of a member. Later names sort after earlier ones.
func KeptName(at time.Time) string {
	return steps.KeptPrefix + at.UTC().Format("20060102T150405.000Z")
}

// makeKeptDir makes the directory for the old files of a member.
func makeKeptDir(fs fsys.FS, dir string, now time.Time) (string, error) {
	kept := fs.PathJoin(dir, KeptName(now))
	return kept, errs.IO("create", kept, fs.MkdirAll(kept, 0o700))
}

// Retire moves the files of a member aside, so that it cannot start on them. It returns their
// directory; "" if there were none.
func Retire(fs fsys.FS, dir string, now time.Time) (kept string, err error) {
	for _, name := range []string{"join", "region-meta", "hot-region", "member"} {
		old := fs.PathJoin(dir, name)
		there, err := fsys.Exists(fs, old)
		if err != nil {
			return "", errs.IO("move", old, err)
		}
		if !there {
			continue
		}
		if kept == "" {
			if kept, err = makeKeptDir(fs, dir, now); err != nil {
				return "", errs.IO("move", old, err)
			}
		}
		if err := fs.Rename(old, fs.PathJoin(kept, name)); err != nil {
			return "", errs.IO("move", old, err)
		}
	}
	if kept == "" {
		return "", nil
	}
	return kept, errors.Join(fsys.SyncDir(fs, kept), fsys.SyncDir(fs, dir))
}

// Revive makes the member in dir the only one of PD, and leaves it stopped. It returns the
// directory with the old files. If it is interrupted, the same call starts anew.
func Revive(ctx context.Context, fs fsys.FS, dir string, s Server, r restart.Revival,
	now time.Time) (kept string, err error) {
	if r.Isolates {
		return isolateMember(fs, dir, s.Name, s.PeerURL, now)
	}
	var force []string
	if r.Dir == "" { // all members are lost, so this one starts without data, as a new PD
		kept, err = Retire(fs, dir, now)
	} else {
		force = []string{"--force-new-cluster"}
		kept, err = prepareForcedStart(fs, dir, now)
	}
	if err != nil {
		return "", err
	}
	return kept, s.runAlone(ctx, fs, dir, force, func(ctx context.Context,
		pd *pdclient.Client) error {
		// The request writes the ids into etcd, so that PD allocates no id twice. Moved means that
		// the member has another peer URL than its data say.
		if _, err := pd.Send(ctx, r.Request(now)); err != nil || !r.Moved {
			return err
		}
		return pd.MoveOnlyMember(ctx, s.PeerURL)
	})
}

// prepareForcedStart saves a copy of the member's etcd files, and returns the directory with the
// copy. It also raises the commit index of the originals to the last applied entry. Otherwise
// --force-new-cluster could drop log entries that the database has already applied.
func prepareForcedStart(fs fsys.FS, dir string, now time.Time) (string, error) {
	kept, err := makeKeptDir(fs, dir, now)
	if err != nil {
		return "", err
	}
	member := fs.PathJoin(dir, "member")
	if err := copyTree(fs, member, fs.PathJoin(kept, "member")); err != nil {
		return "", err
	}
	return kept, etcd.CommitApplied(fs, member)
}

// copyTree copies a file, or a directory with all its files. It returns the first error.
func copyTree(fs fsys.FS, from, to string) error {
	st, err := fs.Stat(from)
	if err != nil {
		return errs.IO("copy", from, err)
	}
	if !st.IsDir() {
		return errs.IO("copy", from, vfs.Copy(fs, from, to))
	}
	names, err := fs.List(from)
	if err == nil {
		err = fs.MkdirAll(to, 0o700)
	}
	if err != nil {
		return errs.IO("copy", from, err)
	}
	for _, name := range names {
		if err := copyTree(fs, fs.PathJoin(from, name), fs.PathJoin(to, name)); err != nil {
			return err
		}
	}
	return fsys.SyncDir(fs, to)
}

// runAlone starts pd-server on loopback, where no TiKV or TiDB finds it. It waits until the server
// is ready, calls change, and stops the server. flags are further arguments of pd-server.
func (s Server) runAlone(ctx context.Context, fs fsys.FS, dir string, flags []string,
	change func(context.Context, *pdclient.Client) error) error {
	scheme, _, _ := strings.Cut(s.PeerURL, ":")
	urls, err := freeURLs(scheme, 2)
	if err != nil {
		return errs.IO("find", "a free port", err)
	}
	listenClient, listenPeer := urls[0], urls[1]
	clientURL := strings.Replace(listenClient, "127.0.0.1", cmp.Or(s.Loopback, "127.0.0.1"), 1)
	client, err := pdclient.New(fs,
		pdclient.Options{URL: clientURL, CACert: s.CACert, Cert: s.Cert, Key: s.Key})
	if err != nil {
		return err
	}
	if s.Config == "" && s.Cert != "" {
		flags = append(flags, "--cacert="+s.CACert, "--cert="+s.Cert, "--key="+s.Key)
	}
	running, stop := context.WithTimeout(ctx, reviveFor)
	defer stop()
	cmd := exec.CommandContext(running, s.Program, append(flags, "--name="+s.Name,
		"--data-dir="+dir, "--config="+cmp.Or(s.Config, "/dev/stdin"),
		"--client-urls="+listenClient,
		"--advertise-client-urls="+clientURL, "--peer-urls="+listenPeer,
		"--advertise-peer-urls="+s.PeerURL, "--initial-cluster="+s.Name+"="+s.PeerURL,
		"--log-level=error")...)
	var output bytes.Buffer
	cmd.Stdin = strings.NewReader(s.Settings)
	cmd.Dir, cmd.Stdout, cmd.Stderr, cmd.WaitDelay = s.Home, &output, &output, 10*time.Second
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	if err := cmd.Start(); err != nil {
		return errs.IO("run", s.Program, err)
	}
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait(); stop() }()
	ready := false
	for !ready {
		if err := Sleep(running, 200*time.Millisecond); err != nil {
			break
		}
		ready, _ = client.Ready(running) // this fails until the server listens
	}
	if ready {
		err = change(running, client)
	}
	stop()
	switch exit := <-ended; {
	case ctx.Err() != nil:
		return errs.Interrupted(ctx)
	case !ready:
		lines := strings.Split(strings.TrimSpace(output.String()), "\n")
		return &errs.Error{Class: errs.ErrIO, Op: "run", Path: s.Program,
			Reason: fmt.Sprintf("PD has not elected itself (%v): %.400s", exit,
				lines[len(lines)-1]),
			Advice: hint.Words("fix the cause, and run the same command again")}
	}
	return err
}

// freeURLs returns addresses on loopback at which nothing listens.
func freeURLs(scheme string, n int) (urls []string, _ error) {
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close()
		urls = append(urls, scheme+"://"+l.Addr().String())
	}
	return urls, nil
}
