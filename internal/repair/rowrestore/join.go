package rowrestore

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file fills the gaps of the replica that a repair keeps, the own replica, with the rows that
// the other replicas have sent. Damage may affect only one column family. So report.Intact says
// separately whether a replica has all its write records (Writes), and all its locks (Locks).

// change is a record that a replica gets or loses.
type change struct {
	kind ikey.Kind
	report.Record
}

// replicaRow is the row of one replica.
type replicaRow struct {
	*row
	intact report.Intact
	// The replica has sent all write records after completeAfter, but of the older ones only the
	// newest Put or Delete. It is 0 for the own replica, which is read completely.
	completeAfter mvcc.TS
	// onlyPutDeleteLocks is true if the sender has left out all locks but those of the types Put
	// and Delete.
	onlyPutDeleteLocks bool
}

// keyJoin is one user key in a replica with gaps, and in the others.
//
// # The rule
//
// The replica gets the records that the key had before the damage. The join never looks at another
// key, and decides no transaction: it only restores the lock and the write records.
//
// Damage takes records away, and uncovers the records that they had replaced or deleted. So a
// record that only some replicas have is either lost in the others, or deleted on purpose. A
// replica that is intact in the column family tells which. TiKV deletes or replaces for these
// reasons only:
//
//  1. GC deletes write records at or below the safe point, on each store at its own pace. Only one
//     of them does harm if it comes back: a Put whose later Delete is gone. See isCollected. The
//     replica takes all other write records, of every type: a lock at another key may need them.
//  2. A transaction replaces its lock, or ends and deletes it. See trueLock.
//  3. A rollback deletes the value. The value comes back only with a commit record or a lock that
//     needs it. A rollback record wins over a commit record of the same transaction: the latter was
//     in a log entry that an old leader never committed.
//  4. A newer rollback record may replace an older one, which does no harm if it comes back. A
//     commit record and a rollback record can have the same timestamp. See version.rank.
//  5. A dropped table is deleted as a range, on each store by itself. Nobody reads its keys again.
//
// No record is added without its value: a read would fail instead of finding the version before.
type keyJoin struct {
	// own is the row of the replica with gaps, on this store. others are the rows that the other
	// replicas have sent.
	own    replicaRow
	others []replicaRow
	// GC may have deleted versions up to safePoint. No lock that began before lockHorizon is open.
	safePoint, lockHorizon mvcc.TS
	// ownValue reads a value of the own replica; nil if the replica lacks it.
	ownValue func(start mvcc.TS) ([]byte, error)
	// changes is the result of join: the records to put into the own replica, or to delete from it.
	changes []change
}

func (j *keyJoin) put(cf string, key, value []byte) {
	j.changes = append(j.changes, change{ikey.KindPut, report.Record{CF: cf, Key: key,
		Value: value}})
}

func (j *keyJoin) delete(cf string, key []byte) {
	j.changes = append(j.changes, change{ikey.KindDelete, report.Record{CF: cf, Key: key}})
}

// replicas returns all replicas, the own one first.
func (j *keyJoin) replicas() []replicaRow { return append([]replicaRow{j.own}, j.others...) }

// join plans what the replica with gaps must change at this key.
func (j *keyJoin) join() error {
	j.deleteUncoveredPuts()
	if err := j.addMissingWrites(); err != nil {
		return err
	}
	return j.joinLock()
}

// deleteUncoveredPuts deletes the Puts that GC had deleted, and that the damage has brought back.
func (j *keyJoin) deleteUncoveredPuts() {
	for _, v := range j.own.writes {
		if j.isUncovered(v) {
			j.delete(scan.CFWrite, mvcc.AppendTS(j.own.key, v.ts))
		}
	}
}

// addMissingWrites adds the write records that the own replica lacks. If several replicas have one
// at the same timestamp, that of the highest rank wins. A record whose value no replica has is left
// out.
func (j *keyJoin) addMissingWrites() error {
	taken := newRow(j.own.key)
	for _, o := range j.others {
		for _, v := range o.writes {
			if !v.replaces(j.own.row) || !v.replaces(taken) || j.isCollected(v) ||
				j.isRolledBack(v) {
				continue
			}
			if v.hasLongValue {
				hasValue, err := j.copyValue(v.StartTS, o)
				if err != nil {
					return err
				}
				if !hasValue {
					continue
				}
			}
			taken.put(v.ts, v.raw)
		}
	}
	for _, v := range taken.writes {
		j.put(scan.CFWrite, mvcc.AppendTS(j.own.key, v.ts), v.raw)
	}
	return nil
}

// isCollected tells whether GC has deleted the write record v and all older versions, so that v
// must not come back. v must be at or below the safe point. The proof is a replica with intact
// write records that has neither v nor an older Put or Delete.
//
// For example, a row had a Put at 10 and a Delete at 20. GC has removed both from the intact
// replica. A damaged replica has only the Put, which would bring the deleted row back.
func (j *keyJoin) isCollected(v version) bool {
	if v.ts > j.safePoint {
		return false
	}
	return slices.ContainsFunc(j.replicas(),
		func(c replicaRow) bool { return c.intact.Writes && c.lacksWithAllOlder(v) })
}

// lacksWithAllOlder tells whether a replica is known to have neither v nor an older Put or Delete.
func (c replicaRow) lacksWithAllOlder(v version) bool {
	if _, has := c.at(v.ts); has {
		return false
	}
	// The replica has sent nothing older than a change up to completeAfter, and may well have v.
	oldest, hasChange := oldestChange(c.writes)
	return !hasChange || oldest > max(v.ts, c.completeAfter)
}

// findGivenUp returns the own Put that a reader at readTS would see, if the join deletes it as
// uncovered. A Put does not count if a later Put or Delete of any replica hides it anyway.
func (j *keyJoin) findGivenUp(readTS mvcc.TS) (version, bool) {
	var newest mvcc.TS // of the Puts and Deletes up to readTS
	for _, c := range j.replicas() {
		from, _ := c.search(readTS)
		if i := slices.IndexFunc(c.writes[from:], version.changesRow); i >= 0 {
			newest = max(newest, c.writes[from+i].ts)
		}
	}
	if v, has := j.own.at(newest); has && j.isUncovered(v) {
		return v, true
	}
	return version{}, false
}

// isUncovered tells whether an own record is a Put that GC had deleted before the damage.
func (j *keyJoin) isUncovered(v version) bool {
	return v.Type == mvcc.WritePut && !j.own.intact.Writes && j.isCollected(v)
}

// replaces tells whether v should be put into the row x. It should if x has no record with that
// timestamp, or one of a lower rank.
func (v version) replaces(x *row) bool {
	have, ok := x.at(v.ts)
	return !ok || v.rank() > have.rank()
}

// rank tells which of two records with the same key and timestamp TiKV has written later: the one
// with the higher rank. The order is: a rollback (0), a protected rollback (1), a commit (2), and a
// commit in which a rollback has left its flag (3).
func (v version) rank() int {
	switch {
	case v.OverlappedRollback:
		return 3
	case v.Type != mvcc.WriteRollback:
		return 2
	}
	return replicastate.Btoi(v.isProtected)
}

// isRolledBack tells whether a replica has a rollback record for the transaction of a commit
// record.
func (j *keyJoin) isRolledBack(v version) bool {
	return v.Type != mvcc.WriteRollback &&
		slices.ContainsFunc(j.replicas(), func(c replicaRow) bool {
			o, ok := c.at(v.StartTS)
			return ok && (o.Type == mvcc.WriteRollback || o.OverlappedRollback)
		})
}

// hasVersion tells whether a version of any replica fits.
func (j *keyJoin) hasVersion(fits func(version) bool) bool {
	return slices.ContainsFunc(j.replicas(), func(c replicaRow) bool {
		return slices.ContainsFunc(c.writes, fits)
	})
}

// copyValue makes sure that the own replica has the long value for a record that it takes from the
// replica from. It returns false if no replica has the value.
//
// Pipelined DML overwrites its values, so replicas can have different ones for one start_ts. The
// value of from belongs to the record, and wins. Next comes the own value, and then any other.
func (j *keyJoin) copyValue(start mvcc.TS, from replicaRow) (bool, error) {
	have, err := j.ownValue(start)
	if err != nil {
		return false, err
	}
	if v, ok := from.values[start]; ok {
		if have == nil || !bytes.Equal(v, have) {
			j.put(scan.CFDefault, mvcc.AppendTS(j.own.key, start), v)
		}
		return true, nil
	}
	if have != nil {
		return true, nil
	}
	for _, other := range j.others {
		if v, ok := other.values[start]; ok {
			j.put(scan.CFDefault, mvcc.AppendTS(j.own.key, start), v)
			return true, nil
		}
	}
	return false, nil
}
