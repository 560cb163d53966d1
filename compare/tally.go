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

// tally collects the disputes of one region.
type tally struct {
	c     *comparison
	group *group
	level []*replica // those at the index of the region
	late  []*replica // those at earlier ones
	out   *Region
	odd   map[*replica]*Odd
	first []listed // the first keys that differ
	ahead bool     // a replica at the index has a record that no replica at an earlier one has
}

func (t *tally) all() []*replica { return slices.Concat(t.level, t.late) }

// begin sorts the replicas of a region by whether they have reached its index.
func (c *comparison) begin(g *group, out *Region) *tally {
	*out = Region{RegionID: g.id, Index: g.index, Verdict: Equal, StoreIDs: []uint64{},
		Rivals: g.rivals, Unfounded: c.unfounded[g.id].Unfounded}
	t := &tally{c: c, group: g, out: out, odd: map[*replica]*Odd{}}
	for _, p := range g.replicas {
		if p.Parent != 0 {
			out.noteUnsplit(p.on.StoreID, p.Parent)
		}
		if p.apart == "" {
			t.level, out.StoreIDs = append(t.level, p), append(out.StoreIDs, p.on.StoreID)
			out.Rivals = out.Rivals || p.Term != t.level[0].Term
			continue
		}
		out.Verdict = Unclear
		out.Apart = append(out.Apart, Apart{p.on.StoreID, p.at(), p.apart, p.empty, p.replaced})
		if !p.empty {
			t.late = append(t.late, p)
		}
	}
	for _, p := range g.parents {
		if len(t.level) < 2 {
			out.Verdict = Unclear
		}
		t.late = append(t.late, p)
		out.noteUnsplit(p.on.StoreID, cmp.Or(p.Parent, p.Region.ID))
		out.Apart = append(out.Apart, Apart{StoreID: p.on.StoreID, Index: p.at(),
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
		return cmp.Compare(a.on.StoreID, b.on.StoreID)
	}) {
		t.out.Odd = append(t.out.Odd, *t.odd[p])
	}
	if t.out.Unfounded == 0 && t.unfounded() {
		t.out.Unfounded = t.level[0].on.StoreID
	}
	if t.out.Keys == 0 && t.out.Record == "" && len(t.odd) == 0 {
		t.out.Rivals = false
		return
	}
	t.out.Verdict = Differs
	// A majority for each key is not enough. Replicas can give each other the records that they
	// lack, but one of them must have no wrong record.
	if slices.ContainsFunc(t.out.Odd, func(o Odd) bool { return !o.Damaged }) &&
		!slices.ContainsFunc(t.level, func(p *replica) bool {
			return t.odd[p] == nil || !t.odd[p].Wrong
		}) {
		t.out.NoMajority = true
	}
	t.out.Rivals = t.out.Rivals || t.group.conflict && !t.isSettledAtIndex()
}

// isSettledAtIndex tells whether all odd replicas are at the index of the region, beside a right
// one. These have the same log, so that of a replica which lags explains nothing.
func (t *tally) isSettledAtIndex() bool {
	odd := 0
	for _, p := range t.level {
		if t.odd[p] != nil {
			odd++
		}
	}
	return !t.out.NoMajority && 0 < odd && odd == len(t.odd) && odd < len(t.level)
}

// unfounded tells whether one replica alone has applied entries that no raft log has, and these
// entries have left no trace in its rows or in its region record.
func (t *tally) unfounded() bool {
	if t.out.Unread || len(t.group.parents) > 0 || t.ahead || len(t.level) != 1 {
		return false
	}
	p := t.level[0]
	// A log without its last entry has a false raft state.
	logged := func(o *replica) bool { return o.Last >= p.Index && (o == p || o.LastTerm != 0) }
	return !slices.ContainsFunc(t.all(), logged) &&
		slices.ContainsFunc(t.late, func(o *replica) bool {
			return o.Region.Epoch.Version >= p.Region.Epoch.Version &&
				o.Region.Epoch.ConfVer >= p.Region.Epoch.ConfVer
		})
}

// records compares the region records of replicas at the same index. If they agree, it compares the
// ranges of all replicas with their version: only a new version changes a range.
func (t *tally) records() {
	t.blameRefutedRanges()
	level, d := t.level, &dispute{}
	// The index of a tablet differs between healthy replicas.
	stored := !slices.ContainsFunc(level,
		func(p *replica) bool { return p.Record == 0 || p.on.Tablets })
	for _, p := range level {
		if stored {
			d.says = append(d.says, fmt.Sprint(p.Record))
		} else {
			r := p.Region
			d.says = append(d.says, fmt.Sprint(p.State, r.Epoch, r.StartKey, r.EndKey, peers(p)))
		}
	}
	if !d.real() && len(level) > 1 {
		d.says, level = nil, slices.DeleteFunc(t.all(), func(p *replica) bool {
			return p.Region.Epoch.Version != t.level[0].Region.Epoch.Version
		})
		for _, p := range level {
			d.says = append(d.says, fmt.Sprint(p.Span()))
		}
	}
	if !d.real() {
		return
	}
	// No SST of the rows has the record, so only damage that may be anywhere takes the vote.
	intact := func(i int) bool { return !t.damaged(level[i], cluster.Span{}) }
	odd, _ := t.vote(d, func(i int) bool { return intact(i) && !level[i].Span().Empty() })
	for _, i := range odd {
		o := t.blame(level[i], !intact(i))
		o.Record, o.Wrong = true, intact(i)
	}
	right := max(0, slices.IndexFunc(level, func(p *replica) bool { return t.odd[p] == nil }))
	for i, p := range level {
		if d.says[i] != d.says[right] {
			t.out.Record = recordDifference(partOf(level[right], p), level[right], p)
		}
	}
	for _, i := range odd {
		if !haveSameRange(level[right], level[i]) && slices.Contains(t.level, level[right]) {
			t.treatAsLagging(level[i])
		}
	}
}

// treatAsLagging lets only the rows that a replica has be compared. The replicas at the index are
// compared in the keys that they share, so a wrong range would hide differences of the others.
func (t *tally) treatAsLagging(p *replica) {
	if slices.Contains(t.level, p) {
		t.level = slices.DeleteFunc(slices.Clone(t.level), func(o *replica) bool { return o == p })
		t.late = append(t.late, p)
	}
}

// blameRefutedRanges blames the replicas whose range lacks a key of a log entry, if a replica with
// another range has applied that entry. No leader proposes such an entry, so this needs no
// majority.
func (t *tally) blameRefutedRanges() {
	for _, p := range t.late {
		if p.outsideRange && p.Region.ID == t.group.id && !haveSameRange(t.level[0], p) {
			o := t.blame(p, false)
			o.Record, o.Wrong = true, true
			t.out.Record = recordDifference(partRange, t.level[0], p)
		}
	}
}

// recordDifference says how the region record of a replica differs from the right one.
func recordDifference(part recordPart, right, p *replica) string {
	return fmt.Sprintf("the %s of the region on store %d is not that on store %d", part,
		p.on.StoreID, right.on.StoreID)
}

func peers(p *replica) []raftstate.Peer {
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

// partOf returns the part in which two region records differ.
func partOf(a, b *replica) recordPart {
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

// weighSums takes the replicas out of the tally whose rows need no closer look. It returns whether
// the records that GC must keep may differ, and whether the others may.
func (t *tally) weighSums() (kept, garbage bool) {
	skipped := func(p *replica) bool { return t.c.o.SkipDamaged && t.damaged(p, p.Span()) }
	intact := slices.DeleteFunc(slices.Clone(t.level), skipped)
	if len(intact) == 0 || !t.outvotesBySum(intact[0], skipped) {
		return true, t.c.o.SafePoint == mvcc.MaxTS // then old versions count, too
	}
	outvoted := func(p *replica) bool { return p.sum.Kept != intact[0].sum.Kept }
	for _, p := range t.level {
		if outvoted(p) {
			t.blame(p, true)
		}
	}
	t.level, t.late = slices.DeleteFunc(t.level, outvoted), slices.DeleteFunc(t.late, skipped)
	for i := range t.out.Apart {
		a := &t.out.Apart[i]
		a.NoData = !slices.ContainsFunc(t.late,
			func(p *replica) bool { return p.on.StoreID == a.StoreID })
	}
	last := uint64(0)
	for _, p := range t.level {
		if g := p.sum.Garbage; g != 0 {
			garbage, last = garbage || last != 0 && last != g, g
		}
	}
	return len(t.late) > 0, garbage && t.c.o.SafePoint == mvcc.MaxTS
}

// outvotesBySum tells whether the sums alone show that a replica wins each vote: all others at the
// index with another sum may be skipped, and those that may be skipped are a minority.
func (t *tally) outvotesBySum(winner *replica, skipped func(*replica) bool) bool {
	lead := 0
	for _, p := range t.level {
		switch {
		case p.sum.Kept == winner.sum.Kept:
			lead++
		case skipped(p):
			lead--
		default:
			return false
		}
	}
	for _, p := range t.late {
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

// add counts a key that differs, and puts its disputes to the vote. A list shows the first one.
func (t *tally) add(mode scan.RawMode, b *ballot, first *dispute, all iter.Seq[*dispute]) {
	if t.isDropped(mode, b) {
		t.out.Dropped++
		return
	}
	hidden := slices.ContainsFunc(b.items,
		func(k *item) bool { return k.later != 0 && k.later <= t.c.collected() })
	b.mayBeDestroyed = t.c.thinsAt() && isDroppedIn(t.c.schema, mode, b.key)
	b.mayBeCollected = b.mayBeCollected || hidden || b.mayBeDestroyed
	t.out.Keys++
	t.voteOnKey(b, all)
	if len(t.first) < t.c.o.Rows {
		t.first = append(t.first, listed{bytes.Clone(userKey(mode, b.key)), first})
	}
}
