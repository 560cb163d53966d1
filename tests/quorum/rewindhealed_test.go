package quorum

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// rowsAfter returns the rows that a repaired cluster serves.
func (s subset) rowsAfter(t testing.TB, mem *vfs.MemFS, p *plan.Plan) map[row]bool {
	t.Helper()
	r := s.look(t, mem, p)
	defer r.close(t)
	r.replicas(t, &counts{})
	r.comesUp(t)
	return r.served(t)
}

// Damaged stores return to a T in one step, on one machine and on a fleet. They then serve the rows
// that the cluster had at T.
func TestRewindHealsDamagedStores(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for i, c := range damages {
		if !fixtures.Takes(i, 3) {
			continue
		}
		t.Run(strings.ReplaceAll(c.what, " ", "-"), func(t *testing.T) {
			commits := fixtures.History(t, c.name)
			var times []mvcc.TS
			for _, c := range commits {
				times = append(times, mvcc.TS(c.CommitTS))
			}
			slices.Sort(times)
			to := times[len(times)*3/4]
			s := damaged(t, c.name, c.do)
			mem := s.copyOf(t)
			var p *plan.Plan
			if i%2 == 0 {
				o := s.options(to)
				o.Forced = nil
				res, _, err := accept(t, mem, s, o)
				must(t, err)
				p = res.Plan
			} else {
				p, _ = s.fleetPlan(t, mem, to)
				s.applied(t, mem, p)
			}
			if got := strings.Join(p.Forced, " "); !strings.Contains(got, c.accept) ||
				strings.Contains(got, "certain-loss") {
				t.Errorf("the problems %q had to be accepted, want %q", got, c.accept)
			}
			got, want := s.rowsAfter(t, mem, p), map[row]bool{}
			for _, r := range rowsOf(t, fixtures.RowsOf(commits, uint64(to))) {
				want[r] = true
			}
			if !maps.Equal(got, want) {
				t.Errorf("%d rows are served, and they differ from the %d at T", len(got), len(want))
			}
			s.undo(t, mem, p)
		})
	}
}
