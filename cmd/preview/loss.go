package preview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/internal/dataloss/receipt"
	"github.com/tikv-repair/tikv-repair/internal/verdict/choice"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
)

// This file words the loss statement: the part of a preview that says which data a plan loses, and
// how certain that is. It has three parts: the versions that a rewind deletes (rewound.go), the
// Facts about data that lost stores or damage have taken, and the verdict on transactions
// (transactions.go).

// Fact is one line of a loss statement. Its Name says how certain the loss is.
type Fact struct{ Name, Text string }

// The names of facts, from the worst to the best.
const (
	Unchecked = "unchecked" // a check of the plan is still open
	Certain   = "certain"
	Possible  = "possible"
	Unlikely  = "unlikely" // not proven complete, but without a sign of a recent write
)

// Losses returns the lines of a plan's loss statement: first the checks that are still open, and
// then the known losses. The versions that a rewind deletes are not among them; see Rewound. No
// lines means that the result is proven complete. Lists of tables are cut at about listLimit.
func Losses(p *plan.Plan, listLimit int) (out []Fact) {
	for _, c := range p.OpenChecks() {
		out = append(out, Fact{Unchecked, c.String()})
	}
	return append(out, knownLosses(p, listLimit)...)
}

// knownLosses returns the losses of a plan. Besides its key ranges, they cover rows that GC may
// have deleted, and torn transactions.
func knownLosses(p *plan.Plan, listLimit int) (out []Fact) {
	if l := p.Loss(); l != nil {
		out = lossFacts(l, listLimit)
	} else {
		out = factsFromSummary(p)
	}
	// The facts are sorted: Certain, Possible, Unlikely. Only --verbose has several Unlikely ones.
	harmed := func(f Fact) bool { return f.Name != Unlikely }
	if mayBeCollected(p) {
		at := len(out)
		if at > 0 && out[at-1].Name == Unlikely {
			at--
		}
		out = slices.Insert(out, at,
			Fact{Possible, "any row that was changed or dropped between T and the GC safe point"})
	}
	// Mention transactions only if no fact states an equally grave loss.
	hasCertain := len(out) > 0 && out[0].Name == Certain
	switch c := p.Consistency; {
	case c != nil && c.Torn > 0 && !hasCertain:
		out = slices.Insert(out, 0, Fact{Certain, "parts of committed transactions"})
	case !c.Holds() && !slices.ContainsFunc(out, harmed):
		out = slices.Insert(out, 0, Fact{Possible, "parts of transactions"})
	}
	return out
}

// mayBeCollected tells whether GC may have deleted versions that were visible at T. That can affect
// any table, so the plan's list of losses does not cover it.
func mayBeCollected(p *plan.Plan) bool { return p.Consistency != nil && p.Consistency.Collected }

// factsFromSummary replaces lossFacts for a plan without a loss statement.
func factsFromSummary(p *plan.Plan) (out []Fact) {
	s := p.Summary
	if len(s.EmptyRegions) > 0 {
		out = append(out, Fact{Certain, "all data in: " +
			cmp.Or(s.DataGone, "keys that belong to no known table")})
	}
	for _, d := range p.Deleted {
		out = append(out, Fact{Certain, fmt.Sprintf("%s that store %d holds", d.Rows, d.Store)})
	}
	if s.LossCertain+s.LossMaybe > len(s.EmptyRegions) {
		out = append(out, Fact{Possible,
			strings.TrimSuffix(strings.Join(append(consistent.Loss(p), s.Window), "; "), "; ")})
	}
	return out
}

// addLoss adds the loss statement of a plan, and its verdict on transactions. rewindLoss counts the
// versions that the rewind deletes, and saved is their receipt. Both may be nil. scope extends the
// heading if these counts are not about the entire cluster: " on this store".
func (s *screen) addLoss(p *plan.Plan, rewindLoss *repair.Loss, saved *receipt.Receipt,
	scope string) {
	rewound, facts := Rewound(p, rewindLoss), Losses(p, s.listLimit)
	if scope != "" { // the price in the plan is that of the cluster
		rewound = Rewound(&plan.Plan{ToTS: p.ToTS}, rewindLoss)
	}
	var section *console.Doc
	verdict := ""
	hasOpenChecks := len(facts) > 0 && facts[0].Name == Unchecked
	if hasOpenChecks {
		verdict = ": not checked yet"
	}
	// The versions that a rewind deletes come first. Other losses then get their own section.
	hasUnseenLoss := scope == "" && choice.DescribeUnseenLoss(p.Verdict()) != ""
	switch {
	case rewound != "" && hasUnseenLoss:
		section = s.Section("Data loss: all commits after T, at least %s of work",
			text.Between(p.ToTS, max(p.ToTS, p.Verdict().Outage.WorkedUntil)))
	case rewound != "":
		section = s.Section("Data loss%s: %s", scope, rewound)
	case len(facts) > 0, hasUnseenLoss:
		section = s.Section("Data loss%s", verdict)
	case p.ToTS != 0:
		section = s.Section("Data loss%s: none; no version is newer than T", scope)
	default:
		section = s.Section("Data loss: none")
	}
	if hasUnseenLoss {
		addUnseenLoss(section, p)
		if rewound != "" {
			section.Line("From the surviving stores, the rewind deletes %s", rewound)
		}
	}
	if rewindLoss != nil && rewound != "" {
		s.addRewoundVersions(section, rewindLoss)
	}
	if !s.showsOnlyRefusal() {
		addReceipt(section, p, saved, "add --deleted-rows FILE")
	}
	s.addJobsTakenBack(section, p)
	if rewound != "" && len(facts) > 0 {
		section = s.Section("Other data loss%s", verdict)
	}
	// Only one of the two lists is printed: the second one with --verbose.
	addFacts(section.Brief(), facts)
	addFacts(section.Verbose(), Losses(p, verboseLimit))
	// After a list of losses, say how many tables are safe. Do not claim that while checks are
	// open, or if GC may have deleted rows of any table.
	mayClaim := len(facts) > 0 && !hasOpenChecks && !mayBeCollected(p)
	if losses := p.Loss(); mayClaim && losses != nil && losses.CompleteTables > 0 {
		claim := text.Count(losses.CompleteTables, "table is", "tables are") + " proven complete"
		if p.ToTS != 0 {
			claim += " up to T"
		}
		s.ifRoomy(section).Field("none", "%s", claim)
	}
	s.Gap()
	const inPreview = ""
	s.addTxnVerdict(&s.Doc, p, inPreview)
}

// addUnseenLoss warns of the commits that only lost stores had, if there can be any.
func addUnseenLoss(d *console.Doc, p *plan.Plan) {
	if loss := choice.DescribeUnseenLoss(p.Verdict()); loss != "" {
		d.Line("%s.", loss)
	}
}

func addFacts(d *console.Doc, all []Fact) {
	for _, f := range all {
		d.Field(f.Name, "%s", f.Text)
	}
}
