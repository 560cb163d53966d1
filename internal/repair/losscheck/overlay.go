package losscheck

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A reader sees the stored rows of a replica, and on top of them an overlay of writes
// from the raft log. This file fills the overlay, in up to two passes over the log. Each pass sets
// its filter (Keep), tells the overlay where it starts (Begin), and adds the entries.

// overlayUnapplied lays the writes of the unapplied entries over the data.
func (r *reader) overlayUnapplied(s *scan.Store) {
	r.overlay.Keep = func(request raftstate.Request) bool {
		return !r.rowRange.Raw || request.CF == scan.CFDefault
	}
	first := r.beginUnapplied(s)
	r.forEachEntry(s, first, r.rowRange.Last, func(e raftstate.Entry) { r.overlay.Add(e) })
}

// beginUnapplied starts the pass over the unapplied entries, and returns the first index to read.
func (r *reader) beginUnapplied(s *scan.Store) (first uint64) {
	region, _ := s.Region(r.rowRange.RegionID)
	if r.rowRange.Version == 0 {
		return r.overlay.Begin(region, r.rowRange.Applied)
	}
	// The query states the epoch version. BeginExactly then refuses entries of another version, as
	// TiKV does.
	region.State.Region.Epoch.Version = r.rowRange.Version
	return r.overlay.BeginExactly(region.State, r.rowRange.Applied)
}

// overlayDeletions lays the Delete records of some applied entries over the data. It takes no other
// write: if the data lack one, the loss check must notice that. The result is complete if none of
// the entries is missing, unreadable, an ingest or a range delete.
//
// For example, entry 95 has deleted a row, and GC has since removed both the row and its Delete
// record. A replica that lags at 90 still has the row. Only entry 95 shows that it is not lost.
func (r *reader) overlayDeletions(s *scan.Store, entries report.Indexes) (complete bool) {
	r.overlay.Keep = func(request raftstate.Request) bool {
		w, err := mvcc.PeekWrite(request.Value)
		return request.CF == scan.CFWrite && err == nil && w.Type == mvcc.WriteDelete &&
			!r.hasLostDeletion(s, request.Key)
	}
	first := r.overlay.Begin(scan.Region{}, entries.First-1) // without a region state
	understood := uint64(0)
	r.forEachEntry(s, first, entries.Last, func(e raftstate.Entry) {
		added := r.overlay.Add(e)
		if added && namesItsRows(e) {
			understood++
		}
	})
	r.overlay.Ingests = false // these entries are applied, so none of their ingests is pending
	return understood == entries.Last-entries.First+1
}

// forEachEntry calls fn for the readable log entries from first to last.
func (r *reader) forEachEntry(s *scan.Store, first, last uint64, fn func(raftstate.Entry)) {
	ignoreDamage := func(error) {}
	err := raftlog.Readable(s.Raft, r.rowRange.RegionID, first, raftlog.After(last), ignoreDamage,
		func(e raftstate.Entry) error {
			fn(e)
			return nil
		})
	r.noteError(err)
}

// hasLostDeletion tells whether the data lack a Delete record, and still have an older Put that it
// should hide. logKey is the key of the Delete in a log entry. GC cannot cause that, because it
// removes the older versions first. So the record is lost, and the log must not cover that up.
func (r *reader) hasLostDeletion(s *scan.Store, logKey []byte) bool {
	key := append([]byte{mvcc.DataPrefix}, logKey...)
	row, _, ok := mvcc.SplitKey(key)
	if !ok {
		return false
	}
	// Versions sort newest first. So this reads from the Delete down to the row's oldest version.
	older, err := s.DB.CF(scan.CFWrite).NewStream(key, mvcc.AppendTS(bytes.Clone(row), 0), nil)
	r.noteError(err)
	if err != nil {
		return false
	}
	defer func() { r.noteError(older.Close()) }()
	for ok := older.First(); ok; ok = older.Next() {
		w, err := mvcc.PeekWrite(older.Value())
		if err == nil && (w.Type == mvcc.WritePut || w.Type == mvcc.WriteDelete) {
			return w.Type == mvcc.WritePut
		}
	}
	return false
}

// namesItsRows tells whether a log entry changes only the keys that it lists.
func namesItsRows(e raftstate.Entry) bool {
	cmd, err := raftstate.Decode(e)
	return err == nil && !cmd.Effect().Has(raftstate.ChangesOtherKeys)
}
