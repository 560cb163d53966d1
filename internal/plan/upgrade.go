package plan

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// upgrade decodes an entire plan file of any release into today's form, and refuses unknown fields.
// It cannot supply what a release has not worked out. So each reader of a stored plan must accept
// that these stay zero: Losses, LossSummary, Consistency, its Outage, PD, RowsNote, SameRows,
// KeptCounters, Unchecked, LivingNodes, and the Cause of a region.
func upgrade(b []byte, format int) (*Plan, error) {
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if format == 1 {
		old := new(plan1)
		if err := d.Decode(old); err != nil {
			return nil, err
		}
		return old.toPlan(), nil
	}
	if format == PlanFormat {
		p := new(Plan)
		return p, d.Decode(p)
	}
	old := new(plan2)
	if err := d.Decode(old); err != nil {
		return nil, err
	}
	return old.toPlan(), nil
}

// dropRetiredQuestions deletes the optional questions of the kind "history", which plans up to 0.10
// have in any format. No store answers them, and no planner reads their answers.
func (p *Plan) dropRetiredQuestions() {
	p.Optional = slices.DeleteFunc(p.Optional,
		func(q report.Request) bool { return q.Kind == "history" })
}

// plan2 is a plan file of format 2, with the fields that only earlier releases have written.
type plan2 struct {
	Plan
	PD *struct {
		pdstate.ClusterState
		Etcd34 unused `json:"etcd_3_4"`
	} `json:"pd"`
}

func (old *plan2) toPlan() *Plan {
	if old.PD != nil {
		old.Plan.PD = &old.PD.ClusterState
	}
	for _, s := range old.Stores {
		for _, a := range s.Actions {
			for i := 0; a.Join != nil && i < len(a.Join.Rows); i++ {
				if r := &a.Join.Rows[i]; r.Intact { // it used to stand for both column families
					r.IntactIn = report.Intact{Writes: true, Locks: true}
				}
			}
		}
	}
	old.HasRows = old.actionsHaveRows()
	return &old.Plan
}

// UnmarshalJSON reads the loss statement of any release, in a plan or in a result. Up to 0.9, it
// has only the display names of the tables.
func (l *Losses) UnmarshalJSON(b []byte) error {
	type plain Losses
	if err := json.Unmarshal(b, (*plain)(l)); err != nil {
		return err
	}
	for i := range l.Ranges {
		if r := &l.Ranges[i]; r.Owner == "" && r.Name != "" {
			r.Owner, r.PartitionOf = parseOlderName(r.Table, r.Name)
		}
	}
	for i := range l.Tables {
		if t := &l.Tables[i]; t.Owner == "" && t.Name != "" {
			t.Owner, t.PartitionOf = parseOlderName(t.Table, t.Name)
		}
	}
	return nil
}

func parseOlderName(id int64, name string) (_ loss.Owner, partitionOf string) {
	if name == "TiDB's schema" {
		return loss.Schema, ""
	} else if id == 0 {
		return loss.KeyRange, ""
	}
	schema := map[int64]report.TableName{}
	if db, rest, isNamed := strings.Cut(name, "."); isNamed {
		table, partition, _ := strings.Cut(rest, " partition ")
		schema[id] = report.TableName{DB: db, Name: table, Partition: partition}
	}
	n := loss.NameOf(schema, id)
	return n.Owner, n.PartitionOf
}

// plan1 is a plan file of format 1. It declares only the fields that Plan lacks, or has in another
// form: the embedded Plan takes the rest. The other types whose names end in 1 do the same for the
// parts of a plan.
type plan1 struct {
	Plan
	// The actions of the plan contain the effect of these two options.
	Keep     unused `json:"keep"`
	HoleFill unused `json:"hole_fill"`
	// The report for people. Its numbers are in Summary, too.
	Stages    unused `json:"stages"`
	NextSteps unused `json:"next_steps"`

	Stores  []storePlan1  `json:"stores"`
	Regions []regionPlan1 `json:"regions"`
	Summary struct {
		Totals
		MetaRegions []uint64 `json:"affected_meta_regions"` // with TiDB's schema
	} `json:"summary"`
	// Carried are log entries that one store takes from another.
	Carried []unused `json:"carried"`
}

type storePlan1 struct {
	StorePlan
	Actions []action1 `json:"actions"`
}

type action1 struct {
	Action
	Apply *applyLog1 `json:"apply_log"`
	// KeepMergeState keeps merge_state in a tombstone.
	KeepMergeState bool `json:"keep_merge_state"`
}

type applyLog1 struct {
	replicastate.ApplyLog
	// Version is the region version at From. The fingerprint of the action covers it.
	Version     unused `json:"version"`
	CarriedFrom uint64 `json:"carried_from"`
	// Steps have the region's version after each step, but not its descriptor.
	Steps []unused `json:"admin"`
}

type regionPlan1 struct {
	RegionPlan
	WinnerPeer unused `json:"winner_peer"`
}

// unused decodes any JSON value, and drops it. DecodePlan refuses unknown fields, so a field
// without an effect on the repair needs a declaration, too.
type unused struct{}

func (unused) UnmarshalJSON([]byte) error { return nil }

// neutralise1 raised both parts of the region epoch. The new descriptor says so, and nothing else
// distinguishes it from KeepWrites.
const neutralise1 UnappliedStrategy = "neutralise"

// toPlan converts the plan to the current format. If that format cannot express one of its changes,
// Plan.Outdated says why.
func (old *plan1) toPlan() *Plan {
	p := &old.Plan
	p.Format, p.Summary = PlanFormat, old.Summary.Totals
	p.Summary.Data, p.Summary.DataGone = old.affectedData()
	for _, s := range old.Stores {
		for _, a := range s.Actions {
			if why := a.outdatedReason(); why != "" && p.Outdated == "" {
				p.Outdated = fmt.Sprintf("region %d on store %d: %s", a.RegionID, s.StoreID, why)
			}
			s.StorePlan.Actions = append(s.StorePlan.Actions, a.toAction())
		}
		p.Stores = append(p.Stores, s.StorePlan)
	}
	for _, r := range old.Regions {
		p.Regions = append(p.Regions, r.RegionPlan)
	}
	// Format 1 also asked for log entries. Plans no longer need those answers.
	p.Questions = slices.DeleteFunc(p.Questions,
		func(q report.Request) bool { return !report.AskKey.Is(q) })
	if p.Final {
		p.AfterRepair = AfterRepair(p, report.Input{})
	}
	return p
}

// affectedData names the data that may lack writes, and the data that are lost completely.
func (old *plan1) affectedData() (data, gone string) {
	var names []string
	if len(old.Summary.MetaRegions) > 0 {
		names = append(names, "the schema")
	}
	for _, id := range old.Summary.AffectedTables {
		names = append(names, fmt.Sprintf("table %d", id))
	}
	if empty := old.Summary.EmptyRegions; len(empty) > 0 {
		gone = "the key ranges of the new " + humanize.Regions(empty)
	}
	return strings.Join(names, ", "), gone
}

func (a *action1) toAction() Action {
	if a.Apply != nil {
		a.Action.Apply = &a.Apply.ApplyLog
	}
	if a.Strategy == neutralise1 {
		a.Strategy = KeepWrites
	}
	return a.Action
}

// outdatedReason returns why Action cannot express the change; "" if it can.
func (a *action1) outdatedReason() string {
	switch {
	case a.KeepMergeState, a.Apply != nil && a.Kind == ActionTombstone:
		return "it ends a merge in a way that this version does not support"
	case a.Apply == nil:
		return ""
	case a.Apply.CarriedFrom != 0:
		return "it takes log entries from another store"
	case len(a.Apply.Steps) > 0:
		return "it applies log entries that split or merge the region"
	}
	return ""
}
