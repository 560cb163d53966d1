package describe

import (
	"bytes"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// RawScanOptions of RawScan.
type RawScanOptions struct {
	CF           string
	Lower, Upper []byte // database keys, nil: open
	Region       uint64 // only this region's range; 0: all
	Limit        int64  // records; 0: all
	// Physical includes every record in files and WALs, also hidden ones and tombstones.
	Physical bool
	// Brief, unless 0, saves the time for fields that a line of text does not show. Key and the
	// StartTime of a Write stay empty, and its ShortValue has at most Brief bytes.
	Brief int
}

// RawRecord is one record of a column family.
type RawRecord struct {
	CF         string        `json:"cf"`
	DBKey      string        `json:"db_key"`               // upper-case hex
	EndKey     string        `json:"end_db_key,omitempty"` // of a range tombstone
	Key        string        `json:"key,omitempty"`        // user key, upper-case hex
	KeyDecoded *mvcc.KeyInfo `json:"key_decoded,omitempty"`
	Local      string        `json:"local_key,omitempty"` // the kind of a local key
	Region     uint64        `json:"region_id,omitempty"`

	Write *WriteView `json:"write,omitempty"`
	Locks []LockView `json:"locks,omitempty"`
	Value *ValueView `json:"value,omitempty"`
	State any        `json:"state,omitempty"` // of the raft column family
	Error string     `json:"error,omitempty"`

	Physical *PhysicalView `json:"physical,omitempty"`
}

// PhysicalView says where a record is stored.
type PhysicalView struct {
	Seq    uint64 `json:"sequence"`
	Kind   string `json:"kind"`
	Hidden bool   `json:"hidden"`         // the record is a tombstone, or a newer record hides it
	File   uint64 `json:"file,omitempty"` // SST number; absent: the write-ahead log
	Level  *int   `json:"level,omitempty"`
}

// RawScan calls fn for each record of a column family, in key order. The record, its
// KeyDecoded and its Write are valid only during the call. If fn returns an error, RawScan stops.
func RawScan(ctx context.Context, s *scan.Store, o RawScanOptions,
	fn func(*RawRecord) error) error {
	cf := s.DB.CF(o.CF)
	if cf == nil {
		return &errs.Error{Class: errs.ErrUsage, Op: "scan", Path: s.Layout.KVDir,
			Reason: "there is no column family " + o.CF}
	}
	lower, upper, err := scanBounds(s, o)
	if err != nil {
		return err
	}
	mode, err := s.RawMode()
	if err != nil {
		return err
	}
	c := rawScan{s: s, o: o, mode: mode, fn: fn, ctx: ctx}
	if o.Physical {
		return c.emitPhysical(cf, lower, upper)
	}
	v, err := cf.NewStream(lower, upper, nil)
	if err != nil {
		return err
	}
	defer v.Close()
	for ok := v.First(); ok && !c.isAtLimit(); ok = v.Next() {
		if err := c.emit(v.User(), v.Kind(), v.Value(), nil); err != nil {
			return err
		}
	}
	return v.Err()
}

// maxKey is larger than every key of a TiKV store: data keys begin with 'z', local ones with 0x01.
var maxKey = []byte{0xFF}

// scanBounds returns the database keys to scan: the bounds of o, narrowed to the range of o.Region.
func scanBounds(s *scan.Store, o RawScanOptions) (lower, upper []byte, err error) {
	lower, upper = o.Lower, o.Upper
	if upper == nil {
		upper = maxKey
	}
	// The raft column family has the records of one region in two places. It is small, so emit
	// reads all of it and skips the other regions.
	if o.Region == 0 || o.CF == scan.CFRaft {
		return lower, upper, nil
	}
	if r, ok := s.Region(o.Region); ok {
		lo, hi := r.Bounds()
		return scan.MaxKey(lower, lo), scan.MinKey(upper, hi), nil
	}
	return nil, nil, &errs.Error{Class: errs.ErrUsage, Op: "scan", Path: s.Layout.Dir,
		Region: o.Region, Reason: "the store does not know this region",
		Advice: hint.Say("`inspect %D`", s.Layout.Dir)}
}

// rawScan is the state of one RawScan.
type rawScan struct {
	s    *scan.Store
	o    RawScanOptions
	mode scan.RawMode
	fn   func(*RawRecord) error
	ctx  context.Context
	// emitted counts the records that were passed to fn.
	emitted int64
	// Each record reuses this memory.
	record RawRecord
	user   []byte
	key    mvcc.KeyInfo
	write  WriteView
}

func (c *rawScan) isAtLimit() bool { return c.o.Limit > 0 && c.emitted >= c.o.Limit }

// emitPhysical passes on all records, range tombstones first.
func (c *rawScan) emitPhysical(cf *rocks.CF, lower, upper []byte) error {
	dels, err := cf.RangeDels(lower, upper)
	if err != nil {
		return err
	}
	for _, d := range dels {
		if c.isAtLimit() {
			return nil
		}
		c.emitted++
		rec := &RawRecord{CF: c.o.CF, DBKey: humanize.Hex(d.Start), EndKey: humanize.Hex(d.End),
			Physical: &PhysicalView{Seq: d.Seq, Kind: ikey.KindRangeDelete.String(), Hidden: true}}
		if err := c.fn(rec); err != nil {
			return err
		}
	}
	in, err := cf.NewPass(lower, upper)
	if err != nil {
		return err
	}
	defer in.Close()
	var last []byte // the last user key; a reader sees only its newest record
	for first := true; in.Valid() && !c.isAtLimit(); in.Next() {
		kind := in.Kind()
		older := !first && bytes.Equal(in.User(), last)
		tombstone := kind == ikey.KindDelete || kind == ikey.KindSingleDelete
		// Covered means that a range tombstone has deleted the record.
		hidden := older || in.Covered() || tombstone
		p := &PhysicalView{Seq: in.Seq(), Kind: kind.String(), Hidden: hidden}
		if f := in.File(); f != nil {
			p.File, p.Level = f.Number, new(in.Level())
		}
		if err := c.emit(in.User(), kind, in.Value(), p); err != nil {
			return err
		}
		last, first = append(last[:0], in.User()...), false
	}
	return in.Err()
}

// emit decodes one record and passes it to fn.
func (c *rawScan) emit(key []byte, kind ikey.Kind, value []byte, p *PhysicalView) error {
	if c.emitted%256 == 0 {
		if err := errs.Interrupted(c.ctx); err != nil {
			return err
		}
	}
	if c.o.CF == scan.CFRaft && c.o.Region != 0 {
		if _, region, _, ok := raftstate.ParseLocalKey(key); !ok || region != c.o.Region {
			return nil
		}
	}
	c.emitted++
	r := &c.record
	*r = RawRecord{CF: c.o.CF, DBKey: humanize.Hex(key), Physical: p}
	hasValue := kind == ikey.KindPut || kind == ikey.KindBlobIndex
	if len(key) > 0 && key[0] != mvcc.DataPrefix {
		c.decodeLocal(r, key, value, hasValue)
		return c.fn(r)
	}
	user, ts, err := c.decodeKey(key)
	if err != nil {
		r.Error = err.Error()
		if hasValue {
			r.Value = &ValueView{Bytes: len(value), Value: humanize.Hex(value)}
		}
		return c.fn(r)
	}
	c.key = mvcc.DescribeKey(user, c.s.HasRawV2())
	r.KeyDecoded = &c.key
	if c.o.Brief == 0 {
		r.Key = humanize.Hex(user)
	}
	c.decodeData(r, user, key, ts, kind, value, hasValue)
	return c.fn(r)
}

// decodeKey returns the user key of a data key, and its timestamp; 0 if it has none.
func (c *rawScan) decodeKey(key []byte) (user []byte, ts mvcc.TS, err error) {
	switch {
	case c.o.CF == scan.CFDefault && !c.mode.Versioned():
		return key[1:], 0, nil
	case c.o.CF == scan.CFLock:
		user, err = mvcc.UserKey(key)
		return user, 0, err
	}
	prefix, ts, ok := mvcc.SplitKey(key)
	if !ok {
		return nil, 0, &errs.Error{Class: errs.ErrCorrupt, Op: "the key is not a transactional one"}
	}
	c.user, err = mvcc.AppendUserKey(c.user[:0], prefix)
	return c.user, ts, err
}

// decodeData sets r.Write, r.Locks or r.Value, depending on the column family. hasValue is false
// for a tombstone.
func (c *rawScan) decodeData(r *RawRecord, user, key []byte, ts mvcc.TS, kind ikey.Kind,
	value []byte,
	hasValue bool) {
	switch {
	case c.o.CF == scan.CFDefault:
		r.Value = new(ValueView)
		if hasValue {
			*r.Value = readValue(c.s, key, kind, value, formOf(user, c.mode)).view()
		}
		if c.mode.Versioned() {
			r.Value.StartTS, r.Value.StartTime = new(ts), ts.RFC3339()
		}
	case hasValue:
		if v, err := c.s.Value(c.o.CF, kind, key, value); err != nil {
			r.Error = err.Error()
		} else if c.o.CF == scan.CFLock {
			r.Locks = viewLocks(user, v)
		} else {
			c.write.fill(ts, v, c.o.Brief)
			r.Write = &c.write
		}
	case c.o.CF == scan.CFWrite:
		r.Write = &WriteView{CommitTS: ts, CommitTime: ts.RFC3339()}
	}
}

// Unreadable reports whether the record, or the value that it points to, cannot be read.
func (r *RawRecord) Unreadable() bool {
	badValue := r.Value != nil && r.Value.Error != ""
	badWrite := r.Write != nil && r.Write.Error != ""
	badLock := slices.ContainsFunc(r.Locks, func(l LockView) bool { return l.Error != "" })
	return r.Error != "" || badValue || badWrite || badLock
}

// decodeLocal decodes the record at a local key.
func (c *rawScan) decodeLocal(r *RawRecord, key, value []byte, hasValue bool) {
	kind, region, _, ok := raftstate.ParseLocalKey(key)
	if !ok {
		r.Error = "TiKV writes no such local key"
		if hasValue {
			r.Value = &ValueView{Bytes: len(value), Value: humanize.Hex(value)}
		}
		return
	}
	r.Local, r.Region = kind.String(), region
	if !hasValue {
		return
	}
	var err error
	switch kind {
	case raftstate.KeyStoreIdent:
		r.State, err = raftstate.ParseStoreIdent(value)
	case raftstate.KeyRegionState:
		r.State, err = raftstate.ParseRegionLocalState(value)
	case raftstate.KeyApplyState:
		r.State, err = raftstate.ParseRaftApplyState(value)
	case raftstate.KeySnapshotRaftState, raftstate.KeyRaftState:
		r.State, err = raftstate.ParseRaftLocalState(value)
	case raftstate.KeyBootstrapRegion:
		r.State, err = raftstate.ParseRegion(value)
	default:
		r.Value = &ValueView{Bytes: len(value), Value: humanize.Hex(value)}
	}
	if err != nil {
		r.State, r.Error = nil, err.Error()
		r.Value = &ValueView{Bytes: len(value), Value: humanize.Hex(value)}
	}
}
