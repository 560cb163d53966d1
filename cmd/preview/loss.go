package preview

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
)

// This file words the loss statement: the part of a preview that says which data a plan loses, and
// how certain that is. It has three parts:
//   - The versions newer than T, which a rewind deletes on purpose. A repair.Loss counts them.
//   - The data that lost stores or damage have taken. plan.Losses has it by table, and this file
//     turns it into Facts.
//   - The verdict on transactions, a plan.Consistency. Torn counts the transactions that are known
//     to be torn. Holds says that nothing speaks against whole transactions. Verified is stronger:
//     it also needs a proof for each region with recent writes.

// Fact is one line of a loss statement.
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
// lines means that the result is proven complete. most is about how many tables one line may name.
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

// lossFacts turns losses into lines, the certain ones first. A loss without a Name is a range of
// keys outside of all tables. The rules are:
//   - A table with a certain loss gets its own line.
//   - Other certain losses share one line for each cause. So do possible losses.
//   - All losses without a sign of a recent write (FateIdle) share one line.
//   - With --verbose, most is verboseLimit. Each range of keys then gets its own line.
func lossFacts(l *plan.Losses, most int) (out []Fact) {
	// Losses with the same key share a line.
	type line struct {
		cause  plan.LossCause
		own    int  // a unique number, for a loss that shares its line with no other
		anyAge bool // the writes may have any age
	}
	groupsOf := func(fate plan.Fate) [][]plan.TableLoss {
		n := 0
		return groupBy(l.Of(fate), func(t plan.TableLoss) line {
			n++
			isLostTable := t.Name != "" && fate == plan.FateLost
			isVerboseRange := t.Name == "" && most == verboseLimit
			if isLostTable || isVerboseRange {
				return line{own: n}
			} else if fate == plan.FateIdle {
				return line{}
			}
			return line{cause: t.Cause, anyAge: t.Cause == plan.LossRaftLog && t.Since == 0}
		})
	}
	const withCause, withoutCause = true, false
	// add adds a fact for each group. After limit groups, it merges two or more others into one
	// fact. That fact names no cause, because its losses may have different ones.
	add := func(name string, groups [][]plan.TableLoss, limit, mostNames int) {
		for i, g := range groups {
			if i == limit && len(groups) > i+1 {
				rest := slices.Concat(groups[i:]...)
				out = append(out, Fact{name, sumUpLosses(rest, mostNames, withoutCause)})
				break
			}
			out = append(out, Fact{name, sumUpLosses(g, mostNames, withCause)})
		}
	}
	const oneName = 1
	add(Certain, groupsOf(plan.FateLost), max(most, 1), oneName)
	add(Possible, groupsOf(plan.FatePossible), verboseLimit, most)
	idle := groupsOf(plan.FateIdle)
	if len(idle) > verboseLimit { // the other groups share the last line
		rest := slices.Concat(idle[verboseLimit:]...)
		idle = append(idle[:verboseLimit], rest)
	}
	for _, g := range idle {
		out = append(out, Fact{Unlikely, labels(g, most) + ": no sign of a recent write"})
	}
	return out
}

// labels names about most of the tables and key ranges in ts, and counts the others. Key ranges
// come last. They are long, so they get only keyColumns columns.
func labels(losses []plan.TableLoss, maxNames int) string {
	const keyColumns = 72
	losses = slices.SortedStableFunc(slices.Values(losses), func(a, b plan.TableLoss) int {
		return plan.Btoi(a.Name == "") - plan.Btoi(b.Name == "")
	})
	all, columns := mapSlice(losses, plan.TableLoss.Label), 0
	for i, t := range losses[:min(len(losses), maxNames+1)] {
		if t.Name != "" {
			continue
		}
		columns += len(t.Keys)
		if columns > keyColumns && i > 0 {
			return strings.Join(all[:i], ", ") + " and " + text.Number(len(all)-i) + " more"
		}
	}
	return joinFirst(all, maxNames)
}

// sumUpLosses sums up some losses: "shop.a, shop.b: about 70 rows, written after T; no replica is
// left". most limits the names, and why says whether to add the cause of the first loss.
func sumUpLosses(losses []plan.TableLoss, maxNames int, withCause bool) string {
	// Widen the time window to cover all losses. A bound of 0 is open.
	sum := losses[0].Missing
	for _, t := range losses[1:] {
		sum.Rows, sum.Since = sum.Rows+t.Rows, min(sum.Since, t.Since)
		if sum.Until == 0 || t.Until == 0 {
			sum.Until = 0
		} else {
			sum.Until = max(sum.Until, t.Until)
		}
	}
	what, written := "rows", " written"
	if sum.Rows > 0 {
		what = "about " + text.Count(sum.Rows, "row", "rows")
	} else if sum.Since != 0 {
		what, written = "writes", ""
	}
	switch {
	case sum.Since != 0 && sum.Until != 0:
		what += written + " in the " + timeBetween(sum.Since, sum.Until) + " after " +
			sum.Since.RFC3339()
	case sum.Since != 0:
		what += written + " after " + sum.Since.RFC3339()
	case sum.Until != 0:
		what += written + " up to " + sum.Until.RFC3339()
	case sum.Rows == 0:
		what += " of any age"
	}
	if withCause && sum.Cause != "" {
		what += "; " + sum.Cause.String()
	}
	return labels(losses, maxNames) + ": " + what
}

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

// Rewound says in one line what the rewind of a plan deletes; "" if nothing. l is nil if the stores
// have not counted it.
func Rewound(p *plan.Plan, l *repair.Loss) string {
	counts := logicalCounts(l)
	switch {
	case p.ToTS == 0: // no rewind
		return ""
	case counts == nil && p.Consistent: // the planner has chosen T
		return consistent.Price(p.Consistency)
	case counts == nil:
		return "all commits after T"
	case counts.Versions+counts.RawEntries == 0:
		return ""
	}
	var what []string
	if counts.Versions > 0 {
		what = append(what, text.Count(counts.Versions, "version", "versions")+" of "+
			text.Count(counts.Rows, "row", "rows"))
	}
	if counts.RawEntries > 0 {
		what = append(what, text.Count(counts.RawEntries, "raw entry", "raw entries"))
	}
	return strings.Join(what, " and ") + ", the last " + timeBetween(p.ToTS, l.Newest)
}

// logicalCounts returns the loss as a client sees it, not once for each replica; nil without l.
func logicalCounts(l *repair.Loss) *repair.Counts {
	if l == nil {
		return nil
	}
	return &l.Logical
}

// addLoss adds the loss statement of a plan, and its verdict on transactions. rewindLoss counts the
// versions that the rewind deletes; it may be nil. scope extends the heading if these counts are
// not about the entire cluster: " on this store".
func (s *screen) addLoss(p *plan.Plan, rewindLoss *repair.Loss, scope string) {
	rewound, facts := Rewound(p, rewindLoss), Losses(p, s.listLimit)
	var section *console.Doc
	verdict := ""
	hasOpenChecks := len(facts) > 0 && facts[0].Name == Unchecked
	if hasOpenChecks {
		verdict = ": not checked yet"
	}
	// The versions that a rewind deletes come first. Other losses then get their own section.
	switch {
	case rewound != "":
		section = s.Section("Data loss%s: %s", scope, rewound)
	case len(facts) > 0:
		section = s.Section("Data loss%s", verdict)
	case p.ToTS != 0:
		section = s.Section("Data loss%s: none; no version is newer than T", scope)
	default:
		section = s.Section("Data loss: none")
	}
	if rewindLoss != nil && rewound != "" {
		s.addRewoundVersions(section, &rewindLoss.Logical)
	}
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
		s.ifRoomy(section).Field("none", "%s proven complete",
			text.Count(losses.CompleteTables, "table is", "tables are"))
	}
	s.Gap()
	const inPreview = ""
	s.addTxnVerdict(&s.Doc, p, inPreview)
}

func addFacts(d *console.Doc, all []Fact) {
	for _, f := range all {
		d.Field(f.Name, "%s", f.Text)
	}
}

// addRewoundVersions adds the versions that a rewind deletes, by table and by time.
func (s *screen) addRewoundVersions(d *console.Doc, c *repair.Counts) {
	table := func(d *console.Doc, most int) {
		t := d.Table("TABLE", "ROWS CHANGED", "VERSIONS").Right(1, 2)
		var rest rewrite.TableLoss
		for i, l := range c.Tables {
			// A single further table is listed, too: "1 more" would take the same line.
			if i < most || len(c.Tables) == most+1 {
				t.Add(l.Name, text.Number(l.Rows), text.Number(l.Versions))
			} else {
				rest.Rows, rest.Versions = rest.Rows+l.Rows, rest.Versions+l.Versions
			}
		}
		if rest.Versions > 0 {
			t.Add(text.Number(len(c.Tables)-most)+" more", text.Number(rest.Rows),
				text.Number(rest.Versions))
		}
	}
	table(d.Brief(), min(s.listLimit+2, 5))
	table(d.Verbose(), verboseLimit)
	if bars := c.Times.Buckets(32); len(bars) > 1 {
		s.ifRoomy(d).Verbatim(chart(bars))
	}
	about := ""
	if c.Estimated {
		about = "about "
	}
	d.Line("Clients find %s%s afterwards, and %s%s today.", about,
		text.Count(c.RowsAtT, "row", "rows"), about, text.Number(c.RowsNow))
}

// chart draws the versions over time in one line.
func chart(bars []rewrite.Bucket) string {
	blocks := []rune("▁▂▃▄▅▆▇█")
	tallest := slices.Max(mapSlice(bars, func(b rewrite.Bucket) int64 { return b.Versions }))
	line := mapSlice(bars, func(b rewrite.Bucket) rune {
		if b.Versions == 0 {
			return '·'
		}
		return blocks[(b.Versions*int64(len(blocks))-1)/tallest]
	})
	return "T " + string(line) + " newest commit"
}

// addTxnVerdict says whether transactions are whole, and offers a rewind if that would help. when
// is inserted into the offer: "" in a preview, and " before TiKV starts" after the repair.
func (r Run) addTxnVerdict(d *console.Doc, p *plan.Plan, when string) {
	c := p.Verdict()
	verdict := consistent.Verdict(c)
	if verdict == nil {
		return
	}
	mark := console.Warning
	if c.Torn > 0 {
		mark = console.Failed
	} else if c.Verified() {
		mark = console.OK
	}
	d.Verdict(mark, "Transactions: %s", verdict[0])
	d = d.Indent()
	for _, sentence := range verdict[1:] {
		d.Line("%s", sentence)
	}
	// Offer the rewind if it gives a better result. If nothing speaks against the transactions, but
	// they are not verified, offer a way to be sure.
	if consistent.Cures(p) && r.Consistent != nil {
		what := "whole transactions"
		if c.Incomplete.Regions > 0 {
			what += " in the rows that are left"
		}
		d.Line("For %s, return to %s%s. That deletes %s:", what, c.Time, when, consistent.Price(c))
		d.Command("%s", r.Consistent)
	} else if c.Holds() && !c.Verified() {
		r.offerProof(d, p, when)
	}
}

// offerProof gives the choices if no torn transaction was found, but some tables have no proof. The
// operator can go on, or rewind to SafeTS: the newest time at which all replicas with recent writes
// are proven complete. SafeTS is 0 if no such time can be used.
func (r Run) offerProof(d *console.Doc, p *plan.Plan, when string) {
	usual := ""
	if len(p.FailedStores) > 0 {
		usual = "That is usual after a lost majority. "
	}
	d.Line("%sYou can go on, and check these tables when the cluster runs.", usual)
	c := p.Verdict()
	if c.SafeTS == 0 {
		return
	}
	offer := fmt.Sprintf("Or, for a proof, return to %s%s. That deletes %s:", c.SafeTime, when,
		consistent.SafePrice(c))
	if r.WithT == nil {
		d.Line("%s --to-ts %s", offer, c.SafeTS)
		return
	}
	d.Line("%s", offer)
	d.Command("%s", r.WithT(c.SafeTS.String()))
}

// addCheckSQL adds the SQL that looks for torn transactions in the tables in doubt.
func addCheckSQL(d *console.Doc, p *plan.Plan) {
	const most = 3
	if p.Consistency == nil || len(p.Consistency.CheckSQL) == 0 {
		return
	}
	all := p.Consistency.CheckSQL
	d = d.Indent()
	d.Line("When TiDB runs, compare their rows and indexes:")
	d = d.Indent()
	d.Verbatim(strings.Join(all[:min(most, len(all))], "\n"))
	if len(all) > most {
		d.Brief().Line("and %s: --verbose and --json list all",
			text.Count(len(all)-most, "more table", "more tables"))
		d.Verbose().Verbatim(strings.Join(all[most:], "\n"))
	}
}
