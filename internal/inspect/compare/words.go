package compare

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// If replicas differ at a key, they vote on its records. Each replica gives an answer: a string
// that describes its record. Replicas agree if their answers are equal. This file has the special
// answers, the methods that build the other answers (…Text), and the lookups that a vote needs.
//
// A keyRecords has the lock and the versions of one user key in one replica. The methods name a
// version by its index in k.versions; 0 is the newest. A long value is a value in the default
// column family, and keyRecords has only its hash.
//
// A change is a version at which a reader stops, unlike a rollback or a Lock. There are three
// lookups for the newest one:
//
//	findChange          any change            Does a replica show an outdated row?
//	findReadableChange  skips damaged ones    How far has a replica come with the key?
//	findVisible         -1 for a deleted row  Does a client get a row?

const (
	// abstains is the empty answer, which is no vote. The replica has no record of the kind in
	// question, or GC or its lag excuses it.
	abstains = ""
	// none is the answer of a replica that lacks a record which it should have.
	none = "none"
	// present is the answer of a replica that has a record, in whatever form.
	present = "present"
	// invisible is the answer of a replica whose record, if any, gives no row to a client.
	invisible = "unread"
	// noValue is the answer of a replica that has a record, and lacks its long value.
	noValue = "no value"
	// unreadable begins the answer of a replica that cannot read its long value.
	unreadable = "unreadable "
)

// findReadableChange returns the index of the newest Put or Delete at or before t; -1 if there is
// none. It skips a Put whose long value is missing or unreadable.
func (k *keyRecords) findReadableChange(t mvcc.TS) int {
	return k.findNewest(t, k.isReadableChange)
}

// findNewest returns the index of the newest version at or before t that matches, or -1.
func (k *keyRecords) findNewest(t mvcc.TS, matches func(i int) bool) int {
	for i := k.search(t); i < len(k.versions); i++ {
		if matches(i) {
			return i
		}
	}
	return -1
}

// isReadableChange tells whether a version is a Delete, or a Put whose value can be read.
// Exactly these versions have a commitText.
func (k *keyRecords) isReadableChange(i int) bool { return k.commitText(i) != abstains }

// tsOf returns the timestamp of a version; 0 for the index -1.
func (k *keyRecords) tsOf(i int) mvcc.TS {
	if i < 0 {
		return 0
	}
	return k.versions[i].ts
}

// isChange tells whether a reader stops at a version: a Put, a Delete, or an undecodable one.
func (k *keyRecords) isChange(i int) bool {
	_, err := mvcc.PeekWrite(k.record(i))
	return err != nil || k.isPutOrDelete(i)
}

// readsAsNothing tells whether a reader at t, who stops at a version, finds no row: the version is
// a Delete, or a GC fence hides it.
func (k *keyRecords) readsAsNothing(i int, t mvcc.TS) bool {
	alone := keyRecords{cutAt: k.cutAt}
	alone.copyVersion(k, i)
	return alone.findVisible(t) < 0
}

// hasSameVersion tells whether version i of k equals version j of the replica o, including the long
// value.
func (k *keyRecords) hasSameVersion(i int, o *keyRecords, j int) bool {
	record := k.record(i)
	if k.versions[i].ts != o.versions[j].ts || !bytes.Equal(record, o.record(j)) {
		return false
	}
	w, err := mvcc.PeekWrite(record)
	if err != nil || !w.NeedsDefault() {
		return true
	}
	a, here := k.value(w.StartTS)
	b, there := o.value(w.StartTS)
	return here == there && a == b
}

// isAheadOf tells whether k has a version or a lock that another replica has yet to get. That is
// evidence that k has applied more log entries.
func (k *keyRecords) isAheadOf(other *keyRecords) bool {
	if len(k.lock) == 0 && !k.hasRow() && !other.hasRow() {
		return false // GC may have removed the versions of the deleted row from other
	}
	return k.hasNewerVersionThan(other) || k.hasNewerChangeThan(other) || k.hasLockUnknownTo(other)
}

func (k *keyRecords) hasRow() bool { return k.findVisible(mvcc.MaxTS) >= 0 }

func (k *keyRecords) hasNewerVersionThan(other *keyRecords) bool {
	return len(k.versions) > 0 &&
		(len(other.versions) == 0 || k.versions[0].ts > other.versions[0].ts)
}

func (k *keyRecords) hasNewerChangeThan(other *keyRecords) bool {
	own, others := k.findReadableChange(mvcc.MaxTS), other.findReadableChange(mvcc.MaxTS)
	return k.tsOf(own) > other.tsOf(others)
}

// hasLockUnknownTo tells whether other has neither the lock of k, nor a commit or rollback record
// of each transaction in that lock.
func (k *keyRecords) hasLockUnknownTo(other *keyRecords) bool {
	if len(k.lock) == 0 || bytes.Equal(k.lock, other.lock) {
		return false
	}
	locks, _, err := mvcc.ParseLocks(k.lock)
	return err != nil ||
		slices.ContainsFunc(locks, func(l mvcc.Lock) bool { return !other.hasWriteOf(l.StartTS) })
}

// hasWriteOf tells whether the key has a commit or rollback record of a transaction.
func (k *keyRecords) hasWriteOf(start mvcc.TS) bool {
	return k.findNewest(mvcc.MaxTS, func(i int) bool {
		w, err := mvcc.PeekWrite(k.record(i))
		return err == nil && w.StartTS == start
	}) >= 0
}

// valueText returns the hash of a long value, or says that the value is missing or unreadable. The
// zero hash stands for an unreadable value.
func (k *keyRecords) valueText(start mvcc.TS) string {
	if sum, found := k.value(start); found {
		if sum == (hash{}) {
			return fmt.Sprintf("%s%p", unreadable, k) // agrees with no other replica
		}
		return string(sum[:])
	}
	return noValue
}

// headText returns the parts of the record of a Put or a Delete that never change. A rollback can
// set flags in the record later.
func (k *keyRecords) headText(i int) string {
	w, err := mvcc.ParseWrite(k.record(i))
	if err != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return abstains
	}
	return fmt.Sprintf("%c %d %v %s", w.Type, w.StartTS, w.HasShortValue, w.ShortValue)
}

// commitText is headText with the hash of a long value. GC deletes the value before the record, so
// a replica without the value abstains.
func (k *keyRecords) commitText(i int) string {
	s := k.headText(i)
	if s == abstains {
		return abstains
	}
	if w, err := mvcc.PeekWrite(k.record(i)); err == nil && w.NeedsDefault() {
		sum, found := k.value(w.StartTS)
		if !found || sum == (hash{}) {
			return abstains
		}
		s += string(sum[:])
	}
	return s
}

// lockText returns the lock with the hashes of its values.
func (k *keyRecords) lockText() string {
	if len(k.lock) == 0 {
		return none
	}
	b := bytes.NewBuffer(bytes.Clone(k.lock))
	locks, _, err := mvcc.ParseLocks(k.lock)
	if err != nil {
		return b.String()
	}
	for _, l := range locks {
		if l.NeedsDefault() {
			b.WriteString(k.valueText(l.StartTS))
		}
	}
	return b.String()
}

// hasEntireLock tells whether the key has a lock, and can read each long value of it.
func (k *keyRecords) hasEntireLock() bool {
	locks, _, _ := mvcc.ParseLocks(k.lock)
	return len(k.lock) > 0 && !slices.ContainsFunc(locks, func(l mvcc.Lock) bool {
		sum, _ := k.value(l.StartTS)
		return l.NeedsDefault() && sum == (hash{})
	})
}

// lastWrite returns the newest timestamp of the versions and the lock of a key; 0 if it has none.
func (k *keyRecords) lastWrite() (ts mvcc.TS) {
	if len(k.versions) > 0 {
		ts = k.versions[0].ts
	}
	locks, _, _ := mvcc.ParseLocks(k.lock)
	for _, l := range locks {
		ts = max(ts, l.StartTS)
	}
	return ts
}
