package compare

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file compares the region records of the replicas. Each replica describes its record by a
// string, its answer. If the answers differ, the majority wins.
//
// A regionDiff t collects the results of one region. t.atIndex are its replicas at the highest
// applied index, and t.lagging are those at earlier ones. To blame a replica is to list it as odd.

// compareRegionRecords votes on the region records, and blames the losers. Replicas at the same
// index must have equal records. If several are at the index and agree, it also checks the lagging
// replicas with the same epoch version. These must have the same range, because each change of a
// range raises that version.
func (t *regionDiff) compareRegionRecords() {
	t.blameRefutedRanges()
	compared, d := t.atIndex, recordAnswers(t.atIndex)
	if !d.hasConflict() && len(compared) > 1 {
		compared = slices.DeleteFunc(t.all(), func(p *replica) bool {
			return p.Region.Epoch.Version != t.atIndex[0].Region.Epoch.Version
		})
		d = rangeAnswers(compared)
	}
	if d.hasConflict() {
		t.voteOnRegionRecords(compared, d)
	}
}

// recordAnswers describes the region record of each replica.
func recordAnswers(compared []*replica) *dispute {
	d := &dispute{}
	// Compare the hashes of the stored records if all replicas have one, and else the decoded
	// fields. The record of a tablet has an index that differs between healthy replicas.
	byHash := !slices.ContainsFunc(compared,
		func(p *replica) bool { return p.Record == 0 || p.store.Tablets })
	for _, p := range compared {
		if byHash {
			d.answers = append(d.answers, fmt.Sprint(p.Record))
		} else {
			r := p.Region
			peers := slices.SortedFunc(slices.Values(p.Region.Peers),
				func(a, b raftstate.Peer) int { return cmp.Compare(a.ID, b.ID) })
			d.answers = append(d.answers, fmt.Sprint(p.State, r.Epoch, r.StartKey, r.EndKey, peers))
		}
	}
	return d
}

// rangeAnswers describes the range of each replica.
func rangeAnswers(compared []*replica) *dispute {
	d := &dispute{}
	for _, p := range compared {
		d.answers = append(d.answers, fmt.Sprint(p.Span()))
	}
	return d
}

// voteOnRegionRecords blames the replicas that lose the vote on d, and describes the difference.
func (t *regionDiff) voteOnRegionRecords(compared []*replica, d *dispute) {
	// A replica has no vote if its range is empty, or if damage may have changed its region record.
	// Damage in a known span of rows cannot do that.
	intact := func(i int) bool { return compared[i].Gaps == "" || compared[i].GapSpans != nil }
	odd, _ := t.vote(d, func(i int) bool { return intact(i) && !compared[i].Span().Empty() })
	for _, i := range odd {
		o := t.blame(compared[i], !intact(i))
		o.Record, o.Wrong = true, intact(i)
	}
	// Describe the difference from the first replica that is not blamed; if all are, from the
	// first.
	right := max(0, slices.IndexFunc(compared, func(p *replica) bool { return t.odd[p] == nil }))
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
func (t *regionDiff) treatAsLagging(p *replica) {
	if i := slices.Index(t.atIndex, p); i >= 0 {
		t.atIndex = slices.Concat(t.atIndex[:i], t.atIndex[i+1:])
		t.lagging = append(t.lagging, p)
	}
}

// blameRefutedRanges blames the lagging replicas whose range a log entry proves wrong. The next
// entry of such a replica writes a key outside of its range (outsideRange). A replica with another
// range has applied that entry. No leader proposes a write outside of the true range, so this needs
// no vote.
func (t *regionDiff) blameRefutedRanges() {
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
