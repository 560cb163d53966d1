package quorum

import (
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// collected adds the report of each store, or its answers to a plan, as on a fleet.
func (s subset) collected(t testing.TB, mem *vfs.MemFS, in *report.Input, to mvcc.TS,
	p *plan.Plan) {
	t.Helper()
	for _, dir := range s.survive {
		o := agent.CollectOptions{Threads: 2, Say: t.Logf}
		o.Now, o.Tool, o.ToTS = now, "test", to
		if p != nil {
			o.Questions, o.PlanID, o.Plan = p.AllQuestions(), p.PlanID, p
			o.Healed = func(id uint64) bool { return p.Store(id) != nil && p.Store(id).Heal }
		}
		st, err := agent.Collect(t.Context(), &report.LineWriter{Add: in.Add},
			scan.Options{NoRegions: p == nil}, o, func(so scan.Options) (*scan.Store, error) {
				return scan.Open(fixtures.Disk(mem), dir, so)
			})
		must(t, err)
		must(t, st.Close())
	}
	must(t, in.Close())
}

// fleetPlan plans from the reports of all stores, and accepts each problem.
func (s subset) fleetPlan(t testing.TB, mem *vfs.MemFS, to mvcc.TS) (*plan.Plan, []string) {
	t.Helper()
	var in report.Input
	s.collected(t, mem, &in, to, nil)
	o := s.options(to)
	for o.Forced = nil; ; {
		with := o
		with.Forced = slices.Concat(o.Forced, []string{"nothing-left", "most-rows-lost"})
		sum, err := repair.PlanReports(t.Context(), &in, with, deletedrows.Options{})
		must(t, err)
		p := sum.Plan
		switch bad := p.Blocking(); {
		case len(p.AllQuestions()) > 0:
			s.collected(t, mem, &in, to, p)
		case len(bad) > 0 && !slices.Contains(o.Forced, bad[0].Name):
			o.Forced = append(o.Forced, bad[0].Name)
		case len(bad) > 0:
			t.Fatalf("%s: %s", bad[0].Name, bad[0].What)
		default:
			slices.Sort(o.Forced)
			return p, o.Forced
		}
	}
}

// applied applies a plan to all stores, and releases them.
func (s subset) applied(t testing.TB, mem *vfs.MemFS, p *plan.Plan) {
	t.Helper()
	var results []*agent.Result
	for _, dir := range s.survive {
		r, err := edits.Apply(t.Context(), fixtures.Disk(mem), dir,
			repair.ClusterOptions{Given: p, Threads: 2, Now: now, Version: "test"})
		if err != nil {
			t.Fatalf("%v\nnext: %s", err, errs.Next(err))
		}
		if r.State != commit.StateUnchanged {
			results = append(results, r)
		}
	}
	for _, dir := range s.survive {
		_, err := undo.Release(fixtures.Disk(mem), dir,
			undo.ReleaseOptions{Plan: p, Results: results})
		must(t, err)
	}
}

// On a fleet, collect, plan and apply repair damaged stores as recover does: with the same plan,
// the same files, and one undo.
func TestFleetHealsDamagedStores(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	for _, c := range damages {
		t.Run(strings.ReplaceAll(c.what, " ", "-"), func(t *testing.T) {
			s := damaged(t, c.name, c.do)
			alone := s.copyOf(t)
			o := s.options(0)
			o.Forced = nil
			want, _, err := accept(t, alone, s, o)
			must(t, err)
			mem := s.copyOf(t)
			p, accepted := s.fleetPlan(t, mem, 0)
			if got := strings.Join(accepted, " "); got != c.accept {
				t.Errorf("the problems %q had to be accepted, want %q", got, c.accept)
			}
			if d := cmp.Diff(want.Plan.Summary, p.Summary); d != "" {
				t.Errorf("the plan differs from that of recover:\n%s", d)
			}
			s.applied(t, mem, p)
			same(t, "the stores", s.trees(t, mem, false), s.trees(t, alone, false))
			r := s.look(t, mem, p)
			r.comesUp(t)
			r.close(t)
			s.undo(t, mem, p)
		})
	}
}
