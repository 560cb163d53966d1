package commit

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const (
	fixture = "single-clean-stop"
	dir     = "/data"
)

var now = time.Unix(1_800_000_000, 0)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func quiet(string, ...any) {}

func open(t *testing.T, fs fsys.FS) *scan.Store {
	t.Helper()
	s, err := scan.Open(fs, dir, scan.Options{})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// deletion plans a change of both engines: it makes the first region a tombstone.
func deletion(t *testing.T, s *scan.Store) *Change {
	t.Helper()
	r := s.Regions[0]
	state, err := r.State.Rewrite(raftstate.Tombstone, r.State.Region, false)
	must(t, err)
	c := &Change{Store: s, Effect: rewrite.NewEffect(), Records: &rocks.Run{},
		SSTs: rewrite.KeepAll(s, rewrite.Options{T: mvcc.MaxTS, Now: now, Threads: 1})}
	var batch raftlog.Batch
	must(t, Forget(s, r.ID, c.Records, &batch))
	c.Records.Add(ikey.Key{User: raftstate.RegionStateKey(r.ID), Kind: ikey.KindPut}, state.Raw)
	c.Raft, err = raftlog.PlanEdit(s.Raft, &batch, now)
	must(t, err)
	return c
}

// begin fences the store.
func begin(t *testing.T, c *Change, id string) (*journal.Tx, error) {
	r, err := NewRecord(c.Store, "test", "test", nil, now)
	must(t, err)
	r.RepairID = id
	return c.Begin(&r, &r)
}

// run does the deletion, or continues it, as a command does.
func run(t *testing.T, fs fsys.FS, id string) error {
	s := open(t, fs)
	defer s.Close()
	tx, err := Unfinished(s.FS, s.Layout.Dir)
	must(t, err)
	published := false
	if tx == nil {
		tx, err = begin(t, deletion(t, s), id)
	} else {
		var r Record
		must(t, tx.Plan(&r))
		published, err = ResumeCommit(s, tx, &r)
	}
	if err == nil && !published {
		_, err = deletion(t, s).Commit(t.Context(), tx, quiet)
	}
	if err == nil {
		err = VerifyPublished(s, tx, nil)
	}
	if err == nil {
		err = tx.Finish(nil)
	}
	return err
}

// stage is how far the deletion has come for TiKV.
type stage struct{ fence, raftStore, database bool }

func stageOf(t *testing.T, mem vfs.FS) stage {
	t.Helper()
	s := open(t, fixtures.Disk(mem))
	defer s.Close()
	fence, err := engine.ReadFence(s.FS, dir)
	must(t, err)
	_, hasState, err := s.Raft.RaftState(s.Regions[0].ID)
	must(t, err)
	return stage{fence != nil, !hasState, !s.Regions[0].Live()}
}

// The disk fails from each write on. The fence comes first and goes last, and the raft store
// changes before the database. The error tells whether the store is fenced, and a rerun finishes.
func TestOrderOfWrites(t *testing.T) {
	t.Run("raft-engine", func(t *testing.T) { testOrderOfWrites(t, fixture) })
	t.Run("raft RocksDB", func(t *testing.T) { testOrderOfWrites(t, "single-raftdb") })
}

func testOrderOfWrites(t *testing.T, fixture string) {
	order := []stage{{}, {fence: true}, {fence: true, raftStore: true}, {true, true, true},
		{raftStore: true, database: true}}
	done := order[len(order)-1]
	var writes atomic.Int64
	must(t, run(t, fixtures.FailFrom(fixtures.Mem(t, fixture), 0, &writes), "first"))
	at, seen := 0, map[stage]bool{}
	for n := range fixtures.Every(12, 1, writes.Load()) {
		mem := fixtures.Mem(t, fixture)
		failing := fixtures.FailFrom(mem, n, new(atomic.Int64))
		err := Stopped(failing, dir, "test", true, run(t, failing, "first"))
		got := stageOf(t, mem)
		for seen[got] = true; order[at] != got; at++ {
			if order[at] == done {
				t.Fatalf("write %d: %+v is out of order", n, got)
			}
		}
		if errors.Is(err, errs.ErrPartial) != got.fence || err == nil && got != done {
			t.Errorf("write %d: %+v, and the error is: %v", n, got, err)
		}
		if got != done {
			must(t, run(t, fixtures.Disk(mem), "second"))
		}
		if got := stageOf(t, mem); got != done {
			t.Errorf("write %d: after the rerun: %+v", n, got)
		}
	}
	if !fixtures.Sampled() && len(seen) != len(order) {
		t.Errorf("the failures have reached only %+v", seen)
	}
}

// A new file that cannot be read back replaces no old one.
func TestDamagedNewFileIsNotPublished(t *testing.T) {
	for _, kind := range []string{".sst", ".raftlog"} {
		mem := fixtures.Mem(t, fixture)
		fs := fixtures.Disk(mem)
		c := deletion(t, open(t, fs))
		tx, err := begin(t, c, "first")
		must(t, err)
		damaged := 0
		damage := func(path string, _ vfs.FileInfo) {
			if strings.HasSuffix(path, kind+journal.StagedSuffix) {
				b, err := fsys.ReadFile(fs, path, fsys.LargeFile)
				must(t, err)
				b[len(b)/2] ^= 0xff
				b[0] ^= 0xff
				must(t, fsys.WriteFileSync(fs, path, b, ""))
				damaged++
			}
		}
		_, err = c.Commit(t.Context(), tx, func(step string, _ ...any) {
			if step == "reading the new files back" {
				fsys.Walk(fs, dir, damage)
			}
		})
		must(t, c.Store.Close())
		if got := stageOf(t, mem); damaged == 0 || err == nil || got != (stage{fence: true}) {
			t.Errorf("%d damaged files %s: %+v, %v", damaged, kind, got, err)
		}
	}
}

// Somebody deletes the fence of an interrupted repair, and changes the store.
func TestResumeRefusesAChangedStore(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, fixture))
	s := open(t, fs)
	tx, err := begin(t, deletion(t, s), "first")
	must(t, err)
	var r Record
	must(t, tx.Plan(&r))
	must(t, errors.Join(tx.RemoveFence(), s.Close()))
	must(t, run(t, fs, "second"))

	_, err = ResumeCommit(open(t, fs), tx, &r)
	if !errors.Is(err, errs.ErrPlanMismatch) || errs.Next(err) != "tikv-repair undo /data" {
		t.Errorf("%v\nnext: %s", err, errs.Next(err))
	}
}

func TestVerifyPublishedComparesTheRaftStore(t *testing.T) {
	c := deletion(t, open(t, fixtures.Disk(fixtures.Mem(t, fixture))))
	old, err := raftlog.Digest(c.Store.Raft)
	must(t, err)
	tx, err := begin(t, c, "first")
	must(t, err)
	_, err = c.Commit(t.Context(), tx, quiet)
	must(t, err)
	must(t, VerifyPublished(c.Store, tx, c.Raft))
	if tx.J.Proof == "" || tx.J.Proof == old {
		t.Errorf("the journal has the digest %q", tx.J.Proof)
	}

	tx.J.Proof = old
	if err := VerifyPublished(c.Store, tx, nil); !errors.Is(err, errs.ErrPartial) {
		t.Errorf("with another digest: %v", err)
	}
}

func TestStoppedTellsTheStateOfTheStore(t *testing.T) {
	intact := fixtures.Disk(fixtures.Mem(t, fixture))
	fenced := fixtures.Disk(fixtures.Mem(t, fixture))
	_, err := begin(t, deletion(t, open(t, fenced)), "first")
	must(t, err)
	io := func(op string, cause error) error { return errs.IO(op, dir+"/db/000009.sst", cause) }
	const again = "run the same command again to finish, or: tikv-repair undo /data"
	for _, c := range []struct {
		fs         fsys.FS
		err, class error
		says, next string
	}{
		{intact, io("write", syscall.EIO), errs.ErrIO, "", "no repair is unfinished"},
		{intact, io("write", syscall.ENOSPC), errs.ErrIO, "", "tikv-repair inspect --space /data"},
		{fenced, io("write", syscall.EIO), errs.ErrPartial, "the store is fenced", again},
		{fenced, io("read", syscall.EIO), errs.ErrPartial, "fenced", "tikv-repair undo COPY"},
		{fenced, &fullDiskError{io("write", syscall.ENOSPC), 300 << 20}, errs.ErrPartial, "fenced",
			"about 300 MiB are needed"},
		{fenced, fmt.Errorf("write: %w", context.Canceled), errs.ErrInterrupted, "fenced", again},
	} {
		err := Stopped(c.fs, dir, "test", true, c.err)
		if !errors.Is(err, c.class) || !errors.Is(err, c.err) ||
			errors.Is(err, errs.ErrPartial) != (c.class == errs.ErrPartial) ||
			!strings.Contains(err.Error(), c.says) || !strings.Contains(errs.Next(err), c.next) {
			t.Errorf("%v becomes %v\nnext: %s", c.err, err, errs.Next(err))
		}
	}
	declined := Ask("test", dir, func() (bool, error) { return false, nil })
	if err := Stopped(fenced, dir, "test", true, declined); err != declined ||
		!errors.Is(err, errs.ErrDeclined) {
		t.Errorf("a refusal becomes %v", err)
	}
}
