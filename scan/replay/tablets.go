package replay

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/tablets"
)

// Tablets opens the data of a store of partitioned-raft-kv. It is the value for
// scan.Options.Tablets.
//
// In such a store, each region has its own RocksDB, the tablet. A tablet has no write-ahead log, so
// its unflushed writes are only in the raft log. Tablets applies these committed entries, as TiKV
// does when it starts. The writes go into an overlay of s.DB, and the store's files do not change.
//
// If an entry cannot be applied, the rows of its region are incomplete. Tablets records that as
// damage of the store, and continues with the next region.
func Tablets(s *scan.Store, o rocks.Options) error {
	all, err := tablets.Open(s, o)
	if err != nil {
		return err
	}
	phase := progress.Begin(s.FS, "applying log entries").Items(len(all), "regions")
	defer phase.End()
	overlay := s.DB.NewOverlay()
	defer overlay.Close()
	for _, tablet := range all {
		if err := phase.Did(1); err != nil {
			return err
		}
		// Skip a region that owns no keys, such as a tombstone.
		if len(tablet.Spans) == 0 || tablet.Region.Apply == nil {
			continue
		}
		// The tablet lacks the entries after its applied index, up to tablet.To. They are in the
		// log of the region with the id tablet.Log. Steps are the entries that change the region
		// itself, such as splits.
		log := logView{store: s, region: tablet.Log, steps: map[uint64]replicastate.RegionStep{},
			tablet: tablet}
		for _, st := range tablet.Steps {
			log.steps[st.Index] = st
		}
		applied, term, err := applyEntries(s, tablet.Region, log,
			tablet.Region.Apply.AppliedIndex, tablet.To, overlay)
		// Met and Lacks both add to the damage of the store. The other regions can still be read.
		if errs.Unreadable(err) {
			s.Met(err)
		} else if err != nil {
			return err
		}
		if applied.Stopped != nil {
			s.Lacks(&problem.ApplyStops{Store: s.Ident.StoreID, Region: tablet.Region.ID,
				Index: applied.Stopped.Index, Limit: tablet.To, Reason: applied.Stopped.Reason})
		}
		// Advance the apply state to the last applied entry, if there is one. Do not if the entries
		// come from the log of another region: the parent of an unfinished split.
		if applied.To == applied.From || tablet.Log != tablet.Region.ID {
			continue
		}
		err = overlay.Add(scan.CFRaft, ikey.KindPut, raftstate.ApplyStateKey(tablet.Region.ID),
			tablet.Region.Apply.WithApplied(applied.To, applied.To, term))
		if err != nil {
			return err
		}
	}
	return nil
}

// clipTo reduces the writes of one raft command to spans, the keys that a tablet has after its last
// entry. A command from before a split can also write keys that now belong to another tablet.
//
// clipTo drops the point records outside of spans, shortens range deletions, and returns "". It
// does not cut an SST to ingest. If such a file does not lie within one span, the result is the
// reason why the command cannot be applied.
func (w *writes) clipTo(spans []scan.Span) string {
	var kept []record
	for _, rec := range w.records {
		for _, span := range spans {
			if rec.kind != ikey.KindRangeDelete {
				if span.Has(rec.user) {
					kept = append(kept, rec)
				}
				continue
			}
			part := rec
			part.user, part.valueOrEnd = scan.MaxKey(rec.user, span.Start),
				scan.MinKey(rec.valueOrEnd, span.End)
			if bytes.Compare(part.user, part.valueOrEnd) < 0 {
				kept = append(kept, part)
			}
		}
	}
	w.records = kept
	for _, file := range w.files {
		inside := false
		for _, span := range spans {
			inside = inside || file.Within(span.Start, span.End)
		}
		if !inside {
			return beyondRegion
		}
	}
	return ""
}
