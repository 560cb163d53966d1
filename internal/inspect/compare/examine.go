package compare

import (
	"cmp"
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file looks at the stores of a cluster together, and says where they contradict each
// other. check and compare print the result. recover plans from it, and looks again before it
// removes a fence. dump reads no replica that it has found wrong.
//
// It knows the files only: nothing of a plan, and none of the planner's proofs.

// Examination is the result of Examine.
type Examination struct {
	plan.Examination
	// Replicas has the comparison of each region.
	Replicas *Result

	// members are the examined stores.
	members []*cluster.Member
}

// ExamineStores opens some stores as a cluster, examines it, and leaves the stores as they were.
// Each store must be set up with compare.Attach, so that it answers the calls of the comparison.
func ExamineStores(ctx context.Context, stores []rpc.Client, o Options) (r *Examination,
	err error) {
	defer func() { err = cmp.Or(err, cluster.Reset(ctx, stores)) }()
	c, err := cluster.Open(ctx, stores, cluster.Options{Applied: true, InTurn: o.Threads == 1})
	if err != nil {
		return nil, err
	}
	return Examine(ctx, c, o)
}

// Examine compares the replicas of all regions. The cluster must be opened without its unapplied
// entries (cluster.Options.Applied). The caller need not set o.Schema.
func Examine(ctx context.Context, c *cluster.Cluster, o Options) (_ *Examination,
	err error) {
	r := &Examination{members: c.Members, At: o.At}
	if hasDuplicateStore(c.Members) {
		return r, nil // Examination.Regions reports this problem
	}
	o.Schema = func(ctx context.Context, readTS mvcc.TS,
		odd []report.RegionStore) (Schema, error) {
		return readSchema(ctx, c, readTS, odd)
	}
	compared, err := compareCluster(ctx, c, o)
	if err != nil {
		return nil, err
	}
	r.Replicas = compared
	r.Ingests, r.Forks = compared.LostIngests, compared.Forks
	var dirs []string
	for _, m := range c.Members {
		dirs = append(dirs, m.Dir())
	}
	for i := range compared.Regions {
		r.addRegion(&compared.Regions[i], dirs)
	}
	hideEncryptedValues(c, r.Differences)
	r.Rewind = findPartialRewind(c.Members, compared)
	return r, nil
}

// EqualReplicas returns the replicas with equal checksums, by region id.
func (r *Examination) EqualReplicas() map[uint64]plan.EqualReplicas {
	out := map[uint64]plan.EqualReplicas{}
	if r.Replicas == nil {
		return out
	}
	for i := range r.Replicas.Regions {
		g := &r.Replicas.Regions[i]
		if g.Verdict != Differs && len(g.SameSums.Stores) > 1 {
			out[g.RegionID] = g.SameSums
		}
	}
	return out
}

// readSchema reads TiDB's schema, which the comparison needs to ignore the keys of dropped tables.
// It resolves no locks, and avoids the odd replicas, which contradict the majority.
func readSchema(ctx context.Context, c *cluster.Cluster, readTS mvcc.TS,
	odd []report.RegionStore) (Schema, error) {
	snapshot := c.Avoiding(odd).ForReaderAt(readTS).Unresolved()
	snapshot.T = readTS
	catalog, err := (&export.Cluster{Snapshot: snapshot}).Catalog(ctx)
	if errors.Is(err, errs.ErrCorrupt) {
		return nil, nil // the comparison goes on without a schema
	}
	if err != nil || catalog == nil {
		return nil, err
	}
	return catalog, nil
}

// addRegion adds the result of one region. dirs are the directories of all stores.
func (r *Examination) addRegion(g *Region, dirs []string) {
	if g.Verdict == Differs {
		r.Differences = append(r.Differences, differenceOf(g, dirs))
	}
	if g.Unfounded != 0 { // no raft log reaches the applied index of that store, so it seems false
		r.Unfounded = append(r.Unfounded,
			report.RegionStore{Region: g.RegionID, Store: g.Unfounded})
	}
	if g.Unread {
		return // its rows were not compared at all
	}
	// These replicas were compared only in part, because they cannot be brought to the log index of
	// the others. Nothing shows whether they lack rows.
	for _, lagging := range g.Apart {
		// A store that has yet to apply a split has the rows in the parent region.
		r.InPart = append(r.InPart, report.RegionStore{Store: lagging.StoreID,
			Region: cmp.Or(g.Unsplit[lagging.StoreID], g.RegionID)})
	}
}

// hasDuplicateStore tells whether a store is given twice. members are sorted by store id.
func hasDuplicateStore(members []*cluster.Member) bool {
	for i, m := range members {
		if i > 0 && members[i-1].StoreID == m.StoreID {
			return true
		}
	}
	return false
}
