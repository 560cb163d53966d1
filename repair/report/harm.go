package report

import (
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// If a repair heals damaged files, it drops their unreadable parts. The healing knows which losses
// each region has suffered, and tells them through Options.Harm. This file puts them into the
// report of the replica.

// Harm describes the effect of damaged files on one region. Lacks and Keys become Gaps and GapKeys
// in the report.
type Harm struct {
	// Lacks says why the replica may lack records; "": it is intact, and Keys, Damage and Doubt
	// are ignored.
	Lacks string
	// Keys are the rows that may lack records; nil: any row.
	Keys []plan.Gap
	// Stops says why TiKV would not start the replica.
	Stops string
	// Damage has the spans that may still lack records after the healing has used the raft log.
	Damage []plan.Damage
	// Doubt says which records must match another replica to prove that none is missing.
	Doubt plan.Doubt
	// Guessed: its apply state was lost, and the new one is a guess.
	Guessed bool
	// LockedAt is 0 unless the repair deletes stale locks. The log entries that wrote these locks
	// have at most this index.
	LockedAt uint64
}

// harmOf returns the zero Harm if the repair heals no files.
func (c *collector) harmOf(r scan.Region) Harm {
	if c.options.Harm == nil {
		return Harm{}
	}
	return c.options.Harm(r)
}

// addHarm adds harm to p, the report of a replica, and to c.gaps. That needs no lock: one thread
// reads all regions of a healed store.
func (c *collector) addHarm(p *plan.PeerReport, harm Harm) {
	p.LockedAt = harm.LockedAt
	if harm.Lacks != "" {
		c.addGapsFromDamage(p, harm)
	}
	// Add the healing's reason why TiKV would not start the region, unless p has one already.
	if harm.Stops != "" && p.Stops() == "" {
		p.StartRules = append(p.StartRules, plan.StartRule{
			Consequence: raftstate.StopsStart.String(), Message: harm.Stops})
	}
}

func (c *collector) addGapsFromDamage(p *plan.PeerReport, harm Harm) {
	gaps := c.gaps[p.RegionID]
	// The details describe only the new damage. If an earlier mend has left gaps, too, leave them
	// out: any record may then be missing.
	if gaps.isIntact() {
		gaps.keys = harm.Keys
		p.Damage, p.Doubt = harm.Damage, &harm.Doubt
		// Restored means that the raft log has given all records back. But an earlier repair may
		// have written records that no raft log has.
		p.Restored = len(harm.Damage) == 0 && !c.repaired
		if c.repaired {
			p.Doubt.Since = 0 // versions of any age are in doubt
		}
	}
	gaps.reason = harm.Lacks
	c.gaps[p.RegionID] = gaps
}
