package compare

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
)

// Coverage says how many regions with several replicas an examination has compared.
type Coverage struct {
	// Compared have at least two replicas with the same rows.
	Compared int `json:"regions_compared"`
	// Unread were compared only by their region records, and at most by their recent rows.
	Unread int `json:"regions_not_read,omitempty"`
	// InPart have a replica that stays, and that cannot be brought to the index of the others
	// offline. Only the rows that it has were compared.
	InPart int `json:"regions_compared_in_part,omitempty"`
}

// Coverage counts the regions by how far their rows were compared. A region whose rows were read,
// and whose replicas differ, is in no count.
func (r *Examination) Coverage() (c Coverage) {
	if r.Replicas == nil {
		return c
	}
	for _, g := range r.Replicas.Regions {
		switch {
		case g.Unread || g.OnlyRecent:
			c.Unread++
		case g.Verdict == Differs:
		case slices.ContainsFunc(g.Apart, staysWithData):
			c.InPart++
		case len(g.StoreIDs) > 1:
			c.Compared++
		}
	}
	return c
}

// ListUncompared returns the keys of the regions with a replica that could not be compared
// completely. They are sorted and disjoint.
func (r *Examination) ListUncompared() (spans []keyrange.Span) {
	if r.Replicas == nil {
		return nil
	}
	for _, g := range r.Replicas.Regions {
		if g.Verdict == Unclear {
			spans = append(spans, g.span)
		}
	}
	return keyrange.Union(spans)
}

// staysWithData tells whether a lagging replica has data that TiKV will not delete or overwrite.
func staysWithData(lagging Apart) bool { return !lagging.Replaced && !lagging.NoData }
