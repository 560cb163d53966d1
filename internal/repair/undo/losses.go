package undo

import (
	"encoding/hex"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
)

// A cluster can have several repairs in place. Those since the last run of TiKV belong to one
// outage, and the operator needs their losses together. Of older repairs, only the permanent
// effects still matter, such as a lost schema.

// changesData tells whether a repair is in place, and can have lost data.
func (j Journal) changesData() bool { return isInPlace(j.State) && j.Command != clean.Command }

// summarizeRepair returns the loss of one repair. p is nil for a command without a plan, and res is
// nil while the repair is unfinished. forced has the names in --force.
func summarizeRepair(t *journal.Tx, p *plan.Plan, res *agent.Result,
	forced []string) *loss.Summary {
	switch {
	case res != nil && t.IsRecord():
		return res.LossSummary
	case res != nil:
		return summarize.Store(res, p, forced)
	case p != nil && p.Mend == nil:
		return summarize.Plan(p)
	}
	return nil
}

// forgetOldLosses reduces the summaries of a store's repairs to their permanent part, if TiKV has
// run before a later repair. It also sets hasServed. The repairs are sorted, the oldest first.
func forgetOldLosses(repairs []*Repair) {
	var later *Repair
	tikvHasRun, hasRunAfterAll := false, false
	for _, b := range slices.Backward(repairs) {
		if !b.journal.changesData() {
			continue
		}
		tikvHasRun = tikvHasRun || later != nil && !later.directlyFollows(b)
		if later == nil {
			hasRunAfterAll = b.journal.Changed
		}
		later, b.hasServed = b, tikvHasRun || hasRunAfterAll
		if tikvHasRun {
			b.journal.LossSummary = b.journal.LossSummary.Permanent()
		}
	}
}

// hasFreshClusterRepair relies on forgetOldLosses, which leaves older repairs no summary of their
// own.
func hasFreshClusterRepair(d *DirStatus) bool {
	commands := []string{agent.CommandApply, agent.CommandReset, agent.CommandRecover}
	return slices.ContainsFunc(d.Journals, func(j Journal) bool {
		return j.changesData() && j.LossSummary != nil && slices.Contains(commands, j.Command)
	})
}

// directlyFollows tells whether a repair has found the store as an earlier one had left it.
func (b *Repair) directlyFollows(earlier *Repair) bool {
	if earlier.Result == nil {
		return false
	}
	after := earlier.Result.After
	return b.Result != nil && b.Result.Before == after ||
		strings.HasPrefix(b.before, hex.EncodeToString(after[:]))
}

// mergeLosses returns the loss of the repair with an id, together with that of the other repairs of
// its outage.
func mergeLosses(dirs []*DirStatus, repairID string) (all *loss.Summary) {
	var ids []string
	byRepair := map[string]*loss.Summary{}
	for _, d := range dirs {
		journals := slices.DeleteFunc(slices.Clone(d.Journals),
			func(j Journal) bool { return !j.changesData() })
		for _, j := range journals {
			lost, newest := j.LossSummary, journals[len(journals)-1]
			if newest.Changed && newest.RepairID != repairID { // this store has served since
				lost = lost.Permanent()
			}
			if !slices.Contains(ids, j.RepairID) {
				ids = append(ids, j.RepairID)
			}
			// The stores of a repair have the same summary, but each can accept more problems.
			byRepair[j.RepairID] = loss.Merge(byRepair[j.RepairID], lost)
		}
	}
	for _, id := range ids {
		all = loss.Merge(all, byRepair[id])
	}
	return all
}
