package readcmd

import (
	"github.com/tikv-repair/tikv-repair/cmd/internal/htmlreport"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// This file has the result of check for --json and --html.

// checkedStore is the JSON form of one result.
type checkedStore struct {
	*check.CheckResult
	Worst          string           `json:"worst_severity,omitempty"` // absent without a problem
	ProblemRecords []problem.Record `json:"findings"`
}

// checkedPD is the JSON form of the result for one member of PD.
type checkedPD struct {
	*check.PDResult
	Worst          string           `json:"worst_severity,omitempty"` // absent without a problem
	ProblemRecords []problem.Record `json:"findings"`
}

// checkedTogether is the JSON form of the problems that show when stores are compared.
type checkedTogether struct {
	ProblemRecords []problem.Record  `json:"findings"`
	More           map[string]uint64 `json:"more_findings"`
	NotChecked     []string          `json:"not_checked"`
	compare.Coverage
}

// checkedLocation is the JSON form of the location of a cluster.
type checkedLocation struct {
	State string `json:"state"`
	// Doubt says why the state is unknown. IfCopy and IfInPlace are the two next steps.
	Doubt     string `json:"doubt,omitempty"`
	IfCopy    string `json:"if_copy,omitempty"`
	IfInPlace string `json:"if_in_place,omitempty"`

	ways recommend.Ways
}

// checkOutput is the result of check for --json.
type checkOutput struct {
	Stores   []checkedStore   `json:"stores"`
	PD       []checkedPD      `json:"pd,omitempty"`
	Together *checkedTogether `json:"together,omitempty"`
	// StoppedEarly: stores are missing, so check has left the old rows unread, as with --quick.
	StoppedEarly bool `json:"stopped_early,omitempty"`
	// Location is nil unless check has looked for it in an entire, stopped cluster.
	Location *checkedLocation `json:"location,omitempty"`
	// State is nil unless the last repair is mixed.
	State *undo.State `json:"cluster_state,omitempty"`
	// LossSummary is that of the recommended repair, or of the last one.
	LossSummary *loss.Summary `json:"loss_summary,omitempty"`
	// Choices are the ways to run recover, if the cluster needs it. The advised one is the last.
	Choices []choice.JSON `json:"choices,omitempty"`
	// OnlineRecovery: PD's online recovery is recommended, and Choices are only the fallback.
	OnlineRecovery bool `json:"online_recovery,omitempty"`
	// Steps are for people: those of the online recovery, or those that let intact stores start.
	Steps []restart.Step `json:"steps,omitempty"`
	// failures has the directories that could not be checked (Failed), and the first such error.
	failures
}

// describe returns a verdict in the form of --json.
func (c *checkRun) describe(v *recommend.Verdict) *checkOutput {
	out := &checkOutput{Stores: []checkedStore{}, failures: c.failures, Choices: v.Next.Choices,
		Steps: v.Next.Steps, OnlineRecovery: v.Next.Kind == recommend.RecoverOnline,
		LossSummary: v.Loss.Summary, StoppedEarly: c.StoppedEarly}
	worst := func(sorted []problem.Problem) string {
		if len(sorted) == 0 {
			return ""
		}
		return sorted[0].Severity().String()
	}
	for _, s := range v.Stores {
		out.Stores = append(out.Stores,
			checkedStore{s, worst(s.Problems), problem.Describe(s.Problems)})
	}
	for _, m := range c.PD {
		out.PD = append(out.PD, checkedPD{m, worst(m.Problems), problem.Describe(m.Problems)})
	}
	if t := v.Between; v.Compared {
		out.Together = &checkedTogether{problem.Describe(t.Problems), t.More, t.NotChecked,
			c.coverage}
	}
	if l := c.Location; c.IsCluster() && len(v.Stores) > 0 &&
		(l.Kind != relocation.Unknown || l.Doubt.Exists()) {
		out.Location = &checkedLocation{State: l.Kind.String(), Doubt: l.Doubt.String(),
			IfCopy: v.Ways.IfCopy.String(), IfInPlace: v.Ways.IfInPlace.String(), ways: v.Ways}
	}
	if c.LastRepair.Mixed() {
		out.State = &c.LastRepair
	}
	return out
}

// Spell implements term.Advised.
func (c *checkOutput) Spell(spell hint.Speller) {
	for _, s := range c.Stores {
		problem.Spell(spell, s.ProblemRecords)
	}
	for _, p := range c.PD {
		problem.Spell(spell, p.ProblemRecords)
	}
	for i := range c.Choices {
		j := &c.Choices[i]
		spell.Respell(&j.Advice, &j.Command)
		problem.Spell(spell, j.Refusals, j.Accepts)
	}
	if c.Together != nil {
		problem.Spell(spell, c.Together.ProblemRecords)
	}
	if l := c.Location; l != nil {
		spell.Respell(&l.ways.IfCopy, &l.IfCopy)
		spell.Respell(&l.ways.IfInPlace, &l.IfInPlace)
	}
}

// addToPage gives the loss summary and all problems to the page of --html.
func (c *checkOutput) addToPage(p *htmlreport.Page) {
	p.SetLossSummary(c.LossSummary)
	for _, member := range c.PD {
		p.Problems(member.ProblemRecords)
	}
	for _, s := range c.Stores {
		p.Problems(s.ProblemRecords)
	}
	if c.Together != nil {
		p.Problems(c.Together.ProblemRecords)
	}
}
