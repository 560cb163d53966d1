package heal

import (
	"cmp"
	"math"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// This file turns a healing into changes of files.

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
