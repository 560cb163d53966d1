package rowrestore

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A Restorer recovers the lost records of a damaged store from its raft logs. But the logs can
// still have versions and locks that an earlier rewind has deleted on purpose. These must not come
// back. This file finds the earlier rewinds. Each has deleted the versions in (T, Until].

// isRewound tells whether a rewind has deleted the versions committed at ts.
func isRewound(rewinds []scan.Rewind, ts mvcc.TS) bool {
	return slices.ContainsFunc(rewinds, func(r scan.Rewind) bool {
		return r.T < ts && ts <= r.Until
	})
}

// isLockRewound tells whether a lock began before a rewind, which deletes all locks.
func isLockRewound(rewinds []scan.Rewind, l mvcc.Lock) bool {
	return slices.ContainsFunc(rewinds, func(r scan.Rewind) bool { return l.StartTS <= r.Until })
}

// afterRewinds takes a logged write record that the rewinds have kept. If its gc_fence points to a
// version that a rewind has deleted, it returns the record without the gc_fence, as that rewind has
// left it. Otherwise it returns the record unchanged.
func afterRewinds(rewinds []scan.Rewind, ts mvcc.TS, value []byte) []byte {
	if w, err := mvcc.ParseWrite(value); err == nil && isRewound(rewinds, w.GCFence) {
		// A rewind to the record's own commit_ts keeps the record, and clears a later gc_fence. It
		// cannot fail, because the value has just been parsed.
		if p, _ := mvcc.PeekWrite(value); p.Rewind(ts, ts) == mvcc.ClearGCFence {
			return p.WithoutGCFence(value)
		}
	}
	return value
}

// maxInferredRewinds is how many rewinds findRewinds tells apart. Each lookup tries all of them.
const maxInferredRewinds = 64

// findRewinds sets x.rewinds. scan.Rewinds returns the rewinds that have left undo files or a
// marker file in the data directory. findRewinds infers others from the data, unless the lost
// records were in write-ahead logs (Unflushed).
//
// GC never deletes a Put that is the newest version of its row. Suppose that the logs have such a
// Put, and the store lacks it or its value, although no damage (x.lost) explains that. Then
// somebody has deleted it on purpose. inferRewinds turns these timestamps into periods.
func (x *restorePass) findRewinds() (err error) {
	x.rewinds, err = scan.Rewinds(x.store.FS, x.store.Layout.Dir)
	if err != nil {
		return err
	}
	if x.lost.Unflushed {
		return nil
	}
	// x.logged is a temporary database with the writes of the raft logs. Look each of its versions
	// up in the store. The commit_ts goes into kept if the store has the version, and into gone if
	// only a deliberate deletion explains its absence. In case of doubt, it goes into neither.
	var kept, gone []mvcc.TS
	var lastRow []byte // the last row with a Put or a Delete
	err = eachNewest(x.logged.CF(scan.CFWrite), func(p *rocks.Pass) error {
		row, ts, _ := mvcc.SplitKey(p.User())
		w, parseErr := mvcc.ParseWrite(p.Value())
		if p.Kind() != ikey.KindPut || parseErr != nil {
			return nil
		}
		if !(version{Type: w.Type}).changesRow() || isRewound(x.rewinds, ts) {
			return nil
		}
		// The versions of a row come newest first.
		safeFromGC := !bytes.Equal(row, lastRow) && w.Type == mvcc.WritePut
		lastRow = append(lastRow[:0], row...)
		stored, err := x.find(scan.CFWrite, p.User())
		if err != nil {
			return err
		}
		switch {
		case stored.exists:
			kept = addTS(kept, ts)
		case stored.tombstone:
			return nil // no evidence: a rewind leaves no tombstone of a version
		case !x.lost.has(scan.CFWrite, p.User()): // missing, although no damage covers the key
			if safeFromGC {
				gone = addTS(gone, ts)
			}
		case w.NeedsDefault(): // damage may have taken the record, so its value must tell
			state, value, err := x.valueOf(row, w.StartTS)
			if err != nil {
				return err
			}
			if value.exists {
				kept = addTS(kept, ts)
			} else if state == valueDeleted && safeFromGC {
				gone = addTS(gone, ts)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	// With x.onlyDamagedRegions, only the logs of the damaged regions were read. They are not
	// enough to find the bounds of a rewind.
	if x.onlyDamagedRegions && len(gone) > 0 {
		return ErrMayBeRewound
	}
	x.rewinds = append(x.rewinds, inferRewinds(kept, gone)...)
	return nil
}

// addTS adds a timestamp to an unordered list. The rows of a transaction all have the same one, so
// it removes the repeats before the list grows.
func addTS(list []mvcc.TS, ts mvcc.TS) []mvcc.TS {
	if len(list) == cap(list) {
		slices.Sort(list)
		list = slices.Compact(list)
		list = slices.Grow(list, len(list))
	}
	return append(list, ts)
}

// inferRewinds returns the periods around deleted versions in which no version is kept. For
// example, kept 10 and 50 with gone 20 and 30 give the period (10, 49].
//
// A rewind deletes all versions of its period, so it leaves one such period. A dropped table leaves
// many short ones. If there are too many, the longest count.
func inferRewinds(kept, gone []mvcc.TS) (out []scan.Rewind) {
	slices.Sort(kept)
	slices.Sort(gone)
	for _, ts := range gone {
		i, found := slices.BinarySearch(kept, ts)
		inLastPeriod := len(out) > 0 && ts <= out[len(out)-1].Until
		if found || inLastPeriod {
			continue
		}
		r := scan.Rewind{Until: mvcc.MaxTS}
		if i > 0 {
			r.T = kept[i-1]
		}
		if i < len(kept) {
			r.Until = kept[i] - 1
		}
		out = append(out, r)
	}
	slices.SortStableFunc(out, func(a, b scan.Rewind) int {
		return cmp.Compare(b.Until-b.T, a.Until-a.T)
	})
	return out[:min(len(out), limits.Of(maxInferredRewinds))]
}
