package keptrows

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// output takes the records of one pass over ascending rows. It writes an SST for each column family
// that gets any.
type output struct {
	w    *writer
	ssts map[string]*openSST
	// rangeDels are for the write column family.
	rangeDels []ikey.RangeDel
	// wanted has the keys of the long values of the current row. Transactions can commit in another
	// order than they began, so endRow sorts them.
	wanted [][]byte
	// skipsSaved leaves out the values that the saved files have.
	skipsSaved bool

	atT    *scan.RowProbe
	values *scan.Values
}

type openSST struct {
	*sst.Writer
	file  vfs.File
	path  string
	place int // in index.Tables
}

func (w *writer) newOutput() *output {
	return &output{w: w, ssts: map[string]*openSST{}, atT: w.Store.NewRowProbe(w.T),
		values: w.Store.Values(scan.SpanOf(nil, nil).End), skipsSaved: w.IsLinked}
}

func (o *output) open(cf string) (*openSST, error) {
	if t := o.ssts[cf]; t != nil {
		return t, nil
	}
	w, fs := o.w, o.w.Store.FS
	t := &openSST{place: len(w.Tables)}
	w.Tables = append(w.Tables, table{CF: cf})
	t.path = fs.PathJoin(w.dir, w.nameOf(t.place))
	var err error
	if t.file, err = fsys.CreatePrivate(fs, t.path); err != nil {
		return nil, err
	}
	t.Writer = sst.NewWriter(t.file, sst.WriterOptions{Compression: sst.CompressionSnappy})
	o.ssts[cf] = t
	return t, nil
}

func (o *output) add(cf string, k ikey.Key, value []byte) error {
	t, err := o.open(cf)
	if err != nil {
		return err
	}
	return errs.IO("write", t.path, t.Add(k, value))
}

// addVersion adds a write record of a row, and at the end of that row its long value.
func (o *output) addVersion(row []byte, k ikey.Key, record []byte) error {
	if write, err := mvcc.ParseWrite(record); err == nil && write.NeedsDefault() {
		o.wantValue(row, write.StartTS)
	}
	return o.add(scan.CFWrite, k, record)
}

// addHidden adds a write record that GC or a tombstone has deleted, below a deletion. It can be the
// only proof that a lock on another store has committed.
func (o *output) addHidden(key, record []byte) error {
	deletion := ikey.Key{User: key, Seq: 1, Kind: ikey.KindDelete}
	if err := o.add(scan.CFWrite, deletion, nil); err != nil {
		return err
	}
	return o.add(scan.CFWrite, put(key, 0), record)
}

// addNote adds the note of a row. The deleted-rows file has no index entries, so they need none.
func (o *output) addNote(row []byte, note newer.Note) error {
	if keyrange.IsIndexKey(row[1:]) {
		return nil
	}
	return o.add(cfNotes, put(row, o.w.LastSeq+1), []byte(note))
}

func (o *output) wantValue(row []byte, start mvcc.TS) {
	o.wanted = append(o.wanted, mvcc.AppendTS(bytes.Clone(row), start))
}

func (o *output) endRow() error {
	slices.SortFunc(o.wanted, bytes.Compare)
	for _, key := range slices.CompactFunc(o.wanted, bytes.Equal) {
		if err := o.copyValue(key); err != nil {
			return err
		}
	}
	o.wanted = o.wanted[:0]
	return nil
}

// copyValue copies a long value. If it cannot be read, a tombstone takes its place, so that the
// version is unreadable later, too.
func (o *output) copyValue(key []byte) error {
	if keyrange.IsIndexKey(key[1:]) { // the deleted-rows file has no index entries
		return nil
	}
	if o.skipsSaved && !o.w.isInEntries(key) {
		return nil
	}
	k := put(key, o.w.LastSeq+1)
	value, found, err := o.values.Get(key)
	if errs.IgnoreUnreadable(err) != nil {
		return err
	}
	if !found {
		k.Kind = ikey.KindDelete
	}
	return o.add(scan.CFDefault, k, value)
}

// isInEntries tells whether the log entries may have written a value, so that no file has it.
func (w *writer) isInEntries(key []byte) bool {
	isLogged, err := w.Store.DB.CF(scan.CFDefault).LogHolds(key, append(bytes.Clone(key), 0))
	return w.LastSeq > w.LoggedSeq && (isLogged || err != nil)
}

// finish makes the SSTs durable. err is the result of the pass.
func (o *output) finish(err error) error {
	if err == nil {
		err = o.endRow()
	}
	for _, d := range o.rangeDels {
		var t *openSST
		if err == nil {
			t, err = o.open(scan.CFWrite)
		}
		if err == nil {
			err = t.AddRangeDel(d)
		}
	}
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite, cfNotes} {
		t := o.ssts[cf]
		if t == nil {
			continue
		}
		if err != nil {
			t.file.Close()
			continue
		}
		meta, finishErr := t.Finish()
		o.w.Tables[t.place].Size = meta.Size
		err = errs.IO("write", t.path, fsys.Finish(t.file, finishErr))
	}
	return cmp.Or(err, o.atT.Close(), o.values.Close())
}
