package quorum

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// checkErrors returns the errors that the command check finds in some stores.
func checkErrors(t testing.TB, mem *vfs.MemFS, dirs []string) (found []problem.Problem) {
	t.Helper()
	var all []*check.CheckResult
	for _, dir := range dirs {
		r, err := check.Check(t.Context(), fixtures.Disk(mem), dir,
			check.CheckOptions{Threads: 1, Joined: len(dirs) > 1})
		must(t, err)
		all, found = append(all, r), append(found, r.Problems...)
	}
	return slices.DeleteFunc(append(found, check.CheckTogether(all, 0).Problems...),
		func(p problem.Problem) bool { return p.Severity() <= problem.Warning })
}

// passesCheck wants the command check to accept the stores. Only a rewind may leave a damaged file:
// it deletes the replicas that need the file, and heals nothing.
func (r *repaired) passesCheck(t testing.TB) {
	t.Helper()
	for _, p := range checkErrors(t, r.fs, r.survive) {
		if _, file := p.(*problem.DamagedFile); file && r.plan.ToTS != 0 {
			continue
		}
		t.Errorf("check: %s, %s: %s", p.Name(), p.Where(), problem.What(p))
	}
}

// removeFailStores does what tikv-ctl does if all other stores are named as failed.
func removeFailStores(t testing.TB, mem *vfs.MemFS, dir string) {
	t.Helper()
	s := open(t, mem, dir)
	var records []report.Record
	for _, r := range s.LiveRegions() {
		own, _ := r.State.Region.PeerOn(s.Ident.StoreID)
		alone, err := r.State.WithPeers([]raftstate.Peer{own}, r.State.Region.Epoch)
		must(t, err)
		records = append(records, report.Record{CF: scan.CFRaft,
			Key: raftstate.RegionStateKey(r.ID), Value: alone.Raw})
	}
	must(t, s.Close())
	must(t, many.Put(fixtures.Disk(mem), dir, records...))
}

// tikv-ctl has removed the other stores from the peers of one store, and they have come back.
func TestTwoMajorities(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, wentOn := range []bool{false, true} {
		a := load(t, "multi3-lost2")
		removeFailStores(t, a.mem, "/store2")
		w := writeRecord("y1", 'P', 1, 2, "alone")
		if wentOn {
			written(t, a.mem, "/store2", []byte("y1"), put(w.CF, w.Key, w.Value))
		}
		found := checkErrors(t, a.mem, a.dirs)
		if len(found) == 0 || !strings.HasPrefix(problem.Next(found[0]), "tikv-repair recover") {
			t.Fatalf("check finds %v", problem.Describe(found))
		}
		a.read(t, a.dirs)
		s := a.survivors(a.dirs...)
		mem := s.copyOf(t)
		res, accepted, err := accept(t, mem, s, plan.Options{PlanID: planID})
		must(t, err)
		r := s.look(t, mem, res.Plan)
		leaders := r.comesUp(t)
		for _, h := range r.after {
			i := slices.IndexFunc(leaders, func(l *held) bool { return l.region.ID == h.region.ID })
			if !slices.Equal(h.region.Peers, leaders[i].region.Peers) {
				t.Errorf("region %d has the peers %v and %v", h.region.ID, h.region.Peers,
					leaders[i].region.Peers)
			}
		}
		if !wentOn { // the history of the fixture lacks the added row
			r.versions(t, leaders, &counts{})
		}
		if got := r.served(t)[row{"y1", "alone"}]; got != wentOn || len(accepted) > 0 {
			t.Errorf("went on: %v; its row is served: %v; accepted: %v", wentOn, got, accepted)
		}
		r.close(t)
	}
}
