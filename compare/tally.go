package compare

import (
	"bytes"
	"cmp"
	"fmt"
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
		Rivals: g.rivals}
	t := &tally{c: c, out: out, odd: map[*replica]*Odd{}}
	for _, p := range g.replicas {
		if p.Parent != 0 {
			if out.Unsplit == nil {
				out.Unsplit = map[uint64]uint64{}
			}
			out.Unsplit[p.on.StoreID] = p.Parent
		}
		if p.apart == "" {
			t.level, out.StoreIDs = append(t.level, p), append(out.StoreIDs, p.on.StoreID)
			out.Rivals = out.Rivals || p.Term != t.level[0].Term
			continue
		}
		out.Verdict = Unclear
		out.Apart = append(out.Apart,
			Apart{p.on.StoreID, p.at(), p.apart, p.empty, p.replaced, p.ingest})
		if !p.empty {
			t.late = append(t.late, p)
		}
	}
	return t
}

// end completes the result of the region.
func (t *tally) end() {
	for _, p := range slices.SortedFunc(maps.Keys(t.odd), func(a, b *replica) int {
		return cmp.Compare(a.on.StoreID, b.on.StoreID)
	}) {
		t.out.Odd = append(t.out.Odd, *t.odd[p])
	}
	if t.unfounded() {
		t.out.Unfounded = t.level[0].on.StoreID
	}
	if t.out.Keys == 0 && t.out.Record == "" && len(t.odd) == 0 {
		t.out.Rivals = false
		return
	}
	t.out.Verdict = Differs
	// A majority for each key is not enough: one replica must have them all.
	if slices.ContainsFunc(t.out.Odd, func(o Odd) bool { return !o.Damaged }) &&
		!slices.ContainsFunc(t.level, func(p *replica) bool {
			return t.odd[p] == nil && !t.damaged(p, p.Span())
		}) {
		t.out.NoMajority = true
	}
}

// unfounded tells whether one replica alone has applied entries that no raft log has, and these
// entries have left no trace in its rows or in its region record.
func (t *tally) unfounded() bool {
	if t.out.Unread || t.out.Rivals || t.ahead || len(t.level) != 1 {
		return false
	}
	p := t.level[0]
	return !slices.ContainsFunc(t.all(), func(o *replica) bool { return o.Last >= p.Index }) &&
		slices.ContainsFunc(t.late, func(o *replica) bool {
			return o.Region.Epoch.Version >= p.Region.Epoch.Version &&
				o.Region.Epoch.ConfVer >= p.Region.Epoch.ConfVer
		})
}

// damaged tells whether known damage may have changed the records of a replica in a span.
func (t *tally) damaged(p *replica, s cluster.Span) bool {
	return cluster.Overlap(t.c.damaged[p.on], s) ||
		p.Gaps != "" && (p.GapSpans == nil || cluster.Overlap(p.GapSpans, s))
}

// blame notes that a replica contradicts the majority.
func (t *tally) blame(p *replica, damaged bool) *Odd {
	if t.odd[p] == nil {
		t.odd[p] = &Odd{StoreID: p.on.StoreID, Damaged: true}
	}
	t.odd[p].Damaged = t.odd[p].Damaged && damaged
	return t.odd[p]
}

// vote decides a dispute between some replicas, about the records in a span. Damaged replicas have
// no vote there. It returns those that contradict the majority, and false if there is none.
func (t *tally) vote(all []*replica, d *dispute, about cluster.Span) (out []*Odd, ok bool) {
	damaged := func(i int) bool { return t.damaged(all[i], about) }
	odd, voters, ok := d.odd(damaged)
	if t.out.NoMajority = t.out.NoMajority || !ok && voters > 0; !ok {
		return nil, false
	}
	for _, i := range odd {
		out = append(out, t.blame(all[i], damaged(i)))
	}
	return out, true
}

// records compares the region records of replicas at the same index. If they agree, it compares the
// ranges of all replicas with their version: only a new version changes a range.
func (t *tally) records() {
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
	odd, _ := t.vote(level, d, cluster.Span{})
	for _, o := range odd {
		o.Record = true
	}
	right := max(0, slices.IndexFunc(level, func(p *replica) bool { return t.odd[p] == nil }))
	for i, p := range level {
		if d.says[i] != d.says[right] {
			t.out.Record = fmt.Sprintf("the %s of the region on store %d is not that on store %d",
				partOf(level[right], p), p.on.StoreID, level[right].on.StoreID)
		}
	}
}

func peers(p *replica) []raftstate.Peer {
	return slices.SortedFunc(slices.Values(p.Region.Peers),
		func(a, b raftstate.Peer) int { return cmp.Compare(a.ID, b.ID) })
}

// partOf returns the part in which two region records differ.
func partOf(a, b *replica) string {
	x, y := a.Region, b.Region
	switch {
	case x.Epoch.Version == y.Epoch.Version &&
		(!bytes.Equal(x.StartKey, y.StartKey) || !bytes.Equal(x.EndKey, y.EndKey)):
		return "range"
	case x.Epoch != y.Epoch:
		return "epoch"
	case a.State != b.State:
		return "state"
	case !slices.Equal(x.Peers, y.Peers):
		return "list of peers"
	}
	return "record"
}

// weighSums takes the replicas out of the tally whose rows need no closer look. It returns whether
// the records that GC must keep may differ, and whether the others may.
func (t *tally) weighSums() (kept, garbage bool) {
	damaged := func(p *replica) bool { return t.c.o.SkipDamaged && t.damaged(p, p.Span()) }
	intact := slices.DeleteFunc(slices.Clone(t.level), damaged)
	agree := func(p *replica) (n int) {
		for _, o := range t.level {
			if o.sum.Kept == p.sum.Kept {
				n++
			}
		}
		return n
	}
	switch {
	case len(intact) == 0:
		t.level, t.late = nil, nil
	case slices.ContainsFunc(t.level, func(p *replica) bool {
		return p.sum.Kept != intact[0].sum.Kept && (!damaged(p) || agree(p) > agree(intact[0]))
	}):
		return true, t.c.o.SafePoint == mvcc.MaxTS // then old versions count, too
	default:
		for _, p := range t.level {
			if p.sum.Kept != intact[0].sum.Kept {
				t.blame(p, true)
			}
		}
		t.late = slices.DeleteFunc(t.late, func(p *replica) bool {
			return damaged(p) || p.replaced && agree(intact[0]) > 1
		})
		t.level = intact
	}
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

// add counts a key that differs.
func (t *tally) add(mode scan.RawMode, key []byte, keys []*item, d *dispute) {
	user := key[1:]
	if mode.Versioned() {
		if u, err := mvcc.UserKey(key); err == nil {
			user = u
		}
	}
	if s := t.c.schema; s != nil && mode == scan.RawNone && s.Dropped(user) &&
		!slices.ContainsFunc(keys, func(k *item) bool {
			return len(k.versions) > 0 && k.versions[0].ts > t.c.collected() && !t.c.o.Reader
		}) {
		t.out.Dropped++
		return
	}
	t.out.Keys++
	records := cluster.Span{Lower: key, Upper: append(mvcc.AppendTS(bytes.Clone(key), 0), 0)}
	if t.c.o.Reader && d.mayBeCollected(keys) {
		t.out.Undecided, t.out.NoMajority = t.out.Undecided+1, true
	} else if odd, ok := t.vote(t.all(), d, records); !ok {
		t.out.Undecided++
	} else {
		for _, o := range odd {
			o.Keys++
		}
	}
	if len(t.first) < t.c.o.Rows {
		t.first = append(t.first, listed{bytes.Clone(user), d})
	}
}
