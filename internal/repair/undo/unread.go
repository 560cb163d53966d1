package undo

import (
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// Unread has the stores whose old data a repair with --quick has skipped.
type Unread struct {
	RepairID string
	Dirs     []string
	// NeedsUndoFiles: they have replicas that the repair has deleted. Or TiKV has run, so that
	// discard would also delete the record of the repair.
	NeedsUndoFiles bool
}

// findUnread returns the newest such repair, unless a later recover has read everything.
func findUnread(dirs []*DirStatus) (u Unread) {
	for _, d := range dirs {
		var quick *Journal
		for i, j := range d.Journals { // the oldest first
			switch {
			case d.PD || j.State != journal.Done || j.Plan == nil:
			case j.Plan.Quick:
				quick = &d.Journals[i]
			case j.Command == agent.CommandRecover: // a reset of 0.11.0 has not read everything
				quick = nil
			}
		}
		if quick != nil {
			u = Unread{quick.RepairID, append(u.Dirs, d.Dir), u.NeedsUndoFiles || quick.Changed ||
				quick.Plan.DeletesReplicas && !quick.Discarded}
		}
	}
	return u
}
