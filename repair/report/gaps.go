package report

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// loadMendGaps reads from the backups which replicas earlier runs of mend have kept with gaps, and
// whether they have deleted replicas.
func (c *collector) loadMendGaps(repairs []*edit.Tx) error {
	m, err := c.s.Mended(repairs)
	c.gaps, c.gapKeys = m.Gaps, map[uint64][]plan.Gap{}
	c.mendGaps = maps.Clone(m.Gaps)
	if m.After == c.head.Fingerprint {
		c.kept = m.Kept
	}
	for _, after := range m.Deleted {
		if after == (plan.Fingerprint{}) || after == c.head.Fingerprint {
			c.head.MendDeleted = true // and undo can still take it back
		}
	}
	return err
}

// addMendDetails adds what the last mend knew about the gaps of a replica that has no newer ones.
func (c *collector) addMendDetails(p *plan.PeerReport) {
	if p.Mended = p.Gaps != "" && p.Gaps == c.mendGaps[p.RegionID]; p.Mended {
		k := c.kept[p.RegionID]
		p.GapKeys, p.Damage, p.Restored, p.Doubt = k.GapKeys, k.Damage, k.Restored, k.Doubt
	}
}

// findUnreadableRegions finds the regions that may have rows in a part of an SST that cannot be
// read.
func (c *collector) findUnreadableRegions() {
	for _, g := range c.s.DB.Gaps() {
		if !slices.Contains(dataFamilies, g.CF) {
			continue
		}
		gap := plan.Gap{Span: rows.SpanOf(g.First, g.Last)}
		if g.CF != scan.CFDefault { // nobody has looked which records have lost their values
			gap.CF = g.CF
		}
		for _, id := range c.finder.Touching(ikey.Key{User: g.First}, ikey.Key{User: g.Last}) {
			if c.gaps[id] == "" || len(c.gapKeys[id]) > 0 {
				c.gapKeys[id] = append(c.gapKeys[id], gap)
			}
			c.gaps[id] = "some of its rows cannot be read: " + base.Reason(g.Err)
		}
	}
}

// Harm is what damaged files have taken from a region.
type Harm struct {
	Lacks string     // why its data may lack records; "": they are intact
	Keys  []plan.Gap // the rows that may lack records; nil with Lacks: any row
	Stops string     // why TiKV would not start it
	// Damage is what the data still lack, after the raft log has given back what it could.
	Damage []plan.Damage
	Doubt  plan.Doubt // counts only with Lacks
	// Guessed: its apply state was lost, and the new one is a guess.
	Guessed bool
	// LockedAt is an index at or after the log entries that wrote the stale locks that the repair
	// deletes; 0: there are none.
	LockedAt uint64
}

// addHarm adds what damaged files have taken from a region.
func (c *collector) addHarm(p *plan.PeerReport, r scan.Region) {
	h := c.o.Harm(r)
	p.LockedAt = h.LockedAt
	if h.Lacks != "" {
		if c.gaps[r.ID] == "" {
			c.gapKeys[r.ID] = h.Keys
			// An earlier repair may have written records that no log has.
			p.Damage, p.Restored = h.Damage, len(h.Damage) == 0 && !c.repaired
			p.Doubt = &h.Doubt
			if c.repaired {
				p.Doubt.Since = 0
			}
		}
		c.gaps[r.ID] = h.Lacks
	}
	p.OnlyLog = p.OnlyLog && !h.Guessed
	if h.Stops != "" && p.Stops() == "" {
		p.StartRules = append(p.StartRules, plan.StartRule{
			Consequence: raftstate.StopsStart.String(), Message: h.Stops})
	}
}

// Unrecorded returns the regions that have a raft log, and whose region state was in a damaged SST.
func Unrecorded(s *scan.Store) (out []uint64) {
	if s.Layout.Tablets || s.Raft == nil || !s.RegionsLost() {
		return nil
	}
	cf := s.DB.CF(scan.CFRaft)
	logged, _ := s.Raft.Regions() // the readers of the logs report an error
	for _, id := range logged {
		key := raftstate.RegionStateKey(id)
		if cf.GapAt(key) == nil {
			continue
		}
		if _, _, there, _ := cf.Get(key); !there {
			out = append(out, id)
		}
	}
	return out
}
