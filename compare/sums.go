package compare

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file compares the checksums of entire replicas, which often saves reading their keys.
//
// A tally t collects the results of one region. t.atIndex are its replicas at the highest applied
// index, and t.lagging are those at earlier ones. To blame a replica is to list it as odd.

// compareSums decides from the checksums of the replicas whether their keys must be read. A replica
// has two sums: Kept for the records that GC must keep, and Garbage for the other versions.
//
// The result kept is true if records of the first kind may differ. garbage is true if the other
// versions must be compared, too. That happens only if the safe point is unknown (MaxTS), because
// clients may then still read them.
//
// Options.SkipDamaged saves reading the keys of damaged replicas. If the sums show that these would
// lose every vote, compareSums takes those that differ or lag out of the tally.
func (t *tally) compareSums() (kept, garbage bool) {
	skipped := func(p *replica) bool { return t.c.options.SkipDamaged && t.isDamaged(p, p.Span()) }
	intact := slices.DeleteFunc(slices.Clone(t.atIndex), skipped)
	if len(intact) == 0 || !t.outvotesBySum(intact[0], skipped) {
		// Without a safe point, garbage counts, too.
		return true, t.c.options.SafePoint == mvcc.MaxTS
	}
	// The intact replicas agree, and win each vote. A replica with another sum is damaged, which
	// explains its difference.
	outvoted := func(p *replica) bool { return p.sum.Kept != intact[0].sum.Kept }
	for _, p := range t.atIndex {
		if outvoted(p) {
			const explainedByDamage = true
			t.blame(p, explainedByDamage)
		}
	}
	t.atIndex, t.lagging = slices.DeleteFunc(t.atIndex, outvoted),
		slices.DeleteFunc(t.lagging, skipped)
	for i := range t.out.Apart {
		a := &t.out.Apart[i]
		a.NoData = !slices.ContainsFunc(t.lagging,
			func(p *replica) bool { return p.store.StoreID == a.StoreID })
	}
	// Lagging replicas have no sums, so their keys may always differ.
	return len(t.lagging) > 0, t.garbageDiffers() && t.c.options.SafePoint == mvcc.MaxTS
}

// garbageDiffers tells whether two replicas have garbage, and their sums of it are not equal.
func (t *tally) garbageDiffers() bool {
	last := uint64(0)
	for _, p := range t.atIndex {
		if sum := p.sum.Garbage; sum != 0 {
			if last != 0 && last != sum {
				return true
			}
			last = sum
		}
	}
	return false
}

// outvotesBySum tells whether the sums alone show that winner would win the vote on every key.
// skipped names the damaged replicas whose keys the caller would rather not read.
//
// Each replica at the index must have the sum of winner, or be skipped. And those with that sum
// must outnumber the other skipped replicas, lagging ones included.
func (t *tally) outvotesBySum(winner *replica, skipped func(*replica) bool) bool {
	lead := 0
	for _, p := range t.atIndex {
		switch {
		case p.sum.Kept == winner.sum.Kept:
			lead++
		case skipped(p):
			lead--
		default:
			return false
		}
	}
	for _, p := range t.lagging {
		if skipped(p) {
			lead--
		}
	}
	return lead > 0
}
