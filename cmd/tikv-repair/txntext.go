package main

import (
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
)

// doneText begins the last lines of a repair. It says "verified" only if nothing speaks against the
// transactions.
func doneText(p *plan.Plan) string {
	if p.Consistency.Holds() {
		return "Done and verified"
	}
	return "Done"
}

// verdictText says in the last lines of a command whether transactions are whole.
func (a *app) verdictText(p *plan.Plan) string {
	sentences := consistent.Verdict(p.Consistency)
	if sentences == nil {
		return ""
	}
	return console.Wrap("Transactions: "+strings.Join(sentences, "; ")+".", "", a.Width()) + "\n"
}

// cureText gives the command for a result with whole transactions, if the plan has a better one.
// when says at which moment to run it.
func (a *app) cureText(p *plan.Plan, when, command string) string {
	if !consistent.Cures(p) {
		return ""
	}
	what := "whole transactions"
	if p.Consistency.Incomplete.Regions > 0 {
		what = "whole transactions in the rows that are left"
	}
	return console.Wrap(fmt.Sprintf("For %s, return to %s%s. That deletes %s:", what,
		p.Consistency.Time, when, consistent.Price(p.Consistency)), "", a.Width()) +
		"\n  " + command + "\n"
}

// fleetCure is cureText for the steps after plan, which do not know its command line.
func (a *app) fleetCure(p *plan.Plan) string {
	return a.cureText(p, " before TiKV starts",
		"tikv-repair undo DIR on each store; then collect and plan again, with --to-ts consistent")
}
