// Package examine looks at the stores of a cluster together, and says where they contradict each
// other. check and compare print the result. recover plans from it, and looks again before it
// removes a fence. dump reads no replica that it has found wrong.
//
// The package knows the files only: nothing of a plan, and none of the planner's proofs. It is a
// part of the program tikv-repair. Its names may change with each release.
package examine

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/compare"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/export"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/check"
)

// Result of an examination.
type Result struct {
	plan.Examination
	// Replicas has the comparison of each region.
	Replicas *compare.Result

	// members are the examined stores. Cluster sets them for Regions.
	members []*cluster.Member
}

// Stores opens some stores as a cluster, examines it, and leaves the stores as they were. Each of
// them needs compare.Attach.
func Stores(ctx context.Context, stores []ask.Store, o compare.Options) (r *Result, err error) {
	defer func() { err = cmp.Or(err, cluster.Reset(ctx, stores)) }()
	c, err := cluster.Open(ctx, stores, cluster.Options{Applied: true, InTurn: o.Threads == 1})
	if err != nil {
		return nil, err
	}
	return Cluster(ctx, c, o)
}

// Cluster examines a cluster that is opened with cluster.Options.Applied. It sets o.Schema.
func Cluster(ctx context.Context, c *cluster.Cluster, o compare.Options) (_ *Result, err error) {
	r := &Result{members: c.Members, Examination: plan.Examination{At: o.At}}
	if hasDuplicateStore(c.Members) {
		return r, nil // Result.Regions reports this problem
	}
	// The comparison needs TiDB's schema to ignore the keys of dropped tables. Read it without
	// resolving locks, and avoid the replicas that differ from the majority (wrong). A corrupt
	// schema is no error: the comparison then goes on without one.
	o.Schema = func(ctx context.Context, at mvcc.TS,
		wrong []plan.RegionStore) (compare.Schema, error) {
		snapshot := c.Avoiding(wrong).Unresolved()
		snapshot.T = at
		catalog, err := (&export.Cluster{Snapshot: snapshot}).Catalog(ctx)
		if errors.Is(err, base.ErrCorrupt) {
			return nil, nil
		}
		if err != nil || catalog == nil {
			return nil, err
		}
		return catalog, nil
	}
	if r.Replicas, err = compare.Run(ctx, c, o); err != nil {
		return nil, err
	}
	r.Ingests, r.Forks = r.Replicas.LostIngests, r.Replicas.Forks
	var dirs []string
	for _, m := range c.Members {
		dirs = append(dirs, m.Dir())
	}
	for i := range r.Replicas.Regions {
		g := &r.Replicas.Regions[i]
		if g.Verdict == compare.Differs {
			r.Differences = append(r.Differences, differenceOf(g, dirs))
		}
		// Unfounded is the id of a store whose applied index seems false: no raft log reaches it.
		if g.Unfounded != 0 {
			r.Unfounded = append(r.Unfounded,
				plan.RegionStore{Region: g.RegionID, Store: g.Unfounded})
		}
		// The replicas in Apart have not reached the index of the others, so nothing shows whether
		// they lack rows. InPart lists them for the planner, unless the comparison has not read the
		// region at all (Unread). A store that has yet to apply a split has the rows in the parent
		// region.
		for _, p := range g.Apart {
			if !g.Unread {
				r.InPart = append(r.InPart, plan.RegionStore{Store: p.StoreID,
					Region: cmp.Or(g.Unsplit[p.StoreID], g.RegionID)})
			}
		}
	}
	r.Rewind = findPartialRewind(c.Members, r.Replicas)
	return r, nil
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

// Problems returns the problems that the comparison of the replicas has found, in this order:
//   - OldPD: a store has a commit after the last timestamp of the given PD.
//   - Ingests: a replica has yet to receive an entry, and has lost the file that it ingests.
//   - Rewind: only some stores were rewound. That explains differences, so the list ends here.
//   - Forks: two logs differ in an entry that a third replica has yet to receive.
//   - Differences: replicas differ, and known damage does not explain that.
func (r *Result) Problems() (out []problem.Problem) {
	if r.Replicas != nil && r.Replicas.OldPD != nil {
		out = append(out, r.Replicas.OldPD)
	}
	for _, p := range r.Ingests {
		out = append(out, p)
	}
	if r.Rewind != nil {
		return append(out, r.Rewind)
	}
	for _, f := range r.Forks {
		out = append(out, f.Conflict)
	}
	for _, d := range r.Differences {
		if p := d.Problem(); p != nil {
			out = append(out, p)
		}
	}
	return out
}

// Regions returns the problems of the regions' ranges and peers, as check finds them: on each
// store, and on all stores together.
func (r *Result) Regions() []problem.Problem {
	var stores []*check.CheckResult
	var out []problem.Problem
	for _, m := range r.members {
		var regions []scan.Region
		var unapplied []raftstate.Region // an entry may be a split
		for _, p := range m.Replicas {
			regions = append(regions, scan.Region{ID: p.Region.ID,
				State: raftstate.RegionLocalState{State: p.State, Region: p.Region}})
			if p.Last > p.Index {
				unapplied = append(unapplied, p.Region)
			}
			unapplied = append(unapplied, p.Children...)
		}
		s := check.OfRegions(m.Dir(), raftstate.StoreIdent{ClusterID: m.ClusterID,
			StoreID: m.StoreID}, regions, unapplied)
		stores, out = append(stores, s), append(out, s.Problems...)
	}
	const failedStores = 0
	return append(out, check.CheckTogether(stores, failedStores).Problems...)
}

// Coverage says how many regions with several replicas an examination has compared.
type Coverage struct {
	// Compared have at least two replicas with the same rows.
	Compared int `json:"regions_compared"`
	// Unread were compared only by their region records.
	Unread int `json:"regions_not_read,omitempty"`
	// InPart have a replica that stays, and that cannot be brought to the index of the others
	// offline. Only the rows that it has were compared.
	InPart int `json:"regions_compared_in_part,omitempty"`
}

// Coverage counts the regions by how far their rows were compared. A region whose rows were read,
// and whose replicas differ, is in no count.
func (r *Result) Coverage() (c Coverage) {
	if r.Replicas == nil {
		return c
	}
	for _, g := range r.Replicas.Regions {
		switch {
		case g.Unread:
			c.Unread++
		case g.Verdict == compare.Differs:
		case slices.ContainsFunc(g.Apart, func(p compare.Apart) bool {
			return !p.Replaced && !p.NoData
		}):
			c.InPart++
		case len(g.StoreIDs) > 1:
			c.Compared++
		}
	}
	return c
}
