package reenter

import "slices"

// A round has changes that do not depend on each other, so that few statements can make all of
// them. Consecutive updates of a row become one change. For example, a thousand transfers between
// two accounts are one round, with two updates and a thousand inserts.
//
// A transaction goes into a later round if it needs a row or a unique value of an earlier one.

// toRounds returns the changes of some transactions. It does not modify them.
func toRounds(group []*pending) (rounds [][]*change) {
	type placed struct {
		*change
		round int
	}
	latest := map[string]placed{} // by the key of the row
	firstFree := map[mark]int{}   // the round after the last use of a unique value
	for _, p := range group {
		round := 0
		var values []mark
		for _, c := range p.changes {
			if earlier := latest[c.key]; earlier.change != nil && !earlier.canAbsorb(c) {
				round = max(round, earlier.round+1)
			}
			values = append(values, c.touched(c.form.uniques)...)
		}
		for _, m := range values {
			round = max(round, firstFree[m])
		}
		for _, m := range values {
			firstFree[m] = round + 1
		}
		if round == len(rounds) {
			rounds = append(rounds, nil)
		}
		for _, c := range p.changes {
			if earlier := latest[c.key]; earlier.change != nil && earlier.canAbsorb(c) {
				earlier.absorb(c)
				continue
			}
			copied := *c
			rounds[round], latest[c.key] = append(rounds[round], &copied), placed{&copied, round}
		}
	}
	return rounds
}

// canAbsorb tells whether next is an update of the very row that c leaves, and moves no key.
func (c *change) canAbsorb(next *change) bool {
	f := c.form
	return f == next.form && c.To.Exists() && next.isUpdate() && !f.TouchesUnique(next.changed) &&
		!f.differsIn(c.To, next.From, f.Writable)
}

// absorb makes c end with the row of next. It still compares all that either has compared.
func (c *change) absorb(next *change) {
	c.To = next.To
	if c.From.Exists() {
		c.changed, c.compared = union(c.changed, next.changed), union(c.compared, next.compared)
		if next.untouched != nil {
			c.untouched = next.untouched
		}
	}
}

func union(a, b []int) []int {
	if slices.Equal(a, b) {
		return a
	}
	return slices.Compact(slices.Sorted(slices.Values(slices.Concat(a, b))))
}
