package render

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// This file builds the previews of the commands that change one store. Their input is the
// agent.Result of the planned change:
//   - Lines has one entry for each region that changes.
//   - Lost lists the damaged parts of files, and the single records, that the repair drops.
//   - Preview has the estimates, such as the time and the disk space that the change needs.

// Apply returns the preview of the command apply, which carries out one store's part of a plan.
func (r CommandInfo) Apply(p *plan.Plan, res *agent.Result) *term.Doc {
	problems := r.classify(res.Problems)
	problems.damage = append(problems.damage, repairedDamage(res)...)
	problems.notes = append(problems.notes, lostRecords(res)...)
	loss, rewound := r.summarizeStore(res, p), repair.LossOf(res.Preview)
	// The section on data loss prints this advice if a rewind would make partial transactions
	// consistent.
	r.Consistent = hint.Words("collect and plan again, with --to-ts consistent")
	causes := map[uint64]string{}
	for i := range p.Regions {
		causes[p.Regions[i].ID] = p.Regions[i].Cause.String()
	}
	describeEdit := func(l agent.RegionResult) string {
		// A deletion says why this replica is deleted. Other edits say why the region needs repair.
		if l.Kind == plan.ActionTombstone {
			return "delete the replica, because " + l.Reason
		}
		return string(l.Kind) + " the replica: " + cmp.Or(causes[l.Region], l.Reason)
	}
	return r.fitToScreen(func(s *screen) {
		to := ""
		if p.ToTS != 0 {
			to = ", back to T = " + p.ToTime + " (" + p.ToTS.String() + ")"
		}
		s.Title("Apply %s to store %d%s", p.PlanID, res.StoreID, to)
		section := s.addLoss(p, loss, nil)
		// The plan has the deleted commits of the entire cluster.
		if own := describeRewound(&plan.Plan{ToTS: p.ToTS}, rewound); own != "" && rewound != nil {
			section.Line("On this store, the rewind deletes %s:", own)
			s.addRewoundVersions(section, rewound)
		}
		s.addTransactions(p)
		if p.PD != nil {
			s.addTasks(p, loss)
		}
		s.addDamage(problems.damage)
		var changes, checks term.Doc
		s.addEdits(&changes, res.Lines, describeEdit)
		addKeptCounters(&changes, p)
		addLocks(&changes, logicalCounts(rewound))
		addRestoredRecords(&changes, res)
		s.addSection("Changes", &changes)
		s.addNotes(&checks, problems.notes)
		// Warn if the repair needs more than 80% of the free space. -1 means that this is unknown.
		if cost := res.Preview; cost != nil && !cost.Unchanged && cost.SpaceFree >= 0 &&
			cost.SpaceNeeded > cost.SpaceFree/5*4 {
			checks.Item(term.Warning, "store %d needs about %s, and has %s free", res.StoreID,
				size(cost.SpaceNeeded), size(cost.SpaceFree))
		}
		s.addSection("Checks", &checks)
		addStoreDetails(s.Verbose(), res)
		s.addErrors(problems.blocking)
		s.Verdict(term.Unmarked, "Plan: change %s%s%s. "+canUndo, describeChange(res),
			rewriteClause(res), durationClause(res.Preview.Takes()))
	})
}

// describeChange names what a repair of one store changes.
func describeChange(res *agent.Result) string {
	switch {
	case len(res.Lines) > 0:
		return regionCount(len(res.Lines))
	case res.Rewind != nil:
		return "the data"
	case res.Resolved.Committed+res.Resolved.RolledBack > 0 && len(repairedDamage(res)) == 0:
		return humanize.Count(res.Locks, "lock", "locks")
	}
	return "the damaged files"
}

// Store is the preview of mend, and of the commands that edit single regions.
func (r CommandInfo) Store(res *agent.Result, dir string) *term.Doc {
	problems, loss := r.classify(res.Problems), r.summarizeStore(res, nil)
	return r.fitToScreen(func(s *screen) {
		s.Title("%s on store %d, %s", r.Command, res.StoreID, dir)
		if loss != nil {
			section := AddLoss(&s.Doc, LossHeading, loss)
			s.addLostKeys(section, res.Losses)
			addList(section, lostRecords(res), s.listLimit, func(d *term.Doc, p problem.Record) {
				d.Line("%s", strings.TrimPrefix(p.Where+": "+p.What, ": "))
			}, addRestCount)
		}
		var changes, checks term.Doc
		s.addDamage(slices.Concat(problems.damage, repairedDamage(res)))
		s.addEdits(&changes, res.Lines, func(l agent.RegionResult) string { return l.Action })
		addRestoredRecords(&changes, res)
		addMendedLocks(&changes, res)
		if res.Raft != nil {
			changes.Verbose().Item(term.Added, "%s in the raft store, for %s", res.Raft.File,
				regionCount(res.Raft.Regions))
		}
		s.addSection("Changes", &changes)
		s.addNotes(&checks, problems.notes)
		s.addSection("Checks", &checks)
		s.addErrors(problems.blocking)
		// There is a plan if a region changes, damage is taken out, or SSTs (Tables) are replaced.
		if len(res.Lines)+len(res.Lost)+res.Tables > 0 {
			s.Verdict(term.Unmarked, "Plan: change %s. "+canUndo, describeChange(res))
		}
	})
}

// lostRecords returns the entries of Result.Lost that name records, and not a file.
func lostRecords(res *agent.Result) []problem.Record {
	return slices.DeleteFunc(slices.Clone(res.Lost), isDamage)
}

func addMendedLocks(changes *term.Doc, res *agent.Result) {
	locks := func(n int64) string { return humanize.Count(n, "lock", "locks") }
	if res.Resolved.Committed > 0 {
		changes.Item(term.Added, "%s committed", locks(res.Resolved.Committed))
	}
	if res.Resolved.RolledBack > 0 {
		changes.Item(term.Removed, "%s rolled back", locks(res.Resolved.RolledBack))
	}
	if others := res.Locks - res.Resolved.Committed - res.Resolved.RolledBack; others > 0 {
		changes.Item(term.Removed, "%s removed", locks(others))
	}
}
