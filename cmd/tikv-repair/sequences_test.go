package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// explorer types sequences of commands into a cluster on other hosts. It judges by the files, and
// not by what the program says of them.
type explorer struct {
	*testing.T
	stores        []string // HOST:DIR
	repair        string   // without the stores
	old, repaired []string // the contents of each store
	seen          map[string]bool
	clock         time.Duration
	pairs, steps  int // of a world and a command; the most that a settling took
}

// world is the files of all hosts, and how they came about.
type world struct {
	far     *vfs.MemFS
	history []string
}

const sequencePD = "h9:/pd"

// run types a command line into a copy of a world.
func (e *explorer) run(w world, n *hosts.Net, line string) (world, int, string) {
	s, out := twoSides{vfs.NewMem(), w.far}, new(strings.Builder)
	if !strings.HasPrefix(line, "status") && !strings.HasPrefix(line, "check") {
		s.far = fixtures.Clone(e.T, w.far)
	}
	env := s.env(n, out, "yes")
	e.clock += time.Second // each repair has its own id
	now := env.Now().Add(e.clock)
	env.Now = func() time.Time { return now }
	ctx, cancel := context.WithCancel(e.Context()) // it refers to each cut link
	defer cancel()
	status := newApp(env).Run(ctx, strings.Fields(line))
	if _, cut := n.Wait(); cut != nil {
		line += fmt.Sprintf(" (cut at %s, call %d, after it: %t)", cut.Name, n.CutAt, n.CutAfter)
	}
	return world{s.far, append(slices.Clip(w.history), fmt.Sprint(line, ": ", status))}, status,
		out.String()
}

// filesSay is what the files of a world say.
type filesSay struct {
	contents     []string
	fenced, free int
	key          string // equal for worlds in which all commands should do the same
}

func (e *explorer) look(w world) (s filesSay) {
	fs := memfs.New(w.far)
	for _, place := range append(slices.Clip(e.stores), sequencePD) {
		_, dir, _ := strings.Cut(place, ":")
		repairs, err := journal.List(fs, dir)
		if err != nil {
			e.Fatal(err)
		}
		for _, t := range repairs {
			s.key += fmt.Sprint(t.J.Command, " ", t.J.State, ", ")
		}
		if place == sequencePD {
			break
		}
		content := "unreadable"
		if store, err := scan.Open(fs, dir, scan.Options{}); err == nil {
			if sum, err := collect.Fingerprint(store); err == nil {
				content = sum.String()
			}
			store.Close()
		}
		fence, _ := engine.ReadFence(fs, dir)
		s.contents = append(s.contents, content)
		if fence != nil {
			s.fenced++
		} else {
			s.free++
		}
		s.key += fmt.Sprintln(fence != nil, content)
	}
	return s
}

func (e *explorer) mixed(s filesSay) bool {
	return !slices.Equal(s.contents, e.old) && !slices.Equal(s.contents, e.repaired)
}

func (e *explorer) fail(w world, what, out string) {
	e.Helper()
	e.Errorf("%s, after:\n  %s\n%s%s", what, strings.Join(w.history, "\n  "), e.look(w).key, out)
}

func (e *explorer) all() string { return " " + strings.Join(e.stores, " ") }

var (
	nextCommand = regexp.MustCompile(`(?s)\nNext.*?\n +tikv-repair ([^\n]+)`)
	settled     = regexp.MustCompile(`Result: (no repair was done|the repair of .* is (done|undone)\.|` +
		`\S+ is undone, and the earlier \S+ stays\.)`)
)

// judge checks the invariants in a world. It returns false if it has seen such a world before.
func (e *explorer) judge(w world, out string) (isNew bool) {
	s := e.look(w)
	if e.seen[s.key] {
		return false
	}
	e.seen[s.key] = true
	if e.mixed(s) && s.free > 0 {
		e.fail(w, "a store of a mixed cluster is free to start", out)
		return false
	}
	for step := 0; ; step++ {
		_, _, out := e.run(w, new(hosts.Net), "status"+e.all()+" "+sequencePD)
		next := nextCommand.FindStringSubmatch(out)
		switch s = e.look(w); {
		case settled.MatchString(out) && (e.mixed(s) || s.fenced > 0):
			e.fail(w, "status calls the repair settled", out)
			return false
		case settled.MatchString(out):
			e.steps = max(e.steps, step)
			return true
		case next == nil || step == 3:
			e.fail(w, "the next commands do not settle the repair", out)
			return false
		}
		if w, _, out = e.run(w, new(hosts.Net), next[1]); e.mixed(e.look(w)) && e.look(w).free > 0 {
			e.fail(w, "the next command frees a store of a mixed cluster", out)
			return false
		}
	}
}

// cuts returns the new worlds that a command leaves if a link is cut before or after a call.
// It returns a way to make each new world again, because all of them would fill the memory.
func (e *explorer) cuts(from world, line string) (out []func() world) {
	try := func(n *hosts.Net) {
		if w, _, text := e.run(from, n, line); e.judge(w, text) {
			at, after := n.CutAt, n.CutAfter
			out = append(out, func() world {
				w, _, _ := e.run(from, &hosts.Net{CutAt: at, CutAfter: after}, line)
				return w
			})
		}
	}
	whole := new(hosts.Net)
	try(whole)
	calls, _ := whole.Wait()
	first := slices.IndexFunc(calls,
		func(c hosts.Call) bool { return strings.HasSuffix(c.Name, "fence") })
	for i := 2 * first; first >= 0 && i < 2*len(calls); i++ { // TestLinkIsCut… has earlier cuts
		if fixtures.Takes(i, 7) {
			try(&hosts.Net{CutAt: i/2 + 1, CutAfter: i%2 == 1})
		}
	}
	return out
}

// commands types each command into a world, for all stores and for each one.
func (e *explorer) commands(w world, commands ...string) (out []world) {
	before := e.look(w)
	done := slices.Equal(before.contents, e.repaired) && before.fenced == 0
	for _, dirs := range append([]string{e.all()}, e.stores...) {
		for _, command := range commands {
			if e.pairs++; !fixtures.Takes(e.pairs, 13) {
				continue
			}
			after, status, text := e.run(w, new(hosts.Net), command+" "+dirs)
			switch name, _, _ := strings.Cut(command, " "); {
			case name == "resume" && status == 0 && !done && dirs == e.all():
				e.fail(after, "resume would start this cluster", text)
			case name == "check" && status == 0 && e.mixed(before) && dirs == e.all():
				e.fail(after, "check finds no error", text)
			case e.judge(after, text):
				out = append(out, after)
			}
		}
	}
	return out
}

// shrink deletes the lost stores, and the zeros that etcd has reserved: each step copies all files.
func (e *explorer) shrink(far *vfs.MemFS) {
	var err error
	for i := range 5 {
		if name := fmt.Sprint("/store", i); !strings.Contains(e.all(), name) {
			err = errors.Join(err, far.RemoveAll(name))
		}
	}
	const wal = "/pd/member/wal/"
	names, _ := far.List(wal)
	for _, name := range names {
		b, read := fsys.ReadFile(memfs.New(far), wal+name, fsys.LargeFile)
		b = b[:min(len(b), len(bytes.TrimRight(b, "\x00"))/4096*4096+8192)]
		err = errors.Join(err, read, far.Remove(wal+name),
			fsys.WriteFileSync(memfs.New(far), wal+name, b, ""))
	}
	if err != nil {
		e.Fatal(err)
	}
}

func (e *explorer) explore(far *vfs.MemFS) {
	e.shrink(far)
	before := world{far: far}
	after, status, out := e.run(before, new(hosts.Net), e.repair+e.all())
	if status != 0 {
		e.Fatal(out)
	}
	e.old, e.repaired, e.seen = e.look(before).contents, e.look(after).contents, map[string]bool{}
	// The repair is settled, too, if a later command was taken back.
	cleaned, _, _ := e.run(after, new(hosts.Net), "clean"+e.all())
	uncleaned, _, out := e.run(cleaned, new(hosts.Net), "undo"+e.all())
	contains(e.T, out, "is undone, and the earlier")
	e.judge(uncleaned, out)
	worlds := slices.Concat(e.cuts(before, e.repair+e.all()),
		e.cuts(after, "undo"+e.all()+" "+sequencePD), e.cuts(after, "undo "+e.stores[0]))
	cut := len(worlds)
	resume := "resume --state /state --dry-run --pd-url " + playPD(e.T).URL
	for _, makeWorld := range worlds {
		for _, w := range e.commands(makeWorld(), "status", "check --quick", "undo", "discard",
			"clean", resume, e.repair) {
			e.commands(w, "undo", "discard")
		}
	}
	e.Logf("%d states after cuts, %d in all; the next commands settle each in at most %d steps",
		cut, len(e.seen), e.steps)
}

// From each state that a cut at any call can leave, the operator types each command, and then undo
// or discard. No store is free to start while the cluster is mixed, and the next command that
// status prints leads to done or undone within three steps.
func TestSequencesOfCommands(t *testing.T) {
	fixtures.Long(t)
	t.Run("lost stores and a rewind", func(t *testing.T) {
		t.Parallel()
		commits := fixtures.History(t, "multi5-lost3")
		e := &explorer{T: t, stores: []string{"h1:/store3", "h2:/store4"},
			repair: fmt.Sprint("recover --failed-stores 1,4,8 --pd ", sequencePD, " --to-ts ",
				commits[len(commits)-len(commits)/16].CommitTS)}
		e.explore(fixtures.Mem(t, "multi5-lost3", fixtures.WithPD()))
	})
	t.Run("a store that does not change", func(t *testing.T) {
		t.Parallel()
		e := &explorer{T: t, repair: "recover --pd " + sequencePD,
			stores: []string{"h1:/store0", "h2:/store1", "h3:/store2", "h4:/store3"}}
		far := fixtures.Mem(t, "multi3-lagging", fixtures.WithPD())
		for _, path := range []string{"/store0/db/000020.log", "/store1/db/000020.log"} {
			f, err := far.OpenReadWrite(path, vfs.WriteCategoryUnspecified)
			if err == nil {
				_, err = f.WriteAt([]byte("damage"), 5000)
				err = errors.Join(err, f.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		e.explore(far)
	})
}
