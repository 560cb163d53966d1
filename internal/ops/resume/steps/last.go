package steps

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/summarize"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// LastRepair says which servers the newest repair of a cluster has taken for lost.
type LastRepair struct {
	ID   string // empty: the store has no undo files of such a repair
	Made string // RFC 3339 in UTC, by the clock of the control host
	// Earlier are the ids of the store's older repairs with undo files.
	Earlier []string
	// LostStores has the addresses of the lost stores. LostMembers has the names of the lost
	// members of PD. Both are empty if the repair has not seen PD.
	LostStores, LostMembers []string
	// LostNodes and FailedStores are those of the plan.
	LostNodes    []string
	FailedStores []uint64
	// KeptStores are the stores that the plan has repaired; nil if the note does not name them.
	KeptStores []uint64 `json:",omitempty"`
	// LivingNodes are the lost stores that have answered during the repair.
	LivingNodes []string
	ClusterID   uint64
	// KeptUntil is the time after which only the lost stores may have commits.
	KeptUntil mvcc.TS
	// Highest is a bound on the ids of all stores, also of unknown lost ones. A store that joins
	// later has a higher id.
	Highest uint64
	// InPlace: TiKV has not run since the repair began.
	InPlace bool
	Undone  bool
	// ForbidsTiDB: this repair or an earlier one has accepted the loss of TiDB's schema.
	ForbidsTiDB bool
}

// Last returns the newest repair of the cluster in the undo files of a store. It returns a repair
// that is undone only if there is no other. It takes no lock, so TiKV may run.
func Last(fs fsys.FS, dir string) (last LastRepair, err error) {
	edits, err := journal.List(fs, dir) // one for each repair, the oldest first
	if err != nil {
		return LastRepair{}, err
	}
	fence, fenceErr := engine.ReadFence(fs, dir)
	runs := runDetector{}
	var newestUndone LastRepair
	for i, tx := range slices.Backward(edits) {
		if tx.J.Command == "clean" { // it may follow any repair
			continue
		}
		runs.stepBackTo(tx)
		repair, ok := readClusterRepair(tx, edits[:i])
		if !ok {
			continue
		}
		// After an undo, the store may still have the fence of the repair.
		if tx.InPlace() || fence != nil && fence.Ours && fence.PlanID == tx.J.PlanID {
			repair.InPlace = !runs.tikvHasRun
			repair.ForbidsTiDB = repair.ForbidsTiDB || anyForbidsTiDB(edits[:i])
			return repair, nil
		}
		if newestUndone.ID == "" {
			newestUndone = repair
			newestUndone.Undone, newestUndone.ForbidsTiDB = true, false
		}
	}
	// An unreadable fence matters only here: it might have kept an undone repair in effect.
	return newestUndone, fenceErr
}

// anyForbidsTiDB tells whether one of some repairs is in place, and has lost TiDB's schema.
func anyForbidsTiDB(edits []*journal.Tx) bool {
	return slices.ContainsFunc(edits, func(tx *journal.Tx) bool {
		if !tx.InPlace() || tx.J.Command == "clean" {
			return false
		}
		repair, _ := readClusterRepair(tx, nil)
		return repair.ForbidsTiDB
	})
}

// readClusterRepair reads the plan in the undo files of an edit. It returns false if there is no
// readable plan, or if the plan only mends one store.
func readClusterRepair(tx *journal.Tx, olderEdits []*journal.Tx) (LastRepair, bool) {
	header, err := agent.HeaderOf(tx)
	if err != nil || header.Mend != nil {
		return LastRepair{}, false
	}
	repair := lastRepairOf(header)
	repair.ID = tx.J.PlanID
	for _, older := range olderEdits {
		repair.Earlier = append(repair.Earlier, older.J.PlanID)
	}
	return repair, true
}

// lastRepairOf returns the fields of LastRepair that follow from a plan. The address of a failed
// store does not count as lost if a store of the plan has it, too.
func lastRepairOf(p *plan.Plan) LastRepair {
	r := LastRepair{Made: p.Made, LostNodes: p.LostNodes, FailedStores: p.FailedStores,
		Highest:     slices.Max(append([]uint64{0}, p.FailedStores...)),
		LivingNodes: p.LivingNodes, ClusterID: p.ClusterID, KeptUntil: p.ToTS,
		ForbidsTiDB: summarize.Plan(p).ForbidsTiDB()}
	if p.LivingNodes == nil && slices.Contains(p.Forced, new(problem.LivingStore).Name()) {
		r.LivingNodes = p.LostNodes // the plan does not say which ones
	}
	if c := p.Consistency; c != nil {
		r.KeptUntil = cmp.Or(p.ToTS, c.TS, c.Newest)
	}
	for _, s := range p.Stores {
		r.Highest, r.KeptStores = max(r.Highest, s.StoreID), append(r.KeptStores, s.StoreID)
	}
	if p.PD == nil { // no survivor may know the lost stores, and a new PD begins above this id
		r.Highest = max(r.Highest, p.Floors.AllocID+restart.IDMargin)
		return r
	}
	for _, s := range p.PD.Stores {
		r.Highest = max(r.Highest, s.ID)
		keptAtSameAddress := func(other pdstate.Store) bool {
			return other.Address == s.Address && p.Store(other.ID) != nil
		}
		failed := slices.Contains(p.FailedStores, s.ID)
		if failed && !slices.ContainsFunc(p.PD.Stores, keptAtSameAddress) {
			r.LostStores = append(r.LostStores, s.Address)
		}
	}
	r.LostMembers = p.PD.Lost
	return r
}

// Supersedes tells whether to prefer r to other, when two stores each name their last repair. The
// first rule that fits decides:
//   - Any repair wins over none.
//   - A repair that is not undone wins over one that is.
//   - If both name the same repair, r wins if TiKV has not run on its store since.
//   - If a store has undo files of both repairs, their order shows the later one, without a clock.
//   - The repair that was made later wins.
func (r LastRepair) Supersedes(other LastRepair) bool {
	switch {
	case r.ID == "" || other.ID == "":
		return r.ID != ""
	case r.Undone != other.Undone:
		return other.Undone
	case r.ID == other.ID:
		return r.InPlace
	case slices.Contains(r.Earlier, other.ID) || slices.Contains(other.Earlier, r.ID):
		return slices.Contains(r.Earlier, other.ID)
	}
	return r.Made > other.Made
}
