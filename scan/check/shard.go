package check

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// shardsPerThread is more than 1, so that threads with small shards can take further ones.
const shardsPerThread = 4

// shards splits the spans into shards with about the same number of bytes. All versions of a user
// key are in the same shard. A span without a live region is not split, because Check reports it as
// one problem. The spans must not overlap.
func (c *checker) shards(spans []checkSpan, mode scan.RawMode) []*shard {
	slices.SortFunc(spans, func(a, b checkSpan) int { return bytes.Compare(a.Lower, b.Lower) })
	var out []*shard
	var last *shard
	add := func(s checkSpan, cut bool) {
		if bytes.Compare(s.Lower, s.Upper) >= 0 {
			return
		}
		if last == nil || cut {
			last = &shard{c: c, s: c.s, mode: mode, stray: problem.StrayKeys{CF: scan.CFDefault}}
			out = append(out, last)
		}
		last.parts = append(last.parts, s)
	}
	wanted := func(f rocks.LevelFile) bool {
		smallest, largest := f.Smallest.User, f.Largest.User
		after := sort.Search(len(spans),
			func(i int) bool { return bytes.Compare(spans[i].Lower, largest) > 0 })
		return after > 0 && bytes.Compare(spans[after-1].Upper, smallest) > 0
	}
	cuts := c.s.Cuts(shardsPerThread*c.o.Threads, mode, wanted, scan.CFWrite, scan.CFDefault)
	for _, s := range spans {
		cut := false
		for len(cuts) > 0 && bytes.Compare(cuts[0], s.Upper) < 0 {
			if at := cuts[0]; (s.live || c.survey) && bytes.Compare(at, s.Lower) > 0 {
				add(checkSpan{scan.Span{Lower: s.Lower, Upper: at}, s.live}, cut)
				s.Lower = at
			}
			cut, cuts = true, cuts[1:]
		}
		add(s, cut)
	}
	return out
}

// shard checks the three data column families together over some spans, which are in key order. It
// must be used by one goroutine only. commit adds its problems to the result.
type shard struct {
	c     *checker
	s     *scan.Store
	parts []checkSpan
	mode  scan.RawMode
	reads *tableReads // the tables to check in the same pass; nil: they were checked before

	at checkSpan // the current part
	// the cursors in the column families write, default and lock
	writes, defaults, locks *rocks.Stream
	track                   *scan.Track
	read                    int64 // bytes that the meter has counted
	n                       uint64
	counts                  CheckCounts
	stray                   problem.StrayKeys
	sum                     summer
	found                   []problem.Problem
	gaps                    []rocks.Gap // see noteGap
	doubts                  scan.RowSet // see doubt
	alike                   map[string]uint64
	again                   error // why the parts must be checked again after all tables were read
	finished                bool  // run has read all parts

	key    []byte    // 'z' | enc(user key) of the current key
	wants  []want    // default rows that versions and locks of the key need
	owners []mvcc.TS // start_ts of locks of the key that may have a default row but need none
	newest bool      // the key had no Put or Delete yet
	// supersededAt is the commit_ts of the last Put or Delete of the key; it supersedes the next
	// version
	supersededAt mvcc.TS
	latest       mvcc.TS // commit_ts of the last record that plain read
	tainted      bool    // a record of the key does not decode: its default row is unknown

	held       []mvcc.Lock // the locks of the key; their slices are no longer valid
	staleLocks bool        // see besideLock
}

// want is a default row that must exist.
type want struct {
	start, commit mvcc.TS
	supersededAt  mvcc.TS // commit_ts of the version that supersedes this one
	newest, lock  bool
	sum           *uint64 // see summer.add
}

// runAfterTables checks spans after all their tables were read. It returns an error only if it was
// interrupted.
func (w *shard) runAfterTables(ctx context.Context) error {
	err := w.run(ctx)
	if err == nil || base.IsInterrupted(err) {
		w.commit()
		return err
	}
	// A part that cannot be read must not hide the problems of the others.
	for _, s := range w.parts {
		p := &shard{c: w.c, s: w.s, parts: []checkSpan{s}, mode: w.mode,
			stray: problem.StrayKeys{CF: scan.CFDefault}}
		err := p.run(ctx)
		p.commit()
		if base.IsInterrupted(err) {
			return err
		}
		if err != nil {
			w.c.fail("data", err)
			w.c.skip("some of the keys " + text.Hex(s.Lower) + " to " + text.Hex(s.Upper))
		}
	}
	return nil
}

// run checks all parts.
func (w *shard) run(ctx context.Context) error {
	w.found, w.alike, w.sum = nil, map[string]uint64{}, summer{summing: w.c.summing}
	defer w.close()
	if err := w.open(); err != nil {
		return err
	}
	for _, w.at = range w.parts {
		for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
			it.SeekGE(w.at.Lower)
		}
		look := w.outside
		if w.at.live || w.c.survey { // a repair may give these rows a region
			look = w.live
		}
		if err := errors.Join(look(ctx), w.err()); err != nil {
			return err
		}
	}
	w.finished = true
	return nil
}

func (w *shard) open() error {
	lower, upper := w.parts[0].Lower, w.parts[len(w.parts)-1].Upper
	for _, o := range []struct {
		cf string
		to **rocks.Stream
	}{{scan.CFWrite, &w.writes}, {scan.CFDefault, &w.defaults}, {scan.CFLock, &w.locks}} {
		var err error
		if *o.to, err = w.s.DB.CF(o.cf).NewStream(lower, upper, w.reads.watch()); err != nil {
			return err
		}
	}
	if w.reads != nil {
		return nil
	}
	cf := scan.CFWrite
	if w.mode == scan.RawV1 || w.mode == scan.RawV1TTL {
		cf = scan.CFDefault
	}
	w.track = scan.NewTrack(w.s.DB.CF(cf), lower, upper, w.c.o.Meter)
	return nil
}

// close closes the cursors.
func (w *shard) close() {
	w.progress()
	w.track.End()
	for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
		if it != nil {
			_ = it.Close() // run has already checked Err
		}
	}
	w.writes, w.defaults, w.locks = nil, nil, nil
}

// add keeps a problem for commit. If there are maxAlike problems of that name, add only counts it.
func (w *shard) add(p problem.Problem) {
	if w.c.survey && !w.at.live {
		return
	}
	if w.alike[p.Name()]++; w.alike[p.Name()] <= maxAlike {
		w.found = append(w.found, p)
	}
}

// commit adds the problems and the counts of the shard to the result.
func (w *shard) commit() {
	w.c.mu.Lock()
	defer w.c.mu.Unlock()
	if w.finished {
		w.c.finished = append(w.c.finished, w)
	}
	res := w.c.res
	for _, p := range w.found {
		w.c.addLocked(p)
	}
	for name, n := range w.alike {
		if n > maxAlike {
			res.More[name] += n - maxAlike
		}
	}
	res.Counts.Writes += w.counts.Writes
	res.Counts.Values += w.counts.Values
	res.Counts.Locks += w.counts.Locks
	if w.stray.Records > 0 {
		bare := &w.c.bare
		bare.CF = scan.CFDefault
		if bare.Records == 0 || w.stray.First < bare.First {
			bare.First = w.stray.First
		}
		bare.Records += w.stray.Records
	}
}

// step counts n records. After about 1,000 records it reports the progress and checks whether ctx
// was cancelled.
func (w *shard) step(ctx context.Context, n int, key []byte) error {
	before := (w.n + 1023) >> 10
	w.n += uint64(n)
	passed := (w.n+1023)>>10 - before
	if passed == 0 {
		return nil
	}
	w.track.At(key)
	w.progress()
	w.c.o.Meter.Rows.Add(int64(passed) << 10)
	return base.Interrupted(ctx)
}

// progress reports the bytes read to the meter, if the tables are read for the first time.
func (w *shard) progress() {
	if w.reads == nil {
		return
	}
	n := int64(0)
	for _, it := range []*rocks.Stream{w.writes, w.defaults, w.locks} {
		if it != nil {
			n += it.Read()
		}
	}
	w.reads.progress(w.c.o.Meter, n-w.read)
	w.read = n
}

func (w *shard) err() error {
	return errors.Join(w.writes.Err(), w.defaults.Err(), w.locks.Err(), w.again)
}

// in reports whether a cursor is inside the current part.
func (w *shard) in(it *rocks.Stream) bool {
	return it.Valid() && bytes.Compare(it.User(), w.at.Upper) < 0
}

// outside counts the records of a span without a live region.
func (w *shard) outside(ctx context.Context) error {
	found := map[string]uint64{}
	for _, o := range []struct {
		cf string
		it *rocks.Stream
	}{{scan.CFWrite, w.writes}, {scan.CFDefault, w.defaults}, {scan.CFLock, w.locks}} {
		for ; w.in(o.it); o.it.Next() {
			if err := w.step(ctx, 1, o.it.User()); err != nil {
				return err
			}
			found[o.cf]++
		}
	}
	if len(found) > 0 {
		w.add(&problem.OutsideData{Store: w.c.store(), Start: text.Hex(w.at.Lower),
			End: text.Hex(w.at.Upper), Records: found})
	}
	return nil
}

// live checks a span of live regions, key by key.
func (w *shard) live(ctx context.Context) error {
	if w.mode == scan.RawV1 || w.mode == scan.RawV1TTL {
		return w.bare(ctx)
	}
	for {
		if w.mode == scan.RawNone && !w.c.o.apart {
			if err := w.plain(ctx); err != nil {
				return err
			}
		}
		key, ok := w.next()
		if !ok {
			return nil
		}
		w.key = append(w.key[:0], key...)
		w.sum.begin(w.key)
		look := w.versions
		if w.mode == scan.RawV2 && mvcc.IsRawV2Prefix(w.key) {
			look = w.rawVersions
		}
		if err := look(ctx); err != nil {
			return err
		}
	}
}
