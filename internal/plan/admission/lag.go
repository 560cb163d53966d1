package admission

import "slices"

// A disk that is an older copy has forgotten the entries that it has acknowledged since. Say that
// store 3 is such a copy, and that the last commit was on the stores 1 and 3. The stores 2 and 3
// can then elect a leader without it. Nothing tells that copy from a store that was merely down.
// But if it starts last, the others elect the longest log.

// farBehind is a lag, in log entries, that a replica which runs hardly has.
const farBehind = 20

// FindLateStarters returns the directories of the stores that should start after the others. They
// lag far, and have a peer in a region whose other logs end at different entries.
func FindLateStarters(stores []Store) (dirs []string) {
	type logEnd struct{ store, last uint64 }
	ends := map[uint64][]logEnd{} // by region
	for _, s := range stores {
		for region, last := range s.LastIndexes {
			ends[region] = append(ends[region], logEnd{s.ID, last})
		}
	}
	lags, mayDecide := map[uint64]bool{}, map[uint64]bool{} // by store
	for _, r := range replicasOf(stores...) {
		for _, peer := range r.Peers {
			var own, others []uint64
			for _, end := range ends[r.ID] {
				if end.store == peer.StoreID {
					own = append(own, end.last)
				} else {
					others = append(others, end.last)
				}
			}
			if len(others) < 2 {
				continue
			}
			longest := slices.Max(others)
			if own != nil && own[0]+farBehind < longest {
				lags[peer.StoreID] = true
			}
			if slices.Min(others) < longest && (own == nil || own[0] < longest) {
				mayDecide[peer.StoreID] = true
			}
		}
	}
	for _, s := range stores {
		if lags[s.ID] && mayDecide[s.ID] {
			dirs = append(dirs, s.Dir)
		}
	}
	return dirs
}
