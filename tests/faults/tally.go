package faults

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Each excuse is a hole through which a defect can pass. So each one has a name and a reason, and a
// run counts the outages in which a judge has relied on it.

// excuse lets something pass that a judge would otherwise report.
type excuse struct{ name, reason string }

// allExcuses has each result of newExcuse.
var allExcuses []*excuse

// newExcuse declares an excuse. Call it only to initialize a variable of the package.
func newExcuse(name, reason string) *excuse {
	e := &excuse{name, reason}
	allExcuses = append(allExcuses, e)
	return e
}

// excuses returns holds. If that is true, it notes that the outage has needed an excuse. A judge
// therefore asks last, when it would otherwise report:
//
//	if isWrong && !p.excuses(name, condition) {
//		p.find(…)
//	}
func (p *person) excuses(e *excuse, holds bool) bool {
	if holds && !slices.Contains(p.excused, e) {
		p.excused = append(p.excused, e)
	}
	return holds
}

// tally sums up the outages of a run.
type tally struct {
	endings map[ending]int
	failed  int
	// compared counts the outages in which saveLater has compared two files.
	compared int
	excused  map[*excuse][]uint64 // the seeds that have needed it
}

func newTally() *tally {
	return &tally{endings: map[ending]int{}, excused: map[*excuse][]uint64{}}
}

func (t *tally) add(run played) {
	t.endings[run.ending]++
	t.failed += min(len(run.findings), 1)
	if run.hasComparedFiles {
		t.compared++
	}
	for _, e := range run.excused {
		t.excused[e] = append(t.excused[e], run.seed)
	}
}

// String counts the endings and the findings, and has a line for each excuse.
func (t *tally) String() string {
	var counts []string
	for _, e := range slices.Sorted(maps.Keys(t.endings)) {
		counts = append(counts, fmt.Sprint(t.endings[e], " ", e))
	}
	var b strings.Builder
	fmt.Fprintf(&b, "%s; %d with a finding\n", strings.Join(counts, ", "), t.failed)
	fmt.Fprintf(&b, "%d compared the later deleted-rows file with the immediate one\n", t.compared)
	const line = "%7v  %10v  %-22s  %s\n"
	fmt.Fprintf(&b, line, "outages", "first seed", "excuse", "reason")
	byName := func(a, b *excuse) int { return cmp.Compare(a.name, b.name) }
	for _, e := range slices.SortedFunc(slices.Values(allExcuses), byName) {
		first, seeds := "-", t.excused[e]
		if len(seeds) > 0 {
			first = fmt.Sprint(slices.Min(seeds))
		}
		fmt.Fprintf(&b, line, len(seeds), first, e.name, e.reason)
	}
	return b.String()
}
