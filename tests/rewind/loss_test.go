package rewind_test

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
	"github.com/tikv-repair/tikv-repair/tests/resets"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// defaultKeys are keys of the default column family: of the values that a reader at T needs, and of
// older ones.
type defaultKeys struct{ read, old []string }

func valuesOf(c content, at mvcc.TS) (out defaultKeys) {
	newest := map[string]bool{} // rows whose newest Put or Delete has been met
	for _, k := range slices.Sorted(maps.Keys(c[scan.CFWrite])) {
		prefix, ts, ok := split(k)
		w, err := mvcc.ParseWrite([]byte(c[scan.CFWrite][k].value))
		if !ok || err != nil || ts > at || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
			continue
		}
		if w.NeedsDefault() {
			key := string(mvcc.AppendTS([]byte(prefix), w.StartTS))
			if newest[prefix] {
				out.old = append(out.old, key)
			} else {
				out.read = append(out.read, key)
			}
		}
		newest[prefix] = true
	}
	return out
}

// A T that deletes everything, or most of it, is refused and says what may be wrong with it.
func TestRowLossIsRefused(t *testing.T) {
	const name = "single-default"
	mem := fixtures.Mem(t, name)
	first := mvcc.TS(historyOf(t, name).commits[0].CommitTS)
	for _, c := range []struct {
		t    mvcc.TS
		want string
	}{
		{first - 1, "nothing-left: the rewind would delete every row and index entry (369): " +
			"T, 2026-11-21T"},
		{first - 365*86_400_000<<18, "is before the first commit, 2026-11-21T04:47:36.705Z; " +
			"T is more than 365 days before the newest commit"},
		{1732164613, "T looks like a Unix time, which would be 2024-11-21T04:50:13Z"},
		{1732164613000, "T looks like a Unix time, which would be 2024-11-21T04:50:13Z"},
		{first, "most-rows-lost: the rewind would leave only "},
	} {
		o := to(c.t)
		o.Force = nil
		_, err := tryReset(fixtures.Disk(mem), dataDir, o)
		if !errors.Is(err, errs.ErrProblems) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("T %s: %v\nwant: %s", c.t, err, c.want)
		}
	}
}

// A value that a reader at T needs and that is gone is restored first. --quick leaves it.
func TestMissingValuesComeFromTheRaftLogs(t *testing.T) {
	const name = "single-levels"
	at := named(t, name)[2]
	gone := fixtures.Mem(t, name)
	var lost int
	sh := plain()
	sh.edit = func(c content) {
		keys := valuesOf(c, at)
		lost = len(keys.read) / 2
		for _, k := range append(keys.read[:lost], keys.old...) {
			delete(c[scan.CFDefault], k)
		}
	}
	sh.apply(t, gone)
	quick := to(at)
	quick.Quick = true
	res := reset(t, fixtures.Disk(fixtures.Clone(t, gone)), dataDir, quick)
	if res.State != commit.StateDone {
		t.Errorf("%+v", res)
	}
	demandRestoredValues(t, gone, name, at)
}

// demandRestoredValues rewinds a damaged copy of a fixture, whose raft logs have the values.
func demandRestoredValues(t *testing.T, damaged *vfs.MemFS, name string, at mvcc.TS) {
	t.Helper()
	var rows [2]string
	for i, mem := range []*vfs.MemFS{damaged, fixtures.Mem(t, name)} {
		fs := fixtures.Disk(mem)
		reset(t, fs, dataDir, to(at))
		s := open(t, fs, dataDir)
		rows[i] = string(dump(t, s, at))
		s.Close()
	}
	if rows[0] != rows[1] {
		t.Error("the rows at T differ from those of the intact store")
	}
}

func TestDamagedValuesComeFromTheRaftLogs(t *testing.T) {
	const name = "single-levels"
	at := named(t, name)[2]
	mem := fixtures.Mem(t, name)
	damageValues(t, mem, at)
	demandRestoredValues(t, mem, name, at)
}

// A rewind that was interrupted looks for unreadable values again before it continues: the disk may
// have got worse.
func TestResumeFindsUnreadableRows(t *testing.T) {
	const name = "single-levels"
	at := named(t, name)[2]
	mem := fixtures.Mem(t, name)
	fs := fixtures.Disk(mem)
	ctx, interrupt := context.WithCancel(t.Context())
	o := to(at)
	o.Now = now
	o.Say = func(step string, _ ...any) {
		if strings.HasPrefix(step, "fencing") {
			interrupt()
		}
	}
	res, err := resets.Run(ctx, fs, dataDir, scan.Options{}, o)
	if !errors.Is(err, errs.ErrInterrupted) || res.State != commit.StateUnfinished {
		t.Fatalf("%+v, %v", res, err)
	}
	damageValues(t, mem, at)
	_, err = tryReset(fs, dataDir, forced(to(at), "unreadable-rows"))
	if !errors.Is(err, errs.ErrCorrupt) || !strings.Contains(errs.Next(err), "undo "+dataDir) {
		t.Errorf("%v\nnext: %s", err, errs.Next(err))
	}
}

// Whoever declines gets a result that says so.
func TestDeclinedRewindIsRefused(t *testing.T) {
	const name = "single-levels"
	at := named(t, name)[2]
	res, err := repair.Cluster(t.Context(), repairs.Local(fixtures.Disk(fixtures.Mem(t, name)),
		[]string{dataDir}, scan.Options{}),
		repair.ClusterOptions{Command: "reset", Now: now,
			Plan:    plan.Options{PlanID: "p", ToTS: at, SafePoint: 1, Forced: rowLosses},
			Confirm: func(*repair.Overview) (bool, error) { return false, nil }})
	if !errors.Is(err, errs.ErrDeclined) || res.State != commit.StateRefused ||
		res.Stores[0].State != commit.StateRefused {
		t.Errorf("%+v, %v", res, err)
	}
}

// dump misses the rows whose values do not read, and no other.
func TestDumpGoesOnBehindDamage(t *testing.T) {
	const name = "single-levels"
	at := named(t, name)[2]
	mem := fixtures.Mem(t, name)
	dump := func() (viewdump.Result, error) {
		s := open(t, fixtures.Disk(mem), dataDir)
		defer closing(t, s)
		v, err := s.NewView(at)
		if err != nil {
			t.Fatal(err)
		}
		return viewdump.Write(t.Context(), v, io.Discard,
			viewdump.Options{})
	}
	whole, err := dump()
	if err != nil {
		t.Fatal(err)
	}
	lost := int64(damageValues(t, mem, at))
	got, err := dump()
	if !errors.Is(err, errs.ErrCorrupt) || got.Bad != lost || got.Rows != whole.Rows-lost {
		t.Errorf("%d rows, %d bad (%v), want %d and %d", got.Rows, got.Bad, err, whole.Rows-lost,
			lost)
	}
}

// apply with a plan refuses what reset refuses, and takes it when it is accepted by name.
func TestApplyRefusesRowLoss(t *testing.T) {
	const name = "single-default"
	mem := fixtures.Mem(t, name)
	fs := fixtures.Disk(mem)
	first := mvcc.TS(historyOf(t, name).commits[0].CommitTS)
	err := collect.WriteFile(fs, "/report", func(w io.Writer) error {
		s, err := scan.Open(fs, dataDir, scan.Options{})
		if err != nil {
			return err
		}
		defer closing(t, s)
		return collect.Collect(t.Context(), s, w,
			collect.Options{ToTS: first - 1, SafePoint: 1, Now: now})
	})
	if err != nil {
		t.Fatal(err)
	}
	var in report.Input
	if err := collect.ReadFiles(fs, []string{"/report"}, &in); err != nil {
		t.Fatal(err)
	}
	p, err := repairs.MakePlan(in, plan.Options{PlanID: "loss", Made: "2026-09-21T00:00:00Z",
		ToTS: first - 1, SafePoint: 1})
	if err != nil || len(p.Blocking()) > 0 {
		t.Fatal(err, p.Blocking())
	}
	if err := agent.WritePlan(fs, "/plan", p); err != nil {
		t.Fatal(err)
	}
	if p, err = agent.ReadPlan(fs, "/plan"); err != nil {
		t.Fatal(err)
	}
	o := repair.ClusterOptions{Given: p, Now: now}
	if _, err := edits.Apply(t.Context(), fs, dataDir, o); !errors.Is(err,
		errs.ErrProblems) ||
		!strings.Contains(err.Error(), "nothing-left: ") {
		t.Errorf("%v", err)
	}
	o.Plan.Forced = []string{"nothing-left"}
	// A store whose fence stays is not done.
	fenced := fixtures.Disk(errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpRemove && strings.HasSuffix(op.Path, engine.PanicMark) {
			return errorfs.ErrInjected
		}
		return nil
	})))
	if res, err := edits.Apply(t.Context(), fenced, dataDir,
		o); err == nil || res != nil {
		t.Errorf("still fenced: %+v, %v", res, err)
	}
	if res, err := edits.Apply(t.Context(), fs, dataDir, o); err != nil ||
		res.State != commit.StateDone {
		t.Errorf("accepted: %v", err)
	}
}

// damageValues spoils a block in the middle of the largest table of the default column family. It
// gives the number of rows at T whose values lie there.
func damageValues(t *testing.T, mem *vfs.MemFS, at mvcc.TS) (rows int) {
	t.Helper()
	fs := fixtures.Disk(mem)
	s := open(t, fs, dataDir)
	defer closing(t, s)
	cf := s.DB.CF(scan.CFDefault)
	files := cf.Files()
	f := files[0]
	for _, o := range files {
		if o.Size > f.Size {
			f = o
		}
	}
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		t.Fatal(err)
	}
	blocks := r.BlockBounds()
	i := len(blocks) / 2
	block, read, batches := blocks[i], valuesOf(contentOf(t, s), at).read, r.NewBatches()
	for range i + 1 { // each Next decodes one block
		batches.Next()
	}
	for n := range batches.Len() {
		if slices.Contains(read, string(batches.Key(n).User)) {
			rows++
		}
	}
	batches.Close()
	if err := done(); err != nil {
		t.Fatal(err)
	}
	raw, err := fsys.ReadFile(fs, r.Path(), fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	raw[block.Offset+10] ^= 0xFF
	if err := fsys.WriteFileSync(fs, r.Path(), raw, ""); err != nil {
		t.Fatal(err)
	}
	if rows == 0 {
		t.Fatal("the block holds no value that is read at T")
	}
	return rows
}
