package check

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file has the first pass over the data column families. It joins two checks, so that an
// intact store is read only once: that of each SST, and that of the MVCC records of each key. The
// keys are divided into shards, which run in parallel and may share SSTs.

// mvccPass is the result of runFirstPass, which sets all fields.
type mvccPass struct {
	// spans are the ranges with and without a live region, from spansOf.
	spans  []checkSpan
	absent []scan.Region // live regions that the spans leave out
	mode   scan.RawMode
	// shards hold their problems until submitResults is called. A shard that has failed keeps only
	// its spans and retryReason.
	shards []*shard
	// reads tells which SSTs were read completely, and which are suspect.
	reads *sstReads
}

// runFirstPass runs the shards, and sets c.firstPass. Each shard makes the MVCC checks for its
// keys. It also compares every decoded batch with the MANIFEST and the SST properties. The result
// has the numbers of the SSTs of which all blocks were read and are good.
//
// runFirstPass reports no problems. Check reads a suspect SST, and the keys of a failed shard,
// again separately. So the reported problems do not depend on this pass.
func (c *checker) runFirstPass(ctx context.Context) (good map[uint64]bool, err error) {
	regions, ok := c.peekRegions()
	if !ok {
		return nil, nil
	}
	mode, err := c.store.RawMode()
	if err != nil {
		return nil, nil // an SST is damaged; checkSSTs reports it later
	}
	j := &mvccPass{mode: mode}
	regions = (&scan.Store{Regions: regions}).LiveRegions()
	j.spans, j.absent = spansOf(regions)
	if sums := c.store.Sums(); sums != nil {
		c.enableSums(sums.Rule, regions)
	}
	reads := &sstReads{ssts: map[uint64]*sstRead{}, checkFilters: c.survey}
	for cf, f := range sstsOf(c.store.DB, scan.CFWrite, scan.CFDefault, scan.CFLock) {
		if twin := reads.ssts[f.Number]; twin != nil {
			twin.suspect = true
			continue
		}
		reads.ssts[f.Number] = &sstRead{cf: cf.Meta.Name, f: f}
		reads.size += int64(f.Size)
	}
	c.options.Meter.Total.Add(reads.size)
	j.shards = c.splitIntoShards(c.withoutPassed(j.spans, regions), mode)
	g, gctx := fsys.NewGroup(ctx)
	g.SetLimit(max(1, c.options.Threads))
	for i, w := range j.shards {
		w.reads = reads
		g.Go(func() error {
			err := w.run(gctx)
			if errs.IsInterrupted(err) {
				return err
			}
			if err != nil {
				j.shards[i] = &shard{checker: c, store: c.store, spans: w.spans, retryReason: err}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	reads.reportProgress(c.options.Meter, reads.size)
	c.firstPass, j.reads = j, reads
	return reads.goodSSTs(), nil
}

// peekRegions reads the region states, to get their ranges. ok is false if any of them cannot be
// read.
func (c *checker) peekRegions() (out []scan.Region, ok bool) {
	lower, upper := raftstate.RegionStateRange()
	v, err := c.store.DB.CF(scan.CFRaft).NewStream(lower, upper, nil)
	if err != nil {
		return nil, false
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		kind, id, _, ok := raftstate.ParseLocalKey(v.User())
		if !ok || kind != raftstate.KeyRegionState {
			continue
		}
		value, err := c.store.Value(scan.CFRaft, v.Kind(), v.User(), v.Value())
		if err != nil {
			return nil, false
		}
		r := scan.Region{ID: id}
		r.State, err = raftstate.ParseRegionLocalState(bytes.Clone(value))
		if err != nil || r.State.Region.ID != id {
			return nil, false
		}
		out = append(out, r)
	}
	return out, v.Err() == nil
}

// goodSSTs returns the SSTs in which all blocks are good.
func (r *sstReads) goodSSTs() map[uint64]bool {
	out := map[uint64]bool{}
	for n, t := range r.ssts {
		if t.complete && !t.suspect {
			out[n] = true
		}
	}
	return out
}

// sstReads tracks which blocks of which SSTs the shards of the first pass have read.
type sstReads struct {
	// ssts is by file number. runFirstPass fills the map before the shards start.
	ssts map[uint64]*sstRead
	// checkFilters: an SST is only good if its filter admits all its keys.
	checkFilters bool
	size         int64        // of all SSTs, bytes
	done         atomic.Int64 // bytes that were read; blocks on borders of shards count twice
}

// reportProgress adds n bytes to the meter, but never more than the SSTs have.
func (r *sstReads) reportProgress(m *scan.Meter, n int64) {
	after := r.done.Add(n)
	m.Done.Add(min(after, r.size) - min(after-n, r.size))
}

// sstRead is the state of one SST. Blocks on the borders of shards are read twice.
type sstRead struct {
	cf string
	f  rocks.LevelFile

	mu sync.Mutex
	// suspect is set if a batch fails a check, or if two SSTs have this file number.
	suspect bool
	// blocks is the number of data blocks. open sets it.
	blocks int
	// seen marks the blocks that addBlock has counted, and unread is the number of the others.
	seen   []bool
	unread int
	// complete is set after the last data block, if verifyMetadata succeeds.
	complete bool
	// records counts the records in the seen blocks.
	records uint64
	// min and max are the timestamps in the properties. If bounded is set, every record must lie
	// between them. open sets all three.
	min, max mvcc.TS
	bounded  bool
}

// watch returns the callback that checks the batches that streams decode; nil if there are no
// SSTs to check.
func (r *sstReads) watch() rocks.Watch {
	if r == nil {
		return nil
	}
	return func(f *manifest.FileMeta, table *sst.Reader) func(int, bool, *sst.Batch) {
		t := r.ssts[f.Number]
		if t == nil {
			return nil
		}
		t.open(table)
		var filter *sst.Filter
		var filterErr error
		if r.checkFilters {
			filter, filterErr = table.Filter()
		}
		// A block comes in one or more batches. n counts the records of the current block, and
		// suspect tells whether one of its batches has failed a check.
		block, n, suspect := -1, 0, false
		return func(b int, endsBlock bool, batch *sst.Batch) {
			if b != block {
				block, n, suspect = b, 0, false
			}
			startsBlock := n == 0
			suspect = suspect || filterErr != nil ||
				!t.isBatchGood(b, startsBlock, endsBlock, batch) ||
				filter != nil && filter.Denied(batch) != nil
			n += batch.Len()
			if !suspect && !endsBlock {
				return
			}
			allRead := t.addBlock(b, n, suspect)
			if allRead {
				t.complete = t.verifyMetadata(table)
			}
		}
	}
}

// open initialises the state when the first shard opens the SST. Later calls do nothing.
func (t *sstRead) open(r *sst.Reader) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.blocks > 0 {
		return
	}
	t.blocks = r.Blocks()
	t.seen, t.unread = make([]bool, t.blocks), t.blocks
	if t.cf == scan.CFWrite {
		t.min, t.max, t.bounded = mvcc.PropTS(r.Props().All, r.Props().NumRangeDels)
	}
}

// addBlock records that a block with n records was read, or that it is suspect. It returns true
// once, when all blocks are read and none is suspect.
func (t *sstRead) addBlock(block, n int, suspect bool) (last bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.suspect = t.suspect || suspect
	if t.suspect || t.unread == 0 || t.seen[block] {
		return false
	}
	t.seen[block] = true
	t.records += uint64(n)
	t.unread--
	if t.unread == 0 {
		t.seen = nil
	}
	return t.unread == 0
}

// isBatchGood reports whether the records of a batch agree with the MANIFEST and the properties.
func (t *sstRead) isBatchGood(block int, startsBlock, endsBlock bool, b *sst.Batch) bool {
	n := b.Len()
	if n == 0 {
		return false
	}
	// The first and the last key of the SST must lie within its boundaries in the MANIFEST.
	if block == 0 && startsBlock && isKeyBefore(b.Key(0), t.f.Smallest) {
		return false
	}
	if block == t.blocks-1 && endsBlock && isKeyBefore(t.f.Largest, b.Key(n-1)) {
		return false
	}
	for i := range n {
		if seq := b.Trailer(i) >> kindBits; seq < t.f.SmallestSeq || seq > t.f.LargestSeq {
			return false
		}
	}
	// Each version must lie within the timestamps of the properties. Other keys have no timestamp.
	for i := 0; t.bounded && i < n; i++ {
		u := b.User(i)
		if len(u) < timestampLen {
			continue
		}
		if ts := mvcc.KeyTS(u); ts < t.min || ts > t.max {
			if _, _, ok := mvcc.SplitKey(u); ok {
				return false
			}
		}
	}
	return true
}

// verifyMetadata reports whether all blocks other than data blocks are good and the number of
// records is right.
func (t *sstRead) verifyMetadata(r *sst.Reader) bool {
	dels, err := r.RangeDels()
	if err != nil || r.VerifyMetaChecksums() != nil {
		return false
	}
	for _, d := range dels {
		if d.Seq < t.f.SmallestSeq || d.Seq > t.f.LargestSeq {
			return false
		}
	}
	want := r.Props().NumEntries
	return want == 0 || want == t.records+uint64(len(dels))
}

// overlapsAny reports whether the shard has keys in one of the damaged ranges.
func (w *shard) overlapsAny(bad []scan.Span) bool {
	for _, p := range w.spans {
		for _, b := range bad {
			if keyrange.Overlaps(b.Start, b.End, p.Start, p.End) {
				return true
			}
		}
	}
	return false
}
