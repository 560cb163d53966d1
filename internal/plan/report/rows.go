package report

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// If the replica that a plan keeps has gaps, other replicas may have the missing records. This file
// has the types that say where the gaps are, and that carry such records in the plan.

// The column families whose gaps the planner tells apart.
const (
	CFWrite = "write"
	CFLock  = "lock"
)

// Holes returns the spans of the replica's gaps in the column family cf. If cf is "", it returns
// those of all column families.
//
// p.Gaps is only the reason for the gaps, and is "" for an intact replica. p.GapKeys has their
// keys. A reason without keys means that the entire range is a gap.
func (p *PeerReport) Holes(cf string) (out []keyrange.Span) {
	switch {
	case p.Gaps == "":
		return nil
	case len(p.GapKeys) == 0:
		return []keyrange.Span{{Start: p.Region.StartKey, End: p.Region.EndKey}}
	}
	for _, g := range p.GapKeys {
		if cf == "" || g.CF == "" || g.CF == cf {
			out = append(out, g.Span)
		}
	}
	return out
}

// Intact says whether a replica has all write records, and all locks, of a span. For that, it must
// have no gap there, and every log entry that any replica has. If such a replica lacks a record
// that another one has, the record was deleted, and not lost.
type Intact struct {
	Writes bool `json:"write,omitempty"` // with their values
	Locks  bool `json:"lock,omitempty"`
}

// Or returns what two replicas have together.
func (w Intact) Or(o Intact) Intact { return Intact{w.Writes || o.Writes, w.Locks || o.Locks} }

// All tells whether the replica lacks nothing.
func (w Intact) All() bool { return w.Writes && w.Locks }

// Any tells whether the write records or the locks are intact.
func (w Intact) Any() bool { return w.Writes || w.Locks }

// Indexes are the log entries from First to Last, both included.
type Indexes struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// RowSum is a checksum of the records that one replica would send as Rows for a span, without the
// values. It lets another replica find out whether it differs there, before any record is sent.
type RowSum struct {
	keyrange.Span
	Sum replicastate.Fingerprint `json:"sum"`
}

// RunSum is a checksum of consecutive write records of a row with many versions. Another replica
// that has the same records need not send them.
type RunSum struct {
	Key    []byte                   `json:"key"` // of the database, without a timestamp
	Newest mvcc.TS                  `json:"newest"`
	Oldest mvcc.TS                  `json:"oldest"`
	Sum    replicastate.Fingerprint `json:"sum"`
}

// Rows are the records that one replica offers to fill a gap of the kept replica. For each key of
// the span, these are the lock, all write records above JoinRows.Resolved, the newest Put or Delete
// at or below it, and their values. Records that match a RunSum of the kept replica are left out.
//
// For example, a key has Puts at 10, 20 and 40, and Resolved is 30. Rows has those at 20 and 40.
type Rows struct {
	keyrange.Span
	StoreID uint64 `json:"store_id"`
	// Without AllTypes, the store has sent only locks of the types Put and Delete, and has used
	// JoinRows.SafePoint in place of Resolved.
	AllTypes bool `json:"all_types,omitempty"`
	// Intact: the sending replica lacks nothing in this span that any replica has ever had.
	Intact bool `json:"whole,omitempty"`
	// IntactIn says the same separately for write records and for locks. KeptIntactIn describes the
	// kept replica, which receives the records.
	IntactIn     Intact   `json:"whole_in,omitzero"`
	KeptIntactIn Intact   `json:"kept_whole_in,omitzero"`
	Records      []Record `json:"records"`
}

// Record is one record of the data, with its key in the database.
type Record struct {
	CF    string `json:"cf"`
	Key   []byte `json:"key"`
	Value []byte `json:"value"`
}

// JoinRows gives a replica with gaps the records that other replicas have.
// internal/repair/rowrestore has the rules.
type JoinRows struct {
	// SafePoint: GC may have deleted versions up to here.
	SafePoint mvcc.TS `json:"safe_point"`
	// Resolved is a time before which no remaining lock has started. So no write record up to
	// Resolved is needed to decide whether a lock has committed. It is never above SafePoint.
	Resolved mvcc.TS `json:"resolved_ts,omitempty"`
	Rows     []Rows  `json:"rows"` // by start key, then store
}

// Stores returns the stores that the records come from.
func (j *JoinRows) Stores() (out []uint64) {
	for _, r := range j.Rows {
		out = append(out, r.StoreID)
	}
	slices.Sort(out)
	return slices.Compact(out)
}
