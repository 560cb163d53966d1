package loss

import (
	"cmp"
	"slices"
)

// Several repairs can follow each other before TiKV starts, such as recover and then reset. Each
// summary has only the loss of its own repair, so status and resume merge them.

// Merge returns the loss of two repairs together. It changes neither argument.
func Merge(a, b *Summary) *Summary {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	// A later plan repeats the doubts of an earlier one. Their rows must not count twice.
	added := b.Select(func(t Table) bool {
		return !slices.ContainsFunc(a.Tables, func(known Table) bool {
			return known.Label() == t.Label() && known.Certainty == t.Certainty &&
				known.Rows == t.Rows && known.AnyAge == t.AnyAge
		})
	})
	return &Summary{
		Tables:         Join(slices.Concat(a.Tables, added)),
		Deleted:        mergeRewinds(a.Deleted, b.Deleted),
		Missing:        mergePeriods(a.Missing, b.Missing),
		Tasks:          joinTasks(slices.Concat(a.Tasks, b.Tasks)),
		Accepted:       union(a.Accepted, b.Accepted),
		PartialTxns:    max(a.PartialTxns, b.PartialTxns),
		MayBePartial:   a.MayBePartial || b.MayBePartial,
		MayBeCollected: a.MayBeCollected || b.MayBeCollected,
		MayBeImported:  union(a.MayBeImported, b.MayBeImported),
		Unchecked:      union(a.Unchecked, b.Unchecked),
	}
}

func mergeRewinds(a, b *Rewind) *Rewind {
	if a == nil || b == nil || a.T == b.T { // a second rewind to the same time deletes nothing
		return cmp.Or(a, b)
	}
	t := min(a.T, b.T)
	sum := &Rewind{T: t, ToTime: t.RFC3339(), Newest: max(a.Newest, b.Newest),
		Tables: Join(slices.Concat(a.Tables, b.Tables))}
	if a.IsCounted() && b.IsCounted() {
		sum.Commits, sum.Estimated = a.Commits+b.Commits, a.Estimated || b.Estimated
		sum.Rows, sum.UserRows = a.Rows+b.Rows, a.UserRows+b.UserRows
		sum.IndexEntries, sum.RawEntries = a.IndexEntries+b.IndexEntries, a.RawEntries+b.RawEntries
		sum.RowsEstimated = true // both rewinds may have changed the same row
	}
	return sum
}

// IsCounted tells whether the number of deleted commits or rows is known.
func (r *Rewind) IsCounted() bool { return !r.IsFree() }

func mergePeriods(a, b *Period) *Period {
	if a == nil || b == nil {
		return cmp.Or(a, b)
	}
	until, onLostStores := max(a.Until, b.Until), a.OnLostStores || b.OnLostStores
	if !onLostStores && min(a.Until, b.Until) == 0 { // one end is unknown
		until = 0
	}
	return NewPeriod(min(a.Since, b.Since), until, onLostStores).EndBy(max(a.Latest, b.Latest)).
		BeginLikelyAt(min(a.LikelyBegin(), b.LikelyBegin()))
}

// Accept returns s with more accepted problems.
func (s *Summary) Accept(names ...string) *Summary {
	if len(names) == 0 {
		return s
	}
	out := *cmp.Or(s, new(Summary))
	out.Accepted = union(out.Accepted, names)
	return &out
}

// Permanent returns the part of s that still matters after TiKV has run; nil if there is none.
func (s *Summary) Permanent() *Summary {
	if names := s.Demanding(KeepTiDBStopped); names != nil {
		return &Summary{Accepted: names}
	}
	return nil
}
