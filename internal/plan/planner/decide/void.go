package decide

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// A kept replica with gaps can take records from the unapplied entries of other replicas (see
// rowJoin). This file finds the void entries, which it must not take because they never took
// effect.
//
// For example, entry 20 splits a region, and raises the version of its epoch from 5 to 6. Entry 21
// is a write that was proposed with version 5. Raft commits it, but TiKV refuses to apply it.
//
// In this file, "version" always means that of the epoch. A report describes a log in runs of
// consecutive entries (report.LogGroup), First to Last, with the same kind, term and epoch.

// voidEntries returns the unapplied entries of a replica whose records no other replica may take:
// TiKV refuses them for their epoch, or a newer leader has replaced them. A refused one-phase
// commit leaves no rollback record, so only the log tells that it failed.
func (rs *replicaSet) voidEntries(p *report.PeerReport) (out []report.Indexes) {
	// Collect from all logs which version the region had reached at which index.
	var raised []versionAt
	for _, o := range rs.peersOfSameHistory(p) {
		raised = append(raised, rs.versions(o)...)
	}
	valid := rs.validEnd(p) // a newer leader has replaced the entries after it
	for _, entries := range p.EntriesAbove(p.Applied) {
		if entries.First <= valid && needsCurrentVersion(entries) &&
			hasOldVersion(entries, raised) {
			out = append(out, report.Indexes{First: entries.First, Last: min(entries.Last, valid)})
		}
	}
	if valid < p.Last {
		out = append(out, report.Indexes{First: valid + 1, Last: p.Last})
	}
	return out
}

// needsCurrentVersion tells whether TiKV refuses these entries if their version is not that of the
// region. This file does not track conf_ver, and assumes that it matches.
func needsCurrentVersion(entries report.LogGroup) bool {
	if entries.Admin != nil {
		return entries.Admin.Type.Checks().Version
	}
	return entries.Kind == report.GroupWrite
}

// hasOldVersion tells whether the region had passed the version of the entries when it reached
// them. raised has only lower bounds, so a lower version there proves nothing.
func hasOldVersion(entries report.LogGroup, raised []versionAt) bool {
	return slices.ContainsFunc(raised, func(v versionAt) bool {
		return v.index <= entries.First && v.version > entries.Epoch.Version
	})
}

// peersOfSameHistory returns p, and the replicas of its region whose logs can be compared with that
// of p. It leaves out a replica that is known to be old, as on an abandoned store. It also leaves
// one out if an earlier repair has continued the region with only one of the two (missedRepairOf).
func (rs *replicaSet) peersOfSameHistory(p *report.PeerReport) []*report.PeerReport {
	return filter(rs.survivorsOf(p.RegionID).Peers, func(o *report.PeerReport) bool {
		return o == p || !rs.isGivenUp(o) && !missedRepairOf(o, p) && !missedRepairOf(p, o)
	})
}

// versionAt says that a region had at least this version when it applied the entry at index.
type versionAt struct{ index, version uint64 }

// versions returns how the version of a region grows along the log of a replica. It goes on
// even after entries that cannot be read: the epoch in a header is one that the region has had.
func (rs *replicaSet) versions(p *report.PeerReport) []versionAt {
	// The Follower applies the commands to the descriptor, as TiKV would.
	log := raftstate.NewFollower(raftstate.RegionLocalState{Region: *p.Region}, p.Applied)
	log.TrustHeaders = true
	out, valid := []versionAt{{p.Applied + 1, p.Region.Epoch.Version}}, rs.validEnd(p)
	for _, g := range p.EntriesAbove(p.Applied) {
		if g.First > valid {
			break
		}
		if g.Kind == report.GroupMissing || g.Kind == report.GroupOpaque || g.Unknown {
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
func (rs *replicaSet) validEnd(p *report.PeerReport) uint64 {
	peers := rs.peersOfSameHistory(p)
	var newestTerm uint64
	for _, other := range peers {
		newestTerm = max(newestTerm, termAtLogEnd(other))
	}
	if last, term := p.LogEnd(); term == newestTerm {
		return last
	}
	endsEarlier := func(other *report.PeerReport) bool { return termAtLogEnd(other) < newestTerm }
	return lastConfirmedEntry(p, slices.DeleteFunc(peers, endsEarlier), newestTerm)
}

// lastConfirmedEntry returns the last entry of p that is committed, or that one of newestLogs also
// has. These logs end in newestTerm, and that of p does not.
func lastConfirmedEntry(p *report.PeerReport, newestLogs []*report.PeerReport,
	newestTerm uint64) uint64 {
	committed, _ := p.CommittedEnd()
	confirmed := committed
	for _, entries := range p.EntriesAbove(committed) {
		if entries.Kind == report.GroupMissing {
			continue
		}
		// Only a damaged log has such entries, and yet reports a lower term at its end. No newer
		// leader is known that could have replaced them.
		if entries.Term >= newestTerm {
			confirmed = entries.Last
		}
		for _, other := range newestLogs {
			if last := lastOfTerm(other, entries.Term); last >= entries.First {
				confirmed = max(confirmed, min(last, entries.Last))
			}
		}
	}
	return confirmed
}

func termAtLogEnd(p *report.PeerReport) uint64 {
	_, term := p.LogEnd()
	return term
}

// lastOfTerm returns the last entry of a term that a replica is known to have; 0 if there is none.
func lastOfTerm(p *report.PeerReport, term uint64) (index uint64) {
	if p.Truncated.Term == term {
		index = p.Truncated.Index
	}
	for _, g := range p.Log {
		if g.Kind != report.GroupMissing && g.Term == term {
			index = max(index, g.Last)
		}
	}
	return index
}

// lastWrite returns the last entry from which a replica has records, in its data or in its log.
func (rs *replicaSet) lastWrite(p *report.PeerReport) uint64 {
	last, valid := p.Applied, rs.validEnd(p)
	for _, g := range p.EntriesAbove(p.Applied) {
		if g.Write != nil && g.First <= valid {
			last = min(g.Last, valid)
		}
	}
	return last
}
