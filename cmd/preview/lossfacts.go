package preview

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// A plan lists its losses by table, or by key range outside of all tables. This file condenses that
// list into a few lines, such as:
//
//	certain   shop.orders: about 70 rows; no replica is left
//	unlikely  shop.users, shop.items: no sign of a recent write

// maxLossLines limits the lines of possible losses, and of unlikely ones, with or without
// --verbose.
const maxLossLines = verboseLimit

// lossFacts turns losses into lines, the certain ones first. listLimit is the length at which the
// screen cuts a list; --verbose raises it to verboseLimit.
func lossFacts(l *plan.Losses, listLimit int) (facts []Fact) {
	verbose := listLimit == verboseLimit
	// Certain losses are listed one below the other. The others are listed within a line.
	certain := lossLayout{certainty: Certain, maxLines: max(listLimit, 1), maxNames: 1}
	possible := lossLayout{certainty: Possible, maxLines: maxLossLines, maxNames: listLimit}
	facts = append(facts, certain.facts(groupIntoLines(l, plan.FateLost, verbose))...)
	facts = append(facts, possible.facts(groupIntoLines(l, plan.FatePossible, verbose))...)
	return append(facts, unlikelyFacts(groupIntoLines(l, plan.FateIdle, verbose), listLimit)...)
}

// groupIntoLines divides the losses of one fate into groups that share a line. Users' tables come
// first.
func groupIntoLines(l *plan.Losses, fate plan.Fate, verbose bool) (lines [][]plan.TableLoss) {
	lineOf := map[lossKind]int{}
	losses := l.Of(fate)
	slices.SortStableFunc(losses, func(a, b plan.TableLoss) int {
		return cmp.Compare(plan.OwnerOf(a.Name), plan.OwnerOf(b.Name))
	})
	for _, loss := range losses {
		if needsOwnLine(loss, fate, verbose) {
			lines = append(lines, []plan.TableLoss{loss})
			continue
		}
		kind := kindOfLoss(loss, fate)
		if _, ok := lineOf[kind]; !ok {
			lineOf[kind] = len(lines)
			lines = append(lines, nil)
		}
		lines[lineOf[kind]] = append(lines[lineOf[kind]], loss)
	}
	return lines
}

func needsOwnLine(loss plan.TableLoss, fate plan.Fate, verbose bool) bool {
	if isKeyRange(loss) {
		return verbose
	}
	return fate == plan.FateLost && (verbose || !isHousekeeping(loss))
}

func isHousekeeping(loss plan.TableLoss) bool {
	return plan.OwnerOf(loss.Name) == plan.OwnerHousekeeping
}

func isKeyRange(loss plan.TableLoss) bool { return loss.Name == "" }

// lossKind is equal for the losses that may share a line.
type lossKind struct {
	cause        plan.LossCause
	anyAge       bool // the age of the writes is unknown
	housekeeping bool
}

func kindOfLoss(loss plan.TableLoss, fate plan.Fate) lossKind {
	if fate == plan.FateIdle { // its line names no cause and no time
		return lossKind{}
	}
	if isHousekeeping(loss) {
		return lossKind{housekeeping: true}
	}
	return lossKind{cause: loss.Cause, anyAge: loss.Since == 0}
}

// lossLayout says how much room the losses of one certainty get.
type lossLayout struct {
	certainty string
	maxLines  int // one more line sums up the rest
	maxNames  int // in each line
}

// limitLines keeps the first n lines, and merges the others into one more. merged tells whether
// that last line replaces several.
func limitLines(lines [][]plan.TableLoss, n int) (_ [][]plan.TableLoss, merged bool) {
	if len(lines) <= n+1 {
		return lines, false
	}
	return append(lines[:n:n], slices.Concat(lines[n:]...)), true
}

func (l lossLayout) facts(lines [][]plan.TableLoss) (facts []Fact) {
	lines, merged := limitLines(lines, l.maxLines)
	for i, line := range lines {
		hasOneCause := !merged || i < l.maxLines
		facts = append(facts, Fact{l.certainty, sumUpLosses(line, l.maxNames, hasOneCause)})
	}
	return facts
}

func unlikelyFacts(lines [][]plan.TableLoss, maxNames int) (facts []Fact) {
	lines, _ = limitLines(lines, maxLossLines)
	for _, line := range lines {
		facts = append(facts,
			Fact{Unlikely, labels(line, maxNames) + ": no recent write was found"})
	}
	return facts
}

// sumUpLosses sums up some losses: "shop.a, shop.b: about 70 rows, written after T; no replica is
// left". The cause is that of the first loss.
func sumUpLosses(losses []plan.TableLoss, maxNames int, withCause bool) string {
	sum := totalMissing(losses)
	if withCause && sum.Cause == plan.LossDefinition {
		return labels(losses, maxNames) + ": " + sum.Cause.String()
	}
	what := describeMissing(sum)
	if withCause && sum.Cause != "" {
		what += "; " + sum.Cause.String()
	}
	return labels(losses, maxNames) + ": " + what
}

// totalMissing adds up the rows, and widens the time window to cover all losses. A bound of 0 is
// open.
func totalMissing(losses []plan.TableLoss) plan.TableLoss {
	sum := losses[0]
	for _, t := range losses[1:] {
		sum.Rows, sum.Since = sum.Rows+t.Rows, min(sum.Since, t.Since)
		sum.IndexEntries, sum.Mixed = sum.IndexEntries+t.IndexEntries, sum.Mixed || t.Mixed
		if sum.Until == 0 || t.Until == 0 {
			sum.Until = 0
		} else {
			sum.Until = max(sum.Until, t.Until)
		}
	}
	return sum
}

// describeMissing says how many rows are missing, and when they were written.
func describeMissing(sum plan.TableLoss) string {
	what, written := "rows", " written"
	if sum.Mixed {
		what = "about " + countMixed(sum.Rows)
	} else if sum.Rows > 0 {
		what = "about " + countKeys(sum.Rows-sum.IndexEntries, sum.IndexEntries)
	} else if sum.Since != 0 {
		what, written = "writes", ""
	}
	switch {
	case sum.Since != 0 && sum.Until != 0:
		what += written + " in the " + text.Between(sum.Since, sum.Until) + " after " +
			sum.Since.RFC3339()
	case sum.Since != 0:
		what += written + " after " + sum.Since.RFC3339()
	case sum.Until != 0:
		what += written + " up to " + sum.Until.RFC3339()
	case sum.Rows == 0:
		what += " of any age"
	}
	return what
}

// labels names roughly maxNames tables and key ranges, and counts the others. Key ranges come last.
// They are long, so they get only keyColumns columns.
func labels(losses []plan.TableLoss, maxNames int) string {
	const keyColumns = 72
	// Users' tables come first, so the others are of housekeeping, too.
	if len(losses) > 1 && maxNames < verboseLimit && isHousekeeping(losses[0]) {
		return plan.HousekeepingName
	}
	losses = slices.SortedStableFunc(slices.Values(losses), func(a, b plan.TableLoss) int {
		return plan.Btoi(isKeyRange(a)) - plan.Btoi(isKeyRange(b))
	})
	all, columns := mapSlice(losses, plan.TableLoss.Label), 0
	for i, t := range losses[:min(len(losses), maxNames+1)] {
		if !isKeyRange(t) {
			continue
		}
		columns += len(t.Keys)
		if columns > keyColumns && i > 0 {
			return strings.Join(all[:i], ", ") + " and " + text.Number(len(all)-i) + " more"
		}
	}
	return joinFirst(all, maxNames)
}

// countKeys returns "5 rows", "2 index entries", or both.
func countKeys(rows, indexEntries int64) string {
	entries := text.Count(indexEntries, "index entry", "index entries")
	switch {
	case indexEntries == 0:
		return text.Count(rows, "row", "rows")
	case rows == 0:
		return entries
	}
	return text.Count(rows, "row", "rows") + " and " + entries
}

// countMixed is for a number in which rows and index entries cannot be told apart.
func countMixed(keys int64) string {
	return text.Count(keys, "row or index entry", "rows and index entries")
}
