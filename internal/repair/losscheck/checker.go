// Package losscheck looks for rows that a repair deletes, and that no remaining replica has.
//
// It is an independent check of the planner. It takes the replicas that a repair writes and
// deletes, and finds the spans in which a store loses its rows. It then looks for these rows on the
// keepers: the replicas that serve the span afterwards. The planner's reasons for deleting a
// replica excuse no missing row. row.go has the rules, and docs/internals/planner.md an example.
package losscheck

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Member is a store with its part of a repair.
type Member struct {
	Store   rpc.Client
	Actions []plan.Action
	// Forgets means that the repair gives up replicas whose region records are lost. Their rows may
	// be at any key outside the live regions.
	Forgets bool
	// ForgetsLogs means that the raft logs of these replicas may be lost, too. They may have had
	// entries that reached no other replica.
	ForgetsLogs bool
}

// Repair is what Check judges.
type Repair struct {
	// Stores begin with the changed one, if the command changes only one.
	Stores []Member
	// Plan tells what happens on the other stores; nil for a command without a plan.
	Plan *plan.Plan
	// OthersAsked: Stores has all other stores of a deployment that can be read.
	OthersAsked bool
	// Evicted are the replicas on other stores that the repair takes out of their regions. TiKV
	// deletes them later.
	Evicted []report.RegionStore
	// Problems are those that the command has found itself.
	Problems []problem.Record
	// SafePoint: GC may have deleted versions up to here. It is mvcc.MaxTS if nobody knows.
	SafePoint mvcc.TS
	// Equal are the replicas whose rows an examination has read and found equal, by region id. It
	// must not have assumed a later safe point than SafePoint.
	Equal map[uint64]plan.EqualReplicas
	// Outvoted are the keys at which an examination has decided against the records of a store, by
	// store id. The loss check holds no vote of its own: any other value that differs may be the
	// right one.
	Outvoted map[uint64][]keyrange.Span
	// Quick skips the replicas that stay as learners, and catch up from their leader's log.
	Quick bool
}

// Idle tells whether the repair writes and deletes no replica, so that Check has nothing to do.
func (r Repair) Idle() bool {
	if len(r.Evicted) > 0 || r.Plan != nil && len(r.Plan.Regions)+len(leftToTiKV(r.Plan)) > 0 {
		return false
	}
	return !slices.ContainsFunc(r.Stores,
		func(s Member) bool { return len(s.Actions) > 0 || s.Forgets })
}

// DeletesReplicas tells whether a repair of one store relies on the other stores to have its rows.
func (r Repair) DeletesReplicas() bool {
	isTombstone := func(a plan.Action) bool { return a.Kind == plan.ActionTombstone }
	return len(r.Evicted) > 0 || slices.ContainsFunc(r.Stores,
		func(s Member) bool { return s.Forgets || slices.ContainsFunc(s.Actions, isTombstone) })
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
	g, err := newChecker(ctx, r)
	if err != nil {
		return nil, err
	}
	// Round 1: fetch digests of the rows that the stores lose. A row set is the transactional or
	// the RawKV part of a comparison.
	comparisons, sets, err := g.findRows(ctx)
	if err != nil {
		return nil, err
	}
	// Round 2: compare them with the digests of the keepers.
	if err := g.compareDigests(ctx, sets); err != nil {
		return nil, err
	}
	// Round 3: where the digests differ, compare single rows.
	if err := g.compareRows(ctx, sets); err != nil {
		return nil, err
	}
	// Round 4: a lock that the keepers lack is a missing row if its transaction has committed.
	if err := g.decideLocks(ctx, comparisons); err != nil {
		return nil, err
	}
	for _, c := range comparisons {
		if err := g.recordLosses(ctx, c); err != nil {
			return nil, err
		}
	}
	return g.makeProblems(ctx)
}

// checker is the state of one call of Check. newChecker sets all fields but the last two.
type checker struct {
	Repair
	// members are the stores that the loss check can read, sorted by id. memberByID finds them by
	// id.
	members    []*member
	memberByID map[uint64]*member
	actions    map[uint64][]plan.Action // of all stores, members or not
	// replicas are all known replicas, before and after the repair, sorted by start key.
	// decideLocks may list them again, with the regions of primary keys.
	replicas []replica
	// raw is the form of the RawKV data of all members together.
	raw report.RawForm
	// until is the T of a rewind, or else mvcc.MaxTS. The deletion of later versions is intended.
	until mvcc.TS
	// knownLosses has the regions, stores and replicas whose loss is no news to the operator. Their
	// deleted rows are only a warning.
	knownLosses map[subject]bool
	// outvoted are the replicas that contradict the majority of their region.
	outvoted map[subject]bool
	// tombstones are the replicas that the repair deletes.
	tombstones map[subject]bool

	// schema is nil until fetchSchema has asked the stores. names then has the names of the tables,
	// as the loss statement has them.
	schema *joinedSchema
	names  report.Input
}

// subject is a region (store is 0), a store (region is 0), or a replica.
type subject struct{ store, region uint64 }

// member is a store with what the loss check has found there.
type member struct {
	Member
	Description
	// returned means that the cluster has gone on without the store, so equal log indexes prove
	// nothing. findKnownLosses sets it.
	returned bool
	// digests is the store's answer to the last fetchDigests, by the index of the range.
	digests map[int][]report.RowDigest
	// strayDigests is the same for rows outside the store's replicas. findRows sets it.
	strayDigests map[int][]report.RowDigest

	// recordLosses puts the missing rows of the store into one of three drafts.
	newLoss     problemDraft // lost for certain
	knownLoss   problemDraft // lost for certain, and the operator knows
	notCompared problemDraft // perhaps still on a store that the loss check cannot read
}

func newChecker(ctx context.Context, r Repair) (*checker, error) {
	g := &checker{Repair: r, memberByID: map[uint64]*member{}, actions: map[uint64][]plan.Action{},
		until: mvcc.MaxTS, knownLosses: map[subject]bool{}, outvoted: map[subject]bool{},
		tombstones: map[subject]bool{}}
	if p := r.Plan; p != nil {
		g.until = cmp.Or(p.ToTS, g.until)
		for _, s := range p.Stores {
			g.actions[s.StoreID] = s.Actions
		}
	}
	for _, s := range r.Stores {
		g.members = append(g.members, &member{Member: s})
	}
	if err := g.describe(ctx, nil); err != nil {
		return nil, err
	}
	first := g.members[0]
	slices.SortFunc(g.members, func(a, b *member) int { return cmp.Compare(a.StoreID, b.StoreID) })
	for _, s := range g.members {
		g.memberByID[s.StoreID], g.actions[s.StoreID] = s, s.Actions
		g.raw = g.raw.Join(s.Raw)
	}
	// TiKV itself deletes the old replicas of a returned store. Treat them as if the repair did.
	for store, more := range leftToTiKV(r.Plan) {
		g.actions[store] = slices.Concat(g.actions[store], more)
	}
	if g.isForOneStore() {
		g.addEvictions()
		g.forgetRemovedReplicas(first)
		g.includeUndecidedEntries(first)
	}
	g.findReplicas()
	g.findKnownLosses()
	return g, nil
}

// describe sets the Description of each member, which lists its replicas. keys are encoded keys
// whose replicas must be in that list; nil asks for no particular ones.
func (g *checker) describe(ctx context.Context, keys []raftstate.Key) error {
	return forEachInParallel(g.members, func(s *member) (err error) {
		s.Description, err = Describe.Of(ctx, s.Store, keys)
		return err
	})
}
