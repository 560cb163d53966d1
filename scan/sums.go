package scan

import (
	"cmp"
	"maps"
	"time"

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
	Keys    int64  `json:",omitempty"` // approximate

	// Recent is the share of the recent records in Kept: see Sums. Newest is the newest version
	// among the old records. Neither leaves the store.
	Recent uint64  `json:"-"`
	Newest mvcc.TS `json:"-"`
}

// Add adds the sum of other keys.
func (s *Sum) Add(o Sum) {
	s.Kept, s.Garbage, s.Keys = s.Kept+o.Kept, s.Garbage+o.Garbage, s.Keys+o.Keys
	s.Recent, s.Newest = s.Recent+o.Recent, max(s.Newest, o.Newest)
}

// Sums is a cache of the sums of one store's replicas. A repair compares the replicas before and
// after its change, and the cache saves the second read of their old rows. It is for one goroutine.
// A nil Sums caches nothing.
//
// The records of a replica are "recent" or "old". Recent are the locks, the versions after Border,
// and the long values of both. Log entries and rewinds mostly change only these. Border is not
// before the safe point, so the old records add the same to the sum, whatever the recent ones are.
//
// Records change by an overlay, by newly found damage, or by an edit of the files (moved.go). If an
// old record changes, the cache forgets the sum. If only recent ones do, Store.RenewSums reads the
// recent records again, which are in few SSTs.
type Sums struct {
	// Rule is that of all cached sums.
	Rule SumRule
	// At is the T of a rewind; 0 if there is none, or if it is not known yet.
	At mvcc.TS

	border   mvcc.TS
	hasRawV2 bool
	// known has the sums for the view without the changes of a Savepoint. seen is the state of that
	// view when Store.Sums last looked for changes.
	known map[replicaRange]knownSum
	seen  viewPosition
	// temporary are the changes of the present Savepoint, which come from applying log entries.
	// applied has the sums of replicas with such changes. The next Savepoint may need them again.
	temporary changedRows
	applied   map[replicaAt]Sum
}

// knownSum is a Sum whose share of old records is valid.
type knownSum struct {
	Sum
	isOutdated bool // recent records have changed
}

// changedRows has sorted spans: of the rows with any changed record, and with a changed old one.
type changedRows struct{ all, old []keyrange.Span }

// replicaRange has the start key and the end key of a replica.
type replicaRange struct{ start, end string }

func rangeOf(r *Region) replicaRange {
	return replicaRange{string(r.State.Region.StartKey), string(r.State.Region.EndKey)}
}

func (r replicaRange) touches(sorted []keyrange.Span) bool {
	return len(sorted) > 0 &&
		keyrange.Touches(sorted, keyrange.Span{Start: []byte(r.start), End: []byte(r.end)})
}

// replicaAt is a replica at an applied index.
type replicaAt struct {
	replicaRange
	region, index uint64
}

func replicaAtAppliedIndex(r *Region) replicaAt {
	at := replicaAt{replicaRange: rangeOf(r), region: r.ID}
	if r.Apply != nil {
		at.index = r.Apply.AppliedIndex
	}
	return at
}

// Border returns the time up to which versions are old.
func (m *Sums) Border() mvcc.TS {
	if m == nil {
		return mvcc.MaxTS
	}
	return m.border
}

// recentPeriod is longer than most transactions, and than the lag of most replicas.
const recentPeriod = 10 * time.Minute

// useRule makes the cache hold the sums of a rule. It keeps the sums that are the same by both
// rules, because the replica has no lock, and no version after either safe point.
func (m *Sums) useRule(s *Store, rule SumRule) {
	maps.DeleteFunc(m.known, func(_ replicaRange, k knownSum) bool {
		return k.isOutdated || k.Recent != 0 || k.Newest > min(m.Rule.SafePoint, rule.SafePoint) ||
			m.Rule.Now != rule.Now
	})
	// Any border from the safe point on gives the right sums. It saves the most reading if it lies
	// shortly before the first change.
	firstChange := cmp.Or(m.At, s.LastFlush()).Time()
	m.border = max(rule.SafePoint, mvcc.FromTime(firstChange.Add(-recentPeriod), false))
	m.Rule, m.hasRawV2, m.applied = rule, s.HasRawV2(), nil
}

// isOld tells whether a record may count among the old ones. The key of a long value has the
// start_ts, so such a value may belong to a recent version, too.
func (m *Sums) isOld(cf string, key []byte) bool {
	if m.hasRawV2 && mvcc.IsRawV2Prefix(key) {
		return true
	}
	if cf == CFLock {
		_, err := mvcc.UserKey(key)
		return err != nil
	}
	_, ts, isTxn := mvcc.SplitKey(key)
	return !isTxn || ts <= m.border
}

// Of returns the sum of a replica, if it is known by this rule.
func (m *Sums) Of(r Region, rule SumRule) (sum Sum, ok bool) {
	if m == nil || m.Rule != rule {
		return sum, false
	}
	keys := rangeOf(&r)
	if keys.touches(m.temporary.all) {
		sum, ok = m.applied[replicaAtAppliedIndex(&r)]
		return sum, ok
	}
	known, ok := m.known[keys]
	return known.Sum, ok && !known.isOutdated
}

// Keep remembers the sum of a replica.
func (m *Sums) Keep(r Region, rule SumRule, sum Sum) {
	if m == nil || m.Rule != rule {
		return
	}
	if keys := rangeOf(&r); !keys.touches(m.temporary.all) {
		m.known[keys] = knownSum{Sum: sum}
		return
	}
	if m.applied == nil {
		m.applied = map[replicaAt]Sum{}
	}
	m.applied[replicaAtAppliedIndex(&r)] = sum
}

// Len returns the number of replicas whose old rows a comparison need not read.
func (m *Sums) Len() int {
	if m == nil {
		return 0
	}
	return len(m.known)
}

// forget notes changes of the view that are not temporary.
func (m *Sums) forget(c changedRows) {
	for keys, known := range m.known {
		if keys.touches(c.old) {
			delete(m.known, keys)
		} else if keys.touches(c.all) {
			m.known[keys] = knownSum{Sum: known.Sum, isOutdated: true}
		}
	}
	maps.DeleteFunc(m.applied, func(at replicaAt, _ Sum) bool { return at.touches(c.all) })
}

// trackSums begins to look for changes of a view that was just opened.
func (s *Store) trackSums() {
	m := s.options.Sums
	m.seen = s.viewPosition()
	if s.held != nil { // its views pass sums on, so they need the same border
		m.At = 0
	}
	if m.known == nil && s.DB != nil {
		m.known = map[replicaRange]knownSum{}
		m.useRule(s, m.Rule)
	}
}

// Sums returns Options.Sums, after it has noted the rows that have changed in the view.
func (s *Store) Sums() *Sums {
	m := s.options.Sums
	if m == nil || s.DB == nil {
		return nil
	}
	var changes changedRows
	if m.Len() > 0 || s.inSavepoint || len(m.applied) > 0 {
		var all, old RowSet
		m.seen.addChanges(&all, s, anyRecord)
		m.seen.addChanges(&old, s, m.isOld)
		changes = changedRows{all.Spans(), old.Spans()}
	}
	if s.inSavepoint {
		m.temporary = changes
		return m
	}
	m.seen, m.temporary = s.viewPosition(), changedRows{}
	m.forget(changes)
	return m
}

// dataFamilies are the column families with the rows of clients.
var dataFamilies = []string{CFWrite, CFDefault, CFLock}

// Savepoint begins temporary changes of the key-value database. rollBack takes all overlays since
// then out of the view again.
func (s *Store) Savepoint() (rollBack func() error) {
	s.Sums() // forgets the sums that earlier changes have made stale
	undo, isNested := s.DB.Savepoint(), s.inSavepoint
	s.inSavepoint = true
	return func() error {
		s.inSavepoint, s.newestLogged = isNested, nil
		return undo()
	}
}
