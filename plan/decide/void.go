package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A kept replica with gaps can take records from the unapplied entries of other replicas (see
// rowJoin). This file finds the entries that it must not take, because they never took effect.

// voidEntries returns the unapplied entries of a replica whose records no other replica may take:
// TiKV refuses them for their epoch, or a newer leader has replaced them. A refused one-phase
// commit leaves no rollback record, so only the log tells that it failed.
func (rs *replicaSet) voidEntries(p *plan.PeerReport) (out []plan.Indexes) {
	// Collect from all logs which version the region had reached at which index.
	var raised []versionAt
	for _, o := range rs.peersOfSameHistory(p) {
		raised = append(raised, rs.versions(o)...)
	}
	// A newer leader has replaced the entries after valid. Up to there, an entry is void if TiKV
	// checks its epoch, and the region had a version by then that refuses it.
	valid := rs.validEnd(p)
	for _, g := range p.EntriesAbove(p.Applied) {
		checked := g.Kind == plan.GroupWrite || g.Admin != nil
		refuses := func(v versionAt) bool {
			atLeast := raftstate.Epoch{ConfVer: g.Epoch.ConfVer,
				Version: max(v.version, g.Epoch.Version)}
			return v.index <= g.First && atLeast.Refuses(g.Epoch, g.Admin) != raftstate.NotRefused
		}
		if checked && g.First <= valid && slices.ContainsFunc(raised, refuses) {
			out = append(out, plan.Indexes{First: g.First, Last: min(g.Last, valid)})
		}
	}
	if valid < p.Last {
		out = append(out, plan.Indexes{First: valid + 1, Last: p.Last})
	}
	return out
}

// peersOfSameHistory returns the replicas of p's region that no earlier repair has parted from p,
// with p.
func (rs *replicaSet) peersOfSameHistory(p *plan.PeerReport) []*plan.PeerReport {
	return slices.DeleteFunc(slices.Clone(rs.group(p.RegionID).peers),
		func(o *plan.PeerReport) bool {
			return o != p && (rs.isOld(o) || isOutlived(o, p) || isOutlived(p, o))
		})
}

// versionAt says that a region had at least this version when it applied the entry at index.
type versionAt struct{ index, version uint64 }

// versions returns how the version of a region grows along the log of a replica. Unlike follow, it
// goes on after entries that cannot be read: the epoch in a header is one that the region has had.
func (rs *replicaSet) versions(p *plan.PeerReport) []versionAt {
	log := raftstate.NewFollower(raftstate.RegionLocalState{Region: *p.Region}, p.Applied)
	log.TrustHeaders = true
	out, valid := []versionAt{{p.Applied + 1, p.Region.Epoch.Version}}, rs.validEnd(p)
	for _, g := range p.EntriesAbove(p.Applied) {
		if g.First > valid {
			break
		}
		if g.Kind == plan.GroupMissing || g.Kind == plan.GroupOpaque {
			log.Miss()
		}
		log.Apply(g.Command())
		if v := log.Region.Epoch.Version; v > out[len(out)-1].version {
			out = append(out, versionAt{g.First + 1, v})
		}
	}
	return out
}

// validEnd returns the last entry of p that is committed, or may be. A newer leader has replaced
// the entries after it.
//
// If no log ends in a later term, all entries of p count. Otherwise an uncommitted entry counts
// only if a log of the newest term has it, too: a leader has all committed entries. For example, p
// has the entries 8 to 10 of term 6. Another log has term 6 up to entry 9, and then term 7. The
// result is 9.
func (rs *replicaSet) validEnd(p *plan.PeerReport) uint64 {
	peers, newest := rs.peersOfSameHistory(p), uint64(0)
	for _, o := range peers {
		_, term := o.LogEnd()
		newest = max(newest, term)
	}
	end, term := p.LogEnd()
	if term == newest {
		return end
	}
	// Begin with the committed entries, and add those that a log of the newest term also has.
	end, _ = p.CommittedEnd()
	for _, g := range p.EntriesAbove(end) {
		if g.Kind == plan.GroupMissing {
			continue
		}
		if g.Term >= newest {
			end = g.Last
		}
		for _, o := range peers {
			if _, term := o.LogEnd(); term == newest {
				if last := lastOfTerm(o, g.Term); last >= g.First {
					end = max(end, min(last, g.Last))
				}
			}
		}
	}
	return end
}

// lastOfTerm returns the last entry of a term that a replica is known to have; 0 if there is none.
func lastOfTerm(p *plan.PeerReport, term uint64) (index uint64) {
	if p.Truncated.Term == term {
		index = p.Truncated.Index
	}
	for _, g := range p.Log {
		if g.Kind != plan.GroupMissing && g.Term == term {
			index = max(index, g.Last)
		}
	}
	return index
}

// lastWrite returns the last entry from which a replica has records, in its data or in its log.
func (rs *replicaSet) lastWrite(p *plan.PeerReport) uint64 {
	last, valid := p.Applied, rs.validEnd(p)
	for _, g := range p.EntriesAbove(p.Applied) {
		if g.Write != nil && g.First <= valid {
			last = min(g.Last, valid)
		}
	}
	return last
}
