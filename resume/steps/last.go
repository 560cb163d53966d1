package steps

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// LastRepair says which servers the newest repair of a cluster has taken for lost.
type LastRepair struct {
	ID   string // empty: the store has no backup of such a repair
	Made string // RFC 3339 in UTC, by the clock of the control host
	// Earlier are the ids of the store's older backups.
	Earlier []string
	// LostStores are addresses, and LostMembers names of PD. Both are empty if the repair has not
	// seen PD.
	LostStores, LostMembers []string
	// LostNodes and FailedStores are those of the plan.
	LostNodes    []string
	FailedStores []uint64
	// Highest is the highest store id in the plan. A store that joins later has a higher one.
	Highest uint64
	// InPlace: TiKV has not run since the repair began.
	InPlace bool
	Undone  bool
}

// Supersedes tells whether to prefer r to other, when two stores each name their last repair. The
// first rule that fits decides:
//   - Any repair wins over none.
//   - A repair that is not undone wins over one that is.
//   - If both name the same repair, r wins if TiKV has not run on its store since.
//   - If a store has backups of both repairs, their order shows the later one, without a clock.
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

// Last returns the newest repair of the cluster in the backups of a store. It returns a repair that
// is undone only if there is no other. It takes no lock, so TiKV may run.
func Last(fs base.FS, dir string) (last LastRepair, err error) {
	txs, err := edit.List(fs, dir)
	if err != nil {
		return last, err
	}
	// An unreadable fence is an error only if the loop finds no repair that counts.
	fence, fenceErr := engine.ReadFence(fs, dir)
	// txs has one edit for each backup. Go from the newest to the oldest. t.InPlace tells whether
	// the store has the changes of an edit, so it is false after an undo. LastRepair.InPlace says
	// something else: that TiKV has not run since. notRunSince tracks that.
	notRunSince := true
	var later *edit.Tx // the next edit that is in place
	for i, t := range slices.Backward(txs) {
		if t.J.Command == "clean" { // it may follow any repair
			continue
		}
		if t.InPlace() {
			notRunSince = notRunSince && isUnchangedUntil(fs, t, later)
			later = t
		}
		p, err := backup.ReadOutline(fs, fs.PathJoin(t.Backup(), "plan.json"))
		if err != nil || p.Mend != nil { // a command for one store
			continue
		}
		r := lastRepairOf(p)
		for _, older := range txs[:i] {
			r.Earlier = append(r.Earlier, older.J.PlanID)
		}
		r.ID = t.J.PlanID
		// An undone repair still counts as long as the store has its fence.
		fenced := fence != nil && fence.Ours && fence.PlanID == r.ID
		if t.InPlace() || fenced {
			r.InPlace = notRunSince
			return r, nil
		}
		r.Undone = true
		if last.ID == "" {
			last = r
		}
	}
	return last, fenceErr
}

// isUnchangedUntil tells whether TiKV has not run between the edit t and the edit later. That is so
// if later began with the fingerprint with which t ended.
//
// If later is nil, it tells whether TiKV has not run since t. That is so if t is unfinished, or can
// still be undone: CheckUndo fails once TiKV has changed the files.
func isUnchangedUntil(fs base.FS, t, later *edit.Tx) bool {
	if later == nil {
		return t.J.State != edit.Done || t.CheckUndo() == nil
	}
	var res struct {
		After plan.Fingerprint `json:"fingerprint_after"`
	}
	if err := backup.SkimResult(fs, fs.PathJoin(t.Backup(), "result.json"), &res); err != nil {
		return false
	}
	return beganAt(later, res.After)
}

// lastRepairOf returns the fields of LastRepair that follow from a plan. The address of a failed
// store does not count as lost if a store of the plan has it, too.
func lastRepairOf(p *backup.Outline) LastRepair {
	r := LastRepair{Made: p.Made, LostNodes: p.LostNodes, FailedStores: p.FailedStores,
		Highest: slices.Max(append([]uint64{0}, p.FailedStores...))}
	for _, s := range p.Stores {
		r.Highest = max(r.Highest, s.StoreID)
	}
	if p.PD == nil {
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
