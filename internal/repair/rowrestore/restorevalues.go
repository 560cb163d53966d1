package rowrestore

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file is the part of restorePass that restores the long values of transactions, in the
// default column family. A value comes back from the raft logs only if a write record or a lock
// points to it, and the store has not deleted it on purpose.

// restoreReferencedValues restores the values to which stored write records and locks point. It
// also repeats the logged deletions of values, because their tombstones may be lost.
//
// An earlier rewind does not matter here: if it has kept a record, it has kept its value, too.
func (x *restorePass) restoreReferencedValues() error {
	var row []byte
	var starts []mvcc.TS // of the values to which the records of row point
	return eachNewest(x.logged.CF(scan.CFDefault), func(p *rocks.Pass) (err error) {
		key, start, _ := mvcc.SplitKey(p.User())
		if !bytes.Equal(key, row) {
			row = append(row[:0], key...)
			if starts, err = x.referencedStarts(row); err != nil {
				return err
			}
		}
		_, referenced := slices.BinarySearch(starts, start)
		return x.repeatValueChange(p, referenced)
	})
}

// repeatValueChange repeats the logged put or delete of a value, if the store may have lost it.
// Only a put needs a stored record that points to the value (referenced).
func (x *restorePass) repeatValueChange(logged *rocks.Pass, referenced bool) error {
	have, err := x.find(scan.CFDefault, logged.User())
	if err != nil {
		return err
	}
	mayComeBack := referenced && !x.tombstoneForbidsRestore(have)
	if logged.Kind() == ikey.KindPut && !mayComeBack {
		return nil
	}
	differs, err := x.needsRedo(scan.CFDefault, logged.Kind(), logged.User(), logged.Value(), have)
	if err != nil || !differs {
		return err
	}
	return x.out.Add(scan.CFDefault, logged.Kind(), logged.User(), logged.Value())
}

// tombstoneForbidsRestore tells whether the store has a tombstone that wins over a logged value.
// A tombstone wins, with two exceptions. If the lost records were in write-ahead logs (Unflushed),
// the tombstone may be older than they are. If readers still need the lost values (Needed), GC
// cannot have written it.
func (x *restorePass) tombstoneForbidsRestore(have storedRecord) bool {
	return have.tombstone && !x.lost.Unflushed && !x.lost.Needed
}

// referencedStarts returns, in ascending order, the start_ts of each stored lock and write record
// of a row that points to a value in the default column family.
func (x *restorePass) referencedStarts(row []byte) (out []mvcc.TS, err error) {
	have, err := x.find(scan.CFLock, row)
	if err != nil {
		return nil, err
	}
	l, parseErr := mvcc.ParseLock(have.value)
	if have.exists && parseErr == nil && l.NeedsDefault() {
		out = append(out, l.StartTS)
	}
	p, last := x.stored[scan.CFWrite], mvcc.TS(0)
	for p.Find(row); p.Valid() && mvcc.IsVersion(p.User(), row); p.Next() {
		if ts := mvcc.KeyTS(p.User()); ts != last { // only the newest record of each version counts
			last = ts
			exists := p.Kind() == ikey.KindPut && !p.Covered()
			w, parseErr := mvcc.ParseWrite(p.Value())
			if exists && parseErr == nil && w.NeedsDefault() {
				out = append(out, w.StartTS)
			}
		}
	}
	slices.Sort(out)
	return out, p.Err()
}

// valueState is what has become of the value of a transaction.
type valueState int

const (
	// valueThere: the store has the value.
	valueThere valueState = iota
	// valueLogged: damage may have taken the value, and the logs have it.
	valueLogged
	// valueLost: damage may have taken the value, and neither the store nor the logs have it.
	valueLost
	// valueDeleted: the store has deleted the value on purpose.
	valueDeleted
)

// valueOf looks for a value. For valueLogged, x.loggedValues is at the value. With an error,
// the state means nothing.
func (x *restorePass) valueOf(row []byte, start mvcc.TS) (valueState, storedRecord, error) {
	key := mvcc.AppendTS(slices.Clip(row), start)
	have, err := x.find(scan.CFDefault, key)
	if err != nil {
		return valueDeleted, have, err
	}
	inDamage := x.lost.has(scan.CFDefault, key)
	switch {
	case x.tombstoneForbidsRestore(have):
		return valueDeleted, have, nil
	case !inDamage && !have.exists: // no damage explains that it is missing
		return valueDeleted, have, nil
	case inDamage && x.seekLoggedValue(key):
		return valueLogged, have, nil
	case have.exists:
		return valueThere, have, x.loggedValues.Err()
	case have.tombstone: // a logged value would have won over this tombstone, but there is none
		return valueDeleted, have, x.loggedValues.Err()
	}
	return valueLost, have, x.loggedValues.Err()
}

// seekLoggedValue moves x.loggedValues to a key, and tells whether the logs have a value for it.
func (x *restorePass) seekLoggedValue(key []byte) (found bool) {
	logged := x.loggedValues
	return logged.Find(key) && logged.Kind() == ikey.KindPut && !logged.Covered()
}

// restoreValue restores the value of a transaction if that is necessary and possible.
func (x *restorePass) restoreValue(row []byte, start mvcc.TS) (valueState, error) {
	state, have, err := x.valueOf(row, start)
	if state != valueLogged {
		return state, err
	}
	return valueThere,
		x.redo(scan.CFDefault, ikey.KindPut, x.loggedValues.User(), x.loggedValues.Value(), have)
}
