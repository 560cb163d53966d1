package compare

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A counter can have millions of versions, and its replicas usually differ in a few. So a store
// sends a long key in pieces, and this file merges them as streams. The result has each version in
// which the replicas differ, but hardly any of those that all replicas share.
//
// A shared version is never disputed. It matters only as the result of a search, and each search
// begins at the top, at a version that differs, at the safe point, or at the time of the
// comparison. These points divide the shared versions into stretches. Of each stretch, it is
// therefore enough to keep:
//   - the first version, the first change, the first Put or Delete, and the first readable one;
//   - the last Put or Delete, for keyRecords.later;
//   - the records of the transactions that have a lock in any replica.

// versionsAtOnce is the size of a piece.
const versionsAtOnce = 1024

// soughtKinds are the kinds of versions of which a stretch keeps the first.
var soughtKinds = [...]func(*keyRecords, int) bool{
	func(*keyRecords, int) bool { return true },
	(*keyRecords).isChange, (*keyRecords).isPutOrDelete, (*keyRecords).isReadableChange,
}

// longKey collects the versions of a key that a vote needs.
type longKey struct {
	// kept is the result, for each replica.
	kept []*keyRecords
	// lockStarts has the start_ts of the locks of all replicas.
	lockStarts []mvcc.TS
	// seen tells which of soughtKinds the current stretch has had.
	seen [len(soughtKinds)]bool
	// lastChange has the last Put or Delete of the stretch, unless that is kept already.
	lastChange keyRecords
}

// mergePieces reads the remaining pieces of a key, and returns the records of each replica for the
// vote. The reader of a replica that lacks the key is nil. borders are the safe point, and the time
// of the comparison.
func mergePieces(readers []*keyReader, borders ...mvcc.TS) ([]*keyRecords, error) {
	var m longKey
	for _, r := range readers {
		m.addReplica(r)
	}
	previous := mvcc.MaxTS
	for {
		ts, found, err := newestUnmerged(readers)
		if err != nil || !found {
			m.endStretch()
			return m.kept, err
		}
		isCrossed := func(border mvcc.TS) bool { return ts <= border && border < previous }
		shared := isShared(readers, ts)
		// A malformed key without a timestamp comes first, so ts can rise.
		if !shared || ts > previous || slices.ContainsFunc(borders, isCrossed) {
			m.endStretch()
		}
		if shared {
			m.addShared(&readers[0].item, readers[0].merged)
		}
		for i, r := range readers {
			if !r.isAt(ts) {
				continue
			}
			if !shared {
				m.kept[i].copyVersion(&r.item, r.merged)
			}
			if len(m.kept[i].versions) > maxVersions {
				r.fail("a key has too many versions")
			}
			r.merged++
		}
		previous = ts
	}
}

// addReplica begins the result of a replica with its lock. r may be nil.
func (m *longKey) addReplica(r *keyReader) {
	k := new(keyRecords)
	m.kept = append(m.kept, k)
	if r == nil {
		return
	}
	k.lock = bytes.Clone(r.item.lock)
	locks, _, _ := mvcc.ParseLocks(k.lock)
	for _, l := range locks {
		m.lockStarts = append(m.lockStarts, l.StartTS)
		k.copyValue(&r.item, l.StartTS)
	}
}

// addShared takes version i of a piece, which all replicas have.
func (m *longKey) addShared(piece *keyRecords, i int) {
	w, _ := mvcc.PeekWrite(piece.record(i))
	isNeeded := slices.Contains(m.lockStarts, w.StartTS)
	for kind, matches := range soughtKinds {
		if !m.seen[kind] && matches(piece, i) {
			m.seen[kind], isNeeded = true, true
		}
	}
	switch {
	case isNeeded:
		m.keepLastChange() // it is newer, so it comes first
		m.keepInAll(piece, i)
	case w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete:
		m.lastChange.reset()
		m.lastChange.copyVersion(piece, i)
	}
}

func (m *longKey) endStretch() {
	m.keepLastChange()
	clear(m.seen[:])
}

func (m *longKey) keepLastChange() {
	if len(m.lastChange.versions) > 0 {
		m.keepInAll(&m.lastChange, 0)
		m.lastChange.reset()
	}
}

func (m *longKey) keepInAll(from *keyRecords, i int) {
	for _, k := range m.kept {
		k.copyVersion(from, i)
	}
}

// newestUnmerged returns the timestamp of the next version of any replica. It reads the next piece
// of each replica whose current piece is merged.
func newestUnmerged(readers []*keyReader) (ts mvcc.TS, found bool, _ error) {
	for _, r := range readers {
		if r == nil {
			continue
		}
		for r.err == nil && r.item.more && r.merged == len(r.item.versions) {
			r.nextPiece()
		}
		if r.err != nil {
			return 0, false, r.err
		}
		if r.merged < len(r.item.versions) {
			ts, found = max(ts, r.item.versions[r.merged].ts), true
		}
	}
	return ts, found, nil
}

// isShared tells whether the next version of all replicas is at ts, and the same.
func isShared(readers []*keyReader, ts mvcc.TS) bool {
	first := readers[0]
	return first.isAt(ts) && !slices.ContainsFunc(readers[1:], func(r *keyReader) bool {
		return !r.isAt(ts) || !r.item.hasSameVersion(r.merged, &first.item, first.merged)
	})
}

// isAt tells whether the next version of a reader, which may be nil, has a timestamp.
func (r *keyReader) isAt(ts mvcc.TS) bool {
	return r != nil && r.merged < len(r.item.versions) && r.item.versions[r.merged].ts == ts
}

// copyVersion appends version i of from, with its long value.
func (k *keyRecords) copyVersion(from *keyRecords, i int) {
	k.data = append(k.data, from.record(i)...)
	k.versions = append(k.versions, version{from.versions[i].ts, len(k.data)})
	if len(from.values) == 0 {
		return
	}
	if w, err := mvcc.PeekWrite(from.record(i)); err == nil {
		k.copyValue(from, w.StartTS)
	}
}

func (k *keyRecords) copyValue(from *keyRecords, start mvcc.TS) {
	if sum, found := from.value(start); found {
		k.setValue(value{start, sum})
	}
}
