package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// prover finds the replicas of damaged stores that have lost nothing. It compares each of them with
// another replica at the same log entry. docs/planner.md has the proof.
type prover struct {
	*cluster.Facts
	opt plan.Options
	// safePoint: no reader and no lock needs a version that a newer one hides at this time.
	safePoint mvcc.TS
	ask       []*plan.Question
}

// withoutFalseGaps returns the input in which the replicas that are proven intact have no gaps, and
// the questions that can prove more of them. It does not change in.
func withoutFalseGaps(f *cluster.Facts, in plan.Input, opt plan.Options) (plan.Input,
	[]*plan.Question) {
	if !slices.ContainsFunc(in.Stores, func(s *plan.StoreReport) bool { return s.Damaged }) {
		return in, nil
	}
	x := prover{Facts: f, opt: opt}
	x.safePoint, _, _ = f.SafePoint()
	for _, l := range in.Locks {
		x.safePoint = min(x.safePoint, l.StartTS)
	}
	intact := map[*plan.PeerReport]bool{}
	for r := range in.Regions() {
		for _, p := range x.intact(r.Live) {
			intact[p] = true
		}
	}
	in.Peers = slices.Clone(in.Peers)
	for i, p := range in.Peers {
		if intact[p] {
			q := *p
			q.PeerRecords = new(*p.PeerRecords)
			q.Gaps, q.GapKeys, q.Damage, q.Restored = "", nil, nil, false
			in.Peers[i] = &q
		}
	}
	return in, x.ask
}

// intact returns the replicas of one region whose gaps are proven to have cost nothing.
func (x *prover) intact(peers []*plan.PeerReport) (out []*plan.PeerReport) {
	var whole, suspects []*plan.PeerReport
	for _, p := range peers {
		switch {
		case !p.Usable || x.Abandoned(p.StoreID):
		case p.Gaps == "":
			whole = append(whole, p)
		case x.Store(p.StoreID).Damaged && p.Stops() == "":
			suspects = append(suspects, p)
		}
	}
	if len(whole) == 0 {
		return x.allAgree(suspects)
	}
	for _, p := range suspects {
		i := slices.IndexFunc(whole, func(w *plan.PeerReport) bool { return x.comparable(p, w) })
		if i >= 0 && x.agree(p, whole[i]) {
			out = append(out, p)
		}
	}
	return out
}

// allAgree handles a region without a whole replica. The raft log of one replica must have given
// all its records back, and the other replicas must have nothing that it lacks.
func (x *prover) allAgree(suspects []*plan.PeerReport) (out []*plan.PeerReport) {
	var best *plan.PeerReport
	for _, p := range suspects {
		if p.Restored && (best == nil || p.Applied > best.Applied) {
			best = p
		}
	}
	all := true
	for _, p := range suspects {
		if best != nil && p != best && x.comparable(p, best) {
			all, out = x.agree(p, best) && all, append(out, p)
		}
	}
	if !all || len(out) == 0 {
		return nil
	}
	return append(out, best)
}

// comparable tells whether the replica p must have the same rows as w, when both have applied the
// same log entries.
func (x *prover) comparable(p, w *plan.PeerReport) bool {
	index := max(p.Applied, w.Applied)
	if same, known := plan.SameAt(p, w, index); !same || !known || p.State != w.State ||
		!p.Region.Equal(*w.Region) {
		return false
	}
	// The damage may have uncovered an old region record. If it is in an SST, the applied index may
	// also be a guess, which does not show that the entry is committed.
	guess := slices.ContainsFunc(p.Damages(), func(d plan.Damage) bool {
		return d.Cause != plan.LossWAL
	})
	if !p.Restored && len(p.GapKeys) == 0 &&
		(p.SplitsOrMerges() || guess && index > max(w.Applied, w.Commit)) {
		return false
	}
	// A rewind may drop the entries that make the replicas equal.
	if p.Applied != w.Applied && (x.opt.ToTS != 0 || x.opt.Consistent) {
		return false
	}
	// The sums leave out the records of RawKV.
	raw := x.Store(p.StoreID).RawData || x.Store(w.StoreID).RawData
	return (!raw || onlyLocks(p) && onlyLocks(w)) && reachesByWrites(p, index) &&
		reachesByWrites(w, index)
}

// onlyLocks tells whether a replica lacks no record outside the lock column family.
func onlyLocks(p *plan.PeerReport) bool {
	return p.Gaps == "" || len(p.GapKeys) > 0 &&
		!slices.ContainsFunc(p.GapKeys, func(g plan.Gap) bool { return g.CF != plan.CFLock })
}

// reachesByWrites tells whether the log of a replica has the entries up to index, and they only put
// and delete single records.
func reachesByWrites(p *plan.PeerReport, index uint64) bool {
	return index == p.Applied || index <= p.Last &&
		!slices.ContainsFunc(between(p.Log, p.Applied, index), func(g plan.LogGroup) bool {
			if g.Admin != nil {
				return g.Admin.Type != raftstate.AdminCompactLog
			}
			return g.Kind > plan.GroupWrite || beyondRows(g) || g.Write != nil &&
				(g.Write.DeleteRanges > 0 || g.Epoch.Version != p.Region.Epoch.Version)
		})
}

// agree tells whether two comparable replicas have the same sum over the gaps of both. It asks for
// the sums that are missing.
func (x *prover) agree(p, w *plan.PeerReport) bool {
	q := plan.Question{Kind: plan.AskReplicaSum, RegionID: p.RegionID,
		Last: max(p.Applied, w.Applied), SafePoint: x.safePoint,
		Spans:     plan.Union(slices.Concat(p.Holes(""), w.Holes(""))),
		OnlyLocks: onlyLocks(p) && onlyLocks(w),
		Reason:    "whether a replica of a damaged store is intact"}
	if p.Restored { // it has all versions that GC has not deleted, whatever the safe point is
		q.SafePoint = mvcc.MaxTS
	}
	if x.opt.ToTS != 0 || x.opt.Consistent {
		q.SafePoint = min(x.safePoint, x.opt.ToTS)
	}
	q.ID = fmt.Sprintf("replica-%d-%d-%d-%s", p.RegionID, p.StoreID, w.StoreID,
		plan.FingerprintOf(fmt.Appendf(nil, "%d %d %t %x", q.Last, q.SafePoint, q.OnlyLocks,
			q.Spans)))
	var sums [][]plan.RowSum
	for _, store := range []uint64{p.StoreID, w.StoreID} {
		if a := x.Answer(q.ID, store); a != nil {
			sums = append(sums, a.Sums)
		} else {
			q.Stores = append(q.Stores, store)
		}
	}
	if len(q.Stores) > 0 {
		slices.Sort(q.Stores)
		x.ask = append(x.ask, &q)
		return false
	}
	return len(sums[0]) == len(q.Spans) &&
		slices.EqualFunc(sums[0], sums[1], func(a, b plan.RowSum) bool { return a.Sum == b.Sum })
}
