package check

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/release"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// regions reads the region states and checks their ranges.
func (c *checker) regions(context.Context) error {
	s := c.s
	if s.DB == nil {
		return nil
	}
	c.regionsRead = c.loadRegions()
	c.res.Counts.Regions = len(s.Regions)
	c.nameRegions()
	if !c.regionsRead {
		c.skip("gaps between regions, data outside regions, MVCC invariants: not all region " +
			"states are known")
	}
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		if r.State.State != raftstate.Normal {
			c.add(&problem.RegionTransition{Store: c.store(), Region: r.ID,
				State: r.State.State.String()})
		}
		if r.State.Region.IsInFlashback {
			c.add(&problem.RegionTransition{Store: c.store(), Region: r.ID, State: "Flashback"})
		}
	}
	if c.o.Joined {
		c.res.survivors = c.survivors()
	}
	c.ranges()
	return nil
}

// alone reports whether no live region has a peer on another store.
func (c *checker) alone() bool {
	for _, r := range c.s.Regions {
		for _, p := range r.State.Region.Peers {
			if r.Live() && p.StoreID != c.s.Ident.StoreID {
				return false
			}
		}
	}
	return true
}

// ranges reports overlaps between regions. If this may be the only store, it also reports gaps.
// A gap is an error if this is the only store, or if this store has lost a region there.
//
// Invariant of a sound store: sorted by start key, each live region ends at or before the start of
// the next. On the only store it ends exactly there, the first region starts at "" and the last one
// ends at "".
func (c *checker) ranges() {
	live := c.s.LiveRegions()
	if len(live) == 0 {
		return
	}
	gaps := c.regionsRead && c.ident && !c.o.Joined && c.alone()
	unseen := sync.OnceValue(func() bool { return !c.lostState() && c.mayHaveOthers() })
	destroyed := c.lastReplicas()
	gap := func(start, end []byte, after, before uint64) {
		if !gaps {
			return
		}
		lost := slices.ContainsFunc(destroyed, func(r raftstate.Region) bool {
			return plan.StartBeforeEnd(r.StartKey, end) && plan.StartBeforeEnd(start, r.EndKey)
		})
		c.add(&problem.RegionGap{Store: c.store(), Start: text.Hex(start), End: text.Hex(end),
			After: after, Before: before, Unseen: !lost && unseen()})
	}
	if first := live[0].State.Region; len(first.StartKey) > 0 {
		gap(nil, first.StartKey, 0, first.ID)
	}
	widest := live[0] // the region that reaches furthest so far
	for _, r := range live[1:] {
		end, start := widest.State.Region.EndKey, r.State.Region.StartKey
		switch {
		case len(end) == 0 || bytes.Compare(start, end) < 0:
			c.overlap(widest, r)
		case bytes.Compare(start, end) > 0:
			gap(end, start, widest.ID, r.ID)
		}
		if e := r.State.Region.EndKey; len(end) > 0 && (len(e) == 0 || bytes.Compare(e, end) > 0) {
			widest = r
		}
	}
	if end := widest.State.Region.EndKey; len(end) > 0 {
		gap(end, nil, widest.ID, 0)
	}
}

func (c *checker) overlap(a, b scan.Region) {
	x, y := a.State.Region, b.State.Region
	end := x.EndKey
	if len(end) == 0 || len(y.EndKey) > 0 && bytes.Compare(y.EndKey, end) < 0 {
		end = y.EndKey
	}
	c.add(&problem.RegionOverlap{Store: c.store(), Region: b.ID, Other: a.ID,
		Start: text.Hex(y.StartKey), End: text.Hex(end),
		Version: y.Epoch.Version, Against: x.Epoch.Version})
}

// checkSpan is a range of data keys that are checked in the same way.
type checkSpan struct {
	scan.Span
	live bool // false: no region of this store holds it
}

// spansOf splits ['z', 'z'+1) into ranges with and without a live region. It leaves out regions
// whose data is incomplete or missing, and returns them as absent.
func spansOf(live []scan.Region) (out []checkSpan, absent []scan.Region) {
	var held []scan.Span
	at := []byte{'z'}
	outside := func(upTo []byte) {
		if bytes.Compare(at, upTo) < 0 {
			out = append(out, checkSpan{Span: scan.Span{Lower: at, Upper: upTo}})
		}
	}
	for _, r := range live {
		lower, upper := r.Bounds()
		outside(lower)
		at = scan.MaxKey(at, upper)
		if st := r.State.State; st == raftstate.Applying || st == raftstate.Unavailable {
			absent = append(absent, r)
			continue
		}
		held = scan.AppendSpan(held, scan.Span{Lower: lower, Upper: upper})
	}
	outside([]byte{'z' + 1})
	for _, l := range held {
		out = append(out, checkSpan{Span: l, live: true})
	}
	return out, absent
}

// unchecked returns the spans that must still be checked. It adds the problems and counts of the
// first pass to the result, except for shards that were undecided or have keys in damaged tables.
func (c *checker) unchecked(mode scan.RawMode) []checkSpan {
	spans, absent := spansOf(c.s.LiveRegions())
	for _, r := range absent {
		c.skip("MVCC invariants in region " + fmt.Sprint(r.ID) + ": its data is not complete (" +
			r.State.State.String() + ")")
	}
	same := func(a, b checkSpan) bool {
		return a.live == b.live && bytes.Equal(a.Lower, b.Lower) && bytes.Equal(a.Upper, b.Upper)
	}
	if c.firstPass == nil || c.firstPass.mode != mode || !slices.EqualFunc(spans, c.firstPass.spans,
		same) {
		return c.withoutDamaged(spans)
	}
	var rest []checkSpan
	for _, w := range c.firstPass.shards {
		if w.again != nil || w.meets(c.damagedRanges) {
			rest = append(rest, w.parts...)
		} else {
			w.commit()
		}
	}
	return c.withoutDamaged(rest)
}

// withoutDamaged removes the key ranges of damaged tables from spans.
func (c *checker) withoutDamaged(spans []checkSpan) []checkSpan {
	if len(c.damagedRanges) > 0 {
		c.skip("MVCC invariants of the keys in damaged files")
	}
	for _, b := range c.damagedRanges {
		var next []checkSpan
		for _, s := range spans {
			if bytes.Compare(b.Upper, s.Lower) <= 0 || bytes.Compare(b.Lower, s.Upper) >= 0 {
				next = append(next, s)
				continue
			}
			before := scan.Span{Lower: s.Lower, Upper: b.Lower}
			after := scan.Span{Lower: b.Upper, Upper: s.Upper}
			for _, cut := range []scan.Span{before, after} {
				if bytes.Compare(cut.Lower, cut.Upper) < 0 && bytes.Compare(cut.Lower,
					s.Lower) >= 0 && bytes.Compare(cut.Upper, s.Upper) <= 0 {
					next = append(next, checkSpan{cut, s.live})
				}
			}
		}
		spans = next
	}
	return spans
}

// startRules checks whether TiKV accepts the region when it starts. It reports one problem for each
// kind of consequence.
func (c *checker) startRules(r scan.Region, raft *raftstate.RaftLocalState) error {
	vs, err := c.s.StartCheck(r, raft)
	if err != nil {
		if base.IsInterrupted(err) {
			return err
		}
		c.fail("raft log", err)
	}
	seen := map[raftstate.Consequence]bool{}
	for _, v := range vs {
		// One fault often breaks several rules. Report only the first one.
		if seen[v.Consequence] {
			continue
		}
		seen[v.Consequence] = true
		if v.Consequence == raftstate.StopsStart {
			c.add(&problem.RegionStart{Store: c.store(), Region: r.ID, Reason: v.Error(),
				Others: r.State.Region.OtherStores(c.store())})
			continue
		}
		if c.o.For != nil && v.Lines == raftstate.BeforeAppliedAhead {
			c.found(release.AppliedAhead, fmt.Sprintf("region %d", r.ID))
			continue
		}
		c.add(&problem.RegionStartLine{Store: c.store(), Region: r.ID, Rule: int(v.Rule),
			Lines: v.Lines, Reason: v.Message, Newer: c.newerLine()})
	}
	return nil
}

// newerLine reports whether TiKV 8.4 or later wrote the store.
func (c *checker) newerLine() bool { return c.s.Line().Dialect == "8.10" }
