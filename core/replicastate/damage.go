// Package replicastate has the facts about replicas that both a store and the planner know: their
// gaps and fingerprints, the traces of GC, and the log entries to apply.
package replicastate

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file describes the harm that damaged files have done to a replica. Its report answers four
// questions:
//   - Is the replica suspect at all? Gaps gives the reason as a sentence; "" if it is intact.
//   - At which keys? GapKeys lists them. If it is empty, the entire range is suspect.
//   - Which of these keys count as a loss? Damages returns them.
//   - Which kinds of records can be wrong? Doubts returns them.
//
// For example, a damaged SST had the rows a to f, so these keys are a gap. The store writes lost
// records again from its raft log, as far as the log has them. If that restores all of them, the
// gap has no Damage, and the report says Restored.

// Damage is a gap, or a part of one, whose records the store could not restore from its raft log.
// It becomes a loss unless another replica has the records.
type Damage struct {
	Gap
	Cause LossCause `json:"cause"`
	// Certain is true if write records or values are known to be lost. If it is false, the damaged
	// file may have had no record in the span.
	Certain bool `json:"certain,omitempty"`
	// Rows estimates the lost rows; 0: unknown.
	Rows int64 `json:"about_rows,omitempty"`
	// Shared is true if the span covers several tables, and nobody knows which of them had the lost
	// rows.
	Shared bool `json:"shared,omitempty"`
}

// Doubt says in which kinds of records a replica with gaps can differ from an intact one. A
// comparison of the two replicas must cover these records. The locks can always differ.
type Doubt struct {
	// Writes and Values: the write records, and the values in the default column family, can
	// differ.
	Writes bool `json:"write,omitempty"`
	Values bool `json:"values,omitempty"`
	// Since limits the doubt about old versions. A comparison must cover the newest version of each
	// row, and all write records after Since. With 0, it must cover all versions.
	Since mvcc.TS `json:"since_ts,omitempty"`
	// Raw is true if the replica may have records that no write record and no lock points to, such
	// as data of RawKV. A comparison must then read all records.
	Raw bool `json:"raw,omitempty"`
	// States: the region state or the apply state may be old, or is a guess.
	States bool `json:"states,omitempty"`
	// Borrowed: the region state is lost. The descriptor is that of another store, or of PD.
	Borrowed bool `json:"borrowed,omitempty"`
}

// Or returns a doubt that covers the records of both d and o.
func (d Doubt) Or(o Doubt) Doubt {
	return Doubt{
		Writes:   d.Writes || o.Writes,
		Values:   d.Values || o.Values,
		Since:    min(d.Since, o.Since),
		Raw:      d.Raw || o.Raw,
		States:   d.States || o.States,
		Borrowed: d.Borrowed || o.Borrowed,
	}
}

// Gap is a span in which a replica may lack records.
type Gap struct {
	keyrange.Span
	// CF is the column family that may lack records; "": any. A gap in the default column family
	// concerns only values. If a write record or a lock has lost its value, a separate Gap says so.
	CF string `json:"cf,omitempty"`
	// ReplacedAt is set if only old versions are missing: newer ones had replaced them by then.
	ReplacedAt mvcc.TS `json:"replaced_ts,omitempty"`
}
