package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
)

// Pass is what check has learnt by reading all rows of a store. The later readers of a Held store
// need not read these rows again.
type Pass struct {
	// GoodSSTs are the SSTs of the key-value database that were read completely, and have no fault.
	GoodSSTs map[uint64]bool
	// Replicas are those whose rows were all read from such SSTs, by the id of their region.
	Replicas map[uint64]PassedReplica
	// Rule is the rule by which the Sum of each replica was computed; nil: there are no sums.
	Rule *SumRule
}

// PassedReplica is one replica of a Pass.
type PassedReplica struct {
	keyrange.Span
	Sum Sum
	// Clean tells that all records of the replica decode and have their values, as Store.Checked
	// defines it.
	Clean bool
}

// takePass sets s.Passed for a view that was just opened, and caches the sums. A replica counts
// only if this view has the same range and the same records of it as that of check.
func (s *Store) takePass() {
	s.Passed = Pass{}
	// Damage in Titan's MANIFEST may affect the value of any row.
	if s.held == nil || s.TitanMended != nil || !slices.Equal(s.held.first.ssts, s.listDataSSTs()) {
		return
	}
	first := &s.held.first
	var rows RowSet
	for _, g := range s.DB.Gaps() { // check may have found a lost SST elsewhere
		if g.Number != 0 {
			rows.Add(g.First, g.Last)
		}
	}
	if first.logs != s.logView() {
		rows.Join(&first.logged)
		s.addLoggedRows(&rows)
	}
	unsure := rows.Spans()
	s.Passed = Pass{first.pass.GoodSSTs, map[uint64]PassedReplica{}, first.pass.Rule}
	for _, region := range s.LiveRegions() {
		r, found := first.pass.Replicas[region.ID]
		current := region.State.Region
		if !found || keyrange.Touches(unsure, r.Span) ||
			!bytes.Equal(r.Start, current.StartKey) || !bytes.Equal(r.End, current.EndKey) {
			continue
		}
		s.Passed.Replicas[region.ID] = r
		if rule := first.pass.Rule; rule != nil {
			s.options.Sums.Keep(region, *rule, r.Sum)
		}
	}
}

// PassedAll tells whether the store has live replicas, and Passed has all of them. Then all their
// values in blob files are good, because check passes nothing on if it cannot read a blob.
func (s *Store) PassedAll() bool {
	n := len(s.Passed.Replicas)
	return n > 0 && n == len(s.LiveRegions())
}
