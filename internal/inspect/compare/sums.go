package compare

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file compares the checksums of entire replicas, which often saves reading their keys. A
// replica has two sums: Kept for the records that GC must keep, and Garbage for the other versions.
//
// A regionDiff t collects the results of one region. t.atIndex are its replicas at the highest
// applied index, and t.lagging are those at earlier ones. To blame a replica is to list it as odd.

// compareSums settles as much as the sums allow, and returns which records must still be read. If
// the sums show a winner, it takes the outvoted replicas out of the regionDiff.
func (t *regionDiff) compareSums() (readKept, readGarbage bool) {
	// If the safe point is unknown, clients may still read the garbage.
	garbageMatters := t.c.options.SafePoint == mvcc.MaxTS
	candidates := slices.DeleteFunc(slices.Clone(t.atIndex), t.maySkip)
	if len(candidates) == 0 || !t.outvotesBySum(candidates[0]) {
		return true, garbageMatters
	}
	t.dropOutvoted(candidates[0])
	t.noteUncompared()
	t.noteSameSums(candidates[0], garbageMatters)
	// Lagging replicas have no sums, so their keys may always differ.
	return len(t.lagging) > 0, garbageMatters && t.garbageDiffers()
}

// endIfRecentAgree tells whether the sums of the recent records leave no doubt, and notes that.
func (t *regionDiff) endIfRecentAgree() bool {
	t.out.OnlyRecent = len(t.lagging) == 0 && t.keptSumsAgree() &&
		!slices.ContainsFunc(t.atIndex, func(p *replica) bool { return t.isDamaged(p, p.Span()) })
	return t.out.OnlyRecent
}

// maySkip tells whether a replica is damaged, and the caller would rather not read such replicas.
// A gap in a dropped table changes the sum, and may be all that differs. Only the keys show that.
func (t *regionDiff) maySkip(p *replica) bool {
	isDropped := func(s cluster.Span) bool {
		return t.c.isDroppedIn(t.c.schema, scan.RawNone, s.Start)
	}
	return t.c.options.SkipDamaged && t.isDamaged(p, p.Span()) &&
		!slices.ContainsFunc(p.GapSpans, isDropped)
}

func (t *regionDiff) hasLocatedGaps() bool {
	return slices.ContainsFunc(t.atIndex, func(p *replica) bool { return len(p.GapSpans) > 0 })
}

// dropOutvoted blames and removes the replicas with another sum than winner. outvotesBySum has
// shown that they are damaged. It also removes the lagging replicas that may be skipped.
func (t *regionDiff) dropOutvoted(winner *replica) {
	outvoted := func(p *replica) bool { return p.sum.Kept != winner.sum.Kept }
	for _, p := range t.atIndex {
		if outvoted(p) {
			const explainedByDamage = true
			t.blame(p, explainedByDamage)
		}
	}
	t.atIndex = slices.DeleteFunc(t.atIndex, outvoted)
	t.lagging = slices.DeleteFunc(t.lagging, t.maySkip)
}

// noteUncompared updates Apart, the result's list of the replicas that are not at the index. NoData
// tells the operator that the rows of such a replica were not compared.
func (t *regionDiff) noteUncompared() {
	for i := range t.out.Apart {
		apart := &t.out.Apart[i]
		apart.NoData = !slices.ContainsFunc(t.lagging,
			func(p *replica) bool { return p.store.StoreID == apart.StoreID })
	}
}

// noteSameSums lists the intact replicas that have the sums of winner.
func (t *regionDiff) noteSameSums(winner *replica, garbageMatters bool) {
	same := plan.EqualReplicas{Index: t.group.index, Version: winner.Region.Epoch.Version}
	for _, p := range t.atIndex {
		sameGarbage := !garbageMatters || p.sum.Garbage == winner.sum.Garbage
		if sameGarbage && p.Region.Epoch.Version == same.Version && !t.isDamaged(p, p.Span()) {
			same.Stores = append(same.Stores, p.store.StoreID)
		}
	}
	t.out.SameSums = same
}

// garbageDiffers tells whether two replicas have garbage, and their sums of it are not equal.
func (t *regionDiff) garbageDiffers() bool {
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
//
// Each replica at the index must have the sum of winner, or be skipped. And those with that sum
// must outnumber the other skipped replicas, lagging ones included.
func (t *regionDiff) outvotesBySum(winner *replica) bool {
	lead := 0
	for _, p := range t.atIndex {
		switch {
		case p.sum.Kept == winner.sum.Kept:
			lead++
		case t.maySkip(p):
			lead--
		default:
			return false
		}
	}
	for _, p := range t.lagging {
		if t.maySkip(p) {
			lead--
		}
	}
	return lead > 0
}
