package quorum

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// A quick rewind compares a region if one replica has a commit after T that the others lack, even
// though all have applied the same entries.
func TestQuickRewindComparesUnequalDeletions(t *testing.T) {
	t.Parallel()
	s := damaged(t, "v857-power3", nil)
	mem, commits := s.copyOf(t), fixtures.History(t, s.name)
	to := mvcc.TS(commits[len(commits)-1].CommitTS)
	planRewind := func() (regions []plan.RegionPlan, plansAgain bool) {
		res, _ := repair.Cluster(t.Context(), // a refusal has a plan, too
			repairs.Local(fixtures.Disk(mem), s.survive, scan.Options{}),
			repair.ClusterOptions{Command: "recover", Quick: true, DryRun: true, Now: now,
				Plan: s.options(to), Say: func(format string, args ...any) {
					plansAgain = plansAgain ||
						strings.Contains(fmt.Sprintf(format, args...), "differ after T")
				}})
		return res.Plan.Regions, plansAgain
	}
	regions, plansAgain := planRewind()
	i := slices.IndexFunc(regions, func(r plan.RegionPlan) bool {
		return r.Uncompared && !slices.ContainsFunc(r.Survivors,
			func(x plan.Survivor) bool { return x.Applied != r.Survivors[0].Applied })
	})
	if i < 0 || plansAgain {
		t.Fatalf("without a fault: region %d is uncompared, two plans: %t", i, plansAgain)
	}
	forge(t, mem, s.survive[1], func(e *regionedit.Edits) {
		r, _ := e.Store.Region(regions[i].ID)
		user, _, err := mvcc.DecodeBytes(r.State.Region.StartKey)
		must(t, err)
		forgeRecord(t, e, scan.CFWrite, ikey.KindPut, mvcc.DataKey(append(user, 1), to+2),
			mvcc.Write{Type: mvcc.WriteDelete, StartTS: to + 1}.Append(nil))
	})
	if regions, plansAgain = planRewind(); regions[i].Uncompared || !plansAgain {
		t.Errorf("uncompared: %t, two plans: %t", regions[i].Uncompared, plansAgain)
	}
}
