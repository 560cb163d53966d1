// Package guard looks for rows that a repair deletes, and that no remaining replica has.
//
// It is an independent check of the planner. It takes the replicas that a repair writes and
// deletes, and finds the spans in which a store loses its rows. It then looks for these rows on the
// keepers: the replicas that serve the span afterwards. The planner's reasons for deleting a
// replica excuse no missing row. row.go has the rules, and docs/planner.md an example.
package guard

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Member is a store with its part of a repair.
type Member struct {
	Store   ask.Store
	Actions []plan.Action
	// Forgets: the repair gives up replicas whose records are lost. Their rows may be at any key
	// outside the live regions.
	Forgets bool
	// ForgetsLogs means that the raft logs of these replicas may be lost, too. They may have had
	// entries that reached no other replica.
	ForgetsLogs bool
}

// Repair is what Check judges.
type Repair struct {
	Stores []Member
	// Plan tells what happens on the other stores; nil for a command without a plan.
	Plan *plan.Plan
	// Problems are those that the command has found itself.
	Problems []problem.JSON
	// SafePoint: GC may have deleted versions up to here. It is mvcc.MaxTS if nobody knows.
	SafePoint mvcc.TS
}

// Idle tells whether the repair writes and deletes no replica, so that Check has nothing to do.
func (r Repair) Idle() bool {
	if r.Plan != nil && len(r.Plan.Regions)+len(leftToTiKV(r.Plan)) > 0 {
		return false
	}
	return !slices.ContainsFunc(r.Stores,
		func(s Member) bool { return len(s.Actions) > 0 || s.Forgets })
}

// guard is the state of one call of Check. newGuard sets all fields.
type guard struct {
	Repair
	// members are the stores that the guard can read, sorted by id. stores finds them by id.
	members    []*member
	memberByID map[uint64]*member
	actions    map[uint64][]plan.Action // of all stores, members or not
	// replicas are all known replicas, before and after the repair, sorted by start key.
	// decideLocks may list them again, with the regions of primary keys.
	replicas []replica
	// raw is the form of the RawKV data of all members together.
	raw plan.RawForm
	// until is the T of a rewind, or else mvcc.MaxTS. The deletion of later versions is intended.
	until mvcc.TS
	// knownLosses has the regions, stores and replicas whose loss the operator has asked for, or
	// must accept as another problem. Their deleted rows are only a warning.
	knownLosses map[subject]bool
	// tombstones are the replicas that the repair deletes.
	tombstones map[subject]bool
}

// member is a store with what the guard has found there.
type member struct {
	Member
	Description
	// returned means that the cluster has gone on without the store, so equal log indexes prove
	// nothing. findKnownLosses sets it.
	returned bool
	// digests is the store's answer to the last fetchDigests, by the index of the range.
	digests map[int][]plan.RowDigest
	// strayDigests is the same for rows outside the store's replicas. findRows sets it.
	strayDigests map[int][]plan.RowDigest
	// tables is the store's schema; nil until fetchSchema has asked for it.
	tables map[int64]plan.TableName
	// partialSchema means that damage may hide some tables. fetchSchema sets it.
	partialSchema bool
	// deleted collects the rows that are lost for certain. The key says whether guard.named covers
	// the loss. Check fills it at its end.
	deleted map[bool]*problemDraft
	// notCompared collects the missing rows that a replica may have which the guard cannot read.
	notCompared problemDraft
}

// Check returns the problems of each store, by store id. It reads only spans in which the repair
// writes or deletes a replica, and compares single rows only where their digests differ.
//
// The unit of work is a comparison: one span, and one store that loses its rows there. For example,
// the repair deletes the replica of [a, m) on store 3, and keeps that on store 1. Check then looks
// on store 1 for each row that store 3 has in [a, m).
func Check(ctx context.Context, r Repair) (map[uint64][]problem.Problem, error) {
	if r.Idle() {
		return nil, nil
	}
	g, err := newGuard(ctx, r)
	if err != nil {
		return nil, err
	}
	// Round 1: fetch digests of the rows that the stores lose. A stretch is the transactional or
	// the RawKV part of a comparison.
	comparisons, stretches, err := g.findRows(ctx)
	if err != nil {
		return nil, err
	}
	// Round 2: compare them with the digests of the keepers.
	if err := g.compareDigests(ctx, stretches); err != nil {
		return nil, err
	}
	// Round 3: where the digests differ, compare single rows.
	if err := g.compareRows(ctx, stretches); err != nil {
		return nil, err
	}
	// Round 4: a lock that the keepers lack is a missing row if its transaction has committed.
	if err := g.decideLocks(ctx, comparisons); err != nil {
		return nil, err
	}
	// Record the missing rows for the store that loses them (c.from). findLosses leaves out the
	// harmless ones, such as old rows that GC may have deleted on the keepers.
	for _, c := range comparisons {
		unsure := g.hasUnreadKeepers(c)
		lost, err := g.findLosses(ctx, c, unsure)
		if err != nil {
			return nil, err
		}
		if len(lost) == 0 {
			continue
		}
		if unsure {
			c.from.notCompared.add(lost, g.unreadStores(c)...)
		} else {
			g.noteDeleted(c.from, lost, c.replicas, c.serving)
		}
	}
	return g.makeProblems(ctx)
}

func newGuard(ctx context.Context, r Repair) (*guard, error) {
	g := &guard{Repair: r, memberByID: map[uint64]*member{}, actions: map[uint64][]plan.Action{},
		until: mvcc.MaxTS, knownLosses: map[subject]bool{}, tombstones: map[subject]bool{}}
	if p := r.Plan; p != nil {
		g.until = cmp.Or(p.ToTS, g.until)
		for _, s := range p.Stores {
			g.actions[s.StoreID] = s.Actions
		}
	}
	for _, s := range r.Stores {
		g.members = append(g.members,
			&member{Member: s, deleted: map[bool]*problemDraft{false: {}, true: {}}})
	}
	if err := g.describe(ctx, nil); err != nil {
		return nil, err
	}
	slices.SortFunc(g.members, func(a, b *member) int { return cmp.Compare(a.StoreID, b.StoreID) })
	for _, s := range g.members {
		g.memberByID[s.StoreID], g.actions[s.StoreID] = s, s.Actions
		g.raw = g.raw.Join(s.Raw)
	}
	// TiKV itself deletes the old replicas of a returned store. Treat them as if the repair did.
	for store, more := range leftToTiKV(r.Plan) {
		g.actions[store] = slices.Concat(g.actions[store], more)
	}
	g.findReplicas()
	g.findKnownLosses()
	return g, nil
}

// describe sets the Description of each member, which lists its replicas. keys are encoded keys
// whose replicas must be in that list; nil asks for no particular ones.
func (g *guard) describe(ctx context.Context, keys []raftstate.Key) error {
	return forEachInParallel(g.members, func(s *member) (err error) {
		s.Description, err = Describe.Of(ctx, s.Store, keys)
		return err
	})
}

// comparisons divides the key space at the borders of all replicas. It yields one comparison for
// each span and each store that may lose rows there. A store can lose rows in three ways:
//   - It serves the span afterwards, but the repair erases rows of its replica: it empties the
//     range, or takes the records of other replicas in a join.
//   - It does not serve the span afterwards, and its rows there are deleted.
//   - It gives up a replica whose region record is lost (Forgets).
//
// comparison.here has all replicas of the span, before and after the repair. That slice is reused,
// so a caller that keeps it must copy it.
func (g *guard) comparisons() iter.Seq[comparison] {
	return func(yield func(comparison) bool) {
		// A store that gives up replicas without records (Forgets) may lose rows in any span.
		forgets := slices.ContainsFunc(g.members, func(s *member) bool { return s.Forgets })
		yielded := map[*replica]bool{} // the serving replicas that have their comparison
		for span, here := range spans(g.replicas) {
			changed := slices.ContainsFunc(here, func(r *replica) bool { return r.action != nil })
			if !changed && !forgets {
				continue
			}
			serving, straysCovered := keepers(here), false
			for _, s := range g.members {
				// A store without a replica in the span can still have stray rows there. findRows
				// asks all such stores with one query, so one comparison stands for them all. Once
				// a store has answered with stray rows, it gets comparisons of its own.
				if !s.Forgets && len(s.strayDigests) == 0 && !slices.ContainsFunc(here,
					func(r *replica) bool { return r.store == s.StoreID }) {
					if straysCovered {
						continue
					}
					straysCovered = true
				}
				// old is the store's replica before the repair, and own the one that serves
				// afterwards. own may cover several spans, but one comparison handles all its
				// erased rows.
				old := replicaOn(here, s.StoreID, beforeRepair)
				own := replicaOn(serving, s.StoreID, afterRepair)
				if own != nil {
					if !own.mayErase() || yielded[own] {
						continue
					}
					yielded[own] = true
				} else {
					recordMayBeLost := s.Forgets && old == nil
					rowsDeleted := changed && losesRows(s.StoreID, here, serving)
					if !recordMayBeLost && !rowsDeleted {
						continue
					}
				}
				if !yield(comparison{span: span, from: s, deleted: old, replicas: here,
					serving: serving,
					erased:  own != nil}) {
					return
				}
			}
		}
	}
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
		if k.waits && !slices.ContainsFunc(c.keepers, c.hasApplied) {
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

// noteDeleted adds rows that the store s loses for certain to its problems. here are all replicas
// of their span, before and after the repair.
func (g *guard) noteDeleted(s *member, rows []loss, here, keepers []*replica) {
	store := s.StoreID
	var regionIDs []uint64
	// A loss is named if the operator has asked for it, or must accept it as another problem. The
	// deleted rows are then only a warning.
	named := g.knownLosses[subject{store: store}]
	if old := replicaOn(here, store, beforeRepair); old != nil {
		regionIDs = []uint64{old.ID}
		// The operator's --tombstone names the loss only if an empty region replaces the replica.
		tombstone := plan.ByHand{Region: old.ID, Store: store, What: "tombstone"}
		byOperator := beginsEmpty(keepers) && g.Plan != nil &&
			slices.Contains(g.Plan.ByHand, tombstone)
		named = named || g.knownLosses[subject{store, old.ID}] || byOperator
	}
	for _, r := range here {
		named = named || g.knownLosses[subject{region: r.ID}] || g.knownLosses[subject{store, r.ID}]
	}
	draft := s.deleted[named]
	draft.add(rows, regionIDs...)
	draft.empty = draft.empty || beginsEmpty(keepers)
}

// subject is a region (store is 0), a store (region is 0), or a replica.
type subject struct{ store, region uint64 }

// findKnownLosses fills guard.named with the losses that the operator knows of, so that nobody has
// to accept a loss twice. It takes them from the problems and from --recreate. It also marks
// returned stores.
//
// An odd replica counts only if the operator has chosen the winner. If a majority has outvoted it,
// nobody has agreed to lose its rows.
func (g *guard) findKnownLosses() {
	for _, p := range g.Problems {
		var at struct {
			Store  uint64 `json:"store_id"`
			Region uint64 `json:"region_id"`
			Winner uint64 `json:"winner_store_id"`
		}
		if err := json.Unmarshal(p.Details, &at); err != nil {
			continue
		}
		// A problem counts if it is an error, or if the operator has chosen a winner.
		if p.Severity != problem.Error && at.Winner == 0 {
			continue
		}
		switch p.Name {
		case new(problem.OddReplica).Name():
			if at.Winner != 0 {
				g.knownLosses[subject{region: at.Region}] = true
			}
		case new(problem.CertainLoss).Name(), new(problem.RecreatedRegion).Name(),
			new(problem.NoMajority).Name():
			g.knownLosses[subject{region: at.Region}] = true
		case new(problem.ReturnedStore).Name():
			g.knownLosses[subject{store: at.Store}] = true
			if s := g.memberByID[at.Store]; s != nil {
				s.returned = true
			}
		case new(problem.LastReplica).Name(), new(problem.RefusedCopy).Name():
			g.knownLosses[subject{at.Store, at.Region}] = true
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
