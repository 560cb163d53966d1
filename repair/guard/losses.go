package guard

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// When all rows are compared, this file chooses the problem under which a missing row is reported.
// The row is "not compared" if a store that the guard cannot read may still have it. Otherwise it
// is lost for certain, which is only a warning if the operator already knows of the loss.

// recordLosses adds the missing rows of c to a problem of the store that loses them. It leaves out
// the harmless ones, such as old rows that GC may have deleted on the keepers.
func (g *guard) recordLosses(ctx context.Context, c *comparison) error {
	unsure := g.hasUnreadKeepers(c)
	losses, err := g.findLosses(ctx, c, unsure)
	if err != nil || len(losses) == 0 {
		return err
	}
	if unsure {
		c.from.notCompared.add(losses, g.unreadStores(c)...)
		return nil
	}
	var regionIDs []uint64
	if c.deleted != nil {
		regionIDs = []uint64{c.deleted.ID}
	}
	draft := c.from.lossDraft(g.isKnownLoss(c))
	draft.add(losses, regionIDs...)
	draft.empty = draft.empty || beginsEmpty(c.serving)
	return nil
}

func (s *member) lossDraft(known bool) *problemDraft {
	if known {
		return &s.knownLoss
	}
	return &s.newLoss
}

// hasUnreadKeepers tells whether replicas that the guard cannot read may keep the rows of a
// comparison. Missing rows are then reported as not compared, instead of as deleted.
//
// There are two cases. The rows may be of a replica whose record is lost, and no known replica
// serves them: then nothing tells where its peers are. Or unreadStores names a store, and no new,
// empty region replaces the rows.
func (g *guard) hasUnreadKeepers(c *comparison) bool {
	if c.from.Forgets && c.deleted == nil && len(c.serving) == 0 {
		return true
	}
	return !beginsEmpty(c.serving) && len(g.unreadStores(c)) > 0
}

// unreadStores returns the stores that may keep the rows of a span, and that the guard cannot read.
func (g *guard) unreadStores(c *comparison) (stores []uint64) {
	old, serving := c.deleted, c.serving
	// add notes a store if the guard cannot read it, and it still exists. A store that is missing
	// in a plan for the entire cluster is lost. Without a plan, or with a plan for one store
	// (Alone), all stores are taken to exist.
	add := func(store uint64) {
		if g.memberByID[store] == nil &&
			(g.Plan == nil || g.Plan.Alone || g.Plan.Store(store) != nil) {
			stores = append(stores, store)
		}
	}
	for _, k := range c.keepers {
		// A keeper that waits for a snapshot or an ingest may still get the rows, so it counts as
		// unread. But if some keeper is up to date, that one shows all rows that can still come.
		if k.waits && !slices.ContainsFunc(c.keepers, c.isUpToDate) {
			stores = append(stores, k.store)
		}
	}
	for _, r := range serving {
		add(r.store)
	}
	if len(serving) > 0 && serving[0].isWritten() {
		return stores // a region that the repair writes replaces all other replicas
	}
	// Any other peer of these regions may keep the rows, unless the repair deletes it.
	regions := slices.Clone(serving)
	if old != nil {
		regions = append(regions, old)
	}
	for _, r := range regions {
		for _, p := range r.Peers {
			if !g.tombstones[subject{p.StoreID, r.ID}] {
				add(p.StoreID)
			}
		}
	}
	// No known replica serves the span. A region that the plan does not list may do so, on any
	// store.
	if len(stores)+len(serving) == 0 {
		for store := range g.actions {
			add(store)
		}
	}
	return stores
}

// isKnownLoss tells whether the operator has asked for the loss of the rows of c, or must already
// accept another problem that states this loss.
func (g *guard) isKnownLoss(c *comparison) bool {
	store := c.from.StoreID
	if g.knownLosses[subject{store: store}] || g.isEmptiedByOperator(c) {
		return true
	}
	return slices.ContainsFunc(c.replicas, func(r *replica) bool {
		return g.knownLosses[subject{region: r.ID}] || g.knownLosses[subject{store, r.ID}]
	})
}

// isEmptiedByOperator tells whether --tombstone names the deleted replica, and an empty region
// replaces it. Only then has the operator asked for the loss of its rows.
func (g *guard) isEmptiedByOperator(c *comparison) bool {
	if c.deleted == nil || !beginsEmpty(c.serving) || g.Plan == nil {
		return false
	}
	tombstone := plan.ByHand{Region: c.deleted.ID, Store: c.from.StoreID, What: "tombstone"}
	return slices.Contains(g.Plan.ByHand, tombstone)
}

// findKnownLosses fills g.knownLosses with the losses that the operator knows of, so that nobody
// has to accept a loss twice. It takes them from the problems and from --recreate. It also marks
// returned stores.
//
// An odd replica counts only if the operator has chosen the winner. If a majority has outvoted it,
// nobody has agreed to lose its rows.
func (g *guard) findKnownLosses() {
	for _, p := range g.Problems {
		var details struct {
			Store  uint64 `json:"store_id"`
			Region uint64 `json:"region_id"`
			Winner uint64 `json:"winner_store_id"`
		}
		if err := json.Unmarshal(p.Details, &details); err != nil {
			continue
		}
		// A problem counts if it is an error, or if the operator has chosen a winner.
		if p.Severity != problem.Error && details.Winner == 0 {
			continue
		}
		switch p.Name {
		case new(problem.OddReplica).Name():
			if details.Winner != 0 {
				g.knownLosses[subject{region: details.Region}] = true
			}
		case new(problem.CertainLoss).Name(), new(problem.RecreatedRegion).Name(),
			new(problem.NoMajority).Name():
			g.knownLosses[subject{region: details.Region}] = true
		case new(problem.ReturnedStore).Name():
			g.knownLosses[subject{store: details.Store}] = true
			if s := g.memberByID[details.Store]; s != nil {
				s.returned = true
			}
		case new(problem.LastReplica).Name(), new(problem.RefusedCopy).Name():
			g.knownLosses[subject{details.Store, details.Region}] = true
		}
	}
	if g.Plan == nil {
		return
	}
	for _, h := range g.Plan.ByHand {
		if h.What == "recreate" {
			g.knownLosses[subject{region: h.Region}] = true
		}
	}
}
