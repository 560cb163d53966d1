package compare

import (
	"bytes"
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/cluster"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Replicas of a region that have applied the same log index must have the same region record and
// the same rows. Where they differ, they vote. For example, stores 1 and 2 have a version of a key,
// and store 3 lacks it. Store 3 loses the vote, and is "blamed": the result lists it as odd.
//
// A dispute is one record on which the replicas disagree. Its answers have one string for each
// replica, and equal strings are votes for the same side. A ballot has the records of all replicas
// for one key, and can lead to several disputes.

// tally collects the differences between the replicas of one region, and the replicas that are to
// blame for them. newTally begins it, compareRegionRecords and add hold the votes, and end writes
// the verdict.
type tally struct {
	c     *comparison
	group *group
	// atIndex are the replicas at the log index of the comparison. lagging are at earlier indexes,
	// so only the rows that they have are compared. newTally sets both; treatAsLagging and
	// compareSums change them.
	atIndex []*replica
	lagging []*replica
	out     *Region
	// odd has the replicas that contradict the majority. blame adds them.
	odd map[*replica]*Odd
	// examples are the first keys that differ, at most Options.Rows. add appends to it.
	examples []listedKey
	// hasNewerRecord is set by compareKey if a replica at the index has a record that no lagging
	// one has. That is evidence that it has really applied more entries.
	hasNewerRecord bool
}

func (t *tally) all() []*replica { return slices.Concat(t.atIndex, t.lagging) }

// newTally resets the result of a region, and sorts its replicas by whether they have reached its
// index.
func (c *comparison) newTally(g *group, out *Region) *tally {
	*out = Region{RegionID: g.id, Index: g.index, Verdict: Equal, StoreIDs: []uint64{},
		Rivals: g.peersDiverge, Unfounded: c.unfoundedResults[g.id].Unfounded}
	t := &tally{c: c, group: g, out: out, odd: map[*replica]*Odd{}}
	for _, p := range g.replicas {
		if p.Parent != 0 {
			out.noteUnsplit(p.store.StoreID, p.Parent)
		}
		// whyApart is the reason why a replica cannot be compared at the index. out.Apart lists
		// such replicas. Those with excluded are not compared at all.
		if p.whyApart == "" {
			t.atIndex, out.StoreIDs = append(t.atIndex, p), append(out.StoreIDs, p.store.StoreID)
			out.Rivals = out.Rivals || p.Term != t.atIndex[0].Term
			continue
		}
		out.Verdict = Unclear
		out.Apart = append(out.Apart,
			Apart{p.store.StoreID, p.appliedIndex(), p.whyApart, p.excluded, p.replaced})
		if !p.excluded {
			t.lagging = append(t.lagging, p)
		}
	}
	// A store that has not applied the split that creates this region still has the rows in the
	// parent region. Its replica of the parent takes part as a lagging one.
	for _, p := range g.parents {
		if len(t.atIndex) < 2 {
			out.Verdict = Unclear
		}
		t.lagging = append(t.lagging, p)
		out.noteUnsplit(p.store.StoreID, cmp.Or(p.Parent, p.Region.ID))
		out.Apart = append(out.Apart, Apart{StoreID: p.store.StoreID, Index: p.appliedIndex(),
			Replaced: p.replaced,
			Reason:   fmt.Sprintf("it has these rows in region %d, before a split", p.Region.ID)})
	}
	return t
}

func (r *Region) noteUnsplit(store, parent uint64) {
	if r.Unsplit == nil {
		r.Unsplit = map[uint64]uint64{}
	}
	r.Unsplit[store] = parent
}

// end completes the result of the region.
func (t *tally) end() {
	for _, p := range slices.SortedFunc(maps.Keys(t.odd), func(a, b *replica) int {
		return cmp.Compare(a.store.StoreID, b.store.StoreID)
	}) {
		t.out.Odd = append(t.out.Odd, *t.odd[p])
	}
	if t.out.Unfounded == 0 && t.isUnfounded() {
		t.out.Unfounded = t.atIndex[0].store.StoreID
	}
	// Rivals says that the replicas have different raft logs. It is reported only if keys or region
	// records differ, too.
	if t.out.Keys == 0 && t.out.Record == "" && len(t.odd) == 0 {
		t.out.Rivals = false
		return
	}
	t.out.Verdict = Differs
	// A majority for each key is not enough: the repair needs a replica to keep. That replica may
	// lack records, which the others can give it, but must have no wrong record. So the region has
	// no majority if each replica at the index is Wrong. The exception is that known damage or GC
	// explains all differences (Damaged).
	unexplained := slices.ContainsFunc(t.out.Odd, func(o Odd) bool { return !o.Damaged })
	canBeKept := func(p *replica) bool { return t.odd[p] == nil || !t.odd[p].Wrong }
	if unexplained && !slices.ContainsFunc(t.atIndex, canBeKept) {
		t.out.NoMajority = true
	}
	// group.conflict means that a lagging replica has committed another entry than the others.
	if t.group.commitsDiverge && !t.isSettledAtIndex() {
		t.out.Rivals = true
	}
}

// isSettledAtIndex tells whether the differences have nothing to do with the lagging replicas. That
// is so if there is a majority, and it blames some of the replicas at the index, but not all, and
// no lagging one. A different log of a lagging replica then does not explain the differences.
func (t *tally) isSettledAtIndex() bool {
	odd := 0
	for _, p := range t.atIndex {
		if t.odd[p] != nil {
			odd++
		}
	}
	return !t.out.NoMajority && 0 < odd && odd == len(t.odd) && odd < len(t.atIndex)
}

// isUnfounded tells whether the highest applied index of the region seems false. For example, one
// replica claims the index 900, all logs end at 500, and all replicas have the same rows. All of
// this must hold:
//   - Only one replica is at the index, and no raft log reaches that index.
//   - The rows were read, and that replica has no newer record than the lagging ones (t.ahead).
//   - No store lags behind a split that has created the region (parents).
//   - A lagging replica has at least the same epoch, so the entries have not changed the region.
func (t *tally) isUnfounded() bool {
	if t.out.Unread || len(t.group.parents) > 0 || t.hasNewerRecord || len(t.atIndex) != 1 {
		return false
	}
	p := t.atIndex[0]
	// logged tells whether the log of o reaches the applied index of p. LastTerm is 0 if a log
	// lacks the last entry that its raft state names. Another replica with such a log does not
	// count.
	logged := func(o *replica) bool { return o.Last >= p.Index && (o == p || o.LastTerm != 0) }
	return !slices.ContainsFunc(t.all(), logged) &&
		slices.ContainsFunc(t.lagging, func(o *replica) bool {
			return o.Region.Epoch.Version >= p.Region.Epoch.Version &&
				o.Region.Epoch.ConfVer >= p.Region.Epoch.ConfVer
		})
}

// compareRegionRecords votes on the region records, and blames the losers. Replicas at the same
// index must have equal records. If several are at the index and agree, it also checks the lagging
// replicas with the same epoch version. These must have the same range, because each change of a
// range raises that version.
func (t *tally) compareRegionRecords() {
	t.blameRefutedRanges()
	compared, d := t.atIndex, &dispute{}
	// Compare the hashes of the stored records if all replicas have one, and else the decoded
	// fields. The record of a tablet has an index that differs between healthy replicas.
	byHash := !slices.ContainsFunc(compared,
		func(p *replica) bool { return p.Record == 0 || p.store.Tablets })
	for _, p := range compared {
		if byHash {
			d.answers = append(d.answers, fmt.Sprint(p.Record))
		} else {
			r := p.Region
			d.answers = append(d.answers,
				fmt.Sprint(p.State, r.Epoch, r.StartKey, r.EndKey, sortedPeers(p)))
		}
	}
	if !d.hasConflict() && len(compared) > 1 {
		// The records at the index agree. Compare the ranges instead, with the lagging replicas.
		d.answers = nil
		compared = slices.DeleteFunc(t.all(), func(p *replica) bool {
			return p.Region.Epoch.Version != t.atIndex[0].Region.Epoch.Version
		})
		for _, p := range compared {
			d.answers = append(d.answers, fmt.Sprint(p.Span()))
		}
	}
	if !d.hasConflict() {
		return
	}
	// A replica has no vote if its range is empty, or if damage may have changed its region record.
	// Damage in a known span of rows cannot do that. With an empty span, isDamaged ignores such
	// damage, and reports only damage that may be at any key.
	intact := func(i int) bool { return !t.isDamaged(compared[i], cluster.Span{}) }
	odd, _ := t.vote(d, func(i int) bool { return intact(i) && !compared[i].Span().Empty() })
	for _, i := range odd {
		o := t.blame(compared[i], !intact(i))
		o.Record, o.Wrong = true, intact(i)
	}
	// Describe the difference from the first replica that is not blamed; if all are, from the
	// first.
	right := slices.IndexFunc(compared, func(p *replica) bool { return t.odd[p] == nil })
	if right < 0 {
		right = 0
	}
	for i, p := range compared {
		if d.answers[i] != d.answers[right] {
			t.out.Record = recordDifference(differingPart(compared[right], p), compared[right], p)
		}
	}
	for _, i := range odd {
		if !haveSameRange(compared[right], compared[i]) &&
			slices.Contains(t.atIndex, compared[right]) {
			t.treatAsLagging(compared[i])
		}
	}
}

// treatAsLagging moves a replica with a wrong range from t.atIndex to t.lagging. Rows are compared
// only in the keys that all of t.atIndex share. So a range that is too small would hide differences
// between the other replicas.
func (t *tally) treatAsLagging(p *replica) {
	if slices.Contains(t.atIndex, p) {
		t.atIndex = slices.DeleteFunc(slices.Clone(t.atIndex), func(o *replica) bool {
			return o == p
		})
		t.lagging = append(t.lagging, p)
	}
}

// blameRefutedRanges blames the lagging replicas whose range a log entry proves wrong. The next
// entry of such a replica writes a key outside of its range (outsideRange). A replica with another
// range has applied that entry. No leader proposes a write outside of the true range, so this needs
// no vote.
func (t *tally) blameRefutedRanges() {
	for _, p := range t.lagging {
		if p.outsideRange && p.Region.ID == t.group.id && !haveSameRange(t.atIndex[0], p) {
			const explainedByDamage = false
			o := t.blame(p, explainedByDamage)
			o.Record, o.Wrong = true, true
			t.out.Record = recordDifference(partRange, t.atIndex[0], p)
		}
	}
}

// recordDifference says how the region record of a replica differs from the right one.
func recordDifference(part recordPart, right, p *replica) string {
	return fmt.Sprintf("the %s of the region on store %d is not that on store %d", part,
		p.store.StoreID, right.store.StoreID)
}

func sortedPeers(p *replica) []raftstate.Peer {
	return slices.SortedFunc(slices.Values(p.Region.Peers),
		func(a, b raftstate.Peer) int { return cmp.Compare(a.ID, b.ID) })
}

// recordPart names a part of a region record.
type recordPart string

const (
	partRange recordPart = "range"
	partEpoch recordPart = "epoch"
	partState recordPart = "state"
	partPeers recordPart = "list of peers"
	partOther recordPart = "record"
)

// differingPart returns the part in which two region records differ.
func differingPart(a, b *replica) recordPart {
	x, y := a.Region, b.Region
	switch {
	case x.Epoch.Version == y.Epoch.Version && !haveSameRange(a, b):
		return partRange
	case x.Epoch != y.Epoch:
		return partEpoch
	case a.State != b.State:
		return partState
	case !slices.Equal(x.Peers, y.Peers):
		return partPeers
	}
	return partOther
}

func haveSameRange(a, b *replica) bool {
	return bytes.Equal(a.Region.StartKey, b.Region.StartKey) &&
		bytes.Equal(a.Region.EndKey, b.Region.EndKey)
}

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
	// The garbage differs if two replicas have some, and their sums of it are not equal.
	last := uint64(0)
	for _, p := range t.atIndex {
		if g := p.sum.Garbage; g != 0 {
			if last != 0 && last != g {
				garbage = true
			}
			last = g
		}
	}
	// Lagging replicas have no sums, so their keys may always differ.
	return len(t.lagging) > 0, garbage && t.c.options.SafePoint == mvcc.MaxTS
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

// userKey returns the key that a client knows.
func userKey(mode scan.RawMode, dbKey []byte) []byte {
	if mode.Versioned() {
		if user, err := mvcc.UserKey(dbKey); err == nil {
			return user
		}
	}
	return dbKey[1:]
}

// add counts a key that differs, and puts all its disputes to the vote. It keeps the first dispute
// as an example for the operator. A key of a dropped table only counts in Region.Dropped.
func (t *tally) add(mode scan.RawMode, b *ballot, first *dispute, all iter.Seq[*dispute]) {
	if t.isDropped(mode, b) {
		t.out.Dropped++
		return
	}
	// In a comparison at a past time, GC may have deleted the version of that time on only some
	// replicas. Tell the vote if that is possible. There are two cases: a later commit (k.later)
	// has made the version garbage, or the table was dropped since.
	hidden := slices.ContainsFunc(b.records,
		func(k *keyRecords) bool { return k.later != 0 && k.later <= t.c.gcHorizon() })
	b.mayBeDestroyed = t.c.isReadBelowGC() && isDroppedIn(t.c.schema, mode, b.key)
	b.mayBeCollected = b.mayBeCollected || hidden || b.mayBeDestroyed
	t.out.Keys++
	t.voteOnKey(b, all)
	if len(t.examples) < t.c.options.Rows {
		t.examples = append(t.examples, listedKey{bytes.Clone(userKey(mode, b.key)), first})
	}
}
