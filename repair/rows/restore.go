package rows

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// restoring decides which records of the logs a store gets.
//
// # The rule
//
// A record that may be lost becomes what the last command has made of it. But some changes of a
// store are in no log, and no record may undo them:
//
//  1. GC deletes versions. If a compaction does it, there is no trace, and a version can come back
//     together with the later one that hides it. If the store shows that a Put or a Delete was
//     deleted, by its tombstone or by its missing value, no earlier version comes back.
//  2. A dropped table is deleted like that, too, unless whole files are deleted.
//  3. A rewind deletes versions and locks: see scan.Rewind.
//  4. A record that is newer than all lost ones stays, whatever wrote it.
//
// A value comes back only for a write record or a lock, and these come back only with their value.
type restoring struct {
	*Restorer
	rewinds []scan.Rewind
	out     *rocks.Overlay
	stored  map[string]*rocks.Pass // of the store, by column family
	values  *rocks.Pass            // of the logs
	// timed: the rewinds decide whether the current step brings a record back.
	timed bool
}

// stored is the newest record that a store has for a key.
type stored struct {
	there, deleted bool
	// newer: the record is newer than all lost ones.
	newer bool
	value []byte // until the next lookup in the column family
	kind  ikey.Kind
}

func (r *Restorer) decide(changes *rocks.DB) (err error) {
	x := &restoring{Restorer: r, out: changes.NewOverlay(), stored: map[string]*rocks.Pass{}}
	defer func() {
		x.out.Close()
		for _, p := range x.stored {
			err = cmp.Or(err, p.Close())
		}
	}()
	for _, cf := range Families {
		p, err := r.s.DB.CF(cf).NewPass([]byte{mvcc.DataPrefix}, []byte{mvcc.DataPrefix + 1})
		if err != nil {
			return err
		}
		x.stored[cf] = p
	}
	if x.values, err = r.logged.CF(scan.CFDefault).NewPass(nil, nil); err != nil {
		return err
	}
	defer x.values.Close()
	// Later steps replace the changes of earlier ones.
	for _, step := range []struct {
		run   func() error
		timed bool
	}{{x.findRewinds, false}, {x.ranges, false}, {x.raw, true}, {x.neededValues, false},
		{x.writes, true}, {x.locks, true}} {
		x.timed = step.timed
		if err := step.run(); err != nil {
			return err
		}
	}
	return nil
}

// find looks a key up in the store.
func (x *restoring) find(cf string, key []byte) (stored, error) {
	p := x.stored[cf]
	if !p.Find(key) {
		return stored{}, p.Err()
	}
	have := stored{newer: p.Seq() > x.lost.Newest, kind: p.Kind()}
	switch {
	case p.Covered():
	case have.kind == ikey.KindDelete || have.kind == ikey.KindSingleDelete:
		have.deleted = true
	default:
		have.there, have.value = true, p.Value()
	}
	return have, nil
}

// set gives a record that may be lost the state that it has in the logs.
func (x *restoring) set(cf string, kind ikey.Kind, key, value []byte, have stored) error {
	if !x.lost.has(cf, key) || have.newer || kind == ikey.KindDelete && !have.there {
		return nil
	}
	if kind == ikey.KindPut && have.there {
		old, err := x.s.Value(cf, have.kind, key, have.value)
		if err == nil && bytes.Equal(old, value) || err != nil && !base.Unreadable(err) {
			return err
		}
	}
	if x.alone && x.timed && (kind == ikey.KindPut || cf != scan.CFLock) {
		return ErrMayBeRewound
	}
	return x.out.Add(cf, kind, key, value)
}

// ranges deletes the records that a range deletion has deleted, and that the damage has uncovered.
func (x *restoring) ranges() error {
	for _, cf := range Families {
		lost := plan.Outside([]plan.Span{{}}, x.lost.Spans[cf])
		for _, s := range plan.Outside(plan.Union(x.dropped[cf]), lost) {
			if err := x.deleteUnlogged(cf, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// deleteUnlogged deletes the records of a span that no command has written since its deletion.
func (x *restoring) deleteUnlogged(cf string, s plan.Span) error {
	lower, upper := scan.Bounds(s)
	v, err := x.s.DB.CF(cf).NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	for ok := v.First(); ok && err == nil; ok = v.Next() {
		logged := v.Seq() > x.lost.Newest
		for _, family := range []string{cf, rawFamily(cf)} {
			if f := x.logged.CF(family); f != nil && !logged && err == nil {
				_, _, logged, err = f.Get(v.User())
			}
		}
		if !logged && err == nil {
			err = x.out.Add(cf, ikey.KindDelete, v.User(), nil)
		}
	}
	return cmp.Or(err, v.Close())
}

// raw restores the records of RawKV. Those of API V2 have versions, which GC collects.
func (x *restoring) raw() error {
	var collected []byte // the row
	versions := x.s.HasRawV2()
	for _, cf := range []string{scan.CFDefault, scan.CFWrite} {
		err := eachNewest(x.logged.CF(rawFamily(cf)), func(p *rocks.Pass) error {
			have, err := x.find(cf, p.User())
			if err != nil {
				return err
			}
			if row, ts, ok := mvcc.SplitKey(p.User()); versions && ok && mvcc.IsRawV2Prefix(row) {
				if have.deleted {
					collected = append(collected[:0], row...)
				}
				if bytes.Equal(row, collected) || rewound(x.rewinds, ts) {
					return nil
				}
			}
			return x.set(cf, p.Kind(), p.User(), p.Value(), have)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// neededValues restores the values of the write records and the locks that the store has.
func (x *restoring) neededValues() error {
	var row []byte
	var needed []mvcc.TS
	return eachNewest(x.logged.CF(scan.CFDefault), func(p *rocks.Pass) (err error) {
		key, start, _ := mvcc.SplitKey(p.User())
		if !bytes.Equal(key, row) {
			row = append(row[:0], key...)
			if needed, err = x.startsOf(row); err != nil {
				return err
			}
		}
		_, needs := slices.BinarySearch(needed, start)
		have, err := x.find(scan.CFDefault, p.User())
		if err != nil || p.Kind() == ikey.KindPut && (!needs || x.removed(have)) {
			return err
		}
		return x.set(scan.CFDefault, p.Kind(), p.User(), p.Value(), have)
	})
}

// removed tells whether the store has deleted a value after the logs have written it.
func (x *restoring) removed(have stored) bool {
	return have.deleted && !x.lost.Unflushed && !x.lost.Needed
}

// startsOf returns the transactions whose values a row of the store needs, ascending.
func (x *restoring) startsOf(row []byte) (out []mvcc.TS, err error) {
	have, err := x.find(scan.CFLock, row)
	if l, bad := mvcc.ParseLock(have.value); have.there && bad == nil && l.NeedsDefault() {
		out = append(out, l.StartTS)
	}
	p, last := x.stored[scan.CFWrite], mvcc.TS(0)
	for p.Find(row); p.Valid() && mvcc.IsVersion(p.User(), row); p.Next() {
		if ts := mvcc.KeyTS(p.User()); ts != last {
			w, bad := mvcc.ParseWrite(p.Value())
			last = ts
			if p.Kind() == ikey.KindPut && !p.Covered() && bad == nil &&
				w.NeedsDefault() {
				out = append(out, w.StartTS)
			}
		}
	}
	slices.Sort(out)
	return out, cmp.Or(err, p.Err())
}

// valueState is what has become of the value of a transaction.
type valueState int

const (
	valueThere  valueState = iota
	valueLogged            // it may be lost, and the logs have it
	valueLost
	valueDeleted
)

// valueOf looks for a value. For valueLogged, x.values is at the value.
func (x *restoring) valueOf(row []byte, start mvcc.TS) (valueState, stored, error) {
	key := mvcc.AppendTS(slices.Clip(row), start)
	have, err := x.find(scan.CFDefault, key)
	switch lost := x.lost.has(scan.CFDefault, key); {
	case err != nil || x.removed(have) || !lost && !have.there:
		return valueDeleted, have, err
	case lost && x.values.Find(key) && x.values.Kind() == ikey.KindPut && !x.values.Covered():
		return valueLogged, have, nil
	case have.there:
		return valueThere, have, x.values.Err()
	case have.deleted:
		return valueDeleted, have, x.values.Err()
	}
	return valueLost, have, x.values.Err()
}

// bring restores the value of a transaction if that is necessary and possible.
func (x *restoring) bring(row []byte, start mvcc.TS) (valueState, error) {
	state, have, err := x.valueOf(row, start)
	if state != valueLogged {
		return state, err
	}
	return valueThere, x.set(scan.CFDefault, ikey.KindPut, x.values.User(), x.values.Value(), have)
}

// writes restores the write records, the newest of each row first.
func (x *restoring) writes() error {
	var collected []byte // the row
	return eachNewest(x.logged.CF(scan.CFWrite), func(p *rocks.Pass) error {
		row, ts, _ := mvcc.SplitKey(p.User())
		if !x.lost.has(scan.CFWrite, p.User()) || rewound(x.rewinds, ts) {
			return nil
		}
		have, err := x.find(scan.CFWrite, p.User())
		w, bad := mvcc.ParseWrite(p.Value())
		if err != nil || p.Kind() != ikey.KindPut || bad != nil {
			return cmp.Or(err, x.set(scan.CFWrite, p.Kind(), p.User(), p.Value(), have))
		}
		v := version{ts, afterRewinds(x.rewinds, ts, p.Value()), w}
		if old, bad := mvcc.ParseWrite(have.value); have.there && bad == nil &&
			v.rank() <= (version{Write: old}).rank() {
			return nil
		}
		state := valueThere
		switch {
		case have.deleted || bytes.Equal(row, collected):
			state = valueDeleted
		case v.NeedsDefault():
			if state, err = x.bring(row, v.StartTS); err != nil {
				return err
			}
		}
		if state == valueDeleted && v.changesRow() {
			collected = append(collected[:0], row...)
		}
		if state != valueThere {
			return nil
		}
		return x.set(scan.CFWrite, ikey.KindPut, p.User(), v.raw, have)
	})
}

// locks restores the locks, and deletes those that have ended.
func (x *restoring) locks() error {
	return eachNewest(x.logged.CF(scan.CFLock), func(p *rocks.Pass) error {
		have, err := x.find(scan.CFLock, p.User())
		if err != nil || have.newer {
			return err
		}
		kind, value := p.Kind(), p.Value()
		holders, _, _ := mvcc.ParseLocks(value)
		for _, l := range holders {
			state := valueThere
			if lockRewound(x.rewinds, l) {
				return nil
			}
			if l.NeedsDefault() {
				if state, err = x.bring(p.User(), l.StartTS); err != nil {
					return err
				}
			}
			if state == valueDeleted { // a lock whose value is lost names the loss
				kind, value = ikey.KindDelete, nil
			}
		}
		return x.set(scan.CFLock, kind, p.User(), value, have)
	})
}
