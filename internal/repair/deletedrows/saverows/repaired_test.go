package saverows

import (
	"testing"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestALaterRepairSpoilsOnlyTheTablesWhoseOldRowsItLoses(t *testing.T) {
	const at = 100
	seven := []int64{7}
	for name, c := range map[string]struct {
		lost       loss.Table
		since      *loss.Period
		own, other bool
	}{
		"old rows":       {lost: loss.Table{IDs: seven, AnyAge: true}, own: true},
		"unknown keys":   {lost: loss.Table{AnyAge: true}, own: true, other: true},
		"unused keys":    {lost: loss.Table{AnyAge: true, Unused: true}},
		"later writes":   {lost: loss.Table{IDs: seven}, since: &loss.Period{Since: at}},
		"earlier writes": {lost: loss.Table{IDs: seven}, since: &loss.Period{Since: 99}, own: true},
		"an idle table": {lost: loss.Table{IDs: seven, Certainty: loss.Unlikely},
			since: &loss.Period{}},
		"one replica": {lost: loss.Table{IDs: seven, AnyAge: true,
			Cause: string(replicastate.LossNotCompared)}},
	} {
		later := &loss.Summary{Tables: []loss.Table{c.lost}, Missing: c.since}
		spans := listLostKeys([]*loss.Summary{nil, later}, at)
		for id, want := range map[int64]bool{7: c.own, 8: c.other} {
			if row, _ := tidb.RowRange(id); keyrange.HasKey(spans, append(row, 1)) != want {
				t.Errorf("%s: table %d is spoiled: %t", name, id, !want)
			}
		}
	}
}
