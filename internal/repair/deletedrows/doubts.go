package deletedrows

import "github.com/tikv-repair/tikv-repair/internal/plan"

// Doubt is a reason why the file may not lead from a copy of the old cluster, such as a sink of
// TiCDC, back to the repaired one. The last line names the doubts, and docs/runbooks/reenter.py
// returns a sink to T only if there is none.
type Doubt string

// The doubts.
const (
	// OtherLoss: the repair may lose more than the versions that it deletes.
	OtherLoss Doubt = "other-loss"
	// OtherStores: the plan rewinds one store, without the rest of its cluster.
	OtherStores Doubt = "other-stores"
	// Unlisted: a store has log entries or a snapshot that only TiKV can apply, or rows have no
	// region record on any store.
	Unlisted Doubt = "unlisted-versions"
	// MaybeCollected: GC may have deleted the previous versions.
	MaybeCollected Doubt = "maybe-collected"
	// ReplicasDiffer: the repair has compared the replicas, and has found differences.
	ReplicasDiffer Doubt = "replicas-differ"
)

// FindDoubts returns the doubts about the file of a rewind. p must have its loss summary.
func FindDoubts(p *plan.Plan, count *Count, replicasDiffer bool) (doubts []Doubt) {
	addIf := func(applies bool, d Doubt) {
		if applies {
			doubts = append(doubts, d)
		}
	}
	others := *p.LossSummary
	others.Deleted, others.MayBeCollected = nil, false
	// Without an Outage, all regions are proven complete.
	addIf(!others.IsEmpty() || p.Consistency.Outage != nil, OtherLoss)
	addIf(p.Alone, OtherStores)
	addIf(!count.Exact, Unlisted)
	addIf(p.MayBeCollected() || p.LossSummary.MayBeCollected, MaybeCollected)
	addIf(replicasDiffer, ReplicasDiffer)
	return doubts
}
