package scan

import (
	"maps"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// SumRule says which records a Sum must cover. Replicas at the same log index may differ in the
// others, because each store deletes old versions and expired pairs by itself.
type SumRule struct {
	// SafePoint is the GC safe point; mvcc.MaxTS: unknown.
	SafePoint mvcc.TS
	// Now is in seconds since 1970. Raw pairs that have expired by then count as deleted.
	Now uint64
}

// Sum adds up the hashes of the records of a replica. Replicas with equal sums have the same
// records. Replicas with different sums may still be equal for all readers. No file stores a Sum.
type Sum struct {
	// Kept covers the locks, the versions that GC must keep, and their values. Garbage covers the
	// other Puts and Deletes.
	Kept    uint64
	Garbage uint64 `json:",omitempty"`
	Keys    int64  `json:",omitempty"`
}

// Add adds the sum of other keys.
func (s *Sum) Add(o Sum) {
	s.Kept, s.Garbage, s.Keys = s.Kept+o.Kept, s.Garbage+o.Garbage, s.Keys+o.Keys
}

// Sums is a cache of the sums of one store's replicas. A repair compares the replicas before and
// after its change, and the cache saves the second read of unchanged ones. It holds only sums that
// were computed with Rule. A nil Sums caches nothing.
//
// The cache forgets a sum in two cases:
//   - A row of the replica changes in the view, by an overlay or by newly found damage.
//   - Store.Reopen follows an edit of the files that may have changed the replica's records; see
//     moved.go.
type Sums struct {
	Rule SumRule

	mu sync.Mutex
	// known has the sums that were passed to Keep, and are still valid.
	known map[replicaAt]Sum
	// seen is the state of the view when Store.Sums last looked for changed rows.
	seen viewPosition
}

// replicaAt is the key of a remembered sum: a region id, an applied index, and the range of the
// region.
type replicaAt struct {
	region, index uint64
	start, end    string
}

func replicaAtAppliedIndex(r Region) replicaAt {
	at := replicaAt{region: r.ID, start: string(r.State.Region.StartKey),
		end: string(r.State.Region.EndKey)}
	if r.Apply != nil {
		at.index = r.Apply.AppliedIndex
	}
	return at
}

// Of returns the sum of a replica, if it is known by this rule.
func (m *Sums) Of(r Region, rule SumRule) (sum Sum, ok bool) {
	if m == nil || m.Rule != rule {
		return sum, false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	sum, ok = m.known[replicaAtAppliedIndex(r)]
	return sum, ok
}

// Keep remembers the sum of a replica.
func (m *Sums) Keep(r Region, rule SumRule, sum Sum) {
	if m == nil || m.Rule != rule {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.known == nil {
		m.known = map[replicaAt]Sum{}
	}
	m.known[replicaAtAppliedIndex(r)] = sum
}

func (m *Sums) forget(changed func(replicaAt) bool) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		maps.DeleteFunc(m.known, func(at replicaAt, _ Sum) bool { return changed(at) })
	}
}

// forgetIn forgets the replicas that overlap sorted spans.
func (m *Sums) forgetIn(spans []keyrange.Span) {
	if len(spans) == 0 {
		return
	}
	m.forget(func(at replicaAt) bool {
		// Find the first span that ends after the start of the replica.
		return keyrange.Touches(spans, keyrange.Span{Start: []byte(at.start), End: []byte(at.end)})
	})
}

// Sums returns Options.Sums. It first forgets the replicas whose rows have changed in the view
// since the last call.
//
// During a Savepoint it forgets nothing. Those changes are temporary, and come from applying log
// entries. Each sum is stored under its applied index, so the old sums stay true.
func (s *Store) Sums() *Sums {
	cache := s.options.Sums
	if cache == nil || s.DB == nil || s.inSavepoint {
		return cache
	}
	var changedRows RowSet
	cache.seen.advance(&changedRows, s) // fills changedRows
	cache.forgetIn(changedRows.Spans())
	return cache
}

// dataFamilies are the column families with the rows of clients.
var dataFamilies = []string{CFWrite, CFDefault, CFLock}

// Savepoint begins temporary changes of the key-value database. rollBack takes all overlays since
// then out of the view again.
func (s *Store) Savepoint() (rollBack func() error) {
	s.Sums() // forgets the sums that earlier changes have made stale
	undo := s.DB.Savepoint()
	s.inSavepoint = true
	return func() error {
		s.inSavepoint, s.newestLogged = false, nil
		return undo()
	}
}
