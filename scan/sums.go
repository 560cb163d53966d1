package scan

import (
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

// SumRule says which records of a replica all replicas at its log index must have.
type SumRule struct {
	// SafePoint is the GC safe point; mvcc.MaxTS: unknown.
	SafePoint mvcc.TS
	// Now is in seconds since 1970. Raw pairs that have expired by then count as deleted.
	Now uint64
}

// Sum adds up the hashes of the records of a replica. Replicas with equal sums have the same
// records. Replicas with other sums may still be equal for all readers. No file stores a Sum.
type Sum struct {
	// Kept covers the locks, the versions that GC must keep, and their values. Garbage covers the
	// other Puts and Deletes.
	Kept    uint64
	Garbage uint64 `json:",omitempty"`
	Keys    int64  `json:",omitempty"`
	// Newest is the newest commit; mvcc.MaxTS if there is a lock.
	Newest mvcc.TS `json:"-"`
}

// Add adds the sum of other keys.
func (s *Sum) Add(o Sum) {
	s.Kept, s.Garbage, s.Newest = s.Kept+o.Kept, s.Garbage+o.Garbage, max(s.Newest, o.Newest)
	s.Keys += o.Keys
}

// Sums remembers the sums of the replicas of one store, so that nobody reads their rows twice. It
// outlasts Store.Reopen, and forgets a replica when one of its rows changes. A nil Sums knows none.
type Sums struct {
	Rule SumRule

	mu    sync.Mutex
	known map[replicaAt]Sum
	seen  changes
}

// replicaAt is a replica at a log index.
type replicaAt struct {
	region, index uint64
	start, end    string
}

func atIndex(r Region) replicaAt {
	at := replicaAt{r.ID, 0, string(r.State.Region.StartKey), string(r.State.Region.EndKey)}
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
	sum, ok = m.known[atIndex(r)]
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
	m.known[atIndex(r)] = sum
}

// Rewound forgets the replicas that a rewind to t changes.
func (m *Sums) Rewound(t mvcc.TS) {
	m.forget(func(_ replicaAt, sum Sum) bool { return sum.Newest > t })
}

func (m *Sums) forget(changed func(replicaAt, Sum) bool) {
	if m != nil {
		m.mu.Lock()
		defer m.mu.Unlock()
		maps.DeleteFunc(m.known, changed)
	}
}

// Sums returns Options.Sums, without the replicas whose rows have changed in the view since the
// last call. Changes after a Savepoint do not count: they bring a replica to another index.
func (s *Store) Sums() *Sums {
	m := s.o.Sums
	if m == nil || s.DB == nil || s.saved {
		return m
	}
	var rows RowSet
	if m.seen.addTo(&rows, s); len(rows.spans) > 0 {
		spans := rows.Spans()
		m.forget(func(at replicaAt, _ Sum) bool {
			i, _ := slices.BinarySearchFunc(spans, at.start, func(s plan.Span, start string) int {
				return 2*plan.Btoi(plan.StartBeforeEnd([]byte(start), s.End)) - 1
			})
			return i < len(spans) && plan.StartBeforeEnd(spans[i].Start, []byte(at.end))
		})
	}
	return m
}

// Savepoint is that of rocks.DB, for the key-value database.
func (s *Store) Savepoint() (rollBack func() error) {
	s.Sums()
	undo := s.DB.Savepoint()
	s.saved = true
	return func() error {
		s.saved, s.logged = false, nil
		return undo()
	}
}
