package rows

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

// restoreReferencedValues restores the values of the write records and the locks that the store
// has.
func (x *restorePass) restoreReferencedValues() error {
	var row []byte
	var needed []mvcc.TS
	return eachNewest(x.logged.CF(scan.CFDefault), func(p *rocks.Pass) (err error) {
		key, start, _ := mvcc.SplitKey(p.User())
		if !bytes.Equal(key, row) {
			row = append(row[:0], key...)
			if needed, err = x.referencedStarts(row); err != nil {
				return err
			}
		}
		_, needs := slices.BinarySearch(needed, start)
		have, err := x.find(scan.CFDefault, p.User())
		if err != nil {
			return err
		}
		wanted := needs && !x.tombstoneForbidsRestore(have)
		if p.Kind() == ikey.KindPut && !wanted {
			return nil
		}
		// Unlike redo, this need not rule out a rewind: a value comes back only for a stored
		// record.
		differs, err := x.needsRedo(scan.CFDefault, p.Kind(), p.User(), p.Value(), have)
		if err != nil || !differs {
			return err
		}
		return x.out.Add(scan.CFDefault, p.Kind(), p.User(), p.Value())
	})
}

// tombstoneForbidsRestore tells whether the store has deleted a value on purpose, so that it must
// not come back. A tombstone shows that, with two exceptions. If the lost records were in
// write-ahead logs (Unflushed), the tombstone may be older than they are. If readers still need the
// lost values (Needed), GC cannot have written it.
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

// valueOf looks for a value. For valueLogged, x.loggedValues is at the value.
func (x *restorePass) valueOf(row []byte, start mvcc.TS) (valueState, storedRecord, error) {
	key := mvcc.AppendTS(slices.Clip(row), start)
	have, err := x.find(scan.CFDefault, key)
	if err != nil {
		return valueDeleted, have, err
	}
	if x.tombstoneForbidsRestore(have) {
		return valueDeleted, have, nil
	}
	if x.lost.has(scan.CFDefault, key) {
		logged := x.loggedValues.Find(key)
		if logged && x.loggedValues.Kind() == ikey.KindPut && !x.loggedValues.Covered() {
			return valueLogged, have, nil
		}
	} else if !have.exists { // it is missing outside of the damage, so it was deleted on purpose
		return valueDeleted, have, nil
	}
	switch {
	case have.exists:
		return valueThere, have, x.loggedValues.Err()
	case have.tombstone:
		return valueDeleted, have, x.loggedValues.Err()
	}
	return valueLost, have, x.loggedValues.Err()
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
