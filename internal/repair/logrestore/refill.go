package logrestore

import (
	"cmp"
	"errors"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The key-value database has lost records, but the raft logs may still have the entries that wrote
// them. This file finds these entries, and restores the records from them.
//
// An entry is usable only if the later entries for its keys are there, too. For example, a region
// has applied up to 100, and its log has 70 to 79 and 85 to 100. Only 85 to 100 are used: the
// missing entry 82 may have deleted a row that entry 75 wrote. So the search starts at the applied
// index, and goes backwards.

// Refill restores lost records from applied log entries into the store's view, and returns their
// number. lost says at which keys and sequence numbers records may be missing.
//
// reached are the keys for which the logs reach back to before the first lost record. These keys
// now have every record that came through raft. Other keys may have got only some records back.
func (l *Logs) Refill(lost rowrestore.Lost) (records int64, reached []keyrange.Span, err error) {
	if len(lost.Spans) == 0 {
		return 0, nil, nil
	}
	defer progress.Begin(l.Store.FS, searching).End()
	applied, err := AppliedAround(l.Store, lost)
	if err != nil {
		return 0, nil, err
	}
	h, err := l.history()
	if err != nil {
		return 0, nil, err
	}
	all := func(raftstate.Region) bool { return true }
	if lost.Unflushed { // the records were in write-ahead logs, which all regions share
		return h.refill(lost, applied, all, (*rowrestore.Restorer).Restore)
	}
	// First read only the logs of the regions with lost records. But a version that an earlier
	// rewind has deleted must not come back, and the evidence of that rewind can be in any log.
	// If the result depends on that, RestoreAlone fails, and all logs are read.
	records, reached, err = h.refill(lost, applied, lost.Touches,
		(*rowrestore.Restorer).RestoreAlone)
	if errors.Is(err, rowrestore.ErrMayBeRewound) {
		return h.refill(lost, applied, all, (*rowrestore.Restorer).Restore)
	}
	return records, reached, err
}

// refill is Refill with the logs of the chosen regions. writeBack puts the records into the
// store's view: it is Restorer.Restore or RestoreAlone.
func (h *history) refill(lost rowrestore.Lost, applied map[uint64]Around,
	chosen func(raftstate.Region) bool,
	writeBack func(*rowrestore.Restorer) (int64, error)) (records int64, reached []keyrange.Span,
	err error) {
	s := h.s
	// Find the usable entries: start at the applied index of each region, and trace backwards.
	t := tracer{history: h, applied: applied, keys: map[*segment][]keyrange.Span{},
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
	// ingested file is never in a write-ahead log, and cannot be lost with one.
	if lost.Unflushed {
		ingested = nil
	}
	return records, keyrange.Outside(keyrange.Union(t.reached), keyrange.Union(ingested)), err
}

// logPart names entries whose writes are restored, as far as they lie in keys. They are in one
// segment: a run of readable entries of one region, with one epoch version.
type logPart struct {
	*segment
	// from and to are indexes, both included.
	from, to uint64
	keys     []keyrange.Span
}

// restore applies parts of logs in the given order, as far as the store has lost their records. It
// also returns the keys of the parts that ingest files: the logs do not have those records.
func restore(s *scan.Store, lost rowrestore.Lost, parts []logPart,
	writeBack func(*rowrestore.Restorer) (int64, error)) (n int64, ingested []keyrange.Span,
	err error) {
	defer progress.Begin(s.FS, "taking records from the raft logs").End()
	r := rowrestore.NewRestorer(s, lost)
	defer func() { err = cmp.Or(err, r.Close()) }()
	for _, round := range inRounds(parts) {
		var reads []logRead
		for _, p := range round {
			add := func(list []raftstate.Request) error {
				if slices.ContainsFunc(list, func(q raftstate.Request) bool {
					return q.Op == raftstate.OpIngest
				}) {
					ingested = append(ingested, p.keys...)
				}
				return r.Add(list, p.keys)
			}
			reads = append(reads, logRead{p.regionLog, p.from, p.to + 1, p.visitWrites(add)})
		}
		const skipsDamage = false
		if err := readTogether(s, reads, skipsDamage); err != nil {
			return 0, nil, err
		}
	}
	n, err = writeBack(r)
	return n, ingested, err
}

// tracer finds the log entries that Refill may use. It follows the keys of each live region from
// the applied index backwards, until a hole or an entry from before the loss.
//
// It moves by segments. A segment is a run of entries, first to last, in which a region has one
// epoch version, and so one range. Its step is the split or merge in its last entry, if any. Its
// fields before and after are the adjacent segments of the same log; nil at a hole or an end.
//
// Keys can move to another log on the way. If region B was split from A, the trace of B's keys
// passes through B's log, and then through A's log before that split.
type tracer struct {
	*history
	// applied has two applied indexes of each region that enclose the loss. With Before 90 and
	// After 100, only the entries 91 to 100 can have written lost records. 0 means unknown.
	applied map[uint64]Around
	// keys has, for each segment, the keys whose writes may be restored from it. The logs must have
	// all later changes of such a key, or a deleted row could come back. add and endAt set them.
	keys map[*segment][]keyrange.Span
	// waiting has the segments with keys that trace has not reached yet, by version.
	waiting map[uint64][]*segment
	// ends has the applied index for each segment at which begin has started.
	ends map[*segment]uint64
	// reached collects the keys whose logs reach back to before the first lost record.
	reached []keyrange.Span
	// lostInSSTs: the lost records were in SSTs, so they can have any age.
	lostInSSTs bool
}

// begin starts the trace of a region at its applied index. It skips a region whose log does not fit
// its records.
func (t *tracer) begin(s *scan.Store, r scan.Region) error {
	region := r.State.Region
	own, _ := region.PeerOn(s.Ident.StoreID)
	hasAllData := r.State.State == raftstate.Normal || r.State.State == raftstate.Merging
	if !r.Live() || own.IsWitness || !hasAllData {
		return nil
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return errs.IgnoreUnreadable(err)
	}
	indexes := raftstate.Derive(raft, r.Apply)
	keys := []keyrange.Span{{Start: region.StartKey, End: region.EndKey}}
	// Find the newest entry to use. Without an apply state, that is the last committed one.
	newest := indexes.Applied
	if r.Apply == nil {
		newest = min(indexes.Commit, indexes.Last)
	} else if newest > indexes.Last {
		// The log lacks the last applied entries. That does no harm if no record of them is lost.
		if raft == nil {
			return nil
		}
		newest = min(indexes.Last, raft.HardState.Commit)
		// After is an applied index from after the last lost record; 0: unknown.
		if after := t.applied[r.ID].After; after == 0 || after > newest {
			return nil
		}
	}
	// The region has applied nothing since before the loss, so none of its records is lost.
	if t.applied[r.ID].Before >= indexes.Applied {
		t.reached = append(t.reached, keys...)
		return nil
	}
	// There is no entry of its own to use. Its rows come from the region from which it was split.
	if newest == raftstate.InitLogIndex {
		t.traceToParent(r.ID, region.Epoch.Version, keys)
		return nil
	}
	// The log must lead to the version that the region record has.
	seg := t.liveSegment(r.ID, newest, indexes)
	if seg == nil {
		return nil
	}
	if seg.version != 0 && seg.versionAfter(newest) != region.Epoch.Version {
		return nil
	}
	switch {
	case seg.version == 0: // the segment has no command, and so no write
		if seg.first == raftstate.InitLogIndex+1 {
			t.traceToParent(r.ID, region.Epoch.Version, keys)
		}
	case newest == seg.last && seg.step != nil:
		// The newest entry is a split or merge, and keys is the range after it. Start in the next
		// segment, with none of its entries, so that the trace crosses the step like any other.
		t.endAt(seg.after, newest, keys)
	default:
		t.endAt(seg, newest, keys)
	}
	return nil
}

// liveSegment returns the segment with the entry index in the current log of a region; nil if there
// is none. The files may also hold older logs, which a snapshot or the deletion of the replica has
// ended. Only the last run of entries can be the current log. Of at, only Truncated is used, and it
// may be zero.
func (h *history) liveSegment(id, index uint64, at raftstate.Derived) *segment {
	runs := h.Runs[id]
	if len(runs) == 0 {
		return nil
	}
	current := runs[len(runs)-1]
	if current.Ended || index < current.First || index > current.Last {
		return nil
	}
	// A raft RocksDB does not record that a snapshot has replaced the log. But an entry at the
	// truncated index with another term than the apply state names shows an old log.
	seg := segmentAt(h.segments(id), at.Truncated.Index)
	if seg != nil && at.Truncated.Index >= current.First &&
		seg.termAt(at.Truncated.Index) != at.Truncated.Term {
		return nil
	}
	return segmentAt(h.segments(id), index)
}

// traceToParent continues the trace of some keys that has come to the very start of a region's log.
// version is the region's epoch version there. If a split has created the region, the trace goes on
// in the parent's log. The first region of a cluster has version 1 and began empty, so its trace is
// complete.
func (t *tracer) traceToParent(id, version uint64, keys []keyrange.Span) {
	// A region with an applied index from before the loss needs no entry of its parent. A region
	// of version 1 has no parent.
	if t.applied[id].Before != 0 && version != 1 {
		return
	}
	// splitOf returns the parent's segment that ends with the split. A split gives parent and child
	// the same version.
	if seg := t.splitOf(id); seg != nil && seg.after.version == version &&
		t.applied[id].Before == 0 {
		t.continueIn(seg, keys)
	} else if seg == nil && version == 1 && t.lostInSSTs { // no split has made it: it began empty
		t.reached = append(t.reached, keys...)
	}
}

// continueIn continues the trace of some keys in the earlier segment seg. It does nothing if the
// region of seg has applied only a part of that segment.
func (t *tracer) continueIn(seg *segment, keys []keyrange.Span) {
	end, hasEnd := t.ends[seg]
	partlyApplied := hasEnd && end != seg.last
	if !partlyApplied && len(keys) > 0 {
		t.add(seg, keys)
	}
}

// endAt starts the trace of a region in the segment seg, whose entries count up to the index
// applied. It replaces any keys that continueIn has given to seg. Those came through the split or
// merge at the end of seg, which the region has not applied.
func (t *tracer) endAt(seg *segment, applied uint64, keys []keyrange.Span) {
	t.add(seg, nil)
	t.keys[seg], t.ends[seg] = keys, applied
}

// add adds keys to a segment, and queues the segment for trace if it is new.
func (t *tracer) add(seg *segment, keys []keyrange.Span) {
	if _, known := t.keys[seg]; !known {
		t.waiting[seg.version] = append(t.waiting[seg.version], seg)
	}
	t.keys[seg] = append(t.keys[seg], keys...)
}

// trace follows all keys backwards, and returns the entries to restore, the oldest first. Each
// split and each merge raises the epoch version. So the order of versions is the order in which
// TiKV has written each key, even across regions.
func (t *tracer) trace() (out []logPart) {
	for seg := range t.newestFirst {
		keys := keyrange.Union(t.keys[seg])
		lastBeforeLoss := t.applied[seg.region].Before
		out = append(out,
			logPart{seg, max(seg.first, lastBeforeLoss+1), cmp.Or(t.ends[seg], seg.last), keys})
		// Stop if the segment reaches back to before the loss. Otherwise go on with the segment
		// before it, or with the parent at the start of the log. At a hole, no case fits.
		switch {
		case lastBeforeLoss+1 >= seg.first:
			t.reached = append(t.reached, keys...)
		case seg.before != nil:
			t.traceAcrossStep(seg.before, keys)
		case seg.first == raftstate.InitLogIndex+1:
			t.traceToParent(seg.region, seg.version, keys)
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
		for _, seg := range t.waiting[version] {
			if !yield(seg) {
				return
			}
		}
		delete(t.waiting, version)
		below = version
	}
}

// traceAcrossStep continues the trace of keys backwards across the split or merge that ends seg.
// Before a split, all keys were in seg. Before a merge, some were in the source region.
func (t *tracer) traceAcrossStep(seg *segment, keys []keyrange.Span) {
	source := seg.step.Source
	if source == nil {
		t.continueIn(seg, keys)
		return
	}
	// The step is a merge. The keys of its source go on in the log of the source.
	sourceRange := []keyrange.Span{{Start: source.StartKey, End: source.EndKey}}
	targetKeys := keyrange.Outside(keys, sourceRange)
	t.continueIn(seg, targetKeys)
	if from := segmentAt(t.mergeSourceSegments(source.ID), seg.step.Commit); from != nil &&
		from.versionAfter(seg.step.Commit) == source.Epoch.Version {
		t.continueIn(from, keyrange.Outside(keys, targetKeys))
	}
}
