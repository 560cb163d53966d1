// Package compare finds the replicas of a region that differ, as TiKV's consistency check does, and
// the rows in which they differ. It changes nothing.
//
// Stopped replicas are often at different applied indexes, so a comparison has three stages:
//  1. Put the replicas of each region into a group.
//  2. Align each group: lagging replicas apply log entries in memory, up to a common index. A
//     replica that cannot get there is "apart", and is compared only in part.
//  3. Compare checksums, and narrow a mismatch down to keys. The replicas vote on each such key,
//     and those that contradict the raft logs, or else the majority, are "odd".
package compare

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Examine. They choose the regions, and say which differences GC can explain.
type Options struct {
	Regions []uint64       // only these; none: all
	Spans   []cluster.Span // only the regions with such keys, sorted and disjoint; nil: all
	// Deleted are replicas that a repair deletes. They are not compared, and have no vote.
	Deleted map[report.RegionStore]bool
	// Unread selects the regions of which only the region records are compared, and no rows; nil:
	// none.
	Unread func(region uint64) bool
	// RecentFirst compares the versions up to SafePoint only in regions in which the later ones or
	// the locks differ, or which have a damaged or lagging replica.
	RecentFirst bool
	// SafePoint is the GC safe point; MaxTS if it is unknown. Stale is true if SafePoint may be out
	// of date, so that GC may have gone further. Then only the newest version of each row must be
	// on all replicas.
	SafePoint mvcc.TS
	Stale     bool
	// Clock is the last timestamp of the PD that has stated SafePoint; 0: none has. If a store has
	// a later commit, that directory of PD is old, and SafePoint is stale.
	Clock mvcc.TS
	// At is the time of a reader or of a rewind; 0 means now. Later versions do not count. If GC
	// may have passed At, it may have deleted a version of that time on some replicas. These are
	// reported as lacking the version, but not as wrong.
	At mvcc.TS
	// OnlyPeers leaves out the rows that a store has before a split, if the new region has no peer
	// there. They can no longer reach a client, although they may show what is right.
	OnlyPeers bool
	// NoStrayPairs leaves out raw pairs beside transactional data.
	NoStrayPairs bool
	// Logs lets different committed log entries count as a difference, even if no row shows one.
	// A repair does not need that, because its planner compares the logs itself.
	Logs bool
	// Unapplied also compares the rows that unapplied entries write, in regions that are equal.
	Unapplied bool
	// SkipDamaged compares a replica with known damage by its sum. It reads its keys only if they
	// can decide between other replicas.
	SkipDamaged bool
	Rows        int // how many keys are listed for each region
	Threads     int
	Now         time.Time // raw pairs that have expired by then count as deleted
	// Schema reads TiDB's schema at a time; nil if no store has it. It must avoid the listed wrong
	// replicas. The comparison calls it only if it has to compare single keys.
	Schema func(ctx context.Context, at mvcc.TS, wrong []report.RegionStore) (Schema, error)
	// SchemaBefore is for the comparison after a repair; it may be nil. It is Result.Schema of the
	// comparison before the repair. Tables that were dropped then still count as dropped. The
	// repair may have lost the record of a DROP, although a store has deleted the rows already.
	SchemaBefore Schema
}

// Rule returns the rule of the sums that the comparison asks for.
func (o Options) Rule() scan.SumRule {
	return scan.SumRule{SafePoint: min(o.SafePoint, o.until()), Now: uint64(o.Now.Unix())}
}

// until returns the newest timestamp that counts.
func (o Options) until() mvcc.TS { return cmp.Or(o.At, mvcc.MaxTS) }

// Outcome of a region.
type Outcome string

// The outcomes.
const (
	Equal   Outcome = "equal"
	Differs Outcome = "differs"
	// Unclear: some replicas could not be compared at the same index, and no difference was found.
	Unclear Outcome = "unclear"
)

// Result has the comparison of all regions.
type Result struct {
	Stores  []Compared `json:"stores"`
	Regions []Region   `json:"regions"`
	// Single counts the regions of which only one of the stores has a replica.
	Single int `json:"regions_on_one_store"`
	// NoSchema: keys differ, and no store has the schema. So rows of dropped tables count, too.
	NoSchema bool `json:"no_schema,omitempty"`
	// Schema is the one by which keys of dropped tables were left out; nil if none were.
	Schema Schema `json:"-"`
	// LostIngests are log entries that ingest a file which a lagging replica lacks. TiKV will panic
	// at them.
	LostIngests []*problem.IngestFile `json:"-"`
	// Forks are the replicas that may get a wrong entry from their leader.
	Forks []plan.Fork `json:"-"`
	// OldPD is set if a store has a commit after Options.Clock.
	OldPD *problem.PDBehindStore `json:"-"`
}

// Compared is one of the compared stores.
type Compared struct {
	StoreID uint64 `json:"store_id"`
	Dir     string `json:"dir"`
}

// Region is the result for one region.
type Region struct {
	RegionID uint64   `json:"region_id"`
	Verdict  Outcome  `json:"verdict"`
	Index    uint64   `json:"index"`     // the log index at which the replicas were compared
	StoreIDs []uint64 `json:"store_ids"` // the replicas at this index
	// Apart are the replicas that cannot be brought to this index.
	Apart []Apart `json:"not_at_index,omitempty"`
	// Unsplit maps a store to the region whose replica has these rows there, until it splits.
	Unsplit map[uint64]uint64 `json:"unsplit_region_ids,omitempty"`
	// Record says how the region records differ; "": they are equal.
	Record string `json:"region_record,omitempty"`
	Keys   int64  `json:"keys_that_differ"`
	// Odd are the stores that contradict the majority, with the number of keys. That number is 0 if
	// only the region record differs. Undecided counts the keys without a majority.
	Odd       []Odd `json:"against_majority,omitempty"`
	Undecided int64 `json:"keys_without_majority,omitempty"`
	// ByLog counts the keys that the raft logs have decided, against the majority or without one.
	// Odd then has the stores that contradict the logs.
	ByLog int64 `json:"keys_decided_by_log,omitempty"`
	// UnconfirmedKeys counts the keys whose winning value may be wrong, because the raft logs do
	// not confirm it. Unconfirmed covers them, as possible losses.
	UnconfirmedKeys int64            `json:"keys_unconfirmed,omitempty"`
	Unconfirmed     []plan.LossRange `json:"-"`
	// NoMajority: intact replicas differ, and none is right by the majority.
	NoMajority bool `json:"no_majority,omitempty"`
	// Rivals: the replicas differ, and do not have the same raft log.
	Rivals bool `json:"different_logs,omitempty"`
	// Unfounded is the store of a replica whose applied index is beyond all raft logs, although it
	// has no record that the others lack; 0: there is none.
	Unfounded uint64 `json:"unfounded_store_id,omitempty"`
	// Unread: only the region records were compared.
	Unread bool `json:"rows_not_read,omitempty"`
	// OnlyRecent: Options.RecentFirst has left out the old versions.
	OnlyRecent bool `json:"-"`
	// Dropped counts keys of dropped tables. Each store deletes them by itself.
	Dropped int64 `json:"keys_of_dropped_tables,omitempty"`
	Rows    []Row `json:"rows,omitempty"` // the first keys that differ
	// span has the keys of the region.
	span keyrange.Span
	// Disputed covers all keys that differ.
	Disputed []keyrange.Span `json:"-"`
	// SameSums are the replicas whose checksums show that they have the same rows.
	SameSums plan.EqualReplicas `json:"-"`
}

// Apart is a replica at an earlier log index. Only the rows that it has were compared: the others
// may have more.
type Apart struct {
	StoreID uint64 `json:"store_id"`
	Index   uint64 `json:"index"`
	Reason  string `json:"reason"`
	// NoData: it was not compared at all.
	NoData bool `json:"not_compared,omitempty"`
	// Replaced: TiKV deletes it when it starts, or sends it a snapshot.
	Replaced bool `json:"replaced_by_tikv,omitempty"`
}

// Odd is a store that contradicts the majority.
type Odd struct {
	StoreID uint64 `json:"store_id"`
	Keys    int64  `json:"keys"`
	Record  bool   `json:"region_record,omitempty"`
	// Damaged is true if known damage or GC explains every difference of this replica.
	Damaged bool `json:"damaged,omitempty"`
	// Wrong is true if the replica has a record that the majority contradicts. A replica that only
	// lacks records is not Wrong, because others can give them to it. Lacks covers the rows with
	// missing records, except those in known damage.
	Wrong bool            `json:"-"`
	Lacks []keyrange.Span `json:"-"`
	// Alone counts the keys at which this replica has a version that no winner of the vote has. To
	// follow the majority means to give these versions up.
	Alone int64 `json:"-"`
}

// comparison is one call of compareCluster. After compareAll, out.Regions[i] is the result of the
// group all[i].
type comparison struct {
	options Options
	cluster *cluster.Cluster
	out     *Result
	// damaged has, for each store, the rows that may have records in damaged blocks. Each answer
	// with sums or digests replaces it.
	damaged map[*cluster.Member][]cluster.Span
	// unfoundedResults has the first result of each region in which a replica's applied index is
	// beyond all raft logs. compareAll sets it, and compares again without that replica.
	unfoundedResults map[uint64]Region
	// appliedOnDisk has the applied indexes from before the comparison has applied any entry.
	appliedOnDisk map[report.RegionStore]uint64
	// forks has the results of keepForks, by the replica that has yet to receive the entry.
	forks map[report.RegionStore]*cluster.Fork
	// schema tells which tables are dropped. readSchema sets it when keys may differ; it stays nil
	// if no store has the schema of TiDB.
	schema Schema
	// wrongSchemas are the replicas of the schema that have lost a vote. disputedSchema means that
	// a vote on the schema has no majority. checkSchema sets both after the votes.
	wrongSchemas   []report.RegionStore
	disputedSchema bool
}

// gcHorizon returns the time up to which GC may have deleted versions.
func (c *comparison) gcHorizon() mvcc.TS {
	if c.options.Stale {
		return mvcc.MaxTS
	}
	return c.options.SafePoint
}

// isReadBelowGC tells whether GC may have deleted versions that a reader at Options.At finds.
func (c *comparison) isReadBelowGC() bool {
	return c.options.At != 0 && c.gcHorizon() > c.options.At
}

// compareCluster compares all regions of which several stores have a replica. The cluster must have
// been opened with cluster.Options.Applied, and each store needs Attach. Replicas that lag get the
// missing log entries in memory, so the cluster must not be used for anything else afterwards.
func compareCluster(ctx context.Context, stores *cluster.Cluster, o Options) (*Result, error) {
	out := &Result{Regions: []Region{}}
	c := &comparison{options: o, cluster: stores, out: out,
		damaged:          map[*cluster.Member][]cluster.Span{},
		appliedOnDisk:    map[report.RegionStore]uint64{},
		forks:            map[report.RegionStore]*cluster.Fork{},
		unfoundedResults: map[uint64]Region{}}
	for _, m := range stores.Members {
		out.Stores = append(out.Stores, Compared{m.StoreID, m.Dir()})
		for _, r := range m.Replicas {
			c.appliedOnDisk[report.RegionStore{Region: r.Region.ID, Store: m.StoreID}] = r.Index
		}
		if o.Clock != 0 && m.Newest >= o.Clock && m.Newest != mvcc.MaxTS {
			c.options.Stale = true
			out.OldPD = &problem.PDBehindStore{Store: m.StoreID, Newest: m.Newest,
				TSOFloor: o.Clock, Ignored: true}
		}
	}
	// Compare all regions once. Then look again where the first result can mislead: unapplied
	// entries may remove a difference, a raft log may prove a minority right, or a wrong replica of
	// the schema may have made a table look dropped.
	all, err := c.compareAll(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.compareAtLogEnd(ctx, all); err != nil {
		return nil, err
	}
	confirmed := map[*group]bool{} // their votes can end differently now
	for _, g := range all {
		if confirmed[g], err = c.confirmFromLogs(ctx, g); err != nil {
			return nil, err
		}
	}
	if err := c.compareAgain(ctx, all, confirmed); err != nil {
		return nil, err
	}
	if err := c.checkSchema(ctx, all); err != nil {
		return nil, err
	}
	c.listForks(all)
	c.restoreUnfounded()
	if err := c.findLostIngests(ctx, all); err != nil {
		return nil, err
	}
	if o.Logs {
		return out, c.markDifferentCommits(ctx, all)
	}
	return out, nil
}

// findLostIngests lets the replicas take the entries that they have yet to receive, up to the end
// of the log that would win an election. It notes those that have lost a file of such an entry.
func (c *comparison) findLostIngests(ctx context.Context, all []*group) error {
	var unfinished []*group
	for i, g := range all {
		_, end := logEnd(g)
		// A replica has entries to receive if it is not apart, and has not yet reached end.
		receives := func(p *replica) bool { return p.whyApart == "" && max(p.Index, p.Last) < end }
		if r := &c.out.Regions[i]; !r.Rivals && !r.Unread &&
			slices.ContainsFunc(g.replicas, receives) {
			unfinished = append(unfinished, g)
		}
	}
	if _, err := align(ctx, c.cluster, unfinished, logEnd); err != nil {
		return err
	}
	for _, g := range all {
		for _, p := range g.replicas {
			if p.ingest != nil && !p.replaced {
				c.out.LostIngests = append(c.out.LostIngests, p.ingest)
			}
		}
	}
	return nil
}

// compareAll compares all regions at their highest applied index.
//
// That index can be false, or unfounded: one replica claims it, but no raft log reaches it, and the
// replica has no newer record. The others cannot catch up with such an index, so they are compared
// only in part. compareAll then saves the result in c.unfoundedResults, and compares again without
// that replica.
func (c *comparison) compareAll(ctx context.Context) (all []*group, err error) {
	for again := true; again; {
		if all, err = c.alignGroups(ctx); err != nil {
			return nil, err
		}
		if c.out.Regions, err = c.compare(ctx, all); err != nil {
			return nil, err
		}
		again = false
		for _, r := range c.out.Regions {
			if _, known := c.unfoundedResults[r.RegionID]; r.Unfounded != 0 && !known {
				c.unfoundedResults[r.RegionID], again = r, true
			}
		}
	}
	return all, nil
}

// restoreUnfounded keeps a difference from getting lost. compareAll compares a region twice if a
// replica has an unfounded index: with that replica, and without it. If only the first comparison
// has found a difference, its result counts.
func (c *comparison) restoreUnfounded() {
	for i, r := range c.out.Regions {
		if first := c.unfoundedResults[r.RegionID]; first.Verdict == Differs &&
			r.Verdict != Differs {
			c.out.Regions[i] = first
		}
	}
}

// compareAtLogEnd compares the regions that differ once more, after all entries of their logs.
// After a crash, the rows of a replica can be ahead of its apply state. TiKV then applies the same
// entries again. So a difference counts only if it outlasts the log.
func (c *comparison) compareAtLogEnd(ctx context.Context, all []*group) error {
	again := map[*group]bool{}
	var unfinished []*group
	for i, g := range all {
		r := &c.out.Regions[i]
		isWanted := r.Verdict == Differs || c.options.Unapplied
		if _, end := logEnd(g); isWanted && !r.Rivals && !r.Unread && end > g.index {
			again[g], unfinished = true, append(unfinished, g)
		}
	}
	mayHaveSplit, err := align(ctx, c.cluster, unfinished, logEnd)
	if err != nil {
		return err
	}
	if mayHaveSplit {
		parents, err := c.compareChildren(ctx, all)
		if err != nil {
			return err
		}
		// An entry has split the region in memory, and the replicas of the new region differ. Keep
		// the first result then. It covers the keys of both regions, and names replicas that exist
		// on disk.
		// That leaves confirmFromLogs nothing to look up for this region.
		for _, g := range unfinished {
			if parents[g.id] {
				again[g], g.doubted, g.contested = false, nil, nil
			}
		}
	}
	return c.compareAgain(ctx, all, again)
}

// compareChildren compares the regions that splits have created since all were grouped. It returns
// the regions that have split off one whose replicas differ.
func (c *comparison) compareChildren(ctx context.Context, all []*group) (map[uint64]bool, error) {
	known := map[uint64]bool{}
	for _, g := range all {
		known[g.id] = true
	}
	children := c.groups(
		func(r *cluster.Replica) bool { return r.Parent != 0 && !known[r.Region.ID] })
	children = slices.DeleteFunc(children, (*group).isSingle)
	for _, g := range children {
		g.readsRows = true // they have a part of the rows that were read in their parents
	}
	if _, err := align(ctx, c.cluster, children, highestApplied); err != nil {
		return nil, err
	}
	results, err := c.compare(ctx, children)
	if err != nil {
		return nil, err
	}
	parents := map[uint64]bool{}
	for _, r := range results {
		for _, parent := range r.Unsplit {
			parents[parent] = parents[parent] || r.Verdict == Differs
		}
	}
	return parents, nil
}

// compareAgain compares the regions that are true in some once more, and replaces their results. A
// region keeps its old result if the new one says that its replicas have different logs (Rivals).
func (c *comparison) compareAgain(ctx context.Context, all []*group, some map[*group]bool) error {
	var groups []*group
	var places []int
	for i, g := range all {
		if some[g] {
			groups, places = append(groups, g), append(places, i)
		}
	}
	later, err := c.compare(ctx, groups)
	if err != nil {
		return err
	}
	for i, r := range later {
		if !r.Rivals {
			c.out.Regions[places[i]] = r
		}
	}
	return nil
}

// isUnread tells whether only the region records of a group are compared, and not its rows.
func (c *comparison) isUnread(g *group) bool {
	return !g.readsRows && c.options.Unread != nil && c.options.Unread(g.id)
}

// alignGroups returns the regions to compare, with their replicas at the highest applied index.
func (c *comparison) alignGroups(ctx context.Context) (all []*group, err error) {
	wanted := func(r *cluster.Replica) bool {
		if len(c.options.Regions) > 0 && !slices.Contains(c.options.Regions, r.Region.ID) {
			return false
		}
		return c.options.Spans == nil || cluster.Overlap(c.options.Spans, r.Span())
	}
	// If align applies a split or a merge, the replicas must be grouped again.
	for outdated := true; outdated; {
		all = c.groups(wanted)
		toRead := slices.DeleteFunc(slices.Clone(all), c.isUnread)
		if outdated, err = align(ctx, c.cluster, toRead, highestApplied); err != nil {
			return nil, err
		}
		c.keepForks(toRead)
	}
	// A replica that is stuck before a split also has rows of the new regions. Compare it with
	// them.
	addParents(all, c.options.OnlyPeers)
	regions := len(all)
	all = slices.DeleteFunc(all, (*group).isSingle)
	c.out.Single = regions - len(all)
	return all, nil
}

// compare returns one result for each group, without aligning the replicas. A regionDiff collects
// the votes of one region. narrow adds the keys that differ to it, and end writes the verdict to
// out.
func (c *comparison) compare(ctx context.Context, all []*group) ([]Region, error) {
	out := make([]Region, len(all))
	var diffs, withRows []*regionDiff
	for i, g := range all {
		if c.isUnread(g) {
			g.markLagging()
		}
		t := c.newRegionDiff(g, &out[i])
		if len(t.all()) < 2 {
			continue
		}
		t.compareRegionRecords()
		diffs = append(diffs, t)
		out[i].Unread = c.isUnread(g)
		if !out[i].Unread {
			withRows = append(withRows, t)
		}
	}
	if err := c.narrow(ctx, withRows); err != nil {
		return nil, err
	}
	for _, t := range diffs {
		t.end()
	}
	return out, c.listRows(ctx, withRows)
}
