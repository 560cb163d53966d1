package relog

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Refill restores lost records from applied log entries into the store's view, and returns their
// number. lost says at which keys and sequence numbers records may be missing.
//
// reached are the keys for which the logs reach back to before the first lost record. These keys
// now have every record that came through raft. Other keys may have got only some records back.
func (l *Logs) Refill(lost rows.Lost) (records int64, reached []plan.Span, err error) {
	if len(lost.Spans) == 0 {
		return 0, nil, nil
	}
	defer progress.Begin(l.Store.FS, searching).End()
	applied, err := AppliedAround(l.Store, lost)
	if err != nil {
		return 0, nil, err
	}
	all := func(raftstate.Region) bool { return true }
	if lost.Unflushed { // the records were in write-ahead logs, which all regions share
		return l.refill(lost, applied, all, (*rows.Restorer).Restore)
	}
	// First read only the logs of the regions with lost records. But a version that an earlier
	// rewind has deleted must not come back, and the evidence of that rewind can be in any log.
	// If the result depends on that, RestoreAlone fails, and all logs are read.
	records, reached, err = l.refill(lost, applied, lost.Touches, (*rows.Restorer).RestoreAlone)
	if errors.Is(err, rows.ErrMayBeRewound) {
		return l.refill(lost, applied, all, (*rows.Restorer).Restore)
	}
	return records, reached, err
}

// refill is Refill with the logs of the chosen regions. writeBack puts the records into the
// store's view: it is Restorer.Restore or RestoreAlone.
func (l *Logs) refill(lost rows.Lost, applied map[uint64]Around, chosen func(raftstate.Region) bool,
	writeBack func(*rows.Restorer) (int64, error)) (records int64, reached []plan.Span, err error) {
	s := l.Store
	h, err := l.history()
	if err != nil {
		return 0, nil, err
	}
	// Find the usable entries: start at the applied index of each region, and trace backwards.
	t := tracer{history: h, applied: applied, keys: map[*segment][]plan.Span{},
		waiting: map[uint64][]*segment{}, ends: map[*segment]uint64{}, lostInSSTs: !lost.Unflushed}
	if err := s.EachRegion(func(r scan.Region) error {
		if !chosen(r.State.Region) {
			return nil
		}
		return t.begin(s, r)
	}); err != nil {
		return 0, nil, err
	}
	parts := t.trace()
	if h.err != nil {
		return 0, nil, h.err
	}
	records, ingested, err := restore(s, lost, parts, writeBack)
	// The logs lack the rows of ingested files, so these keys may still lack records. But an
	// ingested file passes no write-ahead log, and cannot be lost with one.
	if lost.Unflushed {
		ingested = nil
	}
	return records, plan.Outside(plan.Union(t.reached), plan.Union(ingested)), err
}

// logPart names entries whose writes are restored, as far as they lie in keys. They are in one
// segment: a run of readable entries of one region, with one epoch version.
type logPart struct {
	*segment
	// from and to are indexes, both included.
	from, to uint64
	keys     []plan.Span
}

// restore applies parts of logs in the given order, as far as the store has lost their records. It
// also returns the keys of the parts that ingest files: the logs do not have those records.
func restore(s *scan.Store, lost rows.Lost, parts []logPart,
	writeBack func(*rows.Restorer) (int64, error)) (n int64, ingested []plan.Span, err error) {
	defer progress.Begin(s.FS, "taking records from the raft logs").End()
	r := rows.NewRestorer(s, lost)
	defer func() { err = cmp.Or(err, r.Close()) }()
	for _, p := range parts {
		if err := p.eachWrite(p.from, p.to, func(list []raftstate.Request) error {
			if slices.ContainsFunc(list, func(q raftstate.Request) bool {
				return q.Op == raftstate.OpIngest
			}) {
				ingested = append(ingested, p.keys...)
			}
			interrupted := progress.Stopped(s.FS)
			addErr := r.Add(list, p.keys)
			return cmp.Or(interrupted, addErr)
		}); err != nil {
			return 0, nil, err
		}
	}
	n, err = writeBack(r)
	return n, ingested, err
}

// tracer finds the log entries that Refill may use. It follows the keys of each live region from
// the applied index backwards, until a hole or an entry from before the loss.
//
// It moves by segments: runs of entries with one epoch version. A step is the split or merge that
// ends a segment. If region B was split from A, the keys of B pass through B's log, and then
// through A's log before that step.
type tracer struct {
	*history
	// applied has, by region, an applied index from before the loss and one from after it.
	applied map[uint64]Around
	// keys has, for each segment, the keys whose writes may be restored from it. The logs must have
	// all later changes of such a key, or a deleted row could come back. add and endAt set them.
	keys map[*segment][]plan.Span
	// waiting has the segments with keys that trace has not reached yet, by version.
	waiting map[uint64][]*segment
	// ends has the applied index for each segment at which begin has started.
	ends map[*segment]uint64
	// reached collects the keys whose logs reach back to before the first lost record.
	reached []plan.Span
	// lostInSSTs: the lost records were in SSTs, so they can have any age.
	lostInSSTs bool
}

// begin starts the trace of a region at its applied index. It skips a region whose log does not fit
// its records.
func (t *tracer) begin(s *scan.Store, r scan.Region) error {
	d := r.State.Region
	own, _ := d.PeerOn(s.Ident.StoreID)
	runs := r.State.State == raftstate.Normal || r.State.State == raftstate.Merging
	if !r.Live() || own.IsWitness || !runs {
		return nil
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return base.IgnoreUnreadable(err)
	}
	at := raftstate.Derive(raft, r.Apply)
	keys := []plan.Span{{Start: d.StartKey, End: d.EndKey}}
	// Find the newest entry to use. Without an apply state, that is the last committed one.
	newest := at.Applied
	if r.Apply == nil {
		newest = min(at.Commit, at.Last)
	} else if newest > at.Last {
		// The log lacks the last applied entries. That does no harm if no record of them is lost.
		if raft == nil {
			return nil
		}
		newest = min(at.Last, raft.HardState.Commit)
		// After is an applied index from after the last lost record; 0: unknown.
		if after := t.applied[r.ID].After; after == 0 || after > newest {
			return nil
		}
	}
	// The region has applied nothing since before the loss, so none of its records is lost.
	if t.applied[r.ID].Before >= at.Applied {
		t.reached = append(t.reached, keys...)
		return nil
	}
	// There is no entry of its own to use. Its rows come from the region from which it was split.
	if newest == raftstate.InitLogIndex {
		t.traceToParent(r.ID, d.Epoch.Version, keys)
		return nil
	}
	// The log must lead to the version that the region record has.
	g, err := t.liveSegment(r.ID, newest, at)
	if err != nil || g == nil {
		return err
	}
	if g.version != 0 && g.versionAfter(newest) != d.Epoch.Version {
		return nil
	}
	switch {
	case g.version == 0: // the segment has no command, and so no write
		if g.first == raftstate.InitLogIndex+1 {
			t.traceToParent(r.ID, d.Epoch.Version, keys)
		}
	case newest == g.last && g.step != nil: // keys is the range after this split or merge
		t.endAt(g.after, newest, keys)
	default:
		t.endAt(g, newest, keys)
	}
	return nil
}

// liveSegment returns the segment with the entry index in the current log of a region; nil if there
// is none. The files may also hold older logs, which a snapshot or the deletion of the replica has
// ended. Only the last run of entries can be the current log. Of at, only Truncated is used, and it
// may be zero.
func (h *history) liveSegment(id, index uint64, at raftstate.Derived) (*segment, error) {
	runs := h.Runs[id]
	if len(runs) == 0 {
		return nil, nil
	}
	current := runs[len(runs)-1]
	if current.Ended || index < current.First || index > current.Last {
		return nil, nil
	}
	// A raft RocksDB does not record that a snapshot has replaced the log. But an entry at the
	// truncated index with another term than the apply state names shows an old log.
	g := segmentAt(h.segments(id), at.Truncated.Index)
	if g != nil && at.Truncated.Index >= current.First {
		if term, err := g.termAt(at.Truncated.Index); err != nil || term != at.Truncated.Term {
			return nil, err
		}
	}
	return segmentAt(h.segments(id), index), nil
}

// traceToParent continues the trace of some keys that has come to the very start of a region's log.
// version is the region's epoch version there. If a split has created the region, the trace goes on
// in the parent's log. The first region of a cluster has version 1 and began empty, so its trace is
// complete.
func (t *tracer) traceToParent(id, version uint64, keys []plan.Span) {
	// A region with an applied index from before the loss needs no entry of its parent. A region
	// of version 1 has no parent.
	if t.applied[id].Before != 0 && version != 1 {
		return
	}
	if g := t.splitOf(id); g != nil && g.after.version == version && t.applied[id].Before == 0 {
		t.handBack(g, keys)
	} else if g == nil && version == 1 && t.lostInSSTs { // no split has made it: it began empty
		t.reached = append(t.reached, keys...)
	}
}

// handBack continues the trace of some keys in the earlier segment g. It does nothing if the region
// of g has applied only a part of that segment.
func (t *tracer) handBack(g *segment, keys []plan.Span) {
	end, hasEnd := t.ends[g]
	partlyApplied := hasEnd && end != g.last
	if !partlyApplied && len(keys) > 0 {
		t.add(g, keys)
	}
}

// endAt starts the trace of a region in the segment g, whose entries count up to the index applied.
// It replaces any keys that handBack has given to g. Those came through the split or merge at the
// end of g, which the region has not applied.
func (t *tracer) endAt(g *segment, applied uint64, keys []plan.Span) {
	t.add(g, nil)
	t.keys[g], t.ends[g] = keys, applied
}

// add adds keys to a segment, and queues the segment for trace if it is new.
func (t *tracer) add(g *segment, keys []plan.Span) {
	if _, known := t.keys[g]; !known {
		t.waiting[g.version] = append(t.waiting[g.version], g)
	}
	t.keys[g] = append(t.keys[g], keys...)
}

// trace follows all keys backwards, and returns the entries to restore, the oldest first. Each
// split and each merge raises the epoch version. So the order of versions is the order in which
// TiKV has written each key, even across regions.
func (t *tracer) trace() (out []logPart) {
	for g := range t.newestFirst {
		keys := plan.Union(t.keys[g])
		intact := t.applied[g.region].Before // the entries up to here wrote no lost record
		out = append(out, logPart{g, max(g.first, intact+1), cmp.Or(t.ends[g], g.last), keys})
		// Stop if the segment reaches back to before the loss. Otherwise go on with the segment
		// before it, or with the parent at the start of the log. At a hole, no case fits.
		switch {
		case intact+1 >= g.first:
			t.reached = append(t.reached, keys...)
		case g.before != nil:
			t.traceAcrossStep(g.before, keys)
		case g.first == raftstate.InitLogIndex+1:
			t.traceToParent(g.region, g.version, keys)
		}
	}
	slices.Reverse(out)
	return out
}

// newestFirst yields each waiting segment once, also those that are added meanwhile.
func (t *tracer) newestFirst(yield func(*segment) bool) {
	for below := uint64(math.MaxUint64); ; {
		var version uint64
		found := false
		for v := range t.waiting {
			if v < below {
				version, found = max(version, v), true
			}
		}
		if !found {
			return
		}
		for _, g := range t.waiting[version] {
			if !yield(g) {
				return
			}
		}
		delete(t.waiting, version)
		below = version
	}
}

// traceAcrossStep hands keys to the regions that had them before the step of a segment.
func (t *tracer) traceAcrossStep(g *segment, keys []plan.Span) {
	source := g.step.Source
	if source == nil {
		t.handBack(g, keys)
		return
	}
	// The step is a merge. The keys of its source go on in the log of the source.
	theirs := []plan.Span{{Start: source.StartKey, End: source.EndKey}}
	own := plan.Outside(keys, theirs)
	t.handBack(g, own)
	if from := segmentAt(t.mergeSourceSegments(source.ID), g.step.Commit); from != nil &&
		from.versionAfter(g.step.Commit) == source.Epoch.Version {
		t.handBack(from, plan.Outside(keys, own))
	}
}
