package undo

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Replaced is a finished repair that a rewind undoes first, so that the two act as one.
type Replaced struct {
	RepairID string
	// Flags repeat its decisions, apart from T. IsQuick: it has left the old data unread.
	Flags   []hint.Flag
	IsQuick bool

	toTS mvcc.TS
}

// FindReplaced returns the repair that one with these options replaces; nil if there is none. Only
// a rewind does so, and only if it goes further back: no rewound commit returns without an undo.
func (s State) FindReplaced(o plan.Options) *Replaced {
	r := s.undoable
	if r == nil || !s.isSettled(Done) || s.NotGiven+len(s.NotReached)+len(s.Surveyed) > 0 {
		return nil
	}
	if r.toTS == 0 && (o.ToTS != 0 || o.Consistent) || o.ToTS != 0 && o.ToTS < r.toTS {
		return r
	}
	return nil
}

// singleFlags are the typed flags of a repair that its successor needs, and that have one value.
var singleFlags = []string{"safe-point", "alloc-id", "store-id", "cluster-id"}

// IsSingle tells whether one of Replaced.Flags has only one value. The others are lists.
func IsSingle(f hint.Flag) bool { return slices.Contains(singleFlags, f.Name) }

// describeUndoable returns nil unless the repair is one of the cluster, can be undone, and had as
// many stores as have answered now.
func (r *clusterRepair) describeUndoable(stores int) *Replaced {
	if r.phase != Done || r.Plan == nil || r.Plan.Mend || !r.canUndo() ||
		stores != len(r.Plan.Stores) || r.isLostOnAStore() {
		return nil
	}
	flags := r.listDecisions()
	for _, name := range r.Plan.Forced {
		flags = append(flags, hint.Flag{Name: "force", Value: name})
	}
	for _, f := range r.Typed {
		if IsSingle(f) || f.Name == "look-in" || f.Name == "tiflash-stores" {
			flags = append(flags, f)
		}
	}
	return &Replaced{RepairID: r.RepairID, Flags: flags, IsQuick: r.Plan.Quick, toTS: r.ToTS}
}
