package preview

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// Apply is the preview of one store's part of a plan.
func (r Run) Apply(p *plan.Plan, res *agent.Result) *console.Doc {
	problems := r.sort(res.Problems)
	problems.damage = append(problems.damage, repaired(res)...)
	problems.notes = append(problems.notes, lostRecords(res)...)
	loss, scope := repair.LossOf(res.Preview), ""
	if loss != nil {
		scope = " on this store"
	}
	r.Consistent = advice.Words("collect and plan again, with --to-ts consistent")
	causes := map[uint64]string{}
	for i := range p.Regions {
		causes[p.Regions[i].ID] = p.Regions[i].Cause.String()
	}
	what := func(l agent.Line) string {
		if l.Kind == plan.ActionTombstone { // its reason is that of the replica, not of the region
			return "delete the replica, because " + l.Reason
		}
		return string(l.Kind) + " the replica: " + cmp.Or(causes[l.Region], l.Reason)
	}
	return r.fit(func(s *screen) {
		to := ""
		if p.ToTS != 0 {
			to = ", back to " + p.ToTime + " (" + p.ToTS.String() + ")"
		}
		s.Title("Apply %s to store %d%s", p.PlanID, res.StoreID, to)
		s.loss(p, loss, scope)
		s.damage(problems.damage)
		var changes, checks console.Doc
		s.edits(&changes, res.Lines, what)
		locks(&changes, counts(loss))
		restored(&changes, res)
		s.section("Changes", &changes)
		s.notes(&checks, problems.notes)
		if r := res.Preview; r != nil && !r.Unchanged && r.SpaceFree >= 0 &&
			r.SpaceNeeded > r.SpaceFree/5*4 {
			checks.Item(console.Warning, "store %d needs about %s, and has %s free", res.StoreID,
				size(r.SpaceNeeded), size(r.SpaceFree))
		}
		s.section("Checks", &checks)
		storeDetails(s.Verbose(), res)
		s.errors(problems.blocking)
		s.Verdict(console.Unmarked, "Plan: change %s%s%s.", changed(res), rewriting(res),
			about(res.Preview.Takes()))
	})
}

// changed names what a repair of one store changes.
func changed(res *agent.Result) string {
	switch {
	case len(res.Lines) > 0:
		return regions(len(res.Lines))
	case res.Rewind != nil:
		return "the data"
	}
	return "the damaged files"
}

// Store is the preview of mend, and of the commands that edit single regions.
func (r Run) Store(res *agent.Result, dir string) *console.Doc {
	problems := r.sort(res.Problems)
	return r.fit(func(s *screen) {
		s.Title("%s on store %d, %s", r.Command, res.StoreID, dir)
		var loss, changes, checks console.Doc
		fields(loss.Brief(), storeLosses(res, s.most))
		fields(loss.Verbose(), storeLosses(res, longest))
		s.section("Data loss", &loss)
		s.damage(slices.Concat(problems.damage, repaired(res)))
		s.edits(&changes, res.Lines, func(l agent.Line) string { return l.Action })
		restored(&changes, res)
		if res.Locks > 0 {
			changes.Item(console.Removed, "%s removed", text.Count(res.Locks, "lock", "locks"))
		}
		if res.Raft != nil {
			changes.Verbose().Item(console.Added, "%s in the raft store, for %s", res.Raft.File,
				regions(res.Raft.Regions))
		}
		s.section("Changes", &changes)
		if len(res.Unseen) > 0 {
			checks.Item(console.Warning,
				"%s not looked at: if a replica there is damaged, too, its "+
					"rows are lost. To look: `--other-store DIR`", someStores(res.Unseen))
		}
		s.notes(&checks, problems.notes)
		s.section("Checks", &checks)
		s.errors(problems.blocking)
		if len(res.Lines)+len(res.Lost)+res.Tables > 0 {
			s.Verdict(console.Unmarked, "Plan: change %s.", changed(res))
		}
	})
}

// lostRecords returns the entries of Result.Lost that name records, and not a file.
func lostRecords(res *agent.Result) []problem.JSON {
	return slices.DeleteFunc(slices.Clone(res.Lost), isDamage)
}

// storeLosses returns what the repair of one store loses.
func storeLosses(res *agent.Result, most int) (out []Fact) {
	var versions int64
	var ids []uint64
	for _, l := range res.Lines {
		if l.Lost > 0 {
			versions, ids = versions+l.Lost, append(ids, l.Region)
		}
	}
	if versions > 0 {
		out = append(out, Fact{Certain, text.Count(versions, "version", "versions") +
			" in the unapplied entries of " + theRegions(ids)})
	}
	for _, g := range groupBy(lostRecords(res), name) {
		for _, p := range g[:min(len(g), max(most, 1))] {
			out = append(out, Fact{Certain, strings.TrimPrefix(p.Where+": "+p.What, ": ")})
		}
		if n := len(g) - max(most, 1); n > 0 {
			out = append(out, Fact{Certain, text.Number(n) + " more of " + g[0].Name})
		}
	}
	if res.Losses != nil {
		out = append(out, facts(res.Losses, most)...)
	} else if res.MayLack != "" { // the result of an older version
		out = append(out, Fact{Possible, "rows in: " + res.MayLack})
	}
	return out
}
