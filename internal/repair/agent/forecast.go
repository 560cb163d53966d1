package agent

import (
	"time"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file tells the progress display how much work is left on one store; see progress.Work. The
// unit of work is one byte read. Written bytes and visits to regions are converted to that unit.
//
// A repair calls forecastFromJob, forecastFromPlan and forecastFromPreview, in this order. Each
// knows more than the one before, and replaces its forecast.

// forecastFromJob forecasts a job on a store that was just opened.
func forecastFromJob(s *scan.Store, j Job, damageSearched bool) {
	if s.Layout.Tablets {
		return
	}
	left, rewritten := 2*regionWork(s), int64(0) // the report takes two passes
	if j.Reading == ReadAll && !damageSearched {
		left += s.DataBytes()
	}
	if j.Rewinds {
		readsValues := j.Reading != ReadAll && !j.Quick // ReadAll has checked them already
		t := expectedT(s, j)
		left += rewrite.BytesToRead(s, t, j.Quick, readsValues) + regionWorkWithoutLogs(s)
		rewritten = newerBytes(s, t)
		// The reports for the choice of T, and those for the plan, go through the last minutes.
		recent := mvcc.FromTime(t.Time().Add(-5*time.Minute), false)
		left += 2 * (s.LogBytes() + newerBytes(s, recent))
		if j.Reading != ReadAll { // else the same pass computes the sums
			left += int64(float64(s.DataBytes()) * comparedShare(s, j))
		}
	}
	progress.Expect(s.FS, left+changeWork(s, rewritten, j.DryRun))
}

// forecastFromPlan forecasts the remaining work after the plan is made, and before the preview
// reads the rows to rewind. It sets sc.workAfter to the work that follows the commit.
func (sc *storeChange) forecastFromPlan(o *Options) {
	s, left := sc.Store, int64(0)
	sc.workAfter = sc.hashWork()
	if sc.Change != nil {
		rewritten := sc.damagedBytes()
		if sc.storePlan.Rewind {
			left = rewrite.BytesToRead(s, sc.plan.ToTS, sc.quick, sc.readsAllValues())
			rewritten += newerBytes(s, sc.plan.ToTS)
		}
		left += changeWork(s, rewritten, o.DryRun)
	}
	if !o.DryRun {
		left += sc.workAfter
	}
	progress.Expect(s.FS, left)
}

// forecastFromPreview forecasts the remaining work after the preview, and sets sc.work. rewritten
// is the size of the SSTs that the rewind has yet to write.
func (sc *storeChange) forecastFromPreview(o *Options, rewritten int64) {
	s := sc.Store
	rewritten += sc.damagedBytes()
	sc.work = progress.WorkOn(s.FS)
	const dryRun = false // sc.work is the forecast of the real repair, also in a dry run
	sc.work.Left = changeWork(s, rewritten, dryRun) + sc.keptRowsWork() + sc.hashWork()
	sc.work.Known = true
	if o.DryRun {
		progress.Expect(s.FS, changeWork(s, rewritten, o.DryRun))
	} else {
		progress.Expect(s.FS, sc.work.Left)
	}
}

// readsAllValues tells whether the preview of a rewind reads the values of all rows at T. It does
// not with --quick, or if an earlier pass has checked some rows.
func (sc *storeChange) readsAllValues() bool {
	return !sc.quick && keyrange.HasSpan(sc.Store.Unchecked(), nil, nil) // nil, nil: all keys
}

// changeWork returns the work from the operator's yes to the verified store. Work is counted in
// bytes to read, and progress.Writing converts written bytes to that unit. rewritten is the size of
// the SSTs that are read and written again.
func changeWork(s *scan.Store, rewritten int64, dryRun bool) int64 {
	written := rewritten + s.LogBytes()
	if dryRun { // the new files are only counted
		return rewritten + progress.Writing(written)
	}
	// The new files are read back. The regions are verified without their raft logs.
	return rewritten + progress.Writing(written) + written + regionWorkWithoutLogs(s)
}

// regionWork returns the work of one pass over all regions and their raft logs.
func regionWork(s *scan.Store) int64 { return int64(len(s.Regions)) * progress.PerRegion }

// regionWorkWithoutLogs returns the work of a pass that skips the raft logs. It counts half.
func regionWorkWithoutLogs(s *scan.Store) int64 { return regionWork(s) / 2 }

// keptRowsWork returns the work of reading the previous rows, for the undo files. A large rewind
// leaves them to the command deleted-rows.
func (sc *storeChange) keptRowsWork() int64 {
	if e := sc.Change.Effect; sc.storePlan.Rewind && !e.IsLarge() {
		return e.BytesToLookUp()
	}
	return 0
}

// hashWork returns the work of verifying a rewind, and of hashing its replicas.
func (sc *storeChange) hashWork() int64 {
	s, p := sc.Store, sc.plan
	if len(s.Regions) == 0 || p.ToTS == 0 {
		return 0
	}
	compared, sums := min(verify.Compared(p), len(s.Regions)), s.Sums()
	work := regionWorkWithoutLogs(s)
	if sc.quick && compared > 0 && p.KnowsSafePoint() && !p.MayBeCollected() && !p.Heals() {
		return work + newerBytes(s, p.SafePoint) // only the recent rows are compared
	}
	if sums.Len() > 0 && sums.Border() <= p.ToTS {
		// These replicas keep their sums. For that, the moved records are hashed before and after
		// the edit, and the recent ones once more.
		compared = max(compared-sums.Len(), 0)
		work += 2*newerBytes(s, p.ToTS) + s.LogBytes() + newerBytes(s, sums.Border())
	}
	return work + s.DataBytes()/int64(len(s.Regions))*int64(compared)
}

// newerBytes returns the size of the SSTs that may have versions newer than t.
func newerBytes(s *scan.Store, t mvcc.TS) (n int64) {
	bounds, err := s.TimeBounds(scan.CFWrite)
	if err != nil {
		return 0 // the rewind will meet this error
	}
	for _, f := range s.DB.CF(scan.CFWrite).Files() {
		// Max is the SST's newest timestamp. It is valid only if Trust is set.
		if b := bounds.Of(f.Number); !b.Trust || b.Max > t {
			n += int64(f.Size)
		}
	}
	return n
}

// damagedBytes returns the size of the SSTs that are healed.
func (sc *storeChange) damagedBytes() (n int64) {
	if sc.heal == nil {
		return 0
	}
	for _, cf := range sc.Store.DB.Names() {
		for _, f := range sc.Store.DB.CF(cf).Files() {
			if sc.heal.SSTs[f.Number] {
				n += int64(f.Size)
			}
		}
	}
	return n
}
