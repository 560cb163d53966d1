package undo

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// ListLossesAfter returns the losses of the repairs that have followed one on a store, also of
// closed ones. On a store that has joined since, these are all repairs.
func ListLossesAfter(fs fsys.FS, dir, repairID string) (later []*loss.Summary, _ error) {
	all, err := Status(fs, dir, Brief)
	if err != nil {
		return nil, err
	}
	at, since := slices.IndexFunc(all, func(b *Repair) bool { return b.RepairID == repairID }), ""
	if at >= 0 {
		since = all[at].journal.Started
	}
	for _, b := range all[at+1:] {
		if b.isInPlace() && b.journal.changesData() && b.Result == nil { // its loss is unknown
			later = append(later, &loss.Summary{Tables: []loss.Table{{AnyAge: true}}})
		} else if b.loss != nil {
			later = append(later, b.loss)
		}
	}
	for _, closed := range readClosed(fs, dir) {
		if closed.Started > since {
			later = append(later, closed.LossSummary)
		}
	}
	return later, nil
}
