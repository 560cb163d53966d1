package plan

// Damage is a span in which a replica lacks records because of a damaged file, although its raft
// log has given back all that it could.
type Damage struct {
	Gap
	Cause LossCause `json:"cause"`
	// Certain: write records or values are lost. Else the file may have had none in the span.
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
