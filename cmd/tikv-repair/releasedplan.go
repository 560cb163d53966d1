package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Earlier releases printed plans with JSON fields that plan.Plan no longer has. This file derives
// those fields from the current plan, so that the output of --json stays compatible. Most old*
// types embed the current type. Their own fields add to its JSON, or replace the field with the
// same JSON name.

// oldPlan is a plan as --json prints it: with the fields that plans of earlier releases had.
type oldPlan struct {
	*plan.Plan
	Keep      string      `json:"keep"`
	HoleFill  string      `json:"hole_fill"`
	Stores    []oldStore  `json:"stores"`
	Regions   []oldRegion `json:"regions"`
	Summary   oldSummary  `json:"summary"`
	Stages    []oldStage  `json:"stages"`
	NextSteps []string    `json:"next_steps"`
	// Carried were log entries that one store took from another. No plan needs them any more.
	Carried []struct{} `json:"carried"`
}

type oldSummary struct {
	plan.Summary
	MetaRegions []uint64 `json:"affected_meta_regions"` // with TiDB's schema
}

type oldStore struct {
	plan.StorePlan
	Salvage bool        `json:"salvage"` // also if false
	Actions []oldAction `json:"actions"`
}

type oldAction struct {
	plan.Action
	Apply *oldApply `json:"apply_log,omitempty"`
}

type oldApply struct {
	*plan.ApplyLog
	Version uint64    `json:"version"` // of the region at From
	Admin   []oldStep `json:"admin,omitempty"`
}

type oldStep struct {
	Index   uint64              `json:"index"`
	Type    raftstate.AdminType `json:"cmd_type"`
	Version uint64              `json:"version_after"`
}

type oldRegion struct {
	plan.RegionPlan
	WinnerPeer uint64 `json:"winner_peer,omitempty"`
}

// oldStage is one step of a plan for people, with a list of lines for each store.
type oldStage struct {
	Name    string              `json:"stage"`
	Info    string              `json:"info"`
	Actions map[string][]string `json:"actions,omitempty"`
	Details []string            `json:"details,omitempty"`
}

// releasedPlan returns the document that --json prints for a plan. Its lists are initialized so
// that an empty one prints as [], not as null.
func releasedPlan(p *plan.Plan) any {
	if p == nil {
		return nil
	}
	out := &oldPlan{Plan: p, Keep: "all", HoleFill: "empty", Stores: []oldStore{},
		Regions: []oldRegion{}, Summary: oldSummary{p.Summary, []uint64{}}, Stages: oldStages(p),
		NextSteps: []string{}, Carried: []struct{}{}}
	// hole_fill is "stale" if the operator has accepted the use of an outdated replica.
	if slices.Contains(p.Forced, (*problem.StaleCopy)(nil).Name()) {
		out.HoleFill = "stale"
	}
	versions := map[[2]uint64]uint64{} // of the regions before the repair, by region and store
	for _, r := range p.Regions {
		old := oldRegion{RegionPlan: r}
		old.Survivors = slices.Clone(r.Survivors)
		for i, s := range r.Survivors {
			versions[[2]uint64{r.ID, s.StoreID}] = s.Version
			if s.StoreID == r.WinnerStore {
				old.WinnerPeer = s.PeerID
			}
			if s.Kept && s.Why == "" {
				old.Survivors[i].Why = "kept"
			}
		}
		out.Regions = append(out.Regions, old)
		// TiDB keeps its schema under the keys that begin with "m".
		if r.Loss.Certainty != plan.LossNone && plan.Overlaps(r.Range.Start, r.Range.End,
			raftstate.Key("m"), raftstate.Key("n")) {
			out.Summary.MetaRegions = append(out.Summary.MetaRegions, r.ID)
		}
	}
	for _, s := range p.Stores {
		old := oldStore{s, s.Salvage, []oldAction{}}
		for _, a := range s.Actions {
			old.Actions = append(old.Actions, oldAction{a, oldApplyOf(a.Apply,
				versions[[2]uint64{a.RegionID, s.StoreID}])})
		}
		out.Stores = append(out.Stores, old)
	}
	for _, s := range restart.Steps(plan.RestartOf(p)) {
		out.NextSteps = append(out.NextSteps, strings.Join(append([]string{s.What}, s.Commands...),
			"\n"))
	}
	return out
}

// oldApplyOf adds the old fields to a, which may be nil. version is that of the replica's epoch
// before the entries are applied.
func oldApplyOf(a *plan.ApplyLog, version uint64) *oldApply {
	if a == nil {
		return nil
	}
	out := &oldApply{ApplyLog: a, Version: version}
	for _, s := range a.Steps {
		out.Admin = append(out.Admin, oldStep{s.Index, s.Type, s.Region.Epoch.Version})
	}
	return out
}

// oldStages lists the changes of a plan by kind and store.
func oldStages(p *plan.Plan) []oldStage {
	rewound := map[uint64]bool{}
	for _, r := range p.Regions {
		rewound[r.ID] = r.Decision == plan.DecisionRewind
	}
	// changes has the lines of text by the name of the stage, and then by store.
	changes := map[string]map[string][]string{"tombstone": {}, "force leader": {},
		"create region": {}, "rewind": {}}
	for _, s := range p.Stores {
		store := fmt.Sprintf("store %d", s.StoreID)
		for _, a := range s.Actions {
			stage := "force leader"
			switch {
			case a.Kind == plan.ActionTombstone:
				stage = "tombstone"
			case a.Kind == plan.ActionCreate:
				stage = "create region"
			case rewound[a.RegionID]:
				stage = "rewind"
			}
			changes[stage][store] = append(changes[stage][store],
				fmt.Sprintf("region %d: %s", a.RegionID, a.Reason))
		}
	}
	out := []oldStage{{Name: "collect", Info: text.Plural(len(p.Stores), "store", "stores")}}
	if len(p.FailedStores) > 0 {
		out[0].Details = []string{"failed: " + text.Stores(p.FailedStores)}
	}
	for _, s := range []oldStage{
		{Name: "tombstone", Info: "delete replicas"},
		{Name: "force leader", Info: "let regions without a quorum elect a leader"},
		{Name: "create region", Info: "create regions"},
		{Name: "rewind", Info: "back to " + p.ToTime},
	} {
		s.Actions = changes[s.Name]
		rewindsData := s.Name == "rewind" && p.ToTS != 0
		if len(s.Actions) > 0 || rewindsData {
			out = append(out, s)
		}
	}
	return append(out, oldStage{Name: "finished", Info: summaryText(p.Summary)})
}

// summaryText counts regions by what happens to them; kinds without a region are left out.
func summaryText(s plan.Summary) string {
	var parts []string
	for _, x := range []struct {
		n         int
		one, many string
	}{
		{s.Healthy, "needs nothing", "need nothing"},
		{s.Rewritten, "is repaired", "are repaired"},
		{s.Rewound, "goes back to T", "go back to T"},
		{s.Created, "is new", "are new"},
		{s.Tombstoned, "replica is deleted", "replicas are deleted"},
	} {
		if x.n > 0 {
			parts = append(parts, text.Plural(x.n, x.one, x.many))
		}
	}
	return cmp.Or(strings.Join(parts, "; "), "none")
}
