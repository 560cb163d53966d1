package render

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// decisions says what a plan does with a region, the most harmful first.
var decisions = []struct {
	decision plan.Decision
	mark     term.Mark
	what     string
}{
	{plan.DecisionCreate, term.Added, "recreated"},
	{plan.DecisionStale, term.Changed, "rebuilt from an outdated replica"},
	{plan.DecisionRewrite, term.Changed, "rebuilt from the best replica"},
	{plan.DecisionWait, term.Changed, "rebuilt from a snapshot that TiKV will finish"},
	{plan.DecisionSplitOff, term.Added, "split off"},
	{plan.DecisionMerged, term.Removed, "merged into a neighbour"},
	{plan.DecisionRemoved, term.Removed, "deleted"},
	{plan.DecisionSuperseded, term.Removed, "removed as stale"},
	{plan.DecisionHealthy, term.Changed, "left with the other replicas"},
}

// addChanges adds what a plan does with its regions. Those with one decision and cause share an
// entry.
func (s *screen) addChanges(d *term.Doc, p *plan.Plan) {
	why := func(r *plan.RegionPlan) string { return cmp.Or(r.Cause.String(), r.Reason) }
	type entry struct {
		mark    term.Mark
		what    string
		regions []*plan.RegionPlan
	}
	by := map[plan.Decision][]*plan.RegionPlan{}
	for i := range p.Regions {
		by[p.Regions[i].Decision] = append(by[p.Regions[i].Decision], &p.Regions[i])
	}
	var entries []entry
	for _, x := range decisions {
		groups := groupBy(by[x.decision], why)
		slices.SortStableFunc(groups, func(a, b []*plan.RegionPlan) int { return len(b) - len(a) })
		for _, g := range groups {
			entries = append(entries, entry{x.mark, x.what, g})
		}
	}
	addList(d, entries, max(s.listLimit, 1), func(d *term.Doc, e entry) {
		because := ": " + why(e.regions[0])
		if e.regions[0].Decision == plan.DecisionMerged {
			because = ""
		} else if e.regions[0].Cause.Kind.KeepsAll() {
			e.what = "kept"
		}
		d.Item(e.mark, "%s %s%s", nameRegions(mapSlice(e.regions, regionID)), e.what, because)
		addKeptReplicas(d.Verbose().Indent(), e.regions)
	}, func(d *term.Doc, rest []entry) {
		n := 0
		for _, e := range rest {
			n += len(e.regions)
		}
		d.Item(term.Changed, "%s changed for other reasons", regionCount(n))
	})
	if n := p.Summary.Rewound; n > 0 {
		d.Item(term.Changed, "%s rewound", regionCount(n))
	}
	if n := p.Summary.Tombstoned; n > 0 {
		d.Item(term.Removed, "%s deleted", humanize.Count(n, "replica", "replicas"))
	}
}

func regionID(r *plan.RegionPlan) uint64 { return r.ID }

// nameRegions names up to three regions, and only counts more than that.
func nameRegions(ids []uint64) string {
	if len(ids) > 3 {
		return regionCount(len(ids))
	}
	return humanize.Regions(slices.Sorted(slices.Values(ids)))
}

// addKeptReplicas lists regions by the replica that they keep, with the planner's full reason.
func addKeptReplicas(d *term.Doc, rs []*plan.RegionPlan) {
	groups := groupBy(rs, func(r *plan.RegionPlan) string {
		return fmt.Sprint(r.WinnerStore, r.Reason)
	})
	for _, g := range groups[:min(len(groups), verboseLimit)] {
		on := ""
		if g[0].WinnerStore != 0 {
			on = fmt.Sprintf(", on store %d", g[0].WinnerStore)
		}
		d.Line("%s%s: %s",
			joinFirst(slices.Sorted(slices.Values(mapSlice(g, regionID))), verboseLimit), on,
			g[0].Reason)
	}
}

// addKeptCounters adds the id counters that a rewind does not take back.
func addKeptCounters(d *term.Doc, p *plan.Plan) {
	if n := len(p.KeptCounters); n > 0 {
		d.Item(term.Changed, "%s not rewound, so that TiDB reuses no id",
			humanize.Count(n, "id counter", "id counters"))
	}
}

// addLocks adds the locks that a rewind resolves.
func addLocks(d *term.Doc, c *repair.Counts) {
	if c != nil && c.LocksCommitted+c.LocksRemoved > 0 {
		d.Item(term.Changed, "%s resolved: %s committed, %s removed",
			humanize.Count(c.LocksCommitted+c.LocksRemoved, "lock", "locks"),
			humanize.Number(c.LocksCommitted),
			humanize.Number(c.LocksRemoved))
	}
}

// addRestoredRecords adds the records that the raft logs give back to damaged stores, and their
// stale locks.
func addRestoredRecords(d *term.Doc, rs ...*agent.Result) {
	var n, stale int64
	for _, r := range rs {
		n, stale = n+r.Restored, stale+r.StaleLocks
	}
	if stale > 0 {
		d.Item(term.Removed, "%s deleted, counted on each replica; no row changes",
			humanize.Count(stale, "stale lock", "stale locks"))
	}
	if n > 0 {
		d.Item(term.Added, "%s restored from the raft logs", humanize.Count(n, "record", "records"))
	}
}

// addEdits adds the changes of the replicas of one store. Equal ones share an entry.
func (s *screen) addEdits(d *term.Doc, lines []agent.RegionResult,
	what func(agent.RegionResult) string) {
	addList(d, groupBy(lines, what), max(s.listLimit, 1), func(d *term.Doc,
		g []agent.RegionResult) {
		mark := term.Changed
		if g[0].Kind == plan.ActionCreate {
			mark = term.Added
		} else if g[0].Kind == plan.ActionTombstone || g[0].Replaced {
			mark = term.Removed
		}
		ids := mapSlice(g, func(l agent.RegionResult) uint64 { return l.Region })
		d.Item(mark, "%s: %s", nameRegions(ids), what(g[0]))
		if len(lines) > 3 { // else the operator has named them, or can check them at a glance
			d = d.Verbose()
		}
		for _, l := range g[:min(len(g), verboseLimit)] {
			addEditDetails(d.Indent(), l, len(g) > 1)
		}
	}, func(d *term.Doc, rest [][]agent.RegionResult) {
		d.Item(term.Changed, "%s changed in other ways",
			regionCount(len(slices.Concat(rest...))))
	})
}

// addEditDetails adds the state of one replica before and after its change. If named is set, it
// begins with the id of the region.
func addEditDetails(d *term.Doc, l agent.RegionResult, named bool) {
	if named {
		d.Field("region", "%d", l.Region)
	}
	if l.Before != "" || l.After != "" {
		d.Field("before", "%s", l.Before)
		d.Field("after", "%s", l.After)
	}
	// A line without a Kind names the applied entries in its Action already.
	if t := l.Applied; t != nil && l.Kind != "" {
		d.Field("log", "%d to %d applied first: %s", t.From+1, t.To,
			humanize.Count(t.Records, "record", "records"))
	}
	if l.Deleted > 0 {
		d.Field("deleted", "%s of the range", humanize.Count(l.Deleted, "record", "records"))
	}
}

// addStoreDetails adds what a rewind does on one store, for --verbose.
func addStoreDetails(d *term.Doc, r *agent.Result) {
	p := r.Preview
	if p == nil {
		return
	}
	d = d.Section("Rewind of store %d, %s", r.StoreID, r.Dir)
	if p.NewestCommitTS != 0 {
		d.Field("newest commit", "%s (%s)", p.NewestCommitTime, p.NewestCommitTS)
	}
	d.Field("deleted", "%s of %s, %s; %s", humanize.Count(p.VersionsRemoved, "version", "versions"),
		humanize.Count(p.RowsChanged, "row", "rows"), size(p.All.BytesRemoved),
		humanize.Count(p.DefaultRows, "long value", "long values"))
	if p.FencesCleared > 0 {
		d.Field("gc_fence", "%s newer than T are cleared: they would hide rows that exist at T",
			humanize.Number(p.FencesCleared))
	}
	d.Field("SSTs", "%s of %s rewritten, about %s", humanize.Number(p.FilesToRewrite),
		humanize.Number(p.FilesLive),
		size(p.SpaceNeeded))
	t := d.Table("LOCKS", "DECISION", "REASON").Right(0)
	for _, l := range p.Locks {
		t.Add(humanize.Number(l.Locks), l.Decision, l.Reason)
	}
	t = d.Table("REGION", "APPLIED", "LAST", "UNAPPLIED ENTRIES")
	for _, l := range p.Unapplied[:min(len(p.Unapplied), verboseLimit)] {
		what := "deleted"
		if l.AppliedFirst > 0 {
			what = fmt.Sprintf("applied up to %d (%s)", l.AppliedFirst,
				humanize.Count(l.RecordsApplied, "record", "records"))
		}
		t.Add(l.Region, l.Applied, l.Last, what)
	}
}
