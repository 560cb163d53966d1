// Package heal salvages the readable records of the damaged files of one store. It plans new files
// without the unreadable parts, and tells which replicas then have gaps. The planner decides what
// happens to these replicas.
//
// docs/faults.md has the model. logs.go proves replicas intact by their raft logs, and doubt.go
// chooses the records that a checksum must cover to prove the same.
package heal

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// Healing is the plan to take the unreadable parts out of the files of a store. All makes it, and
// Complete adds it to the change of the store. The store must have been opened with
// commit.OpenDamaged.
//
// A healing changes no file of the store. It adds and deletes records in the store's view: the
// files with an overlay of changes. Later reads see these changes.
//
// The function All is the place to start reading. For an SST with a bad block, it works like this:
//  1. diagnose notes the SST. The key range of the block becomes a gap.
//  2. FromLogs restores the lost records that the raft logs still have.
//  3. dropUnusable deletes "broken" records, such as a version whose value was in the block.
//
// Harms then tells the planner what each replica may still lack.
type Healing struct {
	Store *scan.Store
	// SSTs are the numbers of the SSTs to write again, without their unreadable parts. All sets
	// them.
	SSTs map[uint64]bool
	// Save are files for the backup that RocksDB would delete, because the rebuilt MANIFEST lacks
	// them. listFileChanges sets them.
	Save []string
	// Remove are files that must not stay in the store. listFileChanges and EmptyBlobs add them.
	Remove []string
	// Locks counts the broken locks that DropBroken has deleted.
	Locks int64
	// Restored counts the records that FromLogs and FindBroken have taken from the raft logs.
	// Store.Restored is different: it lists the regions whose descriptors came from PD or other
	// stores.
	Restored int64
	// CaughtUp are the regions for which FromLogs has applied compacted log entries again.
	CaughtUp []scan.Region
	// Collected is an option, which mend sets. It makes FindBroken also find old versions whose
	// values GC has deleted.
	Collected bool
	// Stops has the reason for each region with which TiKV would not start. ReadRegions sets it,
	// and guessApplied takes out regions that its guess lets start.
	Stops map[uint64]string
	// Ingests has, by region, the first unapplied entry that ingests a missing file. ReadRegions
	// sets it.
	Ingests map[uint64]*problem.IngestFile
	// damagedBlobs are the numbers of Titan's blob files that are damaged or missing. It is nil
	// unless readAllRecords has run with Titan. findCollectedBlobs and moveValues add to it.
	damagedBlobs map[uint64]bool
	// wal says, by region, how much of a damaged write-ahead log refillWAL has restored. Read it
	// through walOf.
	wal map[uint64]walState
	// guessed has the regions to which guessApplied has given a new apply state.
	guessed map[uint64]bool
	// broken are the records that TiKV cannot use. FindBroken adds them. DropBroken deletes them
	// from the view, and keeps this list.
	broken []brokenRecord
	// renewsRaft is set by ReadRegions if files of the raft store are damaged. Complete then plans
	// a new raft store.
	renewsRaft bool
	// blobRanges are the rows that may point into blob files that are damaged or not live.
	// listFileChanges sets them.
	blobRanges []keyRange
	// badStates are the keys of the raft column family whose records do not decode. findBadStates
	// sets them.
	badStates [][]byte
	// hasBadRecords is set by survey, in a store without other damage to its rows: a record does
	// not decode, a value is missing, or the pass could not read everything.
	hasBadRecords bool
	// planDecidesLocks means that a plan decides locked transactions with the other stores. So
	// FindBroken leaves half-finished async commits alone. All sets it.
	planDecidesLocks bool
	// mend has the options of the command mend; it is zero for other commands. All sets it.
	mend plan.Mend
	// droppedRaw describes the RawKV keys that dropRawIfAsked has deleted; nil: none. For each
	// region that had some, rawOtherStores lists the other stores with a peer.
	droppedRaw     *problem.StrayKeys
	rawOtherStores [][]uint64

	// StaleLocks counts the locks that dropStaleLocks has deleted. A lock is stale if its key has
	// the commit record of the same transaction.
	StaleLocks int64
	// mayHaveStaleLocks makes dropStaleLocks search. survey sets it if it sees a stale lock, and
	// addGuessed because it may add commit records.
	mayHaveStaleLocks bool
	// lockedAt has, by region, a log index at or after the entries that wrote the stale locks.
	// dropStaleLocks sets it for the planner.
	lockedAt map[uint64]uint64

	// refilled are the spans in which FromLogs has restored all records of damaged SSTs.
	refilled []plan.Span
	// searchedAll is set by FindBroken if it searches the entire store, and not only some keys.
	searchedAll bool
	// gapLosses is damageIn's cache of lossOf, because one gap can touch many regions.
	gapLosses map[string]*gapLoss
	// lostBlobs has, by region, the keys from the first to the last value that Titan has lost.
	// EmptyBlobs fills it.
	lostBlobs map[uint64]plan.Span
}

// listFileChanges lists the files that the healing replaces, removes, or saves in the backup. good
// has the numbers of SSTs that are known to be intact, and that it does not read again.
func (h *Healing) listFileChanges(threads int, good map[uint64]bool) error {
	s := h.Store
	if s.Layout.BadConfig != nil { // TiKV starts without the file, and writes a new one
		h.Remove = append(h.Remove, s.FS.PathJoin(s.Layout.Dir, engine.LastConfig))
	}
	var err error
	if h.SSTs, err = s.DB.FindDamage(max(threads, 2), good); err != nil {
		return err
	}
	if err := s.FindUnlisted(); err != nil {
		return err
	}
	// Surplus are SSTs made by ldb repair, if the MANIFEST from before that run has been found.
	h.Remove = append(h.Remove, s.Found.Surplus...)
	for _, p := range s.Unlisted { // the view has their records
		h.Remove = append(h.Remove, p.Path)
	}
	for _, db := range []*rocks.DB{s.DB, s.RaftDB} {
		if db != nil && db.Rebuilt != nil { // save the SSTs that a rebuilt MANIFEST omits
			h.Save = slices.Concat(h.Save, db.Rebuilt.Replaced, db.Rebuilt.Unreadable)
			for _, l := range db.Rebuilt.Lost {
				h.Save = append(h.Save, l.Path)
			}
		}
	}
	h.blobRanges = h.uncheckedRanges(allData) // the raft logs add only plain values
	return cmp.Or(h.findCollectedBlobs(), h.findBadStates())
}

// All searches a store for damage, and heals its view. It returns nil if there is nothing to heal.
// It loads all regions into memory only for a damaged store.
//
// mend has the options of the command mend, if this is the store that the command writes. Otherwise
// it is nil.
func All(s *scan.Store, threads int, mend *plan.Mend) (*Healing, error) {
	h := &Healing{Store: s}
	if mend != nil {
		h.mend, h.Collected = *mend, mend.Records
	}
	forMend := mend != nil
	if err := h.diagnose(threads, forMend); err != nil {
		return nil, err
	}
	// A store without damaged files can still need healing, in three cases. It has leftovers: raft
	// records of replicas whose region records are lost. Or TiKV would not start a region, and the
	// raft logs may cure that. Or a mend was asked to delete all broken records (Collected).
	leftovers := false
	if !h.Damaged() {
		var err error
		if leftovers, err = h.hasLeftovers(forMend); err != nil {
			return nil, err
		}
		if !leftovers && len(h.Stops) == 0 && !h.Collected {
			return nil, nil
		}
	}
	// Take lost records back from the raft logs. That can move regions on, so check them again.
	if err := h.FromLogs(); err != nil {
		return nil, err
	}
	if len(h.CaughtUp) > 0 {
		if err := h.ReadRegions(threads); err != nil {
			return nil, err
		}
	}
	if !h.Damaged() && !leftovers && !h.Collected {
		return nil, nil
	}
	if err := h.dropUnusable(); err != nil {
		return nil, err
	}
	if err := cmp.Or(h.guessApplied(), h.dropStaleLocks()); err != nil {
		return nil, err
	}
	if err := h.dropRawIfAsked(); err != nil {
		return nil, err
	}
	changesRecords := h.droppedRaw != nil || h.Broken() > 0 || h.Restored > 0
	if !changesRecords && !leftovers && !h.Damaged() {
		return nil, nil
	}
	s.Healed = true
	return h, nil
}

// diagnose finds the damaged files, and the regions that TiKV could not run.
func (h *Healing) diagnose(threads int, forMend bool) error {
	// survey reads all records once. good are the SSTs with intact blocks. rewrite are those whose
	// properties do not fit their records.
	good, rewrite, err := h.survey(threads)
	if err != nil {
		return err
	}
	if err := h.listFileChanges(threads, good); err != nil {
		return err
	}
	if forMend && h.Store.Titan == nil {
		if err := h.checkNoBlobPointers(); err != nil {
			return err
		}
	}
	for _, n := range rewrite {
		h.SSTs[n] = true
	}
	return h.ReadRegions(threads)
}

// hasLeftovers tells whether the store has the raft log of a replica that it has lost. Such a log
// does not count if an unapplied split of a Parent creates the region again. For a mend, remains
// without a log count, too, and so do missing ingest files and restored region records.
func (h *Healing) hasLeftovers(forMend bool) (bool, error) {
	remains, err := FindRemains(h.Store)
	if err != nil {
		return false, err
	}
	for _, r := range remains {
		if r.Parent == 0 && (r.hasLog || forMend) {
			return true, nil
		}
	}
	return forMend && len(h.Ingests)+len(h.Store.Restored) > 0, nil
}

// dropUnusable deletes from the view the records that TiKV still cannot use after FromLogs.
func (h *Healing) dropUnusable() error {
	s := h.Store
	if err := cmp.Or(h.DropBadStates(), s.ReadRegions()); err != nil {
		return err
	}
	if err := h.EmptyBlobs(); err != nil {
		return err
	}
	// Look for versions without values, and for broken locks. A healthy store can have such
	// versions, too, because GC deletes the value first. So search only if the operator has asked
	// for it, or if damage may have taken values or rows.
	if h.Collected || h.BlobsDamaged() || s.HidesRows() != nil {
		// Alone: a mend was given no other store. OthersLost: the operator has stated that all
		// other replicas are lost.
		h.planDecidesLocks = !h.mend.Alone && !h.Collected
		if err := h.FindBroken(nil, h.mend.Others == plan.OthersLost); err != nil {
			return err
		}
	}
	// Intact replicas keep their broken records, or they would differ from the other replicas.
	_, err := h.DropBroken(h.intactPredicate(), func(scan.Region) {})
	return err
}

// ReadRegions sets h.Stops and h.Ingests: the regions that TiKV would not start, or whose logs it
// could not apply. It also decides whether the entire raft store must be written anew. That is so
// if one of its files is damaged, because appending a new file would leave the damage in place.
func (h *Healing) ReadRegions(threads int) error {
	h.Stops, h.Ingests = map[uint64]string{}, map[uint64]*problem.IngestFile{}
	s := h.Store
	files, err := pending.Imports(s)
	if err != nil {
		return err
	}
	ph := progress.Begin(s.FS, "reading the raft logs of the regions").
		Items(len(s.Regions), "regions")
	defer ph.End()
	// The regions are read in parallel. then.Do runs its functions one at a time, in order.
	err = s.ForRegions(func(r scan.Region, then base.Then) error {
		if err := ph.Did(1); err != nil || !r.Live() {
			return err
		}
		why, err := commit.CannotGoOn(s, r, s.MetThen(then))
		if err != nil {
			return err
		}
		if why != "" {
			then.Do(func() { h.Stops[r.ID] = why })
			return nil
		}
		p, err := findLostIngest(s, r, files)
		if p != nil {
			then.Do(func() { h.Ingests[r.ID] = p })
		}
		return err
	})
	if err != nil {
		return err
	}
	h.renewsRaft = slices.ContainsFunc(s.Damage(), func(p problem.Problem) bool {
		_, log := p.(*problem.RaftLogDamage)
		return log
	})
	if db := s.RaftDB; db != nil {
		var damaged map[uint64]bool
		damaged, err = db.FindDamage(threads, nil)
		h.renewsRaft = h.renewsRaft || len(damaged)+len(db.Log.Problems) > 0 || db.Mended != nil
	}
	return err
}

// BlobsDamaged tells whether values point to blob files that are damaged or missing.
func (h *Healing) BlobsDamaged() bool { return len(h.damagedBlobs) > 0 }

// FilesDamaged tells whether the key-value database or Titan has a damaged file or record. Damaged
// OPTIONS, encryption dictionaries and configuration count, too, and so does a lost identity.
func (h *Healing) FilesDamaged() bool {
	db := h.Store.DB
	// badStates lacks a record that PD or another store has replaced in the view.
	lostState := db.CF(scan.CFRaft).GapIn(raftstate.RegionStateRange()) != nil
	// Salvaged: the write-ahead logs were read past damage. Mended and TitanMended: the damage of a
	// MANIFEST that had to be replaced.
	badFiles := len(h.SSTs) > 0 || len(db.Log.Problems) > 0 || db.Salvaged || db.Mended != nil
	badRecords := len(h.badStates) > 0 || h.hasBadRecords || lostState || h.Store.IdentLost
	badTitan := h.BlobsDamaged() || h.Store.TitanMended != nil
	l := h.Store.Layout
	badSettings := len(l.BadOptions) > 0 || l.BadKeys != nil || l.BadConfig != nil
	return badFiles || badRecords || badTitan || badSettings
}

// Damaged is wider than FilesDamaged. It also counts a damaged raft store, stale locks, regions
// that had to catch up, and files that were found elsewhere or that the MANIFEST does not list.
// ReadRegions must have been called.
func (h *Healing) Damaged() bool {
	return h.FilesDamaged() || h.renewsRaft || h.mayHaveStaleLocks ||
		len(h.CaughtUp)+len(h.Store.Found.Files)+len(h.Store.Unlisted) > 0
}

// Broken returns the number of broken records.
func (h *Healing) Broken() int { return len(h.broken) }

// Harms describes the damage of a region for the report. Lacks says why the region may lack
// records, and Keys says where. Damage has the spans that the raft logs could not fill. Doubt has
// the kinds of records that a checksum must cover to show that nothing is missing.
func (h *Healing) Harms(r scan.Region) report.Harm {
	return report.Harm{Lacks: h.Lacks(r), Keys: h.gapKeys(r), Stops: h.Stops[r.ID],
		Damage: h.Damage(r), Doubt: h.doubt(r), Guessed: h.guessed[r.ID],
		LockedAt: h.lockedAt[r.ID]}
}

// Gaps returns why a region may lack records, and at which keys. why is "" if the region is intact.
// Otherwise nil keys mean any key.
func (h *Healing) Gaps(r scan.Region) (why string, keys []plan.Gap) {
	if why = h.Lacks(r); why != "" {
		keys = h.gapKeys(r)
	}
	return why, keys
}

// gapKeys returns the spans in which a region with gaps may lack records. nil means anywhere in the
// region: the damage has no known keys, or there are too many spans.
func (h *Healing) gapKeys(r scan.Region) (out []plan.Gap) {
	const maxGaps = 100 // limits the size of the report of a region
	d := r.State.Region
	add := func(cf string, first, last []byte) {
		if s, ok := rows.SpanOf(first, last).Cut(d.StartKey, d.EndKey); ok {
			out = append(out, plan.Gap{Span: s, CF: cf})
		}
	}
	for _, g := range h.Store.DB.Gaps() {
		if g.CF != scan.CFRaft {
			add(g.CF, g.First, g.Last)
		}
	}
	// A broken record leaves a gap at its row (at). The exception is a lock that is deleted without
	// a commit record (put) in its place.
	for _, b := range h.broken {
		leavesGap := !b.losesOnlyLock || b.commitKey != nil
		if b.region == r.ID && leavesGap && len(out) <= maxGaps {
			const anyCF = ""
			add(anyCF, b.rowKey, b.rowKey)
		}
	}
	// A damaged write-ahead log can have had any key. At best its column family is known.
	if h.Store.DB.Salvaged {
		if h.onlyCFLostInWAL(r) == "" {
			return nil
		}
		out = append(out, plan.Gap{Span: plan.Span{Start: d.StartKey, End: d.EndKey},
			CF: h.onlyCFLostInWAL(r)})
	}
	if h.hasStateInGap(r) || h.hasLostRawValues(r) || len(out) > maxGaps {
		return nil
	}
	return out
}

// Lacks returns why the data of a region may lack records that it has applied; "" if they are
// intact.
func (h *Healing) Lacks(r scan.Region) string {
	lower, upper := r.Bounds()
	for _, g := range h.Store.DB.Gaps() {
		if g.CF != scan.CFRaft && string(g.First) < string(upper) &&
			string(g.Last) >= string(lower) {
			return "some of its rows cannot be read"
		}
	}
	lost := 0
	for _, b := range h.broken {
		if b.region == r.ID && !b.losesOnlyLock {
			lost++
		}
	}
	switch {
	case h.hasStateInGap(r):
		return "its records may be old"
	case h.hasLostRawValues(r):
		return "values of RawKV cannot be read"
	case lost > 0:
		return text.Plural(lost, "value of it is missing", "values of it are missing")
	case h.walOf(r) != walIntact:
		return "it may lack writes of the damaged write-ahead log"
	}
	return ""
}

// Solves tells whether the healing solves a problem of the store.
func Solves(p problem.Problem) bool {
	switch p.(type) {
	case *problem.UnreadableKeys, *problem.WALDamage, *problem.RaftLogDamage,
		*problem.DamagedFile, *problem.FoundFile, *problem.UnlistedSST:
		return true
	}
	return false
}

// Complete adds the healing to the change of the store. batch has the other changes of the raft
// store. Without damage in the raft store, the caller must plan its edit.
func (h *Healing) Complete(c *commit.Change, batch *raftlog.Batch, now time.Time) (err error) {
	c.Save, c.Remove = append(c.Save, h.Save...), append(c.Remove, h.Remove...)
	c.Titan = h.titanRecords()
	if h.renewsRaft || h.Store.FoundRaft() {
		c.Raft, err = h.renewRaft(c, batch, now)
	}
	return err
}

// titanRecords returns the records of a new MANIFEST for Titan, if the old one is damaged or names
// missing files.
func (h *Healing) titanRecords() [][]byte {
	t := h.Store.Titan
	if t == nil {
		return nil
	}
	if len(t.Missing) == 0 && h.Store.TitanMended == nil {
		return nil
	}
	return t.Manifest().Records(t.Missing, t.Manifest().NextNumber)
}

// renewRaft plans a new raft store, because files of the old one are damaged.
func (h *Healing) renewRaft(c *commit.Change, batch *raftlog.Batch, now time.Time) (raftlog.Edit,
	error) {
	s := h.Store
	var old []string
	if rep := s.RaftReport; rep != nil {
		for _, f := range rep.Files {
			old = append(old, f.Path)
		}
		old = append(old, rep.Ignored...)
		c.Remove = append(c.Remove, old...)
	}
	// The new raft store needs the entries after the truncated index of each live region. MaxUint64
	// means that a region needs none.
	needed := map[uint64]uint64{}
	for _, r := range s.Regions {
		if r.Live() && r.Apply != nil {
			needed[r.ID] = r.Apply.TruncatedState.Index + 1
		}
	}
	first := func(region uint64) uint64 { return cmp.Or(needed[region], math.MaxUint64) }
	return raftlog.PlanRenewal(s.FS, s.Raft, s.Layout.RaftDir, old, first, batch, now)
}
