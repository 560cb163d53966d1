package plan

import "github.com/tikv-repair/tikv-repair/mvcc"

// Damage is a span in which a replica lacks records because of a damaged file, although its raft
// log has given back all that it could.
type Damage struct {
	Gap
	Cause LossCause `json:"cause"`
	// Certain: write records or values are lost. Otherwise the file may have had none in the span.
	Certain bool `json:"certain,omitempty"`
	// Rows estimates the lost rows; 0: unknown.
	Rows int64 `json:"about_rows,omitempty"`
	// Shared: the file had keys of several tables, and nothing tells of which.
	Shared bool `json:"shared,omitempty"`
}

// Damages returns where a replica lacks records; nil if it lacks none. The gaps that an earlier
// mend has left, and those in reports of older versions, have no details.
func (p *PeerReport) Damages() (out []Damage) {
	switch {
	case p.Gaps == "" || p.Restored:
		return nil
	case len(p.Damage) > 0:
		return p.Damage
	case len(p.GapKeys) == 0:
		return []Damage{{Gap: Gap{Span: p.Holes("")[0]}, Cause: LossGaps}}
	}
	for _, g := range p.GapKeys {
		out = append(out, Damage{Gap: g, Cause: LossGaps})
	}
	return out
}

// Doubt says in which kinds of records a replica with gaps can differ from an intact one. A
// comparison of the two replicas must cover these records. The locks can always differ.
type Doubt struct {
	// Writes and Values: the write records, and the values in the default column family, can
	// differ.
	Writes bool `json:"write,omitempty"`
	Values bool `json:"values,omitempty"`
	// Since: the damage cannot have changed the write records up to this time, except for the
	// newest version of each row.
	Since mvcc.TS `json:"since_ts,omitempty"`
	// Raw: there may be records that no write record and no lock points to.
	Raw bool `json:"raw,omitempty"`
	// States: the region state or the apply state may be old, or is a guess.
	States bool `json:"states,omitempty"`
	// Borrowed: the region state is lost. The descriptor is that of another store, or of PD.
	Borrowed bool `json:"borrowed,omitempty"`
}

// Or returns the records that one of two doubts concerns.
func (d Doubt) Or(o Doubt) Doubt {
	return Doubt{d.Writes || o.Writes, d.Values || o.Values, min(d.Since, o.Since), d.Raw || o.Raw,
		d.States || o.States, d.Borrowed || o.Borrowed}
}

// Doubts returns in which records a replica can differ from an intact one.
func (p *PeerReport) Doubts() Doubt {
	switch {
	case p.Gaps == "":
		return Doubt{Since: mvcc.MaxTS}
	case p.Doubt == nil: // the gaps of an earlier mend, or a report of an older version
		return Doubt{Writes: true, Values: true, States: len(p.GapKeys) == 0}
	}
	return *p.Doubt
}
