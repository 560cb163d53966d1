package guard

import (
	"bytes"
	"cmp"
	"context"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// version is a Put or a Delete of one row. Raw data of API V1 have no timestamps.
type version struct {
	key           []byte // of the database, without a timestamp
	commit, start mvcc.TS
	deleted       bool
	long          bool // the value is in the default column family
	raw           bool // RawKV wrote it
}

// source reads what one store holds in a span, forward only. It opens a column family when it is
// first needed. A record that cannot be read is no row.
type source struct {
	s            *scan.Store
	mode         scan.RawMode
	lower, upper []byte
	streams      map[string]*rocks.Stream
	err          error
}

func newSource(s *scan.Store, mode scan.RawMode, in plan.Span) *source {
	lower, upper := scan.Region{State: raftstate.RegionLocalState{
		Region: raftstate.Region{StartKey: in.Start, EndKey: in.End}}}.Bounds()
	return &source{s: s, mode: mode, lower: lower, upper: upper,
		streams: map[string]*rocks.Stream{}}
}

// rawMode returns the form of a store's raw data.
func rawMode(s *scan.Store) (scan.RawMode, error) {
	mode, err := s.RawMode()
	if base.Unreadable(err) {
		return scan.RawNone, nil
	}
	return mode, err
}

func (r *source) note(err error) {
	if r.err == nil && !base.Unreadable(err) {
		r.err = err
	}
}

// seek returns the stream of a column family at or after a key; nil if no record follows.
func (r *source) seek(cf string, key []byte) *rocks.Stream {
	v, opened := r.streams[cf]
	if !opened {
		var err error
		if v, err = r.s.DB.CF(cf).NewStream(key, r.upper, nil); err == nil {
			v.First()
		}
		r.note(err)
		r.streams[cf] = v
	}
	if v == nil || !v.Valid() || !v.SeekGE(key) {
		return nil
	}
	return v
}

// close ends a pass. The next one may begin at any key.
func (r *source) close() error {
	for _, v := range r.streams {
		if v != nil {
			r.note(cmp.Or(v.Err(), v.Close()))
		}
	}
	clear(r.streams)
	return r.err
}

// familyOf returns the column family that has the versions.
func familyOf(raw bool) string {
	if raw {
		return scan.CFDefault
	}
	return scan.CFWrite
}

// decode returns the version in a record; false for all other records. The key aliases key.
func decode(mode scan.RawMode, cf string, key, value []byte) (version, bool) {
	if cf == scan.CFDefault && !mode.Versioned() {
		return version{key: key, raw: true}, true
	}
	row, ts, ok := mvcc.SplitKey(key)
	switch {
	case !ok:
	case cf == scan.CFWrite:
		w, err := mvcc.PeekWrite(value)
		return version{key: row, commit: ts, start: w.StartTS, deleted: w.Type == mvcc.WriteDelete,
				long: w.NeedsDefault()}, err == nil && (w.Type == mvcc.WritePut ||
				w.Type == mvcc.WriteDelete)
	case cf == scan.CFDefault && mode == scan.RawV2 && mvcc.IsRawV2Prefix(row):
		_, _, deleted, _ := mvcc.ParseRawV2(value)
		return version{key: row, commit: ts, deleted: deleted, raw: true}, true
	}
	return version{}, false
}

// at returns the version that a stream is on.
func (r *source) at(cf string, v *rocks.Stream) (version, bool) {
	value := v.Value()
	if v.Kind() == ikey.KindBlobIndex {
		value = nil
	}
	return decode(r.mode, cf, v.User(), value)
}

// eachRow calls fn for the newest version up to a time of each raw row, or of each other row. The
// key is valid during the call.
func (r *source) eachRow(ctx context.Context, raw bool, until mvcc.TS, fn func(version)) error {
	cf, from := familyOf(raw), r.lower
	if raw && r.mode == scan.RawNone {
		return nil
	} else if raw && r.mode == scan.RawV2 {
		from = scan.MaxKey(from, []byte{mvcc.DataPrefix, 'r'})
	}
	if bytes.Compare(from, r.upper) >= 0 {
		return nil
	}
	var done []byte
	v := r.seek(cf, from)
	for n := 0; v != nil && v.Valid(); v.Next() {
		if n++; n%4096 == 0 && ctx.Err() != nil {
			r.note(context.Cause(ctx))
			break
		}
		if raw && r.mode == scan.RawV2 && v.User()[1] != 'r' {
			break
		}
		if x, ok := r.at(cf, v); ok && x.commit <= until && !bytes.Equal(x.key, done) {
			done = append(done[:0], x.key...)
			fn(x)
		}
	}
	return r.close()
}

// find looks for the row of a version. It returns the newest version; same tells whether the
// version itself is there, too.
func (r *source) find(x version) (newest version, found, same bool) {
	cf := familyOf(x.raw)
	for v := r.seek(cf, x.key); v != nil && v.Valid(); v.Next() {
		if !bytes.Equal(v.User(), x.key) &&
			(!r.mode.Versioned() || !mvcc.IsVersion(v.User(), x.key)) {
			break
		}
		y, ok := r.at(cf, v)
		if !ok {
			continue
		}
		if y.key = x.key; !found {
			newest, found = y, true
		}
		if y.commit <= x.commit {
			return newest, true, y.commit == x.commit
		}
	}
	return newest, found, false
}

// hasValue tells whether the value of a version is there.
func (r *source) hasValue(x version) bool {
	if !x.long {
		return true
	}
	key := mvcc.AppendTS(bytes.Clone(x.key), x.start)
	v := r.seek(scan.CFDefault, key)
	return v != nil && bytes.Equal(v.User(), key)
}

// locks tells whether the transaction of a version has prewritten its row.
func (r *source) locks(x version) bool {
	v := r.seek(scan.CFLock, x.key)
	return v != nil && bytes.Equal(v.User(), x.key) && prewrite(v.Value()) == x.start
}

// prewrite returns the start_ts of a lock that writes its row; else mvcc.MaxTS.
func prewrite(lock []byte) mvcc.TS {
	if l, err := mvcc.ParseLock(lock); err == nil &&
		(l.Type == mvcc.LockPut || l.Type == mvcc.LockDelete) {
		return l.StartTS
	}
	return mvcc.MaxTS
}

// space is a table's rows or one of its indexes. TiDB drops each as a whole.
type space struct{ table, index int64 }

// spaces tells the space of keys. It decodes a key only if it differs from the one before in the
// bytes that can hold the ids.
type spaces struct {
	head []byte
	last space
}

func (s *spaces) of(x version) space {
	const ids = 27 // 'z', a keyspace, table id and index id, encoded
	if x.raw {
		return space{}
	}
	if head := x.key[:min(len(x.key), ids)]; !bytes.Equal(head, s.head) {
		user, _ := mvcc.UserKey(x.key)
		info := mvcc.DescribeUserKey(user)
		s.head, s.last = append(s.head[:0], head...), space{info.TableID, info.IndexID}
	}
	return s.last
}

// Held counts the rows that a store holds in some spans, whatever its region records say.
func Held(ctx context.Context, s *scan.Store, spans ...plan.Span) (out []plan.Held, err error) {
	mode, err := rawMode(s)
	if err != nil {
		return nil, err
	}
	for _, span := range spans {
		r, names := newSource(s, mode, span), spaces{}
		begun := len(out)
		add := func(x version) {
			table := names.of(x).table
			if len(out) == begun || out[len(out)-1].Table != table {
				out = append(out, plan.Held{Table: table, Span: plan.Span{
					Start: bytes.Clone(x.key[1:])}})
			}
			h := &out[len(out)-1]
			h.End, h.Last = append(append(h.End[:0], x.key[1:]...), 0), max(h.Last, x.commit)
			if x.deleted {
				h.Other++
			} else {
				h.Rows++
			}
		}
		for _, raw := range []bool{true, false} {
			if err := r.eachRow(ctx, raw, mvcc.MaxTS, add); err != nil {
				return nil, err
			}
			begun = len(out)
		}
		for v := r.seek(scan.CFLock, r.lower); v != nil && v.Valid(); v.Next() {
			if prewrite(v.Value()) != mvcc.MaxTS {
				add(version{key: v.User(), deleted: true})
			}
		}
		if err := r.close(); err != nil {
			return nil, err
		}
	}
	return out, nil
}
