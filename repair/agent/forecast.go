package agent

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/repair/verify"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file estimates how much a repair reads and writes on one store, for the expected time that
// the operator sees.
//
// There are two estimates. Load is a rough size of the reading, from which the control host
// predicts a duration. The expect functions tell the progress display how much work is left. Their
// unit is one byte read; written bytes and visits to regions are converted to that unit.

// Load is how much a repair has to read of a store. Computing it opens no SST.
type Load struct {
	All, Quick int64 // bytes, without and with Job.Quick
	// Passed is the part of All that check has read, and that its rehearsal does not read again.
	Passed   int64
	Replicas int
	Threads  int // of the host
}

// OfReplicas estimates the bytes of n replicas of the store.
func (l Load) OfReplicas(n int) int64 {
	return int64(float64(l.All) * min(1, float64(n)/float64(max(l.Replicas, 1))))
}

// countSkippedReplicas returns how many replicas a job need not read, because check has found them
// clean. That saves time in the rehearsal of check. The result is 0 if the job needs more than
// check has kept: the versions that a rewind deletes, checksums by another rule, or a check of
// Titan's files.
func countSkippedReplicas(s *scan.Store, j Job) (n int) {
	p := s.Passed()
	lacksSums := j.Sums != nil && (p.Rule == nil || *p.Rule != *j.Sums)
	if j.Rewinds || lacksSums {
		return 0
	}
	if s.Titan != nil && !s.PassedAll() {
		return 0
	}
	for _, r := range p.Replicas {
		n += plan.Btoi(r.Clean)
	}
	return n
}

// loadOf estimates how much a job has to read of a store. threads are those of its host.
func loadOf(s *scan.Store, j Job, threads int) Load {
	if s.Layout.Tablets {
		return Load{}
	}
	l := Load{All: s.DataBytes(), Replicas: len(s.LiveRegions()), Threads: threads}
	l.Passed = l.OfReplicas(countSkippedReplicas(s, j))
	if len(s.Damage()) > 0 { // a quick run reads all of a damaged store
		l.Quick = l.All
	} else if j.Rewinds {
		compared := int64(float64(l.All) * comparedShare(s, j.Failed))
		l.Quick = min(l.All, unsettledBytes(s)+compared)
	}
	return l
}

// unsettledBytes estimates how much of the write column family a quick rewind reads. The rewind
// must clear each gc_fence newer than T, and the properties of an SST do not show these. So it
// reads the SSTs, except for "settled" ones, such as those written a day before T (SettledBefore).
// This estimate takes the creation time of the newest SST for T. SSTs of unknown age count as read.
func unsettledBytes(s *scan.Store) (n int64) {
	files := s.DB.CF(scan.CFWrite).Files()
	var newest uint64
	for _, f := range files {
		newest = max(newest, f.FileCreationTime)
	}
	for _, f := range files {
		if f.FileCreationTime == 0 || f.FileCreationTime+rewrite.SettledBefore > newest {
			n += int64(f.Size)
		}
	}
	return n
}

// comparedShare returns the share of the regions that have another replica left. A rewind compares
// their rows; see verify.Kept.
func comparedShare(s *scan.Store, failed []uint64) float64 {
	survivesElsewhere := func(p raftstate.Peer) bool {
		return p.StoreID != s.Ident.StoreID && !slices.Contains(failed, p.StoreID)
	}
	regions, compared := s.LiveRegions(), 0
	for _, r := range regions {
		compared += plan.Btoi(slices.ContainsFunc(r.State.Region.Peers, survivesElsewhere))
	}
	return float64(compared) / float64(max(len(regions), 1))
}

// expectJob, expectPreview and expectChange forecast the work on a store; see progress.Work. Each
// knows more than the one before, and replaces its forecast.

// expectJob forecasts a job on a store that was just opened. If checked is true, the search for
// damage is over.
func expectJob(s *scan.Store, j Job, damageSearched bool) {
	if s.Layout.Tablets {
		return
	}
	left := 2*regionWork(s) + changeWork(s, 0, j.DryRun) // the report takes two passes
	if j.Reading == ReadAll && !damageSearched {
		left += s.DataBytes()
	}
	if j.Rewinds {
		readsValues := j.Reading != ReadAll && !j.Quick // ReadAll has checked them already
		// A byte counts twice, because decoding it is slower than the reading that opens the store.
		left += 2*rewindReads(s, readsValues) + regionWork(s)/2
	}
	progress.Expect(s.FS, left)
}

// rewindReads returns the bytes that the preview of a rewind reads.
func rewindReads(s *scan.Store, values bool) int64 {
	if values {
		return s.DataBytes()
	}
	return s.SSTBytes(scan.CFWrite)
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
	return rewritten + progress.Writing(written) + written + regionWork(s)/2
}

// regionWork returns the work of one pass over all regions and their raft logs. A pass without the
// logs counts half.
func regionWork(s *scan.Store) int64 { return int64(len(s.Regions)) * progress.PerRegion }

// hashWork returns the work of verifying a rewind, and of hashing its replicas.
func hashWork(s *scan.Store, p *plan.Plan) int64 {
	if len(s.Regions) == 0 || p.ToTS == 0 {
		return 0
	}
	hashed := min(verify.Compared(p), len(s.Regions))
	return regionWork(s)/2 + s.DataBytes()/int64(len(s.Regions))*int64(hashed)
}

// expectPreview forecasts the remaining work after the plan is made, and before the preview reads
// the rows to rewind. It sets a.workAfter to the work that follows the commit.
func (a *storeChange) expectPreview(o *Options) {
	s, left := a.Store, int64(0)
	a.workAfter = hashWork(s, a.plan)
	if a.Change != nil {
		rewritten := a.damagedBytes()
		if a.storePlan.Rewind {
			left = rewindReads(s, a.readsAllValues())
			rewritten += newerBytes(s, a.plan)
		}
		left += changeWork(s, rewritten, o.DryRun)
	}
	if !o.DryRun {
		left += a.workAfter
	}
	progress.Expect(s.FS, left)
}

// newerBytes returns the size of the SSTs that may have versions newer than T.
func newerBytes(s *scan.Store, p *plan.Plan) (n int64) {
	bounds, err := s.TimeBounds(scan.CFWrite)
	if err != nil {
		return 0 // the rewind will meet this error
	}
	for _, f := range s.DB.CF(scan.CFWrite).Files() {
		// Max is the SST's newest timestamp. It is valid only if Trust is set.
		if b := bounds.Of(f.Number); !b.Trust || b.Max > p.ToTS {
			n += int64(f.Size)
		}
	}
	return n
}

// damagedBytes returns the size of the SSTs that are healed.
func (a *storeChange) damagedBytes() (n int64) {
	if a.heal == nil {
		return 0
	}
	for _, cf := range a.Store.DB.Names() {
		for _, f := range a.Store.DB.CF(cf).Files() {
			if a.heal.SSTs[f.Number] {
				n += int64(f.Size)
			}
		}
	}
	return n
}

// expectChange forecasts the remaining work after the preview, and sets a.work. rewritten is the
// size of the SSTs that the rewind has yet to write.
func (a *storeChange) expectChange(o *Options, rewritten int64) {
	s := a.Store
	rewritten += a.damagedBytes()
	a.work = progress.WorkOn(s.FS)
	const dryRun = false // a.work is the forecast of the real repair, also in a dry run
	a.work.Left = changeWork(s, rewritten, dryRun) + hashWork(s, a.plan)
	a.work.Known = true
	if o.DryRun {
		progress.Expect(s.FS, changeWork(s, rewritten, o.DryRun))
	} else {
		progress.Expect(s.FS, a.work.Left)
	}
}
