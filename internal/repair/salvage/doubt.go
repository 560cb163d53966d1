package salvage

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A replica with gaps may still have all its records. The planner finds that out by comparing a
// checksum with that of another replica. This file computes a replicastate.Doubt: the records that
// the damage can have changed, and that the checksum must therefore cover.
//   - Locks are always in doubt.
//   - Writes adds the newest version of each row, plus all write records after the time Since.
//     So the lower Since is, the wider is the doubt.
//   - Values adds their values in the default column family.
//   - Raw means all records, even those to which no write record or lock points. RawKV data are
//     one reason to set it. Ingests and range deletions are others.
//   - States and Borrowed add no records. They say that the region's own states are unreliable.
//
// For example, a damaged SST of the write column family had versions from 100 on, and no
// tombstones. The doubt is {Writes: true, Since: 99}. Doubt.Or returns the union of two doubts.

// The two extremes of Doubt.Since. No doubt about write records is smaller than
// onlyNewestVersions: their checksum always covers the version that readers find.
const (
	allVersions        mvcc.TS = 0
	onlyNewestVersions         = mvcc.MaxTS
)

var (
	// onlyLocks is the smallest doubt.
	onlyLocks = replicastate.Doubt{Since: onlyNewestVersions}
	// allTxnRecords covers all locks, write records and values of transactions.
	allTxnRecords = replicastate.Doubt{Writes: true, Values: true, Since: allVersions}
)

// doubt returns in which records a region can differ from an intact replica. It is the union of the
// doubts that each kind of damage leaves.
func (h *Plan) doubt(r scan.Region) replicastate.Doubt {
	region := r.State.Region
	d := h.doubtOfWAL(r).Or(h.doubtOfStates(r))
	for _, g := range h.Store.DB.Gaps() {
		if _, ok := rowrestore.SpanOf(g.First, g.Last).Cut(region.StartKey, region.EndKey); ok {
			d = d.Or(h.doubtOfGap(g))
		}
	}
	if h.hasLostRawValues(r) || slices.ContainsFunc(h.brokenIn(r.ID), brokenRecord.leavesGap) {
		d = d.Or(allTxnRecords)
	}
	// No write record points to a RawKV pair. So with RawKV, any damage to more than the locks puts
	// all records in doubt.
	if d.Writes && !d.Raw {
		d.Raw = h.mayBeRaw(keyrange.Span{Start: region.StartKey, End: region.EndKey})
	}
	return d
}

// doubtOfWAL returns the doubt that damaged write-ahead logs leave about a region, after the raft
// log has restored as many of the lost writes as possible. The "hole" is the unreadable part of the
// write-ahead logs. Unlike the gap of an SST, it has no known keys. It leaves a region in one of
// three states: walIntact, walRowsRestored (but not proven intact), or walLost.
func (h *Plan) doubtOfWAL(r scan.Region) replicastate.Doubt {
	s, state := h.Store, h.walOf(r)
	if state == walIntact || h.onlyCFLostInWAL(r) == scan.CFLock {
		return onlyLocks
	}
	if h.stopsTiKV(r) || !isHoleLocated(s) { // nothing limits the loss
		return allTxnRecords
	}
	valuesLost := holeAffects(s, scan.CFDefault)
	if state == walLost && holeAffects(s, scan.CFWrite) {
		// Write records of any age may be lost, and were not restored.
		return replicastate.Doubt{Writes: true, Values: valuesLost, Since: allVersions}
	}
	// The write records are restored, or were flushed, so old versions need no comparison. But the
	// region is not proven intact, so its current rows must still match those of another replica.
	return replicastate.Doubt{Writes: true, Values: valuesLost, Since: onlyNewestVersions}
}

// doubtOfGap returns the doubt that a damaged SST leaves at its keys.
func (h *Plan) doubtOfGap(g rocks.Gap) replicastate.Doubt {
	switch {
	// Locks are always in doubt, and doubtOfStates handles the raft column family.
	case g.CF == scan.CFLock || g.CF == scan.CFRaft:
		return onlyLocks
	// The search for versions without values has not covered the entire store, so any may lack one.
	case !h.searchedAll:
		return allTxnRecords
	case g.CF == scan.CFDefault: // that search has found each version without a value
		return replicastate.Doubt{Writes: true, Values: true, Since: onlyNewestVersions}
	}
	return replicastate.Doubt{Writes: true, Since: h.timeBeforeVersionsOf(g)}
}

// timeBeforeVersionsOf returns the time just before the oldest version in a damaged SST of the
// write column family. It returns allVersions if the SST's properties do not limit the doubt.
func (h *Plan) timeBeforeVersionsOf(g rocks.Gap) mvcc.TS {
	file := h.fileOf(g)
	if file == nil {
		return allVersions
	}
	reader, done, err := h.Store.DB.CF(g.CF).Table(file)
	if err != nil {
		return allVersions
	}
	props := reader.Props()
	oldest, _, known := mvcc.PropTS(props.All, props.NumRangeDels)
	hasTombstones := props.NumDeletions > 0 // their loss can uncover versions of any age
	if err := done(); err != nil || !known || hasTombstones {
		return allVersions
	}
	return max(oldest, 1) - 1
}

// doubtOfStates returns the doubt about a region whose region state or apply state may be lost.
// Its rows are readable, but may be outdated. They may lack log entries that now count as applied,
// because the healing guesses that the entire log is applied.
//
// TiKV compacts a log only after it has synced the apply state. So all entries in question are
// still in the log, and the doubt covers their writes.
func (h *Plan) doubtOfStates(r scan.Region) replicastate.Doubt {
	if !h.hasStateInGap(r) {
		return onlyLocks
	}
	d := replicastate.Doubt{Writes: true, States: true, Since: onlyNewestVersions}
	d.Borrowed = slices.Contains(h.Store.Restored, r.ID) // PD or another store gave the descriptor
	if !h.guessed[r.ID] && !h.isInGap(raftstate.ApplyStateKey(r.ID)) {
		return d
	}
	// The apply state may be wrong. The doubt reaches back to the oldest commit in the log.
	logFacts, effect, err := h.readLogFacts(r.ID)
	if logFacts.Writes.MinCommitTS != 0 {
		d.Since = logFacts.Writes.MinCommitTS - 1
	}
	// Unreadable entries can change any record, as ingests and range deletions do.
	d.Raw = err != nil || effect.Has(raftstate.ChangesOtherKeys)
	return d
}

// readLogFacts sums up the raft log of a region. With an error, it returns the facts so far.
func (h *Plan) readLogFacts(region uint64) (facts raftstate.Facts, effect raftstate.Effect,
	err error) {
	first, last, ok, err := h.Store.Raft.Bounds(region)
	if err != nil || !ok {
		return facts, effect, err
	}
	err = h.Store.Raft.Entries(region, first, last+1, func(e raftstate.Entry) error {
		cmd, err := raftstate.Decode(e)
		facts.Add(&cmd)
		effect |= cmd.Effect()
		return err
	})
	return facts, effect, err
}
