package salvage

import (
	"cmp"
	"math"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// A healing first changes only the view of a store. This file adds the changes of files that the
// view cannot express: files to save or remove, a new MANIFEST for Titan, and a new raft store.

// Complete adds the healing to the change of the store. batch has the caller's own changes of the
// raft store. If the healing needs a new raft store, Complete plans it in c.Raft, with batch
// included. Otherwise c.Raft stays nil, and the caller must pass batch to raftlog.PlanEdit.
func (h *Plan) Complete(c *commit.Change, batch *raftlog.Batch, now time.Time) (err error) {
	c.Save, c.Remove = append(c.Save, h.Save...), append(c.Remove, h.Remove...)
	c.Titan = h.titanRecords()
	if h.needsNewRaftStore() {
		oldFiles := h.raftEngineFiles()
		c.Remove = append(c.Remove, oldFiles...)
		c.Raft, err = h.planNewRaftStore(oldFiles, batch, now)
	}
	return err
}

// needsNewRaftStore tells whether files of the raft store are damaged, or were found outside of its
// directory. Appending a file to the old raft store would cure neither.
func (h *Plan) needsNewRaftStore() bool { return h.renewsRaft || h.Store.FoundRaft() }

// titanRecords returns the records of a new MANIFEST for Titan, if the old one is damaged or names
// missing blob files. The new one omits these files.
func (h *Plan) titanRecords() [][]byte {
	t := h.Store.Titan
	if t == nil {
		return nil
	}
	omitted, manifestDamage := t.Missing, h.Store.TitanMended
	if len(omitted) == 0 && manifestDamage == nil {
		return nil
	}
	return t.Manifest().Records(omitted, t.Manifest().NextNumber)
}

// raftEngineFiles returns the paths of all files of raft-engine, even of those that it ignores.
func (h *Plan) raftEngineFiles() (paths []string) {
	report := h.Store.RaftReport
	if report == nil {
		return nil
	}
	for _, f := range report.Files {
		paths = append(paths, f.Path)
	}
	return append(paths, report.Ignored...)
}

// planNewRaftStore plans a raft store that replaces oldFiles, and includes the changes of batch.
func (h *Plan) planNewRaftStore(oldFiles []string, batch *raftlog.Batch,
	now time.Time) (raftlog.Edit, error) {
	s := h.Store
	// The new raft store needs the entries after the truncated index of each live region. MaxUint64
	// means that a region needs none.
	needed := map[uint64]uint64{}
	for _, r := range s.Regions {
		if r.Live() && r.Apply != nil {
			needed[r.ID] = r.Apply.TruncatedState.Index + 1
		}
	}
	first := func(region uint64) uint64 { return cmp.Or(needed[region], math.MaxUint64) }
	return raftlog.PlanRenewal(s.FS, s.Raft, s.Layout.RaftDir, oldFiles, first, batch, now)
}
