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

// This file tells the planner which replicas may lack records. There are three causes:
//   - An earlier run of mend has kept a damaged replica: loadMendGaps and addMendDetails.
//   - This run has healed damaged files: addHarm.
//   - The store is not healed, and has unreadable SSTs: findUnreadableRegions.
//
// The results end up in these fields of plan.PeerReport, the report of one replica:
//   - Gaps says in words why records may be missing; "": the replica is intact.
//   - GapKeys says at which keys; empty: at any key.
//   - Damage has the spans whose records the raft log could not give back.
//   - Restored is true if the raft log has given all records back.
//   - Doubt says which records must match another replica to prove that none is missing.
//
// Until a replica's report is written, its Gaps and GapKeys wait in c.gaps and c.gapKeys.

// loadMendGaps reads from the backups which replicas earlier runs of mend have kept with gaps, and
// whether they have deleted replicas. After a mend the files look intact, so only the backups tell.
func (c *collector) loadMendGaps(repairs []*edit.Tx) error {
	mended, err := c.store.Mended(repairs)
	c.gaps, c.gapKeys = mended.Gaps, map[uint64][]plan.Gap{}
	c.mendGaps = maps.Clone(mended.Gaps)
	// Kept has the details of the gaps. They hold only if the store is unchanged: its fingerprint
	// after the mend must equal the present one, in the head of the report.
	if mended.After == c.head.Fingerprint {
		c.kept = mended.Kept
	}
	// Deleted has the store's fingerprint after each mend that has deleted replicas. If the store
	// is unchanged since, undo can bring them back. Zero means that the fingerprint is unknown.
	for _, after := range mended.Deleted {
		if after == (plan.Fingerprint{}) || after == c.head.Fingerprint {
			c.head.MendDeleted = true
		}
	}
	return err
}

// addMendDetails sets p.Mended if all gaps of a replica are those that an earlier mend has left.
// New damage would have replaced the text in p.Gaps. It then copies the details that the mend has
// recorded. These are empty if the store has changed since.
func (c *collector) addMendDetails(p *plan.PeerReport) {
	p.Mended = p.Gaps != "" && p.Gaps == c.mendGaps[p.RegionID]
	if p.Mended {
		k := c.kept[p.RegionID]
		p.GapKeys, p.Damage, p.Restored, p.Doubt = k.GapKeys, k.Damage, k.Restored, k.Doubt
	}
}

// findUnreadableRegions finds the regions that may have rows in a part of an SST that cannot be
// read.
func (c *collector) findUnreadableRegions() {
	for _, g := range c.store.DB.Gaps() {
		if !slices.Contains(dataFamilies, g.CF) {
			continue
		}
		gap := plan.Gap{Span: rows.SpanOf(g.First, g.Last)}
		// A gap in the default column family is reported with an empty CF, which means all
		// families. It is not known here which write records and locks point to the lost values.
		if g.CF != scan.CFDefault {
			gap.CF = g.CF
		}
		for _, id := range c.finder.Touching(ikey.Key{User: g.First}, ikey.Key{User: g.Last}) {
			// A region with a reason and no keys has gaps anywhere. Adding a span would narrow
			// that.
			if c.gaps[id] == "" || len(c.gapKeys[id]) > 0 {
				c.gapKeys[id] = append(c.gapKeys[id], gap)
			}
			c.gaps[id] = "some of its rows cannot be read: " + base.Reason(g.Err)
		}
	}
}

// Harm describes the effect of damaged files on one region. Lacks and Keys become Gaps and GapKeys
// in the report.
type Harm struct {
	Lacks string     // why its data may lack records; "": they are intact
	Keys  []plan.Gap // the rows that may lack records; nil with Lacks: any row
	Stops string     // why TiKV would not start it
	// Damage has the spans that may still lack records after the healing has used the raft log.
	Damage []plan.Damage
	Doubt  plan.Doubt // counts only with Lacks
	// Guessed: its apply state was lost, and the new one is a guess.
	Guessed bool
	// LockedAt is an index at or after the log entries that wrote the stale locks that the repair
	// deletes; 0: there are none.
	LockedAt uint64
}

// addHarm asks the healing how the damage has affected region r. It adds the answer to p, the
// report of that replica, and to c.gaps and c.gapKeys.
func (c *collector) addHarm(p *plan.PeerReport, r scan.Region) {
	harm := c.options.Harm(r)
	p.LockedAt = harm.LockedAt
	if harm.Lacks != "" {
		// The details describe only the new damage. If an earlier mend has left gaps, too, leave
		// them out: any record may then be missing.
		if c.gaps[r.ID] == "" {
			c.gapKeys[r.ID] = harm.Keys
			// An earlier repair (c.repaired) may have written records that no raft log has. Then
			// the replica does not count as restored, and versions of any age are in doubt (Since
			// 0).
			p.Damage, p.Restored = harm.Damage, len(harm.Damage) == 0 && !c.repaired
			p.Doubt = &harm.Doubt
			if c.repaired {
				p.Doubt.Since = 0
			}
		}
		c.gaps[r.ID] = harm.Lacks
	}
	// OnlyLog says that only the raft state or log is at fault. A guessed apply state rules that
	// out.
	p.OnlyLog = p.OnlyLog && !harm.Guessed
	// Add the healing's reason why TiKV would not start the region, unless p has one already.
	if harm.Stops != "" && p.Stops() == "" {
		p.StartRules = append(p.StartRules, plan.StartRule{
			Consequence: raftstate.StopsStart.String(), Message: harm.Stops})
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
		if _, _, found, _ := cf.Get(key); !found {
			out = append(out, id)
		}
	}
	return out
}
