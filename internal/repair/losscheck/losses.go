package losscheck

import (
	"context"
	"encoding/json"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
)

// When all rows are compared, this file chooses the problem under which a missing row is reported.
// The row is "not compared" if a store that the loss check cannot read may still have it. Otherwise
// it is lost for certain, which is only a warning if the operator already knows of the loss.
//
// A comparison c covers one span of the store c.from, which loses rows there. It names:
//   - replicas: all replicas of the span, before and after the repair.
//   - serving: those that serve it afterwards. If they "begin empty", they are a new, empty region.
//   - keepers: the serving replicas on which the loss check has looked for the rows.
//   - deleted: the replica that had the rows; nil if they belong to no known replica.

// recordLosses adds the missing rows of c to a problem of the store that loses them. It leaves out
// the harmless ones, such as old rows that GC may have deleted on the keepers.
func (g *checker) recordLosses(ctx context.Context, c *comparison) error {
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

// hasUnreadKeepers tells whether replicas that the loss check cannot read may keep the rows of a
// comparison. Missing rows are then reported as not compared, instead of as deleted.
func (g *checker) hasUnreadKeepers(c *comparison) bool {
	regionRecordMayBeLost := c.from.Forgets && c.deleted == nil
	if regionRecordMayBeLost && len(c.serving) == 0 {
		return true // nothing tells where the peers of that region are
	}
	// A new, empty region replaces the rows on all stores.
	return !beginsEmpty(c.serving) && len(g.unreadStores(c)) > 0
}

// unreadStores returns the stores that may keep the rows of a span, unseen by the loss check.
func (g *checker) unreadStores(c *comparison) []uint64 {
	stores := append(c.waitingStores(), g.onlyUnreadable(g.possibleHolders(c))...)
	for _, r := range c.serving {
		if r.isStuck() {
			stores = append(stores, r.store)
		}
	}
	if len(stores) > 0 || len(c.serving) > 0 {
		return stores
	}
	// No known replica serves the span. A region that the plan does not list may do so, on any
	// store.
	allStores := slices.Collect(maps.Keys(g.actions))
	return g.onlyUnreadable(allStores)
}

// waitingStores returns the stores of the keepers that may still get the rows by a snapshot or an
// ingest. But if some keeper is up to date, that one shows all rows that can still come.
func (c *comparison) waitingStores() (stores []uint64) {
	for _, k := range c.keepers {
		if k.waits && !slices.ContainsFunc(c.keepers, c.isUpToDate) {
			stores = append(stores, k.store)
		}
	}
	return stores
}

// possibleHolders returns the stores that may have a replica of the span after the repair.
func (g *checker) possibleHolders(c *comparison) (stores []uint64) {
	for _, r := range c.serving {
		stores = append(stores, r.store)
	}
	// A region that the repair writes replaces all other replicas. So either all serving replicas
	// are written, or none.
	if len(c.serving) > 0 && c.serving[0].isWritten() {
		return stores
	}
	for _, r := range c.serving {
		stores = g.appendRemainingPeers(stores, r)
	}
	if c.deleted != nil {
		stores = g.appendRemainingPeers(stores, c.deleted)
	}
	return stores
}

// appendRemainingPeers appends the stores of those peers of r that the repair does not delete.
func (g *checker) appendRemainingPeers(stores []uint64, r *replica) []uint64 {
	for _, p := range r.Peers {
		if !g.tombstones[subject{p.StoreID, r.ID}] {
			stores = append(stores, p.StoreID)
		}
	}
	return stores
}

// onlyUnreadable returns those stores that still exist, and that the loss check cannot read.
func (g *checker) onlyUnreadable(stores []uint64) (unreadable []uint64) {
	for _, store := range stores {
		if g.memberByID[store] == nil && !g.isStoreLost(store) {
			unreadable = append(unreadable, store)
		}
	}
	return unreadable
}

// isStoreLost tells whether a plan for the entire cluster lacks a store. Without a plan, or with a
// plan for one store (Alone), all stores are taken to exist.
func (g *checker) isStoreLost(store uint64) bool {
	return !g.isForOneStore() && g.Plan.Store(store) == nil
}

// isKnownLoss tells whether the operator has asked for the loss of the rows of c, or must already
// accept another problem that states this loss.
func (g *checker) isKnownLoss(c *comparison) bool {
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
func (g *checker) isEmptiedByOperator(c *comparison) bool {
	if c.deleted == nil || !beginsEmpty(c.serving) || g.Plan == nil {
		return false
	}
	tombstone := plan.ByHand{Region: c.deleted.ID, Store: c.from.StoreID, What: "tombstone"}
	return slices.Contains(g.Plan.ByHand, tombstone)
}

// findKnownLosses fills g.knownLosses with the losses that the operator knows of, so that nobody
// has to accept a loss twice. It takes them from the problems and from --recreate. It also marks
// returned stores and outvoted replicas.
//
// An odd replica counts only if the operator has chosen the winner. If a majority has outvoted it,
// nobody has agreed to lose its rows.
func (g *checker) findKnownLosses() {
	for _, p := range g.Problems {
		var details struct {
			Store  uint64   `json:"store_id"`
			Region uint64   `json:"region_id"`
			Winner uint64   `json:"winner_store_id"`
			Odd    []uint64 `json:"odd_store_ids"`
		}
		if err := json.Unmarshal(p.Details, &details); err != nil {
			continue
		}
		for _, store := range details.Odd {
			g.outvoted[subject{store, details.Region}] = details.Winner == 0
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
