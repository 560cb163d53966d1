package rowrestore

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file restores lost records from raft log entries that the store has applied, and still has.
// It replays their commands into a temporary database. restore.go compares that database with the
// store, and decides which records come back.

// Lost says which records a store may have lost.
type Lost struct {
	// Spans has the rows, by column family, as keyrange.Union returns them.
	Spans map[string][]keyrange.Span
	// Oldest and Newest bound the sequence numbers of the records.
	Oldest, Newest uint64
	// Unflushed: the records were in write-ahead logs, and the region records in SSTs are older.
	Unflushed bool
	// Needed is true if the lost records are values that readers still need. GC deletes no such
	// value, so it comes back even if the store has a tombstone for it.
	Needed bool
	// FirstLog is the first write-ahead log that had such records; 0: unknown. SSTs with lower
	// numbers are older than they are.
	FirstLog uint64
}

// Families are the column families that have rows.
var Families = []string{scan.CFDefault, scan.CFLock, scan.CFWrite}

// Add adds the records of a span that have sequence numbers from oldest to newest.
func (l *Lost) Add(cf string, s keyrange.Span, oldest, newest uint64) {
	if l.Spans == nil {
		l.Spans, l.Oldest = map[string][]keyrange.Span{}, oldest
	}
	l.Spans[cf] = keyrange.Union(append(l.Spans[cf], s))
	l.Oldest, l.Newest = min(l.Oldest, oldest), max(l.Newest, newest)
}

// has tells whether the record with a database key may be lost. Spans lack the key's prefix z.
func (l *Lost) has(cf string, key []byte) bool { return keyrange.HasKey(l.Spans[cf], key[1:]) }

// Touches tells whether a region may have lost a record.
func (l *Lost) Touches(r raftstate.Region) bool {
	for _, spans := range l.Spans {
		if slices.ContainsFunc(spans, func(s keyrange.Span) bool {
			return keyrange.Overlaps(s.Start, s.End, r.StartKey, r.EndKey)
		}) {
			return true
		}
	}
	return false
}

// Restorer restores the lost records of a store from the write commands that it has applied. The
// caller passes the commands to Add, the oldest first, and then calls Restore.
type Restorer struct {
	store *scan.Store
	lost  Lost
	// logged is a temporary database with the last change that the commands make to each record.
	// Add writes to it through loggedWriter. Records of RawKV have column families of their own.
	logged       *rocks.DB
	loggedWriter *rocks.Overlay
	// deletedRanges are the ranges that commands have deleted, by column family.
	deletedRanges map[string][]keyrange.Span
	// onlyDamagedRegions is set by RestoreAlone: the commands are only those of the regions with
	// lost records.
	onlyDamagedRegions bool
}

// rawFamily names the column family of Restorer.logged that has the RawKV records of cf.
func rawFamily(cf string) string { return "raw " + cf }

// NewRestorer returns a Restorer. The caller must close it.
func NewRestorer(s *scan.Store, lost Lost) *Restorer {
	db := s.DB.Scratch("logged", scan.CFDefault, scan.CFLock, scan.CFWrite,
		rawFamily(scan.CFDefault), rawFamily(scan.CFWrite))
	return &Restorer{store: s, lost: lost, logged: db, loggedWriter: db.NewOverlay(),
		deletedRanges: map[string][]keyrange.Span{}}
}

// Close deletes the temporary files.
func (r *Restorer) Close() error { return r.logged.Close() }

// Add replays the requests of the next raft command, but only within the given spans of keys. The
// caller must add all later commands for these keys, too, or an outdated record could come back.
func (r *Restorer) Add(requests []raftstate.Request, keys []keyrange.Span) error {
	// A transaction writes a value together with its lock or its write record. So a command that
	// touches only the default column family comes from RawKV, or from GC.
	onlyDefaultCF := !slices.ContainsFunc(requests, func(q raftstate.Request) bool {
		return q.CF != scan.CFDefault
	})
	for _, q := range requests {
		var err error
		switch {
		case q.Op == raftstate.OpIngest && q.SST != nil:
			err = r.ingest(q.SST, keys)
		case !slices.Contains(Families, q.CF):
			continue
		case q.Op == raftstate.OpDeleteRange:
			err = r.deleteRange(q, keys)
		case (q.Op == raftstate.OpPut || q.Op == raftstate.OpDelete) &&
			keyrange.HasKey(keys, q.Key):
			err = r.addRecord(q, onlyDefaultCF)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// addRecord notes one put or delete in r.logged: as transactional, as RawKV, or as both.
//
// A record is RawKV if its command touches only the default column family, or if its key has no
// transactional form. But GC also deletes long values with commands that touch only that column
// family. So such a delete of a transactional key is noted as both.
func (r *Restorer) addRecord(q raftstate.Request, onlyDefaultCF bool) error {
	key := append([]byte{mvcc.DataPrefix}, q.Key...)
	_, _, isTxnKey := split(q.CF, key)
	if !r.lost.has(q.CF, key) {
		// Write records outside the gaps show whether the store has been rewound: see findRewinds.
		if q.CF != scan.CFWrite || !isTxnKey {
			return nil
		}
		q.Value = withoutShortValue(q.Value)
	}
	kind := ikey.KindPut
	if q.Op == raftstate.OpDelete {
		kind = ikey.KindDelete
	}
	if isTxnKey && !onlyDefaultCF {
		return r.loggedWriter.Add(q.CF, kind, key, q.Value)
	}
	if isTxnKey && kind == ikey.KindDelete { // it may come from GC, so note it as both
		if err := r.loggedWriter.Add(q.CF, kind, key, q.Value); err != nil {
			return err
		}
	}
	return r.loggedWriter.Add(rawFamily(q.CF), kind, key, q.Value)
}

// withoutShortValue returns only the type and the start_ts of a write record, if it decodes. With
// their values, the records of a long log would not fit into memory.
func withoutShortValue(record []byte) []byte {
	w, err := mvcc.ParseWrite(record)
	if err != nil {
		return record
	}
	return mvcc.Write{Type: w.Type, StartTS: w.StartTS}.Append(nil)
}

// forget hides the records that earlier commands have written to a span of a family.
func (r *Restorer) forget(family string, s keyrange.Span) error {
	if r.logged.CF(family) == nil {
		return nil
	}
	lower, upper := scan.Bounds(s)
	return r.loggedWriter.Add(family, ikey.KindRangeDelete, lower, upper)
}

// deleteRange replays a range deletion: the records that earlier commands have written there must
// not come back. It also adds the range to r.deletedRanges, so that Restore deletes the records
// which damage has uncovered in it. A NotifyOnly command is not added. It deletes nothing, and only
// says that each store deletes the range by itself.
func (r *Restorer) deleteRange(q raftstate.Request, keys []keyrange.Span) error {
	for _, k := range keys {
		s, ok := k.Cut(q.Key, q.EndKey)
		if !ok {
			continue
		}
		if err := r.forget(q.CF, s); err != nil {
			return err
		}
		if err := r.forget(rawFamily(q.CF), s); err != nil {
			return err
		}
		if !q.NotifyOnly {
			r.deletedRanges[q.CF] = append(r.deletedRanges[q.CF], s)
		}
	}
	return nil
}

// ingest replays the ingest of an SST. The log has only the range of that file, and not its
// records. They may have overwritten RawKV records, so ingest forgets the logged ones in the range.
// They may also have filled a deleted range again, so ingest takes the range out of
// r.deletedRanges.
func (r *Restorer) ingest(f *raftstate.SST, keys []keyrange.Span) error {
	// f.End is the last key of the file, with or without its 8 bytes of timestamp. Nine bytes of
	// 0xFF make it an exclusive bound after all versions of that key.
	end := f.End
	if len(end) > 0 {
		end = append(bytes.Clone(end), bytes.Repeat([]byte{0xFF}, 9)...)
	}
	cf := cmp.Or(f.CF, scan.CFDefault)
	for _, k := range keys {
		if s, ok := k.Cut(f.Start, end); ok {
			if err := r.forget(rawFamily(cf), s); err != nil {
				return err
			}
			r.deletedRanges[cf] = keyrange.Outside(r.deletedRanges[cf], []keyrange.Span{s})
		}
	}
	return nil
}

// ErrMayBeRewound is the error of RestoreAlone.
var ErrMayBeRewound = errors.New("the logs of all regions must show whether the store was rewound")

// RestoreAlone is Restore for a caller that has added only the commands of the regions with lost
// records. These are too few to show whether an unrecorded rewind has deleted a record on purpose.
// If that matters for the result, it changes nothing and returns ErrMayBeRewound. The caller must
// then begin again with the commands of all regions.
func (r *Restorer) RestoreAlone() (added int64, err error) {
	r.onlyDamagedRegions = true
	return r.Restore()
}

// Restore changes the store's view, and returns the number of records that it has added.
func (r *Restorer) Restore() (added int64, err error) {
	if err := r.followTombstones(); err != nil {
		return 0, err
	}
	r.loggedWriter.Close()
	// decide compares r.logged with the store, and collects the needed puts and deletes in a second
	// temporary database. The view changes only afterwards.
	changes := r.store.DB.Scratch("restored", Families...)
	defer func() { err = cmp.Or(err, changes.Close()) }()
	if err := r.decide(changes); err != nil {
		return 0, err
	}
	ov := r.store.DB.NewOverlay()
	defer ov.Close()
	for _, cf := range Families {
		err := eachNewest(changes.CF(cf), func(p *rocks.Pass) error {
			added += int64(replicastate.Btoi(p.Kind() == ikey.KindPut))
			return ov.Add(cf, p.Kind(), p.User(), p.Value())
		})
		if err != nil {
			return 0, err
		}
	}
	return added, nil
}

// followTombstones applies the store's range tombstones to r.logged, if they are newer than all
// lost records. They would have deleted the lost records anyway, so these must not come back.
func (r *Restorer) followTombstones() error {
	for cf, spans := range r.lost.Spans {
		lower, upper := scan.Bounds(keyrange.Span{Start: spans[0].Start,
			End: spans[len(spans)-1].End})
		ranges, err := r.store.DB.CF(cf).RangeDels(lower, upper)
		if err != nil {
			return err
		}
		for _, d := range ranges {
			for _, family := range []string{cf, rawFamily(cf)} {
				if d.Seq <= r.lost.Newest || r.logged.CF(family) == nil {
					continue
				}
				err := r.loggedWriter.Add(family, ikey.KindRangeDelete, d.Start, d.End)
				if err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// eachNewest calls fn at the newest record of each key, deletions included, unless a range
// tombstone hides it.
func eachNewest(cf *rocks.CF, fn func(*rocks.Pass) error) error {
	p, err := cf.NewPass(nil, nil)
	if err != nil {
		return err
	}
	var last []byte
	for ; p.Valid() && err == nil; p.Next() {
		if !bytes.Equal(p.User(), last) {
			last = append(last[:0], p.User()...)
			if !p.Covered() {
				err = fn(p)
			}
		}
	}
	return cmp.Or(err, p.Close())
}
