package heal

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A replica with gaps may still have all its records. The planner finds that out by comparing a
// checksum with that of another replica. This file computes a plan.Doubt: the records that the
// damage can have changed, and that the checksum must therefore cover.
//   - Locks are always in doubt.
//   - Writes adds the write records, and Values the default column family.
//   - Since exempts old versions: one up to that time counts only if it is the newest of its row. 0
//     exempts nothing.
//
// For example, a damaged SST of the write column family had versions from 100 on, and no
// tombstones. The doubt is {Writes: true, Since: 99}. Doubt.Or returns the union of two doubts.

// noOldVersions, as Doubt.Since, exempts all versions but the newest of each row. A Doubt with no
// other field set is the smallest one, and covers only the locks.
const noOldVersions = mvcc.MaxTS

// allTxnRecords is the doubt about a replica of which nothing is known.
var allTxnRecords = plan.Doubt{Writes: true, Values: true}

// doubt returns in which records a region can differ from an intact replica:
//
//	damage in        write records  values            old versions
//	SST of lock      no             no                no
//	SST of write     in the gap     no                from its oldest one; all if it has tombstones
//	SST of default   in the gap     in the gap        if one has lost its value
//	SST of raft      all            no                those of the raft log, without an apply state
//	write-ahead log  all            if not flushed    if not flushed, and not restored from the log
//
// With RawKV, any damage outside of lock puts all records in doubt.
func (h *Healing) doubt(r scan.Region) plan.Doubt {
	region := r.State.Region
	d := h.doubtOfWAL(r).Or(h.doubtOfStates(r))
	for _, g := range h.Store.DB.Gaps() {
		if _, ok := rows.SpanOf(g.First, g.Last).Cut(region.StartKey, region.EndKey); ok {
			d = d.Or(h.doubtOfGap(g))
		}
	}
	// Lost raw values put everything in doubt, and so does a broken record. The exception is a
	// broken lock that the healing deletes without adding a commit record (put).
	if h.hasLostRawValues(r) || slices.ContainsFunc(h.broken, func(b brokenRecord) bool {
		return b.region == r.ID && (!b.losesOnlyLock || b.commitKey != nil)
	}) {
		d = d.Or(allTxnRecords)
	}
	// No write record points to a RawKV pair. Raw makes the checksum cover all records.
	if d.Writes && !d.Raw {
		d.Raw = h.mayBeRaw(plan.Span{Start: region.StartKey, End: region.EndKey})
	}
	return d
}

// doubtOfWAL returns the doubt that damaged write-ahead logs leave about a region. refillWAL has
// already restored the lost writes from the raft log as far as possible, and walOf has the outcome.
//
// A column family that was flushed after the damage has lost nothing; countUnflushedDamage is 0 for
// it. So values are in doubt only if the default column family was not flushed.
func (h *Healing) doubtOfWAL(r scan.Region) plan.Doubt {
	s := h.Store
	switch state := h.walOf(r); {
	// The region lacks nothing, or only locks.
	case state == walIntact || h.onlyCFLostInWAL(r) == scan.CFLock:
		return plan.Doubt{Since: noOldVersions}
	// Nothing limits the loss if TiKV would not start the region, or if the place of the damage is
	// unknown.
	case h.Stops[r.ID] != "" || len(s.DB.Log.Problems) == 0:
		return allTxnRecords
	// Write records may be lost, and were not restored. They can have any age, so Since is 0. In
	// the remaining cases they are restored or flushed, and no old version is in doubt.
	case state == walLost && countUnflushedDamage(s, scan.CFWrite) > 0:
		return plan.Doubt{Writes: true, Values: countUnflushedDamage(s, scan.CFDefault) > 0}
	}
	return plan.Doubt{Writes: true, Values: countUnflushedDamage(s, scan.CFDefault) > 0,
		Since: noOldVersions}
}

// doubtOfGap returns the doubt that a damaged SST leaves at its keys.
func (h *Healing) doubtOfGap(g rocks.Gap) plan.Doubt {
	switch {
	// Locks are always in doubt, and doubtOfStates handles the raft column family.
	case g.CF == scan.CFLock || g.CF == scan.CFRaft:
		return plan.Doubt{Since: noOldVersions}
	// FindBroken has not searched the entire store, so any version may lack its value.
	case !h.searchedAll:
		return allTxnRecords
	case g.CF == scan.CFDefault: // FindBroken has found each version without a value
		return plan.Doubt{Writes: true, Values: true, Since: noOldVersions}
	}
	// The SST is of the write column family. If its properties can be read, the doubt begins at its
	// oldest version. That does not hold for an SST with tombstones: their loss can uncover
	// versions of any age.
	d, file := plan.Doubt{Writes: true}, h.fileOf(g)
	if file == nil {
		return d
	}
	reader, done, err := h.Store.DB.CF(g.CF).Table(file)
	if err != nil {
		return d
	}
	props := reader.Props()
	oldest, _, known := mvcc.PropTS(props.All, props.NumRangeDels)
	hasTombstones := props.NumDeletions > 0
	if err := done(); err != nil {
		return d
	}
	if known && !hasTombstones {
		d.Since = max(oldest, 1) - 1
	}
	return d
}

// doubtOfStates returns the doubt about a region whose region state or apply state may be lost.
// No row is damaged then. But the data may lack log entries that now count as applied, because
// the healing guesses that the entire log is applied.
//
// TiKV compacts a log only after it has synced the apply state. So all entries in question are
// still in the log, and the doubt covers their writes.
func (h *Healing) doubtOfStates(r scan.Region) plan.Doubt {
	d := plan.Doubt{Since: noOldVersions}
	if !h.hasStateInGap(r) {
		return d
	}
	d.Writes, d.States = true, true
	d.Borrowed = slices.Contains(h.Store.Restored, r.ID) // PD or another store gave the descriptor
	if !h.guessed[r.ID] && !h.isInGap(raftstate.ApplyStateKey(r.ID)) {
		return d
	}
	// The apply state may be wrong. The doubt reaches back to the oldest commit in the log.
	var logFacts raftstate.Facts
	first, last, ok, err := h.Store.Raft.Bounds(r.ID)
	if ok && err == nil {
		err = h.Store.Raft.Entries(r.ID, first, last+1, func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			logFacts.Add(&cmd)
			return err
		})
	}
	if logFacts.Writes.MinCommitTS != 0 {
		d.Since = logFacts.Writes.MinCommitTS - 1
	}
	// Ingests, range deletions and unreadable entries can change any record. Raw extends the doubt
	// to records that no write record and no lock points to.
	d.Raw = err != nil || logFacts.Writes.Ingests+logFacts.Writes.DeleteRanges > 0
	return d
}

// hasLostRawValues tells whether Titan has lost values of a region that may be RawKV pairs. No
// write record points to such a value, so FindBroken does not notice its loss.
func (h *Healing) hasLostRawValues(r scan.Region) bool {
	lost, ok := h.lostBlobs[r.ID]
	return ok && h.mayBeRaw(lost)
}

// hasStateInGap tells whether the newest region state or apply state of a region may be lost. That
// is so if a damaged SST may have had one of them.
//
// It is also so if PD or another store had to give the descriptor back (Store.Restored). The
// exception is a store whose write-ahead logs have a hole (Salvaged): walOf covers that loss.
func (h *Healing) hasStateInGap(r scan.Region) bool {
	if h.isInGap(raftstate.RegionStateKey(r.ID)) || h.isInGap(raftstate.ApplyStateKey(r.ID)) {
		return true
	}
	return !h.Store.DB.Salvaged && slices.Contains(h.Store.Restored, r.ID)
}

// isInGap tells whether a damaged SST may have had the newest record of a key of the raft column
// family. It has not if TiKV has written the key again.
func (h *Healing) isInGap(key []byte) bool {
	db := h.Store.DB
	cf := db.CF(scan.CFRaft)
	if cf.GapAt(key) == nil {
		return false
	}
	p, err := cf.NewPass(key, append(bytes.Clone(key), 0))
	if err != nil {
		return true
	}
	// Find the sequence number of the newest record that TiKV has written. The last Overlaid
	// numbers belong to this repair.
	written := uint64(0)
	for ; p.Valid() && written == 0; p.Next() {
		if p.Seq() <= db.LastSeq-db.Overlaid() {
			written = p.Seq()
		}
	}
	if err := p.Close(); err != nil {
		return true
	}
	return slices.ContainsFunc(db.Gaps(), func(g rocks.Gap) bool {
		if g.CF != scan.CFRaft || bytes.Compare(key, g.First) < 0 ||
			bytes.Compare(key, g.Last) > 0 {
			return false
		}
		// The SST may have had a newer record, unless the original MANIFEST shows only older ones.
		f := h.fileOf(g)
		return f == nil || db.Rebuilt != nil || written <= f.LargestSeq
	})
}

// intactPredicate returns a function that tells whether a region has lost no record. Such a replica
// must not change, or it would differ from the others.
func (h *Healing) intactPredicate() func(region uint64) bool {
	known := map[uint64]bool{}
	return func(region uint64) bool {
		if _, ok := known[region]; !ok {
			r, ok := h.Store.Region(region)
			known[region] = ok && r.Live() && h.Lacks(r) == ""
		}
		return known[region]
	}
}
