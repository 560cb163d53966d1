package pdclient

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// Shortfall counts the regions that have fewer voters than PD's rules ask for.
type Shortfall struct {
	Regions, Of int
	// Has and Wants are the voters of the region that has the fewest.
	Has, Wants int
}

// String returns "" if no region is missing a replica.
func (s Shortfall) String() string {
	if s.Regions == 0 {
		return ""
	}
	return fmt.Sprintf("replicas are missing in %s of %s; the worst has only %d of %d",
		humanize.Number(s.Regions), humanize.Count(s.Of, "region", "regions"), s.Has, s.Wants)
}

// FindShortfall compares the regions with the rules in state, which must be that of this PD.
//
// It counts by itself, because PD's list of such regions is out of date after a change of the
// rules, and includes those that lack only TiFlash. A new replica is a learner until it has its
// data, so it does not count before.
func (c *Client) FindShortfall(ctx context.Context, state *pdstate.ClusterState) (s Shortfall,
	_ error) {
	if isComplete, err := c.Replicated(ctx); err != nil || isComplete {
		return s, err
	}
	wantedAt := func(string) pdstate.Replicas { return pdstate.Replicas{Voters: state.MaxReplicas} }
	if len(state.Rules) > 0 {
		rules, err := c.readRules(ctx, state.ClusterID)
		if err != nil {
			return s, err
		}
		rules.Rules, rules.MaxReplicas = state.Rules, state.MaxReplicas
		wantedAt = rules.WantedOnTiKV()
	}
	isKept := map[uint64]bool{}
	for _, store := range state.Stores {
		isKept[store.ID] = store.State != pdstate.StoreTombstone
	}
	for r, err := range c.Regions(ctx, "") {
		if err != nil {
			return Shortfall{}, err
		}
		s.Of++
		has := len(slices.DeleteFunc(r.Peers,
			func(p Peer) bool { return p.Role == "Learner" || !isKept[p.Store] }))
		if wants := wantedAt(r.Start).Voters; has < wants {
			if s.Regions++; s.Regions == 1 || has < s.Has {
				s.Has, s.Wants = has, wants
			}
		}
	}
	return s, nil
}
