package hand_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/resets"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// rewinding resets a store of one to T.
type rewinding struct {
	T   mvcc.TS
	dry bool
}

func (r rewinding) run(t *testing.T, fs fsys.FS, force ...string) (*agent.Rewind, error) {
	t.Helper()
	safe := mvcc.TS(1)
	return resets.Run(t.Context(), fs, dataDir, scan.Options{},
		resets.Options{DryRun: r.dry, Force: forced(force...),
			SafePoint: &safe, Options: rewrite.Options{T: r.T, Now: now, Threads: 2}})
}

func dumpAt(t *testing.T, s *scan.Store, ts mvcc.TS) []byte {
	t.Helper()
	v, err := s.NewView(ts)
	must(t, err)
	var b bytes.Buffer
	_, err = viewdump.Write(t.Context(), v, &b,
		viewdump.Options{Bad: func(err error) { t.Error(err) }})
	must(t, err)
	return b.Bytes()
}

// bringsBack names the first unapplied entry that a starting server would not pass over: it checks
// the epoch of writes and of most admin commands, and of the others CompactLog, TransferLeader and
// UpdateGcPeer change neither data nor peers.
func bringsBack(t *testing.T, s *scan.Store, id uint64) string {
	t.Helper()
	r := regionOf(t, s, id)
	e, d, out := r.State.Region.Epoch, derive(t, s, r), ""
	must(t, s.Raft.Entries(id, d.Applied+1, d.Last+1, func(x raftstate.Entry) error {
		c, err := raftstate.Decode(x)
		if err != nil {
			out = fmt.Sprintf("%d does not decode", x.Index)
			return nil
		}
		h := c.Header.Epoch
		switch {
		case c.Kind == raftstate.CommandEmpty:
		case c.Kind == raftstate.CommandWrite && h.Version != e.Version:
		case c.Admin != nil && slices.Contains([]raftstate.AdminType{raftstate.AdminCompactLog,
			raftstate.AdminTransferLeader, raftstate.AdminUpdateGcPeer}, c.Admin.Type):
		case c.Admin != nil && (c.Admin.Type.Checks().ConfVer && h.ConfVer != e.ConfVer ||
			c.Admin.Type.Checks().Version && h.Version != e.Version):
		default:
			out = fmt.Sprintf("%d is a %s", x.Index, c.Kind)
		}
		return nil
	}))
	return out
}

// A rewind applies the unapplied entries that change something at or below T, as TiKV would. It
// deletes the others, so that none can bring a deleted version back. What cannot be read is a
// problem.
func TestUnappliedEntriesOfARewind(t *testing.T) {
	fixtures.Long(t)
	admin := func(kind raft_cmdpb.AdminCmdType) *raft_cmdpb.AdminRequest {
		return &raft_cmdpb.AdminRequest{CmdType: kind}
	}
	compact := &raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_CompactLog,
		CompactLog: &raft_cmdpb.CompactLogRequest{CompactIndex: 6, CompactTerm: 6}}
	for _, name := range both {
		T := mvcc.TS(fixtures.Facts(t, name).T2)
		want := fixtures.ExpectAt(t, name, uint64(T))
		before := func(a *author, n int) {
			a.write(a.region.Epoch,
				version(user(n), "before T", T-2, T-1)...)
		}
		after := func(a *author, n int) {
			a.write(a.region.Epoch,
				version(user(n), "after T", T+1, T+2)...)
		}
		ingest := func(a *author) { a.write(a.region.Epoch, a.ingest(a.region.Epoch)) }
		broken := func(a *author) {
			a.entry(eraftpb.EntryType_EntryNormal, nil)
			raw, err := (&eraftpb.Entry{Term: a.term, Index: a.next - 1,
				Data: []byte("\xFF\xFF\xFF")}).Marshal()
			must(a.t, err)
			a.list[len(a.list)-1], err = raftstate.ParseEntry(raw)
			must(a.t, err)
		}
		stale := func(a *author) {
			e := a.region.Epoch
			e.Version--
			a.write(e, version(user(9), "stale", T-2, T-1)...)
		}
		for _, c := range []struct {
			what    string
			compose func(a *author)
			inert   bool   // the entries stay in the log: they have no effect
			problem string // is accepted, then it goes on
			kept    []int  // rows that are there afterwards
		}{
			{"only a leader's empty entry", func(a *author) {
				a.entry(eraftpb.EntryType_EntryNormal, nil)
			}, true, "", nil},
			{"stale writes and admin commands without effect", func(a *author) {
				stale(a)
				a.admin(compact)
				a.admin(admin(raft_cmdpb.AdminCmdType_TransferLeader))
			}, true, "", nil},
			{"data", func(a *author) { before(a, 1); after(a, 2) }, false, "", []int{1}},
			{"a consistency check, which would compare data that has changed", func(a *author) {
				a.admin(admin(raft_cmdpb.AdminCmdType_ComputeHash))
				a.admin(&raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_VerifyHash,
					VerifyHash: &raft_cmdpb.VerifyHashRequest{Index: 7, Hash: []byte("h")}})
			}, false, "", nil},
			{"a conf change behind data", func(a *author) {
				before(a, 1)
				a.confChange()
			}, false, "", []int{1}},
			{"a conf change before data", func(a *author) {
				a.confChange()
				before(a, 1)
				after(a, 2)
			}, false, "", []int{1}},
			{"an ingest whose file is not there", func(a *author) {
				before(a, 1)
				ingest(a)
				before(a, 2)
			}, false, "certain-loss", []int{1}},
			{"an entry that does not decode", func(a *author) {
				before(a, 1)
				broken(a)
			}, false, "certain-loss", []int{1}},
		} {
			t.Run(name+" "+c.what, func(t *testing.T) {
				mem := only(t, name, dataDir)
				a := appendLog(t, mem, dataDir, []byte(user(0)), nil, c.compose)
				untouched := tree(t, mem, dataDir)
				r := rewinding{T: T}
				if res, err := (rewinding{T, true}).run(t, memFS(mem), c.problem); err != nil ||
					res.State != commit.StateDryRun {
					t.Errorf("dry run: %+v, %v", res, err)
				}
				res, err := r.run(t, memFS(mem))
				if c.problem != "" {
					if !errors.Is(err, errs.ErrProblems) || res.State != commit.StateRefused ||
						!strings.Contains(err.Error(), c.problem) || errs.Next(err) == "" {
						t.Fatalf("%+v, %v", res, err)
					}
					fixtures.SameTree(t, "refused", tree(t, mem, dataDir), untouched)
					res, err = r.run(t, memFS(mem), c.problem)
				}
				must(t, err)
				at, last := a.list[0].Index-1, a.next-1
				if l := res.Unapplied; c.inert != (len(l) == 0) ||
					!c.inert && (l[0].Region != a.region.ID ||
						l[0].Applied != at || l[0].Last != last || l[0].Unapplied != last-at) {
					t.Errorf("%+v", res.Unapplied)
				}
				s := open(t, mem, dataDir)
				rows := want
				for _, n := range c.kept {
					row := fmt.Appendf(nil, "%X\t%X\n", user(n), "before T")
					rows = append(slices.Clone(rows), row...)
				}
				for _, ts := range []mvcc.TS{T, mvcc.MaxTS - 1} {
					if !slices.Equal(sortedLines(dumpAt(t, s, ts)), sortedLines(rows)) {
						t.Errorf("at %d: not the rows of T", ts)
					}
				}
				if why := bringsBack(t, s, a.region.ID); why != "" {
					t.Errorf("a server would apply the tail: entry %s", why)
				}
				allStart(t, c.what, s, nil)
				violations, err := verify.Rewind(t.Context(), s, verify.Options{T: T, Full: true})
				must(t, err)
				for _, f := range violations {
					t.Errorf("verify: %s", f)
				}
				s.Close()
				dropped(t, mem)
				if res, err := r.run(t, memFS(mem)); err != nil ||
					res.State != commit.StateUnchanged {
					t.Errorf("again: %+v, %v", res, err)
				}
				undoExactly(t, mem, dataDir, untouched)
			})
		}
	}
}

func sortedLines(b []byte) []string {
	l := strings.Split(strings.TrimSuffix(string(b), "\n"), "\n")
	slices.Sort(l)
	return l
}

// Verify knows unapplied entries that were left unchanged.
func TestVerifySeesUnappliedEntries(t *testing.T) {
	for _, name := range both {
		mem := only(t, name, dataDir)
		T := mvcc.TS(fixtures.Facts(t, name).T2)
		if _, err := (rewinding{T: T}).run(t, memFS(mem)); err != nil {
			t.Fatal(err)
		}
		a := appendLog(t, mem, dataDir, []byte(user(0)), nil, func(a *author) {
			a.write(a.region.Epoch, version(user(1), "back", T+1, T+2)...)
		})
		s := open(t, mem, dataDir)
		violations, err := verify.Rewind(t.Context(), s, verify.Options{T: T})
		must(t, err)
		if len(violations) != 1 || violations[0].Truth != "tail-is-neutral" ||
			violations[0].Region != a.region.ID {
			t.Errorf("%s: %v", name, violations)
		}
		s.Close()
	}
}

// A rewind that applies some unapplied entries and drops the rest writes to both stores. Broken off
// at any write, the same command goes on to the same files, and undo gives the old ones back.
func TestInterruptedRewindWithDroppedEntries(t *testing.T) {
	fixtures.Long(t)
	for _, name := range both {
		start := only(t, name, dataDir)
		T := mvcc.TS(fixtures.Facts(t, name).T2)
		appendLog(t, start, dataDir, []byte(user(0)), nil, func(a *author) {
			a.write(a.region.Epoch, version(user(1), "before T", T-2, T-1)...)
			a.confChange()
			a.admin(&raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_ComputeHash})
		})
		untouched := tree(t, start, dataDir)
		r := rewinding{T: T}
		var writes atomic.Int64
		whole := cloneOf(t, start, dataDir)
		_, err := r.run(t, fixtures.FailFrom(whole, 0, &writes))
		must(t, err)
		want := tree(t, whole, dataDir)
		for n := range fixtures.Every(7, 1, writes.Load()) {
			if t.Failed() {
				break
			}
			mem := cloneOf(t, start, dataDir)
			if _, err := r.run(t, fixtures.FailFrom(mem, n, new(atomic.Int64))); !errors.Is(err,
				syscall.EIO) {
				t.Errorf("%s, EIO from write %d on: %v", name, n, err)
			}
			back := cloneOf(t, mem, dataDir)
			s := open(t, back, dataDir)
			fenced := s.Fenced()
			s.Close()
			if fenced {
				if _, err := undo.Undo(memFS(back), dataDir, undo.Options{}); err != nil {
					t.Errorf("%s, EIO from write %d on, then undo: %v", name, n, err)
				}
				fixtures.SameTree(t, fmt.Sprintf("%s, EIO from write %d on, then undo", name, n),
					withoutTemporary(tree(t, back, dataDir)), untouched)
			}
			_, err := r.run(t, memFS(mem))
			must(t, err)
			fixtures.SameTree(t, fmt.Sprintf("%s, EIO from write %d on, then again", name, n),
				withoutTemporary(tree(t, mem, dataDir)), want)
		}
		t.Logf("%s: %d writes", name, writes.Load())
	}
}

func withoutTemporary(m map[string]string) map[string]string {
	for k := range m {
		if strings.HasSuffix(k, ".tmp") {
			delete(m, k)
		}
	}
	return m
}

// dropped asks real raft-engine, or real RocksDB, what it reads of the raft store.
func dropped(t *testing.T, mem vfs.FS) {
	t.Helper()
	(&before{dir: dataDir}).judged(t, mem)
}
