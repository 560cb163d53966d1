package deletedrows

import (
	"cmp"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// Doubt is a reason why the file may not lead from a copy of the old cluster, such as a sink of
// TiCDC, back to the repaired one. The last line names the doubts, and package reenter returns a
// sink to T only if there is none.
type Doubt = string

// The doubts.
const (
	// OtherLoss: the repair may lose more than the versions that it deletes.
	OtherLoss Doubt = "other-loss"
	// OtherStores: the plan rewinds one store, without the rest of its cluster. Or the file was
	// written later, without the undo files of a store that may have more rows.
	OtherStores Doubt = "other-stores"
	// Unlisted: a store has log entries or a snapshot that only TiKV can apply, or rows have no
	// region record on any store. Or the undo files are bare: see keptrows.Opened.
	Unlisted Doubt = "unlisted-versions"
	// MaybeCollected: GC may have deleted the previous versions.
	MaybeCollected Doubt = "maybe-collected"
	// ReplicasDiffer: the repair has found differences in the rows at T, or a line is disputed.
	ReplicasDiffer Doubt = "replicas-differ"
	// Unreadable: damage or GC has destroyed a value on all replicas that were read.
	Unreadable Doubt = "unreadable-rows"
)

// allDoubts has their order in the file.
var allDoubts = []Doubt{OtherLoss, OtherStores, Unlisted, MaybeCollected, ReplicasDiffer,
	Unreadable}

// FindDoubts returns the doubts that follow from the plan of a rewind. Early releases have left out
// its loss summary.
func FindDoubts(p *plan.Plan, replicasDiffer bool) (doubts []Doubt) {
	addIf := func(applies bool, d Doubt) {
		if applies {
			doubts = append(doubts, d)
		}
	}
	summary := cmp.Or(p.LossSummary, new(loss.Summary))
	others := *summary
	others.Deleted, others.MayBeCollected = nil, false
	// Without an Outage, all regions are proven complete.
	isProven := p.LossSummary != nil && p.Consistency != nil && p.Consistency.Outage == nil
	addIf(!others.IsEmpty() || !isProven || p.DeletedRawEntries() > 0, OtherLoss)
	addIf(p.Alone, OtherStores)
	addIf(p.MayBeCollected() || summary.MayBeCollected, MaybeCollected)
	addIf(replicasDiffer, ReplicasDiffer)
	return doubts
}
