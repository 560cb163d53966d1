package losscheck

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A plan deletes a replica, and expects other replicas to have its rows. This file tests that for
// one row. The other replicas have one of two roles:
//   - A keeper serves the key after the repair. Only a version on a keeper is safe.
//   - A bystander does not serve afterwards, or lags so that a snapshot may replace its rows. It
//     only gives evidence, for example that a client has deleted the row.
//
// judge looks for each version of the row on each keeper. The best outcome on any keeper decides
// the fate of the version. The worst fate of any version is the fate of the row.
//
// For example, the deleted replica has Puts at 10 and 20, and the GC safe point is 5. If the
// keepers have both, the row is kept. With only 20, it is partlyLost. With only 10, it is lost.
//
// A fate is not yet a loss. findLosses may excuse a partlyLost or maybeCollected row, because GC or
// a dropped table explains why it is missing.
//
// With the rest of the package, that gives these rules for the newest version of a row:
//
//	the keepers have                                         the row is
//	it with its value, or its lock                           kept
//	a newer version below the safe point                     kept
//	another record or value at its timestamp                 kept if this one has lost the vote
//	only an older version, or this one without its value     lost
//	nothing, and a replica has a later deletion              deleted by a client
//	nothing, and it is a raw pair that has expired           deleted by a client
//	nothing, and it is newer than the safe point             lost
//	nothing, and its table or index is dropped               deleted by GC
//	nothing, and the deleted replica is behind in the log    deleted by GC
//	nothing, in all other cases                              lost
//
// To be behind is no excuse if a log still has all entries in between, and none deletes the row.
//
// A missing older version or lock is a loss, too, unless the table is dropped, or a keeper
// continues the deleted replica: its log reaches as far. A keeper of another region needs a higher
// version, and a row in common or the tombstone of the merge. No keeper continues a replica of a
// store that has returned after a repair without it. Versions before a deletion below the safe
// point are garbage, and the keepers may lack them.

// outcome says what a keeper has in the place of one version of the deleted replica. The outcomes
// go from worst to best.
type outcome int

const (
	absent      outcome = iota // no version, or an older deletion in the place of a deletion
	older                      // an older version, or the version without its value
	superseded                 // a newer version; a read at an earlier time misses this one
	conflicting                // another record at the same timestamp
	covered                    // its lock, or a newer version below the safe point
	same                       // the version
)

// fate is what a repair does to a row of a replica that it deletes. The fates go from best to
// worst.
type fate int

const (
	// kept: no reader misses anything.
	kept fate = iota
	// partlyLost: a version is missing, but it is not the newest one of the row.
	partlyLost
	// maybeCollected: all versions are missing, and they are so old that GC can have removed them.
	maybeCollected
	// disputed: a keeper has another record at the same timestamp, and no vote has chosen it.
	disputed
	// lost: the newest version is missing, and no deletion explains that.
	lost
	fates // their number
)

// rowRule says how the versions of some rows are compared.
type rowRule struct {
	raw       bool // the rows are pairs of RawKV
	safePoint mvcc.TS
	// replaced: log entries that only the keepers have may have replaced the value of a raw pair.
	replaced bool
	// mayBeOld: damage may have brought back an earlier value of a raw pair.
	mayBeOld bool
	// outvoted is Repair.Outvoted for the store that loses the rows.
	outvoted []keyrange.Span
}

// otherRows are what the other stores have of a row.
type otherRows struct {
	ofKeepers []*rowWalk // the row on each keeper, after the repair
	// joined are the rows in ofKeepers whose replicas take rows from other stores.
	joined []*rowWalk
	// ofBystanders are the rows of replicas that lag, or do not serve afterwards. They only give
	// evidence.
	ofBystanders []*rowWalk
}

// judgement is the fate of a row of a deleted replica, as far as add has seen its versions.
type judgement struct {
	rowRule
	key    []byte
	others otherRows

	worst fate
	// newest is the latest commit among the versions whose fate is not kept.
	newest mvcc.TS
	// shared tells whether a keeper has any version of the row.
	shared bool
	// begun is set after the first version.
	begun bool
	// collectable is set after a deletion below the safe point, which hides the remaining versions.
	// deletedAt is the commit of the newest such deletion.
	collectable bool
	deletedAt   mvcc.TS
}

// judge merges the versions of a row of a deleted replica with those of the other replicas.
func (r rowRule) judge(row *rowWalk, others otherRows) judgement {
	j := judgement{rowRule: r, key: row.Key, others: others}
	for v := range row.remaining {
		j.add(v)
	}
	return j
}

// add judges the next version of the row. The versions must come newest first.
func (j *judgement) add(v report.RowVersion) {
	best := absent
	for _, k := range j.others.ofKeepers {
		best = max(best, j.findVersion(k, v))
	}
	if best == conflicting && j.isWrong(v) {
		best = covered
	}
	j.shared = j.shared || best == same
	isGarbage := j.collectable && best == absent
	if f := j.fateOf(v, !j.begun, best, j.others); f != kept && !isGarbage {
		j.worst, j.newest = max(j.worst, f), max(j.newest, v.Commit)
	}
	j.begun = true
	if !j.collectable && j.isOldDeletion(v) {
		j.collectable, j.deletedAt = true, v.Commit
	}
}

// isWrong tells whether the version v is known to be wrong, where a keeper has another record at
// its timestamp.
func (j *judgement) isWrong(v report.RowVersion) bool {
	return keyrange.HasKey(j.outvoted, j.key) || j.mayBeOld && j.others.confirmKeeper(v)
}

// isCollected tells whether GC may have taken the commit of a lock from the keepers, because the
// row was deleted later. A raft log can still have such a lock.
func (j *judgement) isCollected(lock report.RowLock) bool { return j.deletedAt > lock.Start }

// isOldDeletion tells whether GC may delete v, and all versions before it.
func (r rowRule) isOldDeletion(v report.RowVersion) bool {
	return v.Deleted && v.Commit <= r.safePoint
}

// findVersion looks for the version v in a keeper's row, and returns what the row has in its place.
func (r rowRule) findVersion(row *rowWalk, v report.RowVersion) outcome {
	theirs, found := row.seek(v.Commit)
	there := found && !theirs.NoValue
	switch {
	case there && (r.replaced || !theirs.Contradicts(v)):
		return same
	case !there && row.hasLock(v.Start): // the keeper still has the prewrite of v
		return covered
	// A newer version hides v from all readers: RawKV reads only the newest one, and nobody reads
	// below the safe point.
	case row.hasPassed && (r.raw || row.passed.Commit <= r.safePoint):
		return covered
	case there:
		return conflicting
	case row.hasPassed:
		return superseded
	case row.hasVersions && !(v.Deleted && row.newest.Deleted):
		return older
	}
	return absent
}

// fateOf returns the fate of the version v of a deleted replica. isNewest tells whether v is the
// newest version of its row there. best is the best outcome of findVersion on any keeper.
func (r rowRule) fateOf(v report.RowVersion, isNewest bool, best outcome, others otherRows) fate {
	switch {
	case best == same, best == covered:
		return kept
	case v.NoValue: // v itself is faulty
		return kept
	case best == conflicting:
		return disputed
	// A missing Delete, or expired RawKV pair, does harm only if an older version shows instead.
	case v.Deleted && best != older:
		return kept
	// A row that all keepers lack is no loss if a bystander shows that a client has deleted it.
	case best == absent && others.showDeleted(v):
		return kept
	// A newer version exists, so only a read at an earlier time misses v.
	case !isNewest || best == superseded:
		return partlyLost
	case best == absent && (v.Commit <= r.safePoint || r.raw): // RawKV has a GC of its own
		return maybeCollected
	}
	return lost
}

// confirmKeeper tells whether a second replica has the record that a keeper has in the place of v.
// A keeper may have taken its record from a bystander in a join, so such a pair counts once.
func (c otherRows) confirmKeeper(v report.RowVersion) bool {
	sumOf := func(x *rowWalk) uint64 {
		theirs, _ := x.seek(v.Commit)
		return theirs.Sum
	}
	copies := map[uint64]int{}
	for _, x := range c.ofBystanders {
		copies[sumOf(x)]++
	}
	for _, x := range c.ofKeepers {
		if sum := sumOf(x); copies[sum] == 0 || !slices.Contains(c.joined, x) {
			copies[sum]++
		}
	}
	return slices.ContainsFunc(c.ofKeepers,
		func(x *rowWalk) bool { return sumOf(x) != 0 && copies[sumOf(x)] > 1 })
}

// showDeleted tells whether a bystander has a deletion of the row that is newer than v.
func (c otherRows) showDeleted(v report.RowVersion) bool {
	return slices.ContainsFunc(c.ofBystanders, func(x *rowWalk) bool {
		x.seek(v.Commit)
		return x.passedDeletion
	})
}
