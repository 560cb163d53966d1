package cluster

import (
	"context"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Terms returns the term of the first entry of each range; 0 if the store's log lacks that entry.
func (m *Member) Terms(ctx context.Context, ranges []LogRange) (terms []uint64, err error) {
	for len(terms) < len(ranges) { // an answer ends at LogBudget
		logs, err := askLogs.Of(ctx, m, ranges[len(terms):])
		if err != nil {
			return nil, err
		}
		for _, log := range logs {
			var e raftstate.Entry
			if len(log.Entries) > 0 {
				e, _ = raftstate.ParseEntry(log.Entries[0]) // check reports such damage
			}
			terms = append(terms, e.Term)
		}
	}
	return terms, nil
}
