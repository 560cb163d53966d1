package collect

import (
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// If a repair heals damaged files, it drops their unreadable parts. The healing knows which losses
// each region has suffered, and tells them through Options.Harm. This file puts them into the
// report of the replica.

// Harm describes the effect of damaged files on one region.
//
// For example, a block with the keys a to m is unreadable, so Keys has that span. The healing then
// restores records from the raft log. If the log has them all, Damage is empty.
type Harm struct {
	// Lacks is a message: the reason why the replica has gaps. If it is "", the replica is intact,
	// and Keys, Damage and Doubt are ignored.
	Lacks string
	// Keys are the gaps before the replay of the raft log; nil: they may be anywhere.
	Keys []replicastate.Gap
	// Stops is a message: the reason why TiKV would not start the replica.
	Stops string
	// Damage has the gaps that are left after the replay.
	Damage []replicastate.Damage
	// Doubt selects records for a checksum. If another replica has the same checksum, no record is
	// missing after all.
	Doubt replicastate.Doubt
	// Guessed: the replica's apply state was lost, and the new one is a guess.
	Guessed bool
	// LockedAt is a log index. The stale locks that the repair deletes were written at or before
	// it. It is 0 if there are none.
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
func (c *collector) addHarm(p *report.PeerReport, harm Harm) {
	p.LockedAt = harm.LockedAt
	if harm.Lacks != "" {
		c.addGapsFromDamage(p, harm)
	}
	// Add the healing's reason why TiKV would not start the region, unless p has one already.
	if harm.Stops != "" && p.Stops() == "" {
		p.StartRules = append(p.StartRules, report.StartRule{
			Consequence: raftstate.StopsStart.String(), Message: harm.Stops})
	}
}

// addGapsFromDamage records that the replica has gaps, and if possible where.
func (c *collector) addGapsFromDamage(p *report.PeerReport, harm Harm) {
	gaps := c.gaps[p.RegionID]
	// harm locates only the new damage. If an earlier mend has left gaps, too, any record may be
	// missing. The report then gets only the reason.
	noEarlierGaps := gaps.isIntact()
	if noEarlierGaps {
		gaps.keys = harm.Keys
		c.addDamageDetails(p, harm)
	}
	gaps.reason = harm.Lacks
	c.gaps[p.RegionID] = gaps
}

// addDamageDetails tells the planner which records may be missing after the replay of the raft log.
func (c *collector) addDamageDetails(p *report.PeerReport, harm Harm) {
	p.Damage, p.Doubt = harm.Damage, &harm.Doubt
	// Restored means that the raft log has given all records back. But an earlier repair may have
	// written records that no raft log has.
	p.Restored = len(harm.Damage) == 0 && !c.repaired
	if c.repaired {
		p.Doubt.Since = 0 // versions of any age are in doubt
	}
}
