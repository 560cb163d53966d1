package resume

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
)

// After TiKV has started, resume waits until all regions have leaders, and then all their replicas.
// Each wait is a waitCondition: run.wait polls its function check, which returns how many regions
// are left, until that is 0. explain tells the operator why a wait does not end.

// untilAllKeysHaveLeaders returns the condition that regions with a leader cover all keys. Counting
// the leaders is not enough, because TiKV finishes splits and merges by itself.
func (r *run) untilAllKeysHaveLeaders() waitCondition {
	var stores []pdclient.Store
	// All keys before from have a leader. Each poll continues there, so it usually reads only one
	// page of regions.
	var from string
	var next pdclient.Region // the first region at from or after it; without an id if PD knows none
	return waitCondition{what: "waiting for the leaders of all regions", unit: "regions",
		total: r.saved.Regions,
		check: func(ctx context.Context) (left int, err error) {
			if stores, err = r.pd.Stores(ctx); err != nil {
				return 0, err
			}
			next = pdclient.Region{}
			for x, err := range r.pd.Regions(ctx, from) {
				if err != nil {
					return 0, err
				}
				if x.Start > from || x.Leader.Store == 0 { // keys without a region, or no leader
					next = x
					break
				}
				if from = x.End; from == "" {
					return 0, nil
				}
			}
			// Some keys still lack a leader. Estimate the regions that are left, but never return
			// 0, which would end the wait.
			left = r.saved.Regions
			for _, s := range stores {
				left -= s.Leaders
			}
			return max(left, 1), nil
		},
		explain: func() string {
			gap := fmt.Sprintf("no leader has reported the keys from %s to %s",
				cmp.Or(from, "the start"), cmp.Or(next.Start, "the end"))
			if next.ID != 0 && next.Start <= from {
				gap = fmt.Sprintf("region %d has no leader", next.ID)
			}
			return gap + ". " + cmp.Or(r.describeSilentStores(stores),
				"All stores run: search the logs of TiKV "+
					"for errors, and the log of PD for \"region is stale\"")
		}}
}

// replicaStall is how long PD may make no progress with replicas. The cluster serves meanwhile.
const replicaStall = 10 * time.Minute

// maxNamed is how many regions or clients a message names.
const maxNamed = 5

// regionSample counts regions, and keeps the ids of the first ones.
type regionSample struct {
	// count is the number of regions, and ids has the first maxNamed of them.
	count int
	ids   []uint64
}

func (s *regionSample) add(id uint64) {
	if s.count++; s.count <= maxNamed {
		s.ids = append(s.ids, id)
	}
}

func (s regionSample) String() string {
	return humanize.AndMore(humanize.Regions(s.ids), s.count-len(s.ids))
}

// untilReplicated returns the condition that all regions have their voters, and none lags.
func (r *run) untilReplicated() waitCondition {
	var stores []pdclient.Store
	var short, lagging regionSample
	var rules pdstate.RuleSet
	return waitCondition{what: "waiting for all replicas", unit: "regions", total: r.saved.Regions,
		stall: replicaStall,
		check: func(ctx context.Context) (left int, err error) {
			if stores, err = r.pd.Stores(ctx); err != nil {
				return 0, err
			}
			if rules.Rules == nil { // TiDB may give a new PD the rules for TiFlash at any time
				if rules, err = r.pd.RulesBesideTiFlash(ctx, r.saved.ClusterID); err != nil {
					rules.Rules = nil
					return 0, err
				}
			}
			short, lagging, err = r.findIncompleteRegions(ctx, rules)
			return short.count + lagging.count, err
		},
		explain: func() string {
			var out string
			if short.count > 0 {
				out += fmt.Sprintf("a voter is missing in %s. ", short)
			}
			if lagging.count > 0 {
				out += fmt.Sprintf("a replica lags in %s. ", lagging)
			}
			return out + cmp.Or(r.describeSilentStores(stores),
				"All stores run: check their free space, "+
					"and that the placement rules match their labels")
		}}
}

// findIncompleteRegions finds the regions that lack a voter, and those with a replica that lags. It
// reads all regions page by page, because PD sends its own lists of them in one piece.
//
// PD's answers also count the replicas of TiFlash, which is stopped or lost. So if TiFlash has
// rules, the caller passes all rules, and these alone decide.
func (r *run) findIncompleteRegions(ctx context.Context,
	rules pdstate.RuleSet) (short, lagging regionSample, err error) {
	wantedAt := func(string) pdstate.Replicas {
		return pdstate.Replicas{Voters: min(r.saved.MaxReplicas, len(r.saved.keptStores()))}
	}
	rules.MaxReplicas = r.saved.MaxReplicas
	if rules.Rules != nil {
		wantedAt = rules.WantedOnTiKV()
	}
	onTiKV := func(p pdclient.Peer) bool { return !slices.Contains(r.saved.TiFlash, p.Store) }
	for x, err := range r.pd.Regions(ctx, "") {
		if err != nil {
			return short, lagging, err
		}
		var has pdstate.Replicas
		for _, p := range x.Peers {
			if p.Role != "Learner" {
				has.Voters++
			} else if onTiKV(p) {
				has.Learners++
			}
		}
		if want := wantedAt(x.Start); has.Voters < want.Voters || has.Learners != want.Learners {
			short.add(x.ID)
		}
		if slices.ContainsFunc(x.Pending, onTiKV) {
			lagging.add(x.ID)
		}
	}
	if rules.Rules != nil {
		return short, lagging, nil
	}
	// So far, short is a guess from max-replicas. Placement rules can want fewer voters, or want
	// learners. So if PD says that its rules are met (Replicated), no region lacks a voter.
	//
	// PD's own list of such regions (Short) is only the fallback. It is out of date if the rules
	// have changed since a leader reported.
	if done, err := r.pd.Replicated(ctx); err != nil || done {
		return regionSample{}, lagging, err
	}
	if short.count == 0 { // rules can also want more
		short.count, short.ids, err = r.pd.Short(ctx, maxNamed)
	}
	return short, lagging, err
}
