package salvage

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/pending"
)

// This file is the first phase of a healing. It finds out which files and regions are damaged,
// and notes them in the Plan. The later phases restore lost records from the raft logs, and
// delete the records that stay unusable.

// diagnose finds the damaged files, and the regions that TiKV could not run.
func (h *Plan) diagnose(threads int, forMend bool) error {
	// survey reads all records once, and returns numbers of SSTs.
	intactSSTs, sstsWithWrongProperties, err := h.survey(threads)
	if err != nil {
		return err
	}
	if err := h.listFileChanges(threads, intactSSTs); err != nil {
		return err
	}
	// Only the rows that survey has not found sound can point into a bad blob file. That stays so
	// in the later phases, because the raft logs give back plain values and no blob pointers.
	h.blobRanges = h.uncheckedRanges(allData)
	if err := h.findCollectedBlobs(); err != nil {
		return err
	}
	if err := h.findBadStates(); err != nil {
		return err
	}
	if forMend && h.Store.Titan == nil {
		if err := h.checkNoBlobPointers(); err != nil {
			return err
		}
	}
	for _, n := range sstsWithWrongProperties {
		h.SSTs[n] = true
	}
	return h.ReadRegions(threads)
}

// SeemsDamaged tells whether All would find something to heal even without reading a row: in the
// region records, the raft store, or the list of SSTs.
func SeemsDamaged(s *scan.Store, threads int) (bool, error) {
	h := &Plan{Store: s}
	// Each step runs despite an error: after damage, the caller still uses the store.
	unlistedErr, statesErr, regionsErr := s.FindUnlisted(), h.findBadStates(),
		h.ReadRegions(threads)
	if err := cmp.Or(unlistedErr, statesErr, regionsErr); err != nil {
		return false, err
	}
	const forMend = false
	hasLeftovers, err := h.hasOnlyLeftovers(forMend)
	return hasLeftovers || h.Damaged(), err
}

// listFileChanges lists the damaged SSTs to write again (h.SSTs), the files to remove, and those to
// save in the undo files. It does not read intactSSTs again.
func (h *Plan) listFileChanges(threads int, intactSSTs map[uint64]bool) error {
	s := h.Store
	if s.Layout.BadConfig != nil { // TiKV starts without the file, and writes a new one
		h.Remove = append(h.Remove, s.FS.PathJoin(s.Layout.Dir, engine.LastConfig))
	}
	var err error
	if h.SSTs, err = s.DB.FindDamage(max(threads, 2), intactSSTs); err != nil {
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
	h.saveOmittedSSTs(s.DB)
	h.saveOmittedSSTs(s.RaftDB)
	return nil
}

// saveOmittedSSTs lists for the undo files the SSTs that a rebuilt MANIFEST omits. RocksDB would
// delete them.
func (h *Plan) saveOmittedSSTs(db *rocks.DB) {
	if db == nil || db.Rebuilt == nil {
		return
	}
	h.Save = slices.Concat(h.Save, db.Rebuilt.Replaced, db.Rebuilt.Unreadable)
	for _, lost := range db.Rebuilt.Lost {
		h.Save = append(h.Save, lost.Path)
	}
}

// ReadRegions sets h.Stops and h.Ingests: the regions that TiKV would not start, or whose logs it
// could not apply. It also decides whether the entire raft store must be written anew. That is so
// if one of its files is damaged, because appending a new file would leave the damage in place.
func (h *Plan) ReadRegions(threads int) error {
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
	err = s.ForRegions(func(r scan.Region, then fsys.Then) error {
		if err := ph.Did(1); err != nil || !r.Live() {
			return err
		}
		noteUnreadableEntry := s.MetThen(then)
		why, err := commit.CannotGoOn(s, r, noteUnreadableEntry)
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
	return h.checkRaftFiles(threads)
}

// checkRaftFiles sets h.renewsRaft if a file of the raft store is damaged.
func (h *Plan) checkRaftFiles(threads int) error {
	s := h.Store
	h.renewsRaft = slices.ContainsFunc(s.Damage(), func(p problem.Problem) bool {
		_, log := p.(*problem.RaftLogDamage)
		return log
	})
	db := s.RaftDB
	if db == nil {
		// TiKV does not open a raft-engine that had to be salvaged, even if no entry is lost.
		h.renewsRaft = h.renewsRaft || s.RaftReport != nil && s.RaftReport.Mode == raftlog.Salvage
		return nil
	}
	damaged, err := db.FindDamage(threads, nil)
	if len(damaged) > 0 || hasBadWALOrManifest(db) {
		h.renewsRaft = true
	}
	return err
}

func hasBadWALOrManifest(db *rocks.DB) bool { return len(db.Log.Problems) > 0 || db.Mended != nil }

// blobsDamaged tells whether values point to blob files that are damaged or missing.
func (h *Plan) blobsDamaged() bool { return len(h.damagedBlobs) > 0 }

// hasBadFiles tells whether the key-value database or Titan has a damaged file or record. Damaged
// OPTIONS, encryption dictionaries and configuration count, too, and so does a lost identity.
func (h *Plan) hasBadFiles() bool {
	db := h.Store.DB
	// badStates are the region records that do not decode. A bad record is not among them if one
	// from PD or another store has replaced it in the view. So test for a gap, too.
	lostState := db.CF(scan.CFRaft).GapIn(raftstate.RegionStateRange()) != nil
	badSSTs, walReadPastDamage := len(h.SSTs) > 0, db.Salvaged
	badFiles := badSSTs || walReadPastDamage || hasBadWALOrManifest(db)
	badRecords := len(h.badStates) > 0 || h.hasBadRecords || lostState || h.Store.IdentLost
	badTitanManifest := h.Store.TitanMended != nil
	badTitan := h.blobsDamaged() || badTitanManifest
	l := h.Store.Layout
	badSettings := len(l.BadOptions) > 0 || l.BadKeys != nil || l.BadConfig != nil
	return badFiles || badRecords || badTitan || badSettings
}

// Damaged is wider than hasBadFiles. It also counts missing values, a damaged raft store, stale
// locks, regions that had to catch up, and files that were found elsewhere or that the MANIFEST
// does not list. ReadRegions must have been called.
func (h *Plan) Damaged() bool { return h.lacksValues || h.hasOtherDamage() }

// OnlyValuesMissing tells whether nothing is wrong with the store but missing values.
func (h *Plan) OnlyValuesMissing() bool { return h.lacksValues && !h.hasOtherDamage() }

func (h *Plan) hasOtherDamage() bool {
	return h.hasBadFiles() || h.renewsRaft || h.mayHaveStaleLocks ||
		len(h.CaughtUp)+len(h.Store.Found.Files)+len(h.Store.Unlisted) > 0
}
