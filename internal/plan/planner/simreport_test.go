package planner

import (
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

func simPrint(a, b uint64) (f replicastate.Fingerprint) {
	binary.BigEndian.PutUint64(f[:], a)
	binary.BigEndian.PutUint64(f[8:], b)
	return f
}

// report is what collect would say about the stores that are left.
func (c *simCluster) report(toTS mvcc.TS) (in report.Input) {
	for _, s := range c.stores {
		logs, commits := map[uint64]uint64{}, map[uint64]uint64{}
		for _, p := range s.logs {
			if s.peer(p.region) == nil && simFind(s.tombs, p.region) == nil {
				logs[p.region], commits[p.region] = p.last(), min(p.commit, p.last())
			}
		}
		in.Stores = append(in.Stores, &report.StoreReport{ClusterID: 1, StoreID: s.id,
			Engine:     report.EngineV1,
			APIVersion: "V1", ToTS: toTS, MaxID: c.nextID, SafePoint: 1,
			Fingerprint: simPrint(s.id, 0), FailedBefore: s.failed, Logs: logs,
			LogCommits: commits})
		for _, p := range s.peers {
			in.AddPeer(p.report())
		}
		for _, p := range s.tombs {
			if s.peer(p.region) != nil {
				continue
			}
			d := p.desc
			r := &report.PeerReport{StoreID: s.id, Fingerprint: simPrint(s.id, p.region),
				PeerRecords: &report.PeerRecords{RegionID: p.region, Region: &d,
					State: raftstate.Tombstone}}
			if p.state == raftstate.Merging {
				r.MergeState = p.merge
			}
			in.AddPeer(r)
		}
	}
	if err := in.Close(); err != nil {
		panic(err)
	}
	return in
}

func (p *simPeer) report() *report.PeerReport {
	d := p.desc
	r := &report.PeerReport{StoreID: p.store, Fingerprint: simPrint(p.store, p.region), Bytes: 1,
		PeerRecords: &report.PeerRecords{RegionID: p.region, Region: &d, State: p.state,
			MergeState: p.merge, Usable: true, NoRaft: p.noRaft}}
	for _, s := range p.gaps {
		r.Gaps = "a table is lost"
		if s.lo > p.span.lo || s.hi < p.span.hi {
			r.GapKeys = append(r.GapKeys, replicastate.Gap{Span: keyrange.Span{
				Start: raftstate.Key{'a' + byte(s.lo)}, End: raftstate.Key{'a' + byte(s.hi)}}})
		}
	}
	if slices.ContainsFunc(p.gaps, func(s simSpan) bool {
		return s.lo <= p.span.lo && p.span.hi <= s.hi
	}) {
		r.GapKeys = nil
	}
	if p.state == raftstate.Applying {
		r.Usable, r.Reason = false, "it waits for a snapshot to be applied"
		r.Snapshot = &report.SnapshotReport{Complete: true, Index: p.applied, Term: p.appliedTerm}
	}
	r.RaftNumbers = report.RaftNumbers{
		Truncated: raftstate.TruncatedState{Index: p.trunc, Term: p.truncTerm}, Applied: p.applied,
		Last: p.last(), Commit: max(p.commit, p.recorded), CommitTerm: p.recordedTerm,
		HardTerm: p.term, HardCommit: p.commit}
	if p.applied > p.last() {
		r.AppliedTerm = p.recordedTerm
	} else if p.readable(p.applied) || p.applied == p.trunc || p.applied == p.recorded {
		r.AppliedTerm = p.appliedTerm
	}
	if p.readable(p.last()) || p.last() == p.trunc || p.last() == simBase {
		r.LastTerm = p.termAt(p.last())
	}
	if why := p.stops(); why != "" {
		r.StartRules = []report.StartRule{{Rule: 7, Consequence: raftstate.StopsStart.String(),
			Message: why}}
	}
	for i := p.trunc + 1; i <= p.last(); i++ {
		addEntry(r, p, i)
	}
	r.OnlyLog = r.Usable && r.Gaps == "" && r.Stops() != ""
	return r
}

func addEntry(r *report.PeerReport, p *simPeer, i uint64) {
	e := p.at(i)
	g := report.LogGroup{First: i, Last: i, Term: e.term, Kind: e.kind, Epoch: e.epoch,
		Admin: e.admin}
	switch {
	case !p.readable(i):
		g = report.LogGroup{First: i, Last: i, Kind: report.GroupMissing}
	case e.ingest:
		g.Write = &raftstate.WriteSum{Ingests: 1}
		if i > p.applied && len(p.bad) > 0 && p.bad[0] == i {
			g.Blocked, g.StopsTiKV = "it ingests a file that is not in import/", true
		}
	case e.kind == report.GroupWrite:
		g.Write = &raftstate.WriteSum{Records: 1, Versions: 1, MinCommitTS: e.write.ts,
			MaxCommitTS: e.write.ts}
	}
	// Runs of plain writes become one group, which never crosses applied or commit.
	if n := len(r.Log); n > 0 && i-1 != r.Applied && i-1 != r.Commit {
		l := &r.Log[n-1]
		plain := g.Kind == report.GroupWrite && !e.ingest && l.Write != nil && l.Write.Ingests == 0
		if l.Kind == g.Kind && l.Term == g.Term && l.Epoch == g.Epoch &&
			(plain && i%5 != 0 || g.Kind == report.GroupMissing) {
			l.Last = i
			if plain {
				l.Write.Records++
				l.Write.Versions++
				l.Write.MinCommitTS = min(l.Write.MinCommitTS, g.Write.MinCommitTS)
				l.Write.MaxCommitTS = max(l.Write.MaxCommitTS, g.Write.MaxCommitTS)
			}
			return
		}
	}
	r.Log = append(r.Log, g)
}

// pdReport is what PD's directory says: the regions as their leaders reported them.
func (c *simCluster) pdReport() *report.PDReport {
	r := &report.PDReport{ClusterID: 1, AllocID: c.nextID, TSO: mvcc.TS(c.ts)}
	for _, s := range c.stores {
		r.Stores = append(r.Stores, pdstate.Store{ID: s.id, State: "Up"})
	}
	for _, id := range c.regions {
		if l := c.leaderOf(id); l != nil {
			r.Regions = append(r.Regions, l.desc)
		}
	}
	return r
}
