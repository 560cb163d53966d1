package rewind_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/resets"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// rawRows is what a RawKV client of the default keyspace reads.
func rawRows(t testing.TB, s *scan.Store, ts mvcc.TS) []byte {
	t.Helper()
	v, err := s.NewView(ts)
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	var keyspace uint32
	if _, err := viewdump.Write(context.Background(), v, &b,
		viewdump.Options{Keyspace: &keyspace}); err != nil {
		t.Error(err)
	}
	return b.Bytes()
}

// Raw data of API V2 has timestamps and can be rewound; that has to be said, because a raw T
// follows other rules.
func TestRawV2(t *testing.T) {
	mem := fixtures.Mem(t, "raw-v2")
	was := tree(t, mem, dataDir)
	for i, ts := range named(t, "raw-v2") {
		want := fixtures.ExpectAt(t, "raw-v2", uint64(ts))
		mem := fixtures.Clone(t, mem)
		fs := fixtures.Disk(mem)
		o := to(ts)
		// The last moment has nothing above it.
		if i < 2 {
			refused(t, mem, dataDir, o, "raw-data")
		}
		res := reset(t, fs, dataDir, forced(o, "raw-data"))
		s := open(t, fs, dataDir)
		same(t, "raw rows at T", rawRows(t, s, ts), want)
		same(t, "raw rows at the end of time", rawRows(t, s, mvcc.MaxTS), want)
		left := 0
		it, err := s.DB.CF(scan.CFDefault).NewPass([]byte{mvcc.DataPrefix},
			[]byte{mvcc.DataPrefix + 1})
		if err != nil {
			t.Fatal(err)
		}
		for ; it.Valid(); it.Next() {
			prefix, at, ok := mvcc.SplitKey(it.User())
			left++
			if !ok || mvcc.IsRawV2Prefix(prefix) && at > ts {
				t.Errorf("at %s: entry %X is left", ts, it.User())
			}
		}
		if err := it.Err(); err != nil || left == 0 {
			t.Errorf("%v, %d entries", err, left)
		}
		closing(t, it)
		violations, err := verify.Rewind(context.Background(), s,
			verify.Options{T: ts, Full: true})
		if err != nil || len(violations) > 0 {
			t.Errorf("%v %v", err, violations)
		}
		closing(t, s)
		if i == 2 {
			if res.State != commit.StateUnchanged {
				t.Errorf("%+v", res)
			}
			continue
		}
		if res.RawRemoved == 0 || res.VersionsRemoved != 0 {
			t.Errorf("%+v", res)
		}
		var tried []string
		again, err := tryReset(readOnly(mem, &tried), dataDir, o)
		if err != nil || again.State != commit.StateUnchanged || len(tried) > 0 {
			t.Errorf("second reset: %v %+v, wrote %v", err, again, tried)
		}
		if _, err := undo.Undo(fs, dataDir, undo.Options{}); err != nil {
			t.Fatal(err)
		}
		fixtures.SameTree(t, "after undo", tree(t, mem, dataDir), was)
	}
}

// refused wants the reset refused for exactly one reason, and no write tried.
func refused(t testing.TB, mem vfs.FS, dir string, o resets.Options, problem string) {
	t.Helper()
	var tried []string
	res, err := tryReset(readOnly(mem, &tried), dir, o)
	if !errors.Is(err, errs.ErrProblems) || errs.Next(err) == "" {
		t.Errorf("want refused for %s, got %+v, %v", problem, res, err)
		return
	}
	if res == nil || res.State != commit.StateRefused ||
		!slices.Contains(problemNames(res.Problems), problem) {
		t.Errorf("want refused for %s, got %+v", problem, res)
	}
	if len(tried) > 0 {
		t.Errorf("refused for %s, yet wrote %v", problem, tried)
	}
}

func TestRefusals(t *testing.T) {
	t1 := func(name string) mvcc.TS { return named(t, name)[0] }
	later := func(ts mvcc.TS) resets.Options {
		o := to(ts)
		sp := ts + 1
		o.SafePoint = &sp
		return o
	}
	unknown := to(t1("single-levels"))
	unknown.SafePoint = nil
	facts := fixtures.Facts(t, "multi3-lost2")
	for _, c := range []struct {
		what, name, dir string
		o               resets.Options
		problem         string
	}{
		{"raw data without versions", "raw-v1", dataDir,
			to(mvcc.TS(fixtures.Facts(t, "raw-v1").T3)), "raw-data"},
		{"and no force helps", "raw-v1", dataDir,
			forced(to(mvcc.TS(fixtures.Facts(t, "raw-v1").T3)), "raw-data"), "raw-data"},
		{"the same with an expiry", "raw-v1ttl", dataDir,
			to(mvcc.TS(fixtures.Facts(t, "raw-v1ttl").T3)), "raw-data"},
		{"and no force helps", "raw-v1ttl", dataDir,
			forced(to(mvcc.TS(fixtures.Facts(t, "raw-v1ttl").T3)), "raw-data"), "raw-data"},
		{"versions at T may be collected", "single-levels", dataDir, later(t1("single-levels")),
			"safe-point-above-t"},
		{"and no force helps", "single-levels", dataDir,
			forced(later(t1("single-levels")), "safe-point-above-t"), "safe-point-above-t"},
		{"nobody said where the safe point is", "single-levels", dataDir, unknown,
			"unknown-safe-point"},
		{"a force of something else is none", "single-levels", dataDir,
			forced(unknown, "panic-mark", "raw-data"), "unknown-safe-point"},
		{"the other replicas still hold what is above T", "multi3-lost2", "/store0",
			to(mvcc.TS(facts.END)), "multi-store"},
	} {
		t.Run(c.name+", "+c.what, func(t *testing.T) {
			refused(t, fixtures.Mem(t, c.name), c.dir, c.o, c.problem)
		})
	}
}

// The mark that TiKV leaves when it finds its data corrupted stops the rewind; accepted, it
// survives in the undo files and undo puts it back.
func TestForeignPanicMark(t *testing.T) {
	ts := named(t, "single-levels")[1]
	mem := fixtures.Mem(t, "single-levels")
	fs := fixtures.Disk(mem)
	mark := fs.PathJoin(dataDir, engine.PanicMark)
	for _, text := range []string{"", "written by TiKV\n", "tikv-repair plan: ../../etc\n"} {
		if err := fsys.WriteFileSync(fs, mark, []byte(text), ""); err != nil {
			t.Fatal(err)
		}
		was := tree(t, mem, dataDir)
		refused(t, mem, dataDir, to(ts), "panic-mark")
		o := forced(to(ts), "panic-mark")
		o.Now = now
		res := reset(t, fs, dataDir, o)
		if ok, err := fsys.Exists(fs, mark); ok || err != nil {
			t.Errorf("mark %q: after the reset there is still a mark: %v", text, err)
		}
		saved := fs.PathJoin(res.UndoDir, engine.PanicMark)
		if kept, err := fsys.ReadFile(fs, saved, fsys.SmallFile); err != nil ||
			string(kept) != text {
			t.Errorf("mark %q: in the undo directory: %q, %v", text, kept, err)
		}
		s := open(t, fs, dataDir)
		same(t, "rows", dump(t, s, mvcc.MaxTS), fixtures.ExpectAt(t, "single-levels", uint64(ts)))
		closing(t, s)
		if _, err := undo.Undo(fs, dataDir, undo.Options{}); err != nil {
			t.Fatal(err)
		}
		fixtures.SameTree(t, "after undo, mark "+strconv.Quote(text), tree(t, mem, dataDir), was)
		_, err := undo.Discard(fs, dataDir, undo.Options{Force: resets.WithoutRows})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// After two rewinds undo goes back one step at a time, and the first cannot be taken back over the
// second.
func TestUndoOneByOne(t *testing.T) {
	for _, name := range singles {
		ts := named(t, name)
		mem := fixtures.Mem(t, name)
		fs := fixtures.Disk(mem)
		first := tree(t, mem, dataDir)
		res1 := reset(t, fs, dataDir, to(ts[2]))
		second := tree(t, mem, dataDir)
		res2 := reset(t, fs, dataDir, to(ts[0]))
		s := open(t, fs, dataDir)
		same(t, name+": rows after two rewinds", dump(t, s, mvcc.MaxTS),
			fixtures.ExpectAt(t, name, uint64(ts[0])))
		closing(t, s)
		if res1.RepairID == res2.RepairID {
			t.Fatalf("%s: both plans are %s", name, res1.RepairID)
		}
		third := tree(t, mem, dataDir)
		if _, err := undo.Undo(fs, dataDir,
			undo.Options{RepairID: res1.RepairID}); !errors.Is(err, errs.ErrPlanMismatch) {
			t.Errorf("%s: undo of the older plan: %v", name, err)
		}
		fixtures.SameTree(t, name+": after the refused undo", tree(t, mem, dataDir), third)
		for _, step := range []struct {
			plan string
			want map[string]string
		}{{res2.RepairID, second}, {res1.RepairID, first}} {
			if _, err := undo.Undo(fs, dataDir,
				undo.Options{RepairID: step.plan}); err != nil {
				t.Fatalf("%s: undo of %s: %v", name, step.plan, err)
			}
			fixtures.SameTree(t, name+": after undo", tree(t, mem, dataDir), step.want)
		}
	}
}
