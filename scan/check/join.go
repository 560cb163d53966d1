package check

import (
	"bytes"
	"context"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// mvccPass has the MVCC checks that were made while the tables were read for the first time. If a
// shard met something that it could not decide in this pass, only its parts are set, and they are
// checked again.
type mvccPass struct {
	spans  []checkSpan
	absent []scan.Region // live regions that the spans leave out
	mode   scan.RawMode
	shards []*shard
	reads  *tableReads
}

// join reads the tables of the data column families once for two checks. Each shard makes the MVCC
// checks for its keys. At the same time it compares every decoded batch with the MANIFEST and the
// table properties. join returns the tables of which all blocks were read and are good.
//
// join reports no problems. If anything in a table or shard is unusual, the table and the keys are
// checked again separately. So the reported problems do not depend on this pass.
func (c *checker) join(ctx context.Context) (good map[uint64]bool, err error) {
	regions, ok := c.peekRegions()
	if !ok {
		return nil, nil
	}
	mode, err := c.s.RawMode()
	if err != nil {
		return nil, nil // a table is damaged; tables reports it later
	}
	j := &mvccPass{mode: mode}
	regions = (&scan.Store{Regions: regions}).LiveRegions()
	j.spans, j.absent = spansOf(regions)
	if sums := c.s.Sums(); sums != nil {
		c.sumUp(sums.Rule, regions)
	}
	reads := &tableReads{tables: map[uint64]*tableRead{}, filters: c.survey}
	for _, name := range []string{scan.CFWrite, scan.CFDefault, scan.CFLock} {
		for _, f := range c.s.DB.CF(name).Files() {
			if twin := reads.tables[f.Number]; twin != nil {
				twin.odd = true
				continue
			}
			reads.tables[f.Number] = &tableRead{cf: name, f: f}
			reads.size += int64(f.Size)
		}
	}
	c.o.Meter.Total.Add(reads.size)
	j.shards = c.shards(c.withoutPassed(j.spans, regions), mode)
	g, gctx := base.NewGroup(ctx)
	g.SetLimit(c.s.Threads(c.o.Threads, scan.CFWrite, scan.CFDefault, scan.CFLock))
	for i, w := range j.shards {
		w.reads = reads
		g.Go(func() error {
			err := w.run(gctx)
			if base.IsInterrupted(err) {
				return err
			}
			if err != nil {
				j.shards[i] = &shard{c: c, s: c.s, parts: w.parts, again: err}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	reads.progress(c.o.Meter, reads.size)
	c.firstPass, j.reads = j, reads
	return reads.good(), nil
}

// peekRegions reads the region states, to get their ranges. ok is false if any of them cannot be
// read.
func (c *checker) peekRegions() (out []scan.Region, ok bool) {
	lower, upper := raftstate.RegionStateRange()
	v, err := c.s.DB.CF(scan.CFRaft).NewStream(lower, upper, nil)
	if err != nil {
		return nil, false
	}
	defer v.Close()
	for ok := v.First(); ok; ok = v.Next() {
		kind, id, _, ok := raftstate.ParseLocalKey(v.User())
		if !ok || kind != raftstate.KeyRegionState {
			continue
		}
		value, err := c.s.Value(scan.CFRaft, v.Kind(), v.User(), v.Value())
		if err != nil {
			return nil, false
		}
		r := scan.Region{ID: id}
		if r.State, err = raftstate.ParseRegionLocalState(bytes.Clone(value)); err != nil ||
			r.State.Region.ID != id {
			return nil, false
		}
		out = append(out, r)
	}
	return out, v.Err() == nil
}

// good returns the tables in which all blocks are good.
func (r *tableReads) good() map[uint64]bool {
	out := map[uint64]bool{}
	for n, t := range r.tables {
		if t.whole && !t.odd {
			out[n] = true
		}
	}
	return out
}

// tableReads has the tables that several shards read.
type tableReads struct {
	tables map[uint64]*tableRead
	// filters: a table is only good if its filter admits all its keys.
	filters bool
	size    int64        // of all tables, bytes
	done    atomic.Int64 // bytes that were read; blocks on borders of shards count twice
}

// progress adds n bytes to the meter, but never more than the tables have.
func (r *tableReads) progress(m *scan.Meter, n int64) {
	after := r.done.Add(n)
	m.Done.Add(min(after, r.size) - min(after-n, r.size))
}

// tableRead is the state of one table. Blocks on the borders of shards are read twice.
type tableRead struct {
	cf string
	f  rocks.LevelFile

	mu       sync.Mutex
	odd      bool
	blocks   int
	seen     []bool // blocks
	unread   int    // blocks that were not read
	whole    bool   // all data blocks were read, and the other blocks are good
	records  uint64
	min, max mvcc.TS // bounds of the properties; bounded: they hold for every record
	bounded  bool
}

// watch returns the callback that checks the batches that streams decode; nil if there are no
// tables to check.
func (r *tableReads) watch() rocks.Watch {
	if r == nil {
		return nil
	}
	return func(f *manifest.FileMeta, table *sst.Reader) func(int, bool, *sst.Batch) {
		t := r.tables[f.Number]
		if t == nil {
			return nil
		}
		t.open(table)
		var filter *sst.Filter
		var err error
		if r.filters {
			filter, err = table.Filter()
		}
		block, n, odd := -1, 0, false
		return func(b int, end bool, batch *sst.Batch) {
			if b != block {
				block, n, odd = b, 0, false
			}
			odd = odd || err != nil || !t.fits(b, n == 0, end, batch) ||
				filter != nil && filter.Denied(batch) != nil
			n += batch.Len()
			if (odd || end) && t.add(b, n, odd) {
				t.whole = t.restGood(table) // this was the last block
			}
		}
	}
}

func (t *tableRead) open(r *sst.Reader) {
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

// add records that a block was read. It returns true once, after the last block.
func (t *tableRead) add(block, n int, odd bool) (last bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.odd = t.odd || odd; t.odd || t.unread == 0 || t.seen[block] {
		return false
	}
	t.seen[block] = true
	t.records += uint64(n)
	if t.unread--; t.unread == 0 {
		t.seen = nil
	}
	return t.unread == 0
}

// fits reports whether the records of a batch agree with the MANIFEST and the properties. start and
// end mean that it is the first or the last batch of its block.
func (t *tableRead) fits(block int, start, end bool, b *sst.Batch) bool {
	n := b.Len()
	if n == 0 || block == 0 && start && keyBefore(b.Key(0), t.f.Smallest) || block == t.blocks-1 &&
		end && keyBefore(t.f.Largest, b.Key(n-1)) {
		return false
	}
	for i := range n {
		if seq := b.Trailer(i) >> 8; seq < t.f.SmallestSeq || seq > t.f.LargestSeq {
			return false
		}
	}
	for i := 0; t.bounded && i < n; i++ {
		u := b.User(i)
		if len(u) < 8 {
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

// restGood reports whether all blocks other than data blocks are good and the number of records is
// right.
func (t *tableRead) restGood(r *sst.Reader) bool {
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

// meets reports whether the shard has keys in one of the damaged ranges.
func (w *shard) meets(bad []scan.Span) bool {
	for _, p := range w.parts {
		for _, b := range bad {
			if bytes.Compare(b.Lower, p.Upper) < 0 && bytes.Compare(b.Upper, p.Lower) > 0 {
				return true
			}
		}
	}
	return false
}
