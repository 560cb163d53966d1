package check

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file checks the regions of one store: whether their ranges fit together, and whether TiKV
// would start with them. From the ranges, it also derives the spans for the checks of the MVCC
// records. A "gap" here is a key range that no region covers.

// checkRegions reads the region states and checks their ranges.
func (c *checker) checkRegions(context.Context) error {
	s := c.store
	if s.DB == nil {
		return nil
	}
	c.regionsRead = c.loadRegions()
	c.result.Counts.Regions = len(s.Regions)
	c.nameRegions() // adds the affected regions to the problem of each damaged SST
	if !c.regionsRead {
		c.noteUnchecked("gaps between regions, data outside regions, MVCC invariants: not all region " +
			"states are known")
	}
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		if r.State.State != raftstate.Normal {
			c.add(&problem.RegionTransition{Store: c.storeID(), Region: r.ID,
				State: r.State.State.String()})
		}
		if r.State.Region.IsInFlashback {
			c.add(&problem.RegionTransition{Store: c.storeID(), Region: r.ID, State: "Flashback"})
		}
	}
	// Joined means that other stores are checked, too. For the comparison with them, note which
	// stores have survived the last recovery.
	if c.options.Joined {
		c.result.survivors = c.readSurvivors()
	}
	c.checkRanges()
	return nil
}

// hasPeersElsewhere tells whether a live region of a store has a peer on another store.
func hasPeersElsewhere(store uint64, regions []scan.Region) bool {
	return slices.ContainsFunc(regions, func(r scan.Region) bool {
		return r.Live() && len(r.State.Region.OtherStores(store)) > 0
	})
}

// noRegion stands for the missing neighbour of a gap at either end of the key space.
const noRegion = 0

// checkRanges reports overlaps between regions. If this may be the only store, it also reports
// gaps. A gap is an error if this is the only store, or if this store has lost a region there.
//
// Invariant of a sound store: sorted by start key, each live region ends at or before the start of
// the next. On the only store it ends exactly there, the first region starts at "" and the last one
// ends at "".
func (c *checker) checkRanges() {
	live := c.store.LiveRegions()
	if len(live) == 0 {
		return
	}
	// With Joined, other stores are checked too, and CheckTogether reports the gaps.
	reportsGaps := c.regionsRead && c.identKnown && !c.options.Joined &&
		!hasPeersElsewhere(c.storeID(), live)
	// A gap is marked Unseen if another store may have its keys. That is ruled out if this store
	// has lost a region record, or has destroyed the last replica of these keys.
	mayBeElsewhere := sync.OnceValue(func() bool {
		return !c.hasLostRegionState() && c.mayHaveOthers()
	})
	destroyed := c.lastReplicas()
	reportGap := func(start, end []byte, after, before uint64) {
		if !reportsGaps {
			return
		}
		lost := slices.ContainsFunc(destroyed, func(r raftstate.Region) bool {
			return keyrange.Overlaps(r.StartKey, r.EndKey, start, end)
		})
		c.add(&problem.RegionGap{Store: c.storeID(), Start: humanize.Hex(start),
			End:   humanize.Hex(end),
			After: after, Before: before, Unseen: !lost && mayBeElsewhere()})
	}
	if first := live[0].State.Region; len(first.StartKey) > 0 {
		reportGap(nil, first.StartKey, noRegion, first.ID)
	}
	widest := live[0] // the region that reaches furthest so far
	for _, r := range live[1:] {
		end, start := widest.State.Region.EndKey, r.State.Region.StartKey
		switch {
		case keyrange.StartBeforeEnd(start, end):
			c.reportOverlap(widest, r)
		case bytes.Compare(start, end) > 0:
			reportGap(end, start, widest.ID, r.ID)
		}
		if keyrange.CompareEnds(r.State.Region.EndKey, end) > 0 {
			widest = r
		}
	}
	if end := widest.State.Region.EndKey; len(end) > 0 {
		reportGap(end, nil, widest.ID, noRegion)
	}
}

func (c *checker) reportOverlap(a, b scan.Region) {
	x, y := a.State.Region, b.State.Region
	c.add(&problem.RegionOverlap{Store: c.storeID(), Region: b.ID, Other: a.ID,
		Start: humanize.Hex(y.StartKey), End: humanize.Hex(firstEnd(x, y)),
		Version: y.Epoch.Version, Against: x.Epoch.Version})
}

// firstEnd returns the end key of the region that ends first.
func firstEnd(a, b raftstate.Region) raftstate.Key {
	return slices.MinFunc([]raftstate.Key{a.EndKey, b.EndKey}, keyrange.CompareEnds)
}

// checkSpan is a range of data keys that are checked in the same way.
type checkSpan struct {
	scan.Span
	live bool // false: no region of this store holds it
}

// spansOf divides all data keys, which begin with 'z', into spans with and without a live region.
// live must be sorted by start key. A region that is applying a snapshot or is unavailable has
// incomplete data. Its keys are in no span, and it is returned in absent.
func spansOf(live []scan.Region) (out []checkSpan, absent []scan.Region) {
	var held []scan.Span
	at := []byte{'z'}
	outside := func(upTo []byte) {
		if bytes.Compare(at, upTo) < 0 {
			out = append(out, checkSpan{Start: at, End: upTo})
		}
	}
	for _, r := range live {
		keys := r.Span()
		outside(keys.Start)
		at = scan.MaxKey(at, keys.End)
		if st := r.State.State; st == raftstate.Applying || st == raftstate.Unavailable {
			absent = append(absent, r)
			continue
		}
		held = keyrange.Append(held, keys)
	}
	outside([]byte{'z' + 1})
	for _, l := range held {
		out = append(out, checkSpan{Span: l, live: true})
	}
	return out, absent
}

// submitFirstPass accepts the valid results of the first pass, and returns the spans whose MVCC
// records must still be checked. These spans leave out the keys of damaged SSTs.
//
// The first pass (runFirstPass) has checked the records in parallel key ranges, the shards, before
// any damage was known. It has reported nothing yet. The result of a shard is valid unless the
// shard has failed, or overlaps a damaged SST. No result is valid if the pass has assumed other
// spans, or another mode of RawKV.
func (c *checker) submitFirstPass(mode scan.RawMode) []checkSpan {
	spans, absent := spansOf(c.store.LiveRegions())
	for _, r := range absent {
		c.noteUnchecked(
			"MVCC invariants in region " + fmt.Sprint(r.ID) + ": its data is not complete (" +
				r.State.State.String() + ")")
	}
	same := func(a, b checkSpan) bool {
		return a.live == b.live && bytes.Equal(a.Start, b.Start) && bytes.Equal(a.End, b.End)
	}
	if c.firstPass == nil || c.firstPass.mode != mode || !slices.EqualFunc(spans, c.firstPass.spans,
		same) {
		return c.withoutDamaged(spans)
	}
	var rest []checkSpan
	for _, w := range c.firstPass.shards {
		if w.retryReason != nil || w.overlapsAny(c.damagedRanges) {
			rest = append(rest, w.spans...)
		} else {
			w.submitResults()
		}
	}
	return c.withoutDamaged(rest)
}

// withoutDamaged removes the key ranges of damaged SSTs from spans.
func (c *checker) withoutDamaged(spans []checkSpan) []checkSpan {
	if len(c.damagedRanges) > 0 {
		c.noteUnchecked("MVCC invariants of the keys in damaged files")
	}
	var rest []checkSpan
	for _, s := range spans {
		for _, part := range keyrange.Outside([]scan.Span{s.Span}, c.damagedRanges) {
			rest = append(rest, checkSpan{part, s.live})
		}
	}
	return rest
}

// checkStartRules checks whether TiKV accepts the region when it starts. It reports one problem for
// each kind of consequence.
func (c *checker) checkStartRules(r scan.Region, raft *raftstate.RaftLocalState) error {
	vs, err := c.store.StartCheck(r, raft)
	if err := c.reportUnlessInterrupted("raft log", err); err != nil {
		return err
	}
	seen := map[raftstate.Consequence]bool{}
	for _, v := range vs {
		// One fault often breaks several rules. Report only the first one.
		if seen[v.Consequence] {
			continue
		}
		seen[v.Consequence] = true
		if v.Consequence == raftstate.StopsStart {
			c.add(&problem.RegionStart{Store: c.storeID(), Region: r.ID, Reason: v.Error(),
				Others: r.State.Region.OtherStores(c.storeID())})
			continue
		}
		// This violation does not stop every release; v.Lines names the affected ones. If the
		// operator has named a release (For), checkRelease decides whether it accepts entries that
		// were applied before they were persisted.
		if c.options.For != nil && v.Lines == raftstate.BeforeAppliedAhead {
			c.noteFormat(compat.AppliedAhead, fmt.Sprintf("region %d", r.ID))
			continue
		}
		c.add(&problem.RegionStartLine{Store: c.storeID(), Region: r.ID, Rule: int(v.Rule),
			Lines: v.Lines, Reason: v.Message, Newer: c.store.Line().Dialect == rocksDBOfTiKV84})
	}
	return nil
}

// rocksDBOfTiKV84 is the version of RocksDB in TiKV 8.4 and later.
const rocksDBOfTiKV84 = "8.10"
