package decide

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// withDifferences returns the input in which the replicas that the examination has found wrong have
// gaps. The planner replaces them like damaged ones, and still takes the entries of their logs. It
// does not change in.
func withDifferences(in plan.Input, opt plan.Options) (_ plan.Input, problems []problem.Problem) {
	e := opt.Examination.Before(opt.ToTS)
	if e.Rewind != nil {
		if problems = append(problems, e.Rewind); !slices.Contains(opt.Forced, e.Rewind.Name()) {
			return in, problems
		}
	}
	if len(e.Differences)+len(e.Ingests) > 0 {
		in.Peers = slices.Clone(in.Peers)
	}
	for _, p := range e.Ingests {
		if i := livePeer(in.Peers, plan.RegionStore{Region: p.Region, Store: p.Store}); i >= 0 {
			q := *in.Peers[i]
			q.PeerRecords, in.Peers[i] = new(*q.PeerRecords), &q
			q.Differs, q.GapKeys, q.Damage, q.Restored = true, nil, nil, false
			q.Gaps = fmt.Sprintf("it has lost the file that log entry %d ingests", p.Index)
		}
	}
	refuted := refutedClaim(in, opt)
	for _, d := range e.Differences {
		if refuted != nil && refuted.RegionID == d.Region {
			continue // the other replicas could not catch up with an index that does not exist
		}
		if !d.Rivals { // the logs decide, see otherHistory
			problems = append(problems, settle(d, in.Peers, opt.Winners[d.Region])...)
		}
	}
	return in, problems
}

// settle replaces the wrong replicas of a region in all peers. winner is the store that the
// operator has chosen; 0: none.
func settle(d plan.Difference, peers []*plan.PeerReport, winner uint64) []problem.Problem {
	wrong := slices.Concat(d.Odd, d.Damaged)
	chosen := winner != 0 && (d.NoMajority || slices.Contains(d.Odd, winner))
	var right *plan.PeerReport
	for _, store := range d.Stores {
		i := livePeer(peers, plan.RegionStore{Region: d.Region, Store: store})
		if i < 0 || chosen && store != winner ||
			!chosen && !d.NoMajority && slices.Contains(wrong, store) {
			continue
		}
		if p := peers[i]; right == nil || cmp.Or(plan.Btoi(p.Usable)-plan.Btoi(right.Usable),
			plan.Btoi(p.Gaps == "")-plan.Btoi(right.Gaps == ""), compareEnd(p, right)) > 0 {
			right = p
		}
	}
	if chosen || d.NoMajority {
		if right == nil {
			return nil // overrides reports a winner without a replica
		}
		wrong = slices.DeleteFunc(slices.Clone(d.Stores),
			func(id uint64) bool { return id == right.StoreID })
	}
	for _, store := range wrong {
		i := livePeer(peers, d.On(store))
		if i < 0 {
			continue
		}
		q := *peers[i]
		q.PeerRecords, peers[i] = new(*q.PeerRecords), &q
		q.Differs, q.OnlyLog = true, false
		if !slices.Contains(d.Damaged, store) || q.Gaps == "" {
			q.Gaps = "it differs from other replicas"
			q.GapKeys, q.Damage, q.Restored = nil, nil, false
		}
		// A wrong range or epoch must not outrank the right one.
		if d.Record != "" && right != nil && q.RegionID == d.Region {
			q.Region, q.State, q.MergeState = right.Region, right.State, right.MergeState
		}
	}
	switch {
	case chosen:
		return []problem.Problem{&problem.OddReplica{Replicas: d.Replicas, Odd: wrong,
			Replaced: true, Winner: winner}}
	case d.NoMajority:
		return []problem.Problem{&problem.NoMajority{Replicas: d.Replicas, Kept: right.StoreID}}
	case len(d.Odd) > 0:
		return []problem.Problem{&problem.OddReplica{Replicas: d.Replicas, Odd: d.Odd,
			Replaced: true}}
	}
	return nil
}

// livePeer returns the index of a replica in peers, which are sorted by region; -1: none.
func livePeer(peers []*plan.PeerReport, at plan.RegionStore) int {
	i, _ := slices.BinarySearchFunc(peers, at.Region,
		func(p *plan.PeerReport, id uint64) int { return cmp.Compare(p.RegionID, id) })
	for ; i < len(peers) && peers[i].RegionID == at.Region; i++ {
		if peers[i].StoreID == at.Store && peers[i].Live() {
			return i
		}
	}
	return -1
}

// otherHistory returns a reason if the examination has found that the replicas of a region differ,
// and do not have the same raft log.
func (pl *planner) otherHistory(g *group) string {
	all := pl.opt.Examination.Differences
	i, found := slices.BinarySearchFunc(all, g.id,
		func(d plan.Difference, id uint64) int { return cmp.Compare(d.Region, id) })
	if !found || !all[i].Rivals || slices.ContainsFunc(g.peers, pl.mustDelete) {
		return ""
	}
	return "its replicas have applied different log entries"
}
