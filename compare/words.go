package compare

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file has what one replica says about the records of a key. Equal words mean equal records.

const (
	// abstains is the word of a replica that need not have a record. GC may have deleted it, or a
	// log entry that the replica has yet to apply may write it.
	abstains = ""
	// none is the word of a replica that lacks a record which it should have.
	none = "none"
	// present is the word of a replica that has a record, in whatever form.
	present = "present"
	// unread is the word of a replica in which no reader gets the record.
	unread = "unread"
	// noValue is the word of a replica that has a record, and lacks its long value.
	noValue = "no value"
	// unreadable begins the word of a replica that cannot read its long value.
	unreadable = "unreadable "
)

// newest returns the index of the newest Put or Delete at or before t; -1 if there is none.
func (k *item) newest(t mvcc.TS) int {
	for i, v := range k.versions {
		if v.ts <= t && k.committed(i) != abstains {
			return i
		}
	}
	return -1
}

// tsOf returns the timestamp of a version; 0 for the index -1.
func (k *item) tsOf(i int) mvcc.TS {
	if i < 0 {
		return 0
	}
	return k.versions[i].ts
}

// decidesRow tells whether a reader stops at a version: a Put, a Delete, or an undecodable one.
func (k *item) decidesRow(i int) bool {
	_, err := mvcc.PeekWrite(k.record(i))
	return err != nil || k.changesRow(i)
}

// decider returns the index of the newest version at or before t that decides the row; -1: none.
func (k *item) decider(t mvcc.TS) int {
	for i, v := range k.versions {
		if v.ts <= t && k.decidesRow(i) {
			return i
		}
	}
	return -1
}

// readsAsNothing tells whether a reader at t, who stops at a version, finds no row: the version is
// a Delete, or a GC fence hides it.
func (k *item) readsAsNothing(i int, t mvcc.TS) bool {
	alone := k.filter(func(ts mvcc.TS) bool { return ts == k.versions[i].ts })
	return alone.visible(t) < 0
}

// equal tells whether a version is the same in two replicas; -1 means none.
func (k *item) equal(i int, o *item, j int) bool {
	if i < 0 || j < 0 {
		return i == j
	}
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

// within tells whether another replica has come at least as far with a key: it has the newest
// version or a later one, and it has the lock or the end of its transaction.
// A row that neither has for a reader does not count: GC may have removed it from one.
func (k *item) within(o *item) bool {
	if len(k.lock) == 0 && k.visible(mvcc.MaxTS) < 0 && o.visible(mvcc.MaxTS) < 0 {
		return true
	}
	if len(k.versions) > 0 && (len(o.versions) == 0 || o.versions[0].ts < k.versions[0].ts) ||
		k.tsOf(k.newest(mvcc.MaxTS)) > o.tsOf(o.newest(mvcc.MaxTS)) {
		return false
	}
	if len(k.lock) == 0 || bytes.Equal(k.lock, o.lock) {
		return true
	}
	locks, _, err := mvcc.ParseLocks(k.lock)
	return err == nil && !slices.ContainsFunc(locks, func(l mvcc.Lock) bool {
		for i := range o.versions {
			if w, err := mvcc.PeekWrite(o.record(i)); err == nil && w.StartTS == l.StartTS {
				return false
			}
		}
		return true
	})
}

// valueText returns the hash of a long value.
func (k *item) valueText(start mvcc.TS) string {
	if sum, found := k.value(start); found {
		if sum == (hash{}) {
			return fmt.Sprintf("%s%p", unreadable, k) // agrees with no other replica
		}
		return string(sum[:])
	}
	return noValue
}

// head returns the parts of the record of a Put or a Delete that never change. A rollback can set
// flags in the record later.
func (k *item) head(i int) string {
	w, err := mvcc.ParseWrite(k.record(i))
	if err != nil || w.Type != mvcc.WritePut && w.Type != mvcc.WriteDelete {
		return abstains
	}
	return fmt.Sprintf("%c %d %v %s", w.Type, w.StartTS, w.HasShortValue, w.ShortValue)
}

// committed is head with the hash of a long value. Garbage collection deletes the value before the
// record, so a replica without it abstains.
func (k *item) committed(i int) string {
	s := k.head(i)
	if w, err := mvcc.PeekWrite(k.record(i)); s != abstains && err == nil && w.NeedsDefault() {
		sum, found := k.value(w.StartTS)
		if !found || sum == (hash{}) {
			return abstains
		}
		s += string(sum[:])
	}
	return s
}

// lockText returns the lock with the hashes of its values.
func (k *item) lockText() string {
	if len(k.lock) == 0 {
		return none
	}
	b := bytes.NewBuffer(bytes.Clone(k.lock))
	locks, _, err := mvcc.ParseLocks(k.lock)
	for _, l := range locks {
		if err == nil && l.NeedsDefault() {
			b.WriteString(k.valueText(l.StartTS))
		}
	}
	return b.String()
}

// lastWrite returns the newest timestamp of the versions and the lock of a key; 0 if it has none.
func (k *item) lastWrite() (ts mvcc.TS) {
	if len(k.versions) > 0 {
		ts = k.versions[0].ts
	}
	locks, _, _ := mvcc.ParseLocks(k.lock)
	for _, l := range locks {
		ts = max(ts, l.StartTS)
	}
	return ts
}
