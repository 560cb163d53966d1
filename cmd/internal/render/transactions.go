package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file words the verdict on transactions, a report.Consistency. It has three levels:
//   - PartialCount counts the transactions that are known to be partial.
//   - Holds says that nothing speaks against consistent transactions.
//   - Verified is stronger: it also needs a proof for each region with recent writes.

// addTxnVerdict says whether transactions are consistent, and offers a rewind if that would help.
// when is inserted into the offer: "" in a preview, and " before TiKV starts" after the repair.
func (r CommandInfo) addTxnVerdict(d *term.Doc, p *plan.Plan, when string) {
	c := p.Verdict()
	verdict := recoverypoint.Verdict(c)
	if verdict == nil {
		return
	}
	mark := term.Warning
	if c.PartialCount > 0 {
		mark = term.Failed
	} else if c.Verified() {
		mark = term.OK
	}
	d.Verdict(mark, "Transactions: %s", verdict[0])
	d = d.Indent()
	for _, sentence := range verdict[1:] {
		d.Line("%s", sentence)
	}
	isRepetition := when != "" && !r.Quiet // the preview has had the details
	if !isRepetition {
		addPartial(d, c.Partial)
	}
	// Offer the rewind if it gives a better result. If nothing speaks against the transactions, but
	// they are not verified, offer a way to be sure.
	if recoverypoint.Cures(p) && !c.Outage.IsTooLate(c.TS) && r.Consistent != nil {
		r.offerConsistent(d, p, when)
	} else if c.SilentSince != 0 {
		cause := "a batch job, or a killed client"
		if c.Outage.IsPartial() {
			cause = "a lost quorum"
		}
		d.Line("That is normal after %s. You can continue, and check these tables later.", cause)
		if r.leavesChoicesToCheck() && when == "" && !c.Outage.IsPartial() {
			d.Brief().Line("If applications were still writing to them, use the earlier T that " +
				"check or --verbose prints.")
		}
		d = r.placeOfOffers(d)
		r.offerT(d, c.SilentSince, fmt.Sprintf("If applications were still writing to them, "+
			"rewind to that time%s. That deletes %s:", when,
			recoverypoint.DescribeDeleted(c.SilentDeleted, c.SilentSince, c.Newest)))
		r.announceRefusals(d, c)
	} else if c.Holds() && !c.Verified() {
		if when == "" {
			addReassurance(d, p)
		}
		r.offerProof(d, p, when)
	}
}

// addPartial names the first partially committed transactions, as far as the screen has room.
func addPartial(d *term.Doc, all []report.PartialTxn) {
	const most = 3
	for i, t := range all[:min(len(all), most)] {
		d.IfRoom(i).Line("transaction %s", choice.DescribePartial(t))
	}
	if len(all) > 1 {
		d.Line("--json lists all %s.", humanize.Number(len(all)))
	}
}

// offerConsistent offers --to-ts consistent. If check recommends another choice, the offer needs
// --verbose.
func (r CommandInfo) offerConsistent(d *term.Doc, p *plan.Plan, when string) {
	c, gain := p.Verdict(), "consistent transactions"
	switch {
	case c.Silent.Regions > 0: // these signs of lag are older than that recovery point
		gain = "fewer partial transactions"
	case c.Incomplete.Regions > 0:
		gain += " in the surviving rows"
	}
	switch {
	case c.Outage != nil && choice.Recommend(c.Outage).Kind != choice.Consistent:
		d = r.placeOfOffers(d)
	case !r.leavesChoicesToCheck(), when != "" && c.PartialCount > 0: // the rewind is the next step
	case when == "" && r.WithT != nil: // addRecommendation prints the command
		d = d.Verbose()
	default:
		d.Brief().Line("For %s, repeat with --to-ts consistent%s.", gain, when)
		d = d.Verbose()
	}
	d.Line("For %s, rewind to %s%s. That deletes %s:", gain, c.Time, when,
		recoverypoint.DescribeLoss(c))
	d.Command("%s", r.Consistent)
	r.announceRefusals(d, c)
}

// addRecommendation prints the recommended command, if the plan is another choice.
func (r CommandInfo) addRecommendation(d *term.Doc, p *plan.Plan) {
	best, differs := choice.RecommendInstead(p)
	if !differs || r.WithT == nil {
		return
	}
	c, caption := p.Verdict(), "Rewind instead, unless its preview warns of another loss"
	if best.Kind == choice.KeepAll {
		caption = "Keep all commits"
	}
	d.Gap()
	d.Verdict(term.Warning, "This is not the recommended choice. %s. %s:",
		best.Reason.Explain(c.Outage), caption)
	d.Command("%s", r.WithT(best.ToTS()))
}

// addHistory prints the command that lists the transactions which may be partial.
func (r CommandInfo) addHistory(d *term.Doc, p *plan.Plan) {
	if flags := choice.HistoryFlags(p); flags != nil && r.History != nil {
		d.Line("%s, before TiKV starts:", choice.HistoryCaption)
		d.Command("%s", r.History(flags))
	}
}

// leavesChoicesToCheck tells whether the screen has the data loss of only its own command. A repair
// by files has no check that could list the others.
func (r CommandInfo) leavesChoicesToCheck() bool {
	return r.Command == agent.CommandRecover || r.Command == agent.CommandReset
}

// placeOfOffers returns the part of d for the commands for other times, with their data loss.
func (r CommandInfo) placeOfOffers(d *term.Doc) *term.Doc {
	if r.leavesChoicesToCheck() {
		return d.Verbose()
	}
	return d
}

// addReassurance says that tables without a proof need not delay the repair.
func addReassurance(d *term.Doc, p *plan.Plan) {
	usual := ""
	if len(p.FailedStores) > 0 {
		usual = "That is normal after a quorum loss. "
	}
	d.Line("%sYou can continue, and check these tables later.", usual)
}

// offerProof gives the choices if no partial transaction was found, but some tables have no proof.
// The operator can go on, or rewind to SafeTS: the newest time at which all replicas with recent
// writes are proven complete. SafeTS is 0 if no such time can be used.
func (r CommandInfo) offerProof(d *term.Doc, p *plan.Plan, when string) {
	c := p.Verdict()
	if c.SafeTS == 0 {
		return
	}
	gain := "to be certain"
	if c.Sampled.Regions > 0 { // that doubt stays at any T
		gain = "to be certain about the busy tables"
	}
	d = r.placeOfOffers(d)
	r.offerT(d, c.SafeTS, fmt.Sprintf("Optionally, %s, rewind to %s%s. That deletes %s:",
		gain, c.SafeTime, when, recoverypoint.DescribeSafeLoss(c)))
	r.announceRefusals(d, c)
}

// announceRefusals names the flags that the offered command needs, and does not have.
func (r CommandInfo) announceRefusals(d *term.Doc, c *report.Consistency) {
	names := slices.DeleteFunc(slices.Clone(c.Refusals),
		func(n string) bool { return r.Accepted[n] })
	if len(names) > 0 {
		d.Line("That command explains a further risk, and refuses until you add %s.",
			"--force="+strings.Join(names, " --force="))
	}
}

// offerT adds an offer, and the command that rewinds to t.
func (r CommandInfo) offerT(d *term.Doc, t mvcc.TS, offer string) {
	if r.WithT == nil {
		d.Line("%s --to-ts %s", offer, t)
		return
	}
	d.Line("%s", offer)
	d.Command("%s", r.WithT(t.String()))
}

// addCheckSQL adds the SQL that looks for partial transactions in the tables in doubt.
func addCheckSQL(d *term.Doc, p *plan.Plan) {
	const most = 3
	if p.Consistency == nil || len(p.Consistency.CheckSQL) == 0 {
		return
	}
	all := p.Consistency.CheckSQL
	d = d.Indent()
	d.Line("When TiDB runs, check these tables, and %s", restart.IfCheckFails)
	d = d.Indent()
	d.Verbatim(strings.Join(all[:min(most, len(all))], "\n"))
	if len(all) > most {
		d.Brief().Line("and %s: --verbose and --json list all",
			humanize.Count(len(all)-most, "more table", "more tables"))
		d.Verbose().Verbatim(strings.Join(all[most:], "\n"))
	}
}
