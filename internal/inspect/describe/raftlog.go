package describe

import (
	"bytes"
	"cmp"
	"context"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// RaftLogOptions of RaftLog.
type RaftLogOptions struct {
	Region    uint64
	From, To  uint64 // indexes, inclusive; 0: open
	Unapplied bool   // only unapplied entries
	Full      bool   // print values completely
}

// The values of LogEntry.Status.
const (
	EntryDead        = "dead" // compacted away, or above last_index
	EntryApplied     = "applied"
	EntryCommitted   = "committed" // and not applied
	EntryUncommitted = "uncommitted"
)

// LogEntry is a raft log entry in printable form.
type LogEntry struct {
	Index   uint64                `json:"index"`
	Term    uint64                `json:"term"`
	Status  string                `json:"status"` // dead, applied, committed, uncommitted
	Type    raftstate.EntryType   `json:"entry_type"`
	Kind    raftstate.CommandKind `json:"kind"`
	Bytes   int                   `json:"bytes"`
	Context raftstate.Key         `json:"context,omitempty"`
	Header  *raftstate.Header     `json:"header,omitempty"`

	Requests    []LogRequest           `json:"requests,omitempty"`
	Admin       *raftstate.Admin       `json:"admin,omitempty"`
	NodeChanges []raftstate.NodeChange `json:"node_changes,omitempty"`
	Unknown     bool                   `json:"unknown_fields,omitempty"`
	// NoOp says why applying the entry changes nothing; only for entries that are not applied.
	NoOp  string `json:"no_op,omitempty"`
	Raw   string `json:"raw,omitempty"` // of an entry that does not decode, upper-case hex
	Error string `json:"error,omitempty"`
}

// LogRequest is one request of a write entry, with the decoded record that it writes.
type LogRequest struct {
	Op raftstate.Op `json:"op"`
	CF string       `json:"cf"`
	// as in the database, with 'z', upper-case hex
	DBKey      string        `json:"db_key,omitempty"`
	EndKey     string        `json:"end_db_key,omitempty"` // of delete_range
	Key        string        `json:"key,omitempty"`        // user key, upper-case hex
	KeyDecoded *mvcc.KeyInfo `json:"key_decoded,omitempty"`
	CommitTS   mvcc.TS       `json:"commit_ts,omitempty"` // of the write column family
	CommitTime string        `json:"commit_time,omitempty"`
	StartTS    mvcc.TS       `json:"start_ts,omitempty"` // of the default column family
	StartTime  string        `json:"start_time,omitempty"`
	Write      *WriteView    `json:"write,omitempty"`
	Locks      []LockView    `json:"locks,omitempty"`
	// of the default column family, upper-case hex
	Value      *string        `json:"value,omitempty"`
	ValueBytes int            `json:"value_bytes,omitempty"`
	Truncated  bool           `json:"value_truncated,omitempty"`
	NotifyOnly bool           `json:"notify_only,omitempty"`
	SST        *raftstate.SST `json:"sst,omitempty"`
	Name       string         `json:"name,omitempty"`
	Error      string         `json:"error,omitempty"`
}

// shownValueBytes is how many bytes of a value are printed, unless Full is set.
const shownValueBytes = 32

// NoOpEntry is an unapplied entry that changes nothing when TiKV applies it.
type NoOpEntry struct {
	Index  uint64 `json:"index"`
	Reason string `json:"reason"`
}

// UnappliedReport sums up the unapplied entries.
type UnappliedReport struct {
	raftlog.UnappliedSummary
	// MinCommitTS and MaxCommitTS bound the keys in the write column family; 0: none
	MinCommitTS   mvcc.TS     `json:"min_commit_ts,omitempty"`
	MinCommitTime string      `json:"min_commit_time,omitempty"`
	MaxCommitTS   mvcc.TS     `json:"max_commit_ts,omitempty"`
	MaxCommitTime string      `json:"max_commit_time,omitempty"`
	Ingests       int         `json:"ingests"`
	NoOps         []NoOpEntry `json:"no_ops"` // by region epoch
	// EpochAfter is the region epoch after all unapplied entries are applied.
	EpochAfter raftstate.Epoch `json:"region_epoch_after"`
}

// Entries returns the number of unapplied entries that are stored.
func (t *UnappliedReport) Entries() int {
	return t.CommittedPart.Entries + t.UncommittedPart.Entries
}

// RaftLogResult describes a region's log, except for its entries.
type RaftLogResult struct {
	RegionID uint64 `json:"region_id"`
	// the key-value database has the region's state
	Known   bool              `json:"known_to_kv_db"`
	State   string            `json:"state,omitempty"`
	Epoch   raftstate.Epoch   `json:"region_epoch"`
	Derived raftstate.Derived `json:"derived"`
	First   uint64            `json:"first_stored_index"` // 0: no entry is stored
	Last    uint64            `json:"last_stored_index"`
	Shown   int               `json:"entries_shown"`
	Bad     int               `json:"entries_undecodable"`
	// Missing has the ranges of live indexes, both ends included, that were requested and are not
	// stored
	Missing   [][2]uint64     `json:"missing,omitempty"`
	Unapplied UnappliedReport `json:"tail"`
	region    scan.Region     // zero without a record
	raft      *raftstate.RaftLocalState
}

// RaftLogOf describes a region's log before RaftLog prints its entries. The error has class
// errs.ErrUsage if neither database knows the region.
func RaftLogOf(s *scan.Store, region uint64) (*RaftLogResult, error) {
	res := &RaftLogResult{RegionID: region}
	if r, ok := s.Region(region); ok {
		res.region, res.Known = r, true
		res.State, res.Epoch = r.State.State.String(), r.State.Region.Epoch
	}
	var err error
	if res.raft, err = s.RaftStateOf(region); err != nil {
		return nil, err
	}
	first, last, ok, err := s.Raft.Bounds(region)
	if err != nil {
		return nil, err
	}
	if !res.Known && res.raft == nil && !ok {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "raft-log", Path: s.Layout.Dir,
			Region: region,
			Reason: "the store does not know this region",
			Advice: hint.Say("`region %D`", s.Layout.Dir)}
	}
	if ok {
		res.First, res.Last = first, last
	}
	res.Derived = raftstate.Derive(res.raft, res.region.Apply)
	if res.raft == nil && !ok {
		// The region never had a log, or a tombstone's log was deleted. Derive then returns TiKV's
		// initial values, which are no log entries.
		res.Derived.Last = res.Derived.Applied
	}
	return res, nil
}

// RaftLog calls fn for each entry of res.RegionID that o selects, in index order. It also sets
// res.Unapplied, which always covers all unapplied entries. If fn returns an error, RaftLog stops.
func RaftLog(ctx context.Context, s *scan.Store, res *RaftLogResult, o RaftLogOptions,
	fn func(*LogEntry) error) error {
	d, log := res.Derived, s.ReadableLog()
	sum, err := raftlog.SummarizeUnapplied(log, res.RegionID, d.Applied, d.Committed, d.Last)
	if err != nil {
		return err
	}
	res.Unapplied = UnappliedReport{UnappliedSummary: sum, NoOps: []NoOpEntry{}}
	res.Unapplied.sumUpParts()
	// First pass: follow the region through all unapplied entries, to find those without an effect.
	follower := raftstate.NewFollower(res.region.State, d.Applied)
	noOpReasons := map[uint64]string{}
	if d.Applied < d.Last {
		noteNoOp := func(e raftstate.Entry) error {
			outcome, err := follower.Next(e)
			if err != nil {
				return nil // viewEntry shows that the entry does not decode
			}
			if reason := outcome.NoOp(); reason != "" {
				noOpReasons[e.Index] = reason
				res.Unapplied.NoOps = append(res.Unapplied.NoOps, NoOpEntry{e.Index, reason})
			}
			return nil
		}
		err := log.Entries(res.RegionID, d.Applied+1, raftlog.After(d.Last), noteNoOp)
		if err != nil {
			return err
		}
	}
	res.Unapplied.EpochAfter = follower.Region.Epoch
	// Second pass: show the selected entries, and note the holes between them.
	from, to := cmp.Or(o.From, d.Truncated.Index+1), cmp.Or(o.To, d.Last)
	if o.Unapplied {
		from, to = max(from, d.Applied+1), min(to, d.Last)
	}
	expected := max(from, d.Truncated.Index+1)
	if from > to {
		return nil
	}
	noteMissing := func(up uint64) { // reports the expected indexes below up as missing
		if up = min(up, d.Last+1); expected < up {
			res.Missing = append(res.Missing, [2]uint64{expected, up - 1})
		}
	}
	err = log.Entries(res.RegionID, from, raftlog.After(to), func(e raftstate.Entry) error {
		if res.Shown%64 == 0 {
			if err := errs.Interrupted(ctx); err != nil {
				return err
			}
		}
		noteMissing(e.Index)
		expected = max(expected, e.Index+1)
		l := viewEntry(e, o.Full)
		l.Status, l.NoOp = entryStatus(d, e.Index), noOpReasons[e.Index]
		res.Shown++
		if l.Error != "" {
			res.Bad++
		}
		return fn(l)
	})
	if err != nil {
		return err
	}
	if to >= expected {
		noteMissing(raftlog.After(to))
	}
	return nil
}

// entryStatus returns the status of an index in a region's log.
func entryStatus(d raftstate.Derived, index uint64) string {
	switch {
	case index <= d.Truncated.Index || index > d.Last:
		return EntryDead
	case index <= d.Applied:
		return EntryApplied
	case index <= d.Committed:
		return EntryCommitted
	}
	return EntryUncommitted
}

// sumUpParts sets Ingests and the range of commit times from the committed and the uncommitted
// part.
func (t *UnappliedReport) sumUpParts() {
	for _, p := range []raftlog.PartSummary{t.CommittedPart, t.UncommittedPart} {
		t.Ingests += p.Ingests
		if p.MaxCommitTS != 0 {
			mvcc.Widen(&t.MinCommitTS, &t.MaxCommitTS, p.MinCommitTS)
			mvcc.Widen(&t.MinCommitTS, &t.MaxCommitTS, p.MaxCommitTS)
		}
	}
	t.MinCommitTime, t.MaxCommitTime = t.MinCommitTS.RFC3339(), t.MaxCommitTS.RFC3339()
}

// viewEntry decodes an entry for printing. Unless full is set, it shortens the values.
func viewEntry(e raftstate.Entry, full bool) *LogEntry {
	l := &LogEntry{Index: e.Index, Term: e.Term, Type: e.Type, Bytes: len(e.Raw),
		Context: bytes.Clone(e.Context)}
	c, err := raftstate.Decode(e)
	if err != nil {
		l.Kind, l.Error = raftstate.CommandOther, err.Error()
		raw := e.Raw
		if !full && len(raw) > 4*shownValueBytes {
			raw = raw[:4*shownValueBytes]
		}
		l.Raw = humanize.Hex(raw)
		return l
	}
	l.Kind, l.Admin, l.NodeChanges, l.Unknown = c.Kind, c.Admin, c.NodeChanges, c.Unknown
	if c.HasHeader {
		l.Header = new(c.Header)
	}
	for i := range c.Requests {
		l.Requests = append(l.Requests, viewRequest(&c.Requests[i], full))
	}
	return l
}

// viewRequest decodes a request. The key in a request lacks the 'z' of the database key.
func viewRequest(q *raftstate.Request, full bool) LogRequest {
	r := LogRequest{Op: q.Op, CF: q.CF, NotifyOnly: q.NotifyOnly, SST: q.SST, Name: q.Name}
	if q.Op == raftstate.OpOther || q.Op == raftstate.OpIngest {
		return r
	}
	key := append([]byte{mvcc.DataPrefix}, q.Key...)
	r.DBKey = humanize.Hex(key)
	if q.Op == raftstate.OpDeleteRange {
		r.EndKey = humanize.Hex(append([]byte{mvcc.DataPrefix}, q.EndKey...))
		return r
	}
	user, ts, ok := decodeRequestKey(q.CF, key)
	if !ok {
		r.Error = "the key is not that of a transactional record"
	} else {
		r.Key, r.KeyDecoded = humanize.Hex(user), new(mvcc.DescribeUserKey(user))
	}
	switch q.CF {
	case scan.CFWrite:
		r.CommitTS, r.CommitTime = ts, ts.RFC3339()
	case scan.CFDefault:
		r.StartTS, r.StartTime = ts, ts.RFC3339()
	}
	if q.Op != raftstate.OpPut {
		return r
	}
	r.ValueBytes = len(q.Value)
	switch q.CF {
	case scan.CFWrite:
		r.Write = new(viewWrite(ts, q.Value))
		r.Error = cmp.Or(r.Write.Error, r.Error)
	case scan.CFLock:
		r.Locks = viewLocks(user, q.Value)
		if len(r.Locks) == 1 && r.Locks[0].Error != "" {
			r.Error = r.Locks[0].Error
		}
	default:
		r.Value = new(humanize.Hex(q.Value))
	}
	if !full {
		r.shorten()
	}
	return r
}

// decodeRequestKey returns the user key and the timestamp of a database key. ts is 0 if the key has
// none. ok is false if the key does not have the form that its column family needs.
func decodeRequestKey(cf string, key []byte) (user []byte, ts mvcc.TS, ok bool) {
	if cf == scan.CFLock {
		user, err := mvcc.UserKey(key)
		return user, 0, err == nil
	}
	if prefix, ts, hasTS := mvcc.SplitKey(key); hasTS {
		user, err := mvcc.UserKey(prefix)
		return user, ts, err == nil
	}
	if cf == scan.CFDefault {
		return key[1:], 0, true // raw data of API V1
	}
	return nil, 0, false
}

// shorten cuts each value to shownValueBytes, and sets Truncated if one was longer.
func (r *LogRequest) shorten() {
	cut := func(hex **string) {
		if *hex != nil && len(**hex) > 2*shownValueBytes {
			*hex, r.Truncated = new((**hex)[:2*shownValueBytes]), true
		}
	}
	cut(&r.Value)
	if r.Write != nil {
		cut(&r.Write.ShortValue)
	}
	for i := range r.Locks {
		cut(&r.Locks[i].ShortValue)
	}
}
