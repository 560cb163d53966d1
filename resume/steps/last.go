package steps

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/repair/backup"
)

// LastRepair says which servers the newest repair of a store has taken for lost.
type LastRepair struct {
	Started string // RFC 3339 in UTC; empty: the store has no backup
	// LostStores are addresses, and LostMembers names of PD. Both are empty if the repair has not
	// seen PD.
	LostStores, LostMembers []string
	// LostNodes and FailedStores are those of the plan.
	LostNodes    []string
	FailedStores []uint64
	// InPlace: the repair is unfinished, or TiKV has not run since.
	InPlace bool
}

// Last reads the backups of a store. It takes no lock, so TiKV may run.
func Last(fs base.FS, dir string) (last LastRepair, err error) {
	backups, err := backup.Status(fs, dir)
	// clean may follow any repair.
	backups = slices.DeleteFunc(backups,
		func(b *backup.Backup) bool { return b.Command == "clean" })
	if err != nil || len(backups) == 0 {
		return last, err
	}
	b := backups[len(backups)-1]
	last.Started, last.InPlace = b.Started, b.Fenced || b.CanUndo
	p, err := backup.ReadOutline(fs, fs.PathJoin(b.Path, "plan.json"))
	if err != nil { // commands for one store have no plan
		return last, nil
	}
	if last.LostNodes, last.FailedStores = p.LostNodes, p.FailedStores; p.PD == nil {
		return last, nil
	}
	for _, s := range p.PD.Stores {
		if slices.Contains(p.FailedStores, s.ID) && !slices.ContainsFunc(p.PD.Stores,
			func(t pdstate.Store) bool { return t.Address == s.Address && p.Store(t.ID) != nil }) {
			last.LostStores = append(last.LostStores, s.Address)
		}
	}
	last.LostMembers = p.PD.Lost
	return last, nil
}
