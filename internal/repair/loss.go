package repair

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RewindEffect counts what the readers of a cluster lose and keep by a rewind.
type RewindEffect struct {
	// Counts counts a row once for each replica. Logical counts it only once, and so has the
	// numbers that a client sees.
	Counts
	Logical Counts  `json:"logical"`
	Newest  mvcc.TS `json:"newest_commit_ts"`
	// Inexact: the deleted versions are an estimate. Commits counts their transactions; nil if they
	// were not listed.
	Inexact bool        `json:"estimated,omitempty"`
	Commits *txn.Sample `json:"-"`
	// PartialAt is the oldest commit_ts of a partial transaction among the locks that the rewind
	// commits.
	PartialAt mvcc.TS `json:"torn_at,omitempty"`

	Problems []problem.Problem `json:"-"`
	Listed   []problem.Record  `json:"problems"`
}

// DeletedCommits sums up the loss in the form of a plan. All screens state this value.
func (l *RewindEffect) DeletedCommits() *report.DeletedCommits {
	p := &report.DeletedCommits{Newest: l.Newest, Estimated: l.Inexact}
	p.Rows, p.RawEntries, p.RowsEstimated = l.Logical.Rows, l.Logical.RawEntries, l.Inexact
	if l.Commits != nil {
		p.Commits, p.Estimated = l.Commits.Count(), l.Inexact || l.Commits.Level > 0
		p.Commits = max(p.Commits, min(l.Logical.Rows, 1)) // a sample can be empty
	}
	for _, t := range l.Logical.Tables {
		p.Rows -= t.IndexEntries
		p.IndexEntries += t.IndexEntries
		if t.Owner == loss.User {
			p.UserRows += t.TableRows()
		}
	}
	return p
}

// Counts are the numbers of a RewindEffect.
type Counts struct {
	Versions   int64 `json:"versions_removed"`
	Rows       int64 `json:"rows_changed"`
	RawEntries int64 `json:"raw_entries_removed"`
	RowsNow    int64 `json:"rows_now"`
	RowsAtT    int64 `json:"rows_at_t"`
	// IndexNow and IndexAtT are the index entries among these two. With Estimated, there are more.
	IndexNow int64 `json:"index_entries_now,omitempty"`
	IndexAtT int64 `json:"index_entries_at_t,omitempty"`
	// Estimated: RowsNow and RowsAtT count the rows in old SSTs by the properties of the SSTs.
	// With --quick, their difference comes from a sample.
	Estimated      bool  `json:"rows_estimated,omitempty"`
	LocksCommitted int64 `json:"locks_committed"`
	LocksRemoved   int64 `json:"locks_removed"`

	Tables    []*rewrite.TableTally `json:"tables"`
	Histogram []rewrite.Bucket      `json:"histogram"`
	// Times is Histogram in its finest form.
	Times rewrite.Histogram `json:"-"`
}

// histogramBars is the most bars of Counts.Histogram.
const histogramBars = 12

// countsOf returns the numbers of a tally. It takes the names of tables from the last of some
// sources that knows them.
func countsOf(t *rewrite.Tally, sources ...*report.Input) Counts {
	c := Counts{Versions: t.VersionsRemoved, Rows: t.RowsChanged, RawEntries: t.RawRemoved,
		RowsNow: t.RowsNow, RowsAtT: t.RowsLeft(), Estimated: t.Estimated,
		LocksCommitted: t.LocksCommitted, LocksRemoved: t.LocksRemoved, Tables: t.ListTables(),
		Histogram: t.Histogram.Buckets(histogramBars), Times: t.Histogram,
		IndexNow: t.IndexNow, IndexAtT: t.IndexAtT}
	hasTiDB := false
	for _, table := range c.Tables {
		table.Owner = loss.KeyRange
		if table.ID != 0 {
			table.Owner = loss.OwnerOf(nil, table.ID)
		}
		for _, in := range sources {
			if _, ok := in.Tables[table.ID]; ok {
				n := loss.NameOf(in.Tables, table.ID)
				table.Name, table.Owner, table.PartitionOf = n.Name, n.Owner, n.PartitionOf
				hasTiDB = true
			}
		}
	}
	// Other clients of TiKV have keys that begin with "m", too. Only TiDB's tables have names.
	for _, table := range c.Tables {
		if hasTiDB && table.ID == 0 && table.Name == mvcc.KeyMeta {
			table.Owner = loss.Schema
		}
	}
	return c
}

// isServed tells whether clients may read the rows of a store's replica after the plan. That is so
// in three cases.
//
// First, the plan keeps the region on this store. Second, the plan makes any region on this store
// from an old replica (DecisionStale) or from an unapplied split (DecisionSplitOff). Such a region
// may take over these rows under another id. Third, the plan does not list the region, and so
// leaves it alone.
func isServed(p *plan.Plan, region, store uint64) bool {
	listed := false
	for i := range p.Regions {
		r := &p.Regions[i]
		if r.ID == region {
			listed = true
		}
		mayHaveRows := r.ID == region || r.Decision == plan.DecisionStale ||
			r.Decision == plan.DecisionSplitOff
		if mayHaveRows && slices.Contains(r.KeptStores, store) {
			return true
		}
	}
	return !listed
}

// unreadableReplicas returns the replicas that a new plan should delete, because the previews of
// the rewind could not read some of their rows.
//
// Of each region, the replica with the fewest unreadable rows stays. Other replicas stay only if
// they have none: replicas with unreadable rows would differ from each other. For example, with 0,
// 0 and 5 unreadable rows, the third replica is returned. With 2, 2 and 5, the last two are.
func unreadableReplicas(p *plan.Plan, in *report.Input,
	members []*Participant) (out []report.RegionStore) {
	// kept has, for each region with unreadable rows, all stores on which the plan keeps it.
	kept := map[uint64][]uint64{}
	rows := map[report.RegionStore]int64{}
	for _, m := range rewoundMembers(members) {
		for region, lost := range m.Preview.Unreadable {
			kept[region] = storesKeeping(p, in, region)
			rows[report.RegionStore{Region: region, Store: m.Result.StoreID}] = lost.Rows
		}
	}
	for _, region := range slices.Sorted(maps.Keys(kept)) {
		stores := kept[region]
		if len(stores) < 2 {
			continue
		}
		lost := func(store uint64) int64 {
			return rows[report.RegionStore{Region: region, Store: store}]
		}
		best := slices.MinFunc(stores,
			func(a, b uint64) int { return cmp.Compare(lost(a), lost(b)) })
		for _, s := range stores {
			if s != best && lost(s)+lost(best) > 0 {
				out = append(out, report.RegionStore{Region: region, Store: s})
			}
		}
	}
	return out
}

// storesKeeping returns the stores on which the plan keeps a region. If the plan does not list the
// region, these are the stores that have reported it.
func storesKeeping(p *plan.Plan, in *report.Input, region uint64) (stores []uint64) {
	for _, r := range p.Regions {
		if r.ID == region {
			return r.KeptStores
		}
	}
	if in == nil { // an interrupted plan is not made again
		return nil
	}
	for _, peer := range in.PeersOf()(region) {
		stores = append(stores, peer.StoreID)
	}
	return stores
}

// rewoundMembers returns the members that a rewind changes.
func rewoundMembers(members []*Participant) []*Participant {
	return slices.DeleteFunc(slices.Clone(members),
		func(m *Participant) bool { return !m.Changes || m.Preview == nil })
}

// sumPreviews adds up the numbers that the stores have counted, each by itself.
func sumPreviews(members []*Participant,
	of func(*agent.Preview) deletedrows.Count) deletedrows.Count {
	sum := deletedrows.Count{Txns: new(txn.Sample)}
	for _, m := range rewoundMembers(members) {
		c := of(m.Preview)
		sum.All.Add(&c.All)
		sum.Once.Add(&c.Once)
		sum.DropsEntries = sum.DropsEntries || c.DropsEntries
		if c.Txns == nil {
			sum.Txns = nil
		} else if sum.Txns != nil {
			sum.Txns.Join(c.Txns)
		}
	}
	return sum
}

// describeLoss returns what readers lose by the rewind of a plan, with the problems of that loss.
func describeLoss(p *plan.Plan, reports *report.Input, members []*Participant,
	c *deletedrows.Count) *RewindEffect {
	all, once := c.All, c.Once
	l := &RewindEffect{Newest: all.Newest, Inexact: !c.Exact, Commits: c.Txns}
	for _, m := range rewoundMembers(members) {
		s := m.Preview
		l.Newest = max(l.Newest, s.NewestCommitTS)
		l.Problems = append(l.Problems, m.unreadableRows(p)...)
		if s.RewoundBefore != nil {
			l.Problems = append(l.Problems, s.RewoundBefore)
		}
		for _, commit := range s.PartialCommits {
			if !reports.PDHasCollected(commit) {
				l.PartialAt = min(cmp.Or(l.PartialAt, commit), commit)
			}
		}
	}
	// The reports lack the tables that were dropped after T, or created in unapplied entries.
	l.Counts = countsOf(&all)
	l.Logical = countsOf(&once, reports, &report.Input{Tables: c.Schema.Names()})
	var store uint64 // the problem names a store only if the plan has no other
	if len(p.Stores) == 1 {
		store = p.Stores[0].StoreID
	}
	// RowLoss returns a problem if the rewind leaves less than half of the rows. A lagging replica
	// can make the two counts disagree about that. So both must show the loss, unless clients are
	// left with no row at all. The problem states the numbers that clients see.
	records := sumPreviews(members, (*agent.Preview).Records)
	if records.Once.LosesMostRecords() && (once.RowsLeft() == 0 || records.All.LosesMostRecords()) {
		l.Problems = append(l.Problems, rewrite.RowLoss(&once, store, p.ToTS, l.Newest)...)
	}
	problem.Sort(l.Problems)
	l.Listed = problem.Describe(l.Problems)
	return l
}

// unreadableRows returns a problem if readers of the store miss rows at T after the plan.
func (m *Participant) unreadableRows(p *plan.Plan) []problem.Problem {
	if !m.Changes || m.Preview == nil {
		return nil
	}
	rows := maps.Clone(m.Preview.Unreadable)
	maps.DeleteFunc(rows, func(region uint64, _ rewrite.LostRows) bool {
		return !isServed(p, region, m.Result.StoreID)
	})
	return rewrite.Unreadable(rows, m.Result.StoreID, m.Result.Dir)
}

// LossOf returns the loss of one store alone, in all its replicas; nil without a rewind.
func LossOf(p *agent.Preview) *RewindEffect {
	if p == nil {
		return nil
	}
	all := p.Estimate().All
	c := countsOf(&all)
	return &RewindEffect{Counts: c, Logical: c, Newest: max(p.NewestCommitTS, all.Newest),
		Inexact: true}
}
