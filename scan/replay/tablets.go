package replay

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/tablets"
)

// Tablets opens the tablets of a store for scan.Options.Tablets. It applies the committed log
// entries that they lack on top of the view, as TiKV does when it starts. If an entry cannot be
// applied, the rows of the region are incomplete, and the damage of the store says so.
func Tablets(s *scan.Store, o rocks.Options) error {
	all, err := tablets.Open(s, o)
	if err != nil {
		return err
	}
	ph := progress.Begin(s.FS, "applying log entries").Items(len(all), "regions")
	defer ph.End()
	ov := s.DB.NewOverlay()
	defer ov.Close()
	for _, x := range all {
		if err := ph.Did(1); err != nil {
			return err
		}
		// Skip a region that owns no keys, such as a tombstone.
		if len(x.Spans) == 0 || x.Region.Apply == nil {
			continue
		}
		log := logView{s: s, region: x.Log, steps: map[uint64]plan.RegionStep{}, tablet: x}
		for _, st := range x.Steps {
			log.steps[st.Index] = st
		}
		t, term, err := applyEntries(s, x.Region, log, x.Region.Apply.AppliedIndex, x.To, ov)
		// Met and Lacks both add to the damage of the store. The other regions can still be read.
		if base.Unreadable(err) {
			s.Met(err)
		} else if err != nil {
			return err
		}
		if t.Stopped != nil {
			s.Lacks(&problem.ApplyStops{Store: s.Ident.StoreID, Region: x.Region.ID,
				Index: t.Stopped.Index, Limit: x.To, Reason: t.Stopped.Reason})
		}
		// Move the apply state, unless the entries come from the log of another region: the parent
		// of an unfinished split.
		if t.To == t.From || x.Log != x.Region.ID {
			continue
		}
		err = ov.Add(scan.CFRaft, ikey.KindPut, raftstate.ApplyStateKey(x.Region.ID),
			x.Region.Apply.WithApplied(t.To, t.To, term))
		if err != nil {
			return err
		}
	}
	return nil
}

// clipTo removes the changes outside the keys of a tablet. If that is not possible, it returns the
// reason.
func (w *writes) clipTo(spans []tablets.Span) string {
	var kept []record
	for _, rec := range w.records {
		for _, p := range spans {
			if rec.kind != ikey.KindRangeDelete {
				if bytes.Compare(rec.user, p.Lower) >= 0 && bytes.Compare(rec.user, p.Upper) < 0 {
					kept = append(kept, rec)
				}
				continue
			}
			part := rec
			part.user, part.valueOrEnd = scan.MaxKey(rec.user, p.Lower),
				scan.MinKey(rec.valueOrEnd, p.Upper)
			if bytes.Compare(part.user, part.valueOrEnd) < 0 {
				kept = append(kept, part)
			}
		}
	}
	w.records = kept
	for _, x := range w.files {
		inside := false
		for _, p := range spans {
			inside = inside || x.Within(p.Lower, p.Upper)
		}
		if !inside {
			return beyondRegion
		}
	}
	return ""
}
