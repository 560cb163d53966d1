package main

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/records"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// fences returns the stores that TiKV would not start on.
func (s carried) fences() (dirs string) {
	for _, dir := range s.dirs {
		if _, err := s.mem.Stat(dir + "/panic_mark_file"); err == nil {
			dirs += " " + dir
		}
	}
	return dirs
}

func (s carried) wantFences(after, want string) {
	s.Helper()
	if got := s.fences(); got != want {
		s.Fatalf("after %s, fenced:%s; want:%s", after, got, want)
	}
}

func (s carried) hasRegionMeta() bool {
	_, err := s.mem.Stat("/pd/region-meta")
	return err == nil
}

func TestApplyOfAllStoresAndUndoInSteps(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newCarried(t, "multi5-lost3", "/store0", "/store1")
	const recover = "recover --quick --failed-stores 1,5,9 --pd /pd -o /plan"
	s.run(16, recover+s.all())
	if out := s.run(0, recover+" -n"+s.all()); !strings.Contains(out,
		"apply --plan /plan /store0 /store1 --pd /pd") {
		t.Error(out)
	}
	s.run(12, "apply -y --plan /plan --pd /pd /store0")
	s.wantFences("a refusal", "")
	s.run(0, "apply -y --plan /plan --pd /pd -o /all"+s.all())
	s.wantFences("apply", s.all())
	if s.hasRegionMeta() {
		t.Error("PD keeps its old regions")
	}
	s.run(0, "release -y --plan /plan /store0 /all")
	s.run(0, "release -y --plan /plan /store1 /all")

	s.run(16, "undo -y --until all /store0")
	for _, step := range [][2]string{{"check", ""}, {"fence", s.all()}, {"restore", s.all()},
		{"", ""}} {
		for _, dir := range s.dirs {
			s.run(0, "undo -y --plan /plan --until="+step[0]+" "+dir)
		}
		s.wantFences("undo until "+step[0], step[1])
	}
	// The stores are as they were, so they get the same plan.
	s.run(0, "discard -y --plan /plan /pd"+s.all())
	if out := s.run(0, recover+" -n"+s.all()); !strings.Contains(out, "change 2 stores") ||
		!s.hasRegionMeta() {
		t.Error(out)
	}
	s.run(0, "apply -y --plan /plan --pd /pd")
	if s.hasRegionMeta() {
		t.Error("apply --pd keeps the old regions")
	}
	s.run(0, "undo -y --plan /plan /pd")
	if !s.hasRegionMeta() {
		t.Error("undo --plan has not found the undo directory of PD")
	}
}

// No store changes if another one no longer fits the plan.
func TestApplyOfAllStoresChecksAllFirst(t *testing.T) {
	t.Parallel()
	s := newCarried(t, "multi5-lost3", "/store0", "/store1")
	s.run(0, "recover --quick --failed-stores 1,5,9 -n -o /plan"+s.all())
	shop.ChangeRow(t, memfs.New(s.mem), "/store1")
	s.run(12, "apply -y --plan /plan -o /all"+s.all())
	s.wantFences("a refusal", "")
	if _, err := s.mem.Stat("/all"); err == nil {
		t.Error("a refused plan has results")
	}
}

func TestApplyOfAllStoresLetsReleaseCompare(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newCarried(t, "multi5-lost3", "/store0", "/store1", "/store2", "/store3", "/store4")
	shop.ChangeRow(t, memfs.New(s.mem), "/store3")
	// A plan from reports keeps that replica. One of recover would replace it.
	if status, out := s.plan("--to-ts 470610641898176515", "--force=most-rows-lost"); status != 0 {
		t.Fatalf("plan: status %d\n%s", status, out)
	}
	s.run(0, "apply -y --plan /plan"+s.all())
	out := s.run(3, "release -y --plan /plan"+s.all())
	if !strings.Contains(out, "replicas-agree") {
		t.Error(out)
	}
	s.wantFences("release", s.all())
}

// An async commit has reached one key, still locks its primary, and is rolled back at the third.
// The planner does not call it partial: GC may have deleted records below the stated safe point.
func TestPlanShowsMissingKeysThatLocksProve(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newCarried(t, "multi3-lost2", "/store0", "/store1", "/store2")
	var newest mvcc.TS
	for _, dir := range s.dirs {
		shop.Write(t, memfs.New(s.mem), dir, func(store *scan.Store, ov *rocks.Overlay) {
			var err error
			if newest == 0 {
				newest, err = store.NewestCommit()
			}
			start, keys := newest-10, [][]byte{[]byte("torn1"), []byte("torn2"), []byte("torn3")}
			lock := mvcc.Lock{Type: mvcc.LockDelete, Primary: keys[0], StartTS: start,
				AsyncCommit: true, MinCommitTS: start + 1, Secondaries: keys[1:]}
			write := func(key []byte, at mvcc.TS, kind byte) error {
				return ov.Add(scan.CFWrite, ikey.KindPut, mvcc.DataKey(key, at),
					mvcc.Write{Type: kind, StartTS: start}.Append(nil))
			}
			if err := errors.Join(err, write(keys[1], start+1, mvcc.WriteDelete),
				write(keys[2], start, mvcc.WriteRollback),
				ov.Add(scan.CFLock, ikey.KindPut, mvcc.LockKey(keys[0]),
					records.Lock(lock))); err != nil {
				t.Fatal(err)
			}
		})
	}
	toTS := "--to-ts " + (newest - 1).String()
	safePoint := " --safe-point " + (newest - 2).String()
	warning := regexp.MustCompile(`locks show a partially committed transaction at \S+`)
	_, local := s.attempt("reset -n --pd /pd " + toTS + safePoint + s.all())
	_, planned := s.plan(toTS, safePoint)
	if want := warning.FindString(local); want == "" || warning.FindString(planned) != want {
		t.Errorf("reset:\n%s\nplan:\n%s", local, planned)
	}
	// The planner gets no locks from a store that is rewound alone. Its verdict warns already,
	// so only --json has the time.
	_, alone := s.attempt("reset -n --json --pd /pd --force=multi-store,raft-tail " + toTS +
		safePoint + " /store0")
	if !strings.Contains(alone, `"torn_at"`) {
		t.Errorf("reset of one store:\n%s", alone)
	}
	if _, out := s.attempt("inspect --limits" + s.all()); !strings.Contains(out, "1 torn") {
		t.Errorf("inspect --limits:\n%s", out)
	}
}
