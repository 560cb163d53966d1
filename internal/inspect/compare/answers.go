package compare

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A keyVersions b has the records of one key in all replicas of a region. To compare the version at
// b.ts, each replica answers four questions, and this file has a method for each. Replicas agree if
// they return equal strings. A replica abstains if GC or its lag excuses it.
//
// A change is a version at which a reader stops: a Put, a Delete, or an undecodable record.
// b.mayBeAbsent means that any replica may lack the version. Either a newer change lets GC delete
// it, or only some replicas have sent the key. The find methods return a position among the
// versions of the key, or -1.

// presenceAnswer says whether readers of a replica see the effect of the change at b.ts: present or
// none.
func (b *keyVersions) presenceAnswer(replica int) string {
	withChange := b.replicasWithChange()
	switch {
	case b.mayBeAbsent || len(withChange) == 0:
		return abstains
	case slices.Contains(withChange, replica):
		return present
	case !b.hasAllCommits(replica):
		return abstains // it may still apply the change
	case b.ts > b.safePoint:
		return none // too new for GC
	}
	return b.presenceAfterGC(b.records[replica], withChange)
}

// presenceAfterGC answers for a replica that lacks a change at or below the safe point. That is a
// fault only if a reader at the safe point gets another result than on the replicas withChange.
func (b *keyVersions) presenceAfterGC(records *keyRecords, withChange []int) string {
	older := records.findNewest(b.ts, records.isChange)
	hasOlderChange := older >= 0
	if hasOlderChange && !records.readsAsNothing(older, b.safePoint) {
		// Readers find an outdated row: for example, a Put at 80 without the Delete at 90.
		return none
	}
	if !slices.ContainsFunc(withChange, b.showsRow) {
		// Readers find no row, here or there, so the change has its effect. GC removes a Delete
		// together with all older versions.
		return present
	}
	onlyLaggingHaveRow := !slices.ContainsFunc(withChange, b.hasAllCommits)
	if onlyLaggingHaveRow && !hasOlderChange {
		// An entry that they lack may have deleted the row, and GC then both versions here.
		return abstains
	}
	return none
}

// showsRow tells whether a replica's change at b.ts gives a row to a reader at the safe point.
func (b *keyVersions) showsRow(replica int) bool {
	k := b.records[replica]
	return !k.readsAsNothing(k.find(b.ts), b.safePoint)
}

// headAnswer returns the parts of a Put or a Delete that never change.
func (b *keyVersions) headAnswer(replica int) string {
	k := b.records[replica]
	if i := k.find(b.ts); i >= 0 {
		return k.headText(i)
	}
	return abstains
}

// valueAnswer returns the hash of the long value of the version at b.ts, or says that the value is
// missing or unreadable. A replica abstains if it has no record that needs a long value.
//
// GC deletes a value before its record. So a replica without the value also abstains if no reader
// needs the version, or if the replica lags.
func (b *keyVersions) valueAnswer(replica int) string {
	k := b.records[replica]
	i := k.find(b.ts)
	if i < 0 {
		return abstains
	}
	w, err := mvcc.PeekWrite(k.record(i))
	if err != nil || !w.NeedsDefault() {
		return abstains
	}
	mayLack := b.mayBeAbsent || b.lags(replica) || b.isInvisible(replica)
	if mayLack && !k.isReadableChange(i) {
		return abstains
	}
	return k.valueText(w.StartTS)
}

// recordAnswer returns the entire record, with its flags. It may also be a rollback or a Lock.
func (b *keyVersions) recordAnswer(replica int) string {
	k := b.records[replica]
	switch i := k.find(b.ts); {
	case b.lags(replica), b.mayBeAbsent && !k.hasGCFence(i):
		return abstains
	case b.mayBeAbsent:
		// GC can uncover an earlier form of a record, but that has no gc_fence yet.
		w, _ := mvcc.PeekWrite(k.record(i))
		return fmt.Sprint("gc_fence ", uint64(w.GCFence))
	case b.isInvisible(replica):
		return invisible
	case i < 0:
		return none
	default:
		return string(k.record(i))
	}
}

// hasGCFence tells whether the version with an index, which may be -1, names its successor.
func (k *keyRecords) hasGCFence(i int) bool {
	if i < 0 {
		return false
	}
	w, err := mvcc.PeekWrite(k.record(i))
	return err == nil && w.GCFence != 0
}

// isInvisible tells whether the record at b.ts gives no row to any reader at the safe point or
// later. For that, b.ts must be at or below the safe point. The record must be missing, or be a
// rollback, a Lock, a Delete, or a Put that its gc_fence hides. All these count as equal.
func (b *keyVersions) isInvisible(replica int) bool {
	k := b.records[replica]
	i := k.find(b.ts)
	return b.ts <= b.safePoint && (i < 0 || !k.isChange(i) || k.readsAsNothing(i, b.safePoint))
}

// hasAllCommits tells whether a replica has applied all commits of the key up to Options.At, the
// time of the comparison. That holds for each replica at the index of the region. It also holds for
// a lagging replica with a commit of the key after that time (later is not 0), because the commits
// of one key are applied in order.
func (b *keyVersions) hasAllCommits(replica int) bool {
	return !b.lags(replica) || b.records[replica].later != 0
}
