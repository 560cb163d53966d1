package decide

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/cluster"
)

// This file handles a rewind to a T that may be below the GC safe point. Each store runs GC by
// itself. So store 1 may have deleted a version of T that store 2 still has. The replica of store 1
// is then thinned, and the two would differ after the rewind.
//
// Normally, the examination finds such replicas. A plan from report files has no examination
// (Unexamined). It asks each replica for one sum of its rows at T instead.

// comparesAtT tells whether the planner must ask the replicas for their sums at T. That is so for a
// rewind without an examination, if GC may have passed T. The rewind of one store without its
// cluster (Alone) has nothing to compare.
func comparesAtT(f *cluster.Facts, opt plan.Options) bool {
	return opt.Unexamined && opt.ToTS != 0 && !f.Alone() && f.MayBeCollected(opt.ToTS)
}

// withThinned compares the sums at T of each region's replicas. Different sums do not show which
// replica lacks versions, so it marks all of them as thinned. The planner then keeps one, and fills
// it with the rows of the others.
//
// It returns a copy of in with the marks, and the questions for the sums that are still missing.
func withThinned(f *cluster.Facts, in plan.Input, opt plan.Options) (_ plan.Input,
	open []*plan.Question) {
	if !comparesAtT(f, opt) {
		return in, nil
	}
	in = in.UnpackAll()
	peers := slices.Clone(in.Peers)
	for r := range in.Regions() {
		replicas := slices.DeleteFunc(slices.Clone(r.Live),
			func(p *plan.PeerReport) bool { return !p.Usable || f.Abandoned(p.StoreID) })
		if len(replicas) < 2 {
			continue
		}
		differ, q := compareAtT(f, replicas, opt)
		if q != nil {
			open = append(open, q)
		}
		if !differ {
			continue
		}
		for _, p := range replicas {
			at := plan.RegionStore{Region: r.ID, Store: p.StoreID}
			markThinned(editPeer(peers, at)) // editPeer puts a copy of the report into peers
		}
	}
	in.Peers = peers
	return in, open
}

// markThinned changes the report p to say that the replica may lack records at any key. The planner
// then treats it like a damaged replica. The mark adds nothing to the loss statement, because the
// verdict already says that GC may have deleted rows.
func markThinned(p *plan.PeerReport) {
	// Gaps is the reason as a text; "" means intact. Restored keeps the gaps from counting as a
	// loss.
	if p.Gaps == "" {
		p.Gaps, p.Restored = "its rows at T differ from those of another replica", true
	}
	// Save the losses of earlier gaps first: Damages may derive them from GapKeys.
	p.Damage = p.Damages()
	// Differs: a comparison has found the gap. No GapKeys: the gap covers the entire region.
	p.Differs, p.GapKeys = true, nil
}

// isThinned tells whether the only gaps of a replica are those of markThinned.
func isThinned(p *plan.PeerReport) bool { return p.Differs && p.Restored }

// markLagging keeps a lagging replica from winning only because GC has thinned all others. all are
// the differences that the examination has found. inPart are the replicas that lag too far for a
// full comparison.
//
// Thinned replicas have gaps, so the planner would prefer the lagging one, and lose the later log
// entries. markLagging therefore gives it gaps, too. The longest log then wins, and the lagging
// replica only supplies rows.
func markLagging(all []plan.Difference, inPart []plan.RegionStore, peers []*plan.PeerReport) {
	// A replica is thinned if GC or damage explains its difference (Damaged), and it has no wrong
	// record. Collect these first: before a split, one replica is in the differences of several
	// regions.
	// d.On(store) is the replica that has the rows of the region on that store.
	thinned := map[plan.RegionStore]bool{}
	for _, d := range all {
		for _, store := range d.Damaged {
			thinned[d.On(store)] = thinned[d.On(store)] || !d.Faults[store].Wrong
		}
	}
	for _, d := range all {
		lagging := slices.DeleteFunc(slices.Clone(d.Stores),
			func(store uint64) bool { return !slices.Contains(inPart, d.On(store)) })
		canWin := func(store uint64) bool {
			return !slices.Contains(lagging, store) && !thinned[d.On(store)]
		}
		if slices.ContainsFunc(d.Stores, canWin) {
			continue
		}
		for _, store := range lagging {
			if p := editPeer(peers, d.On(store)); p != nil {
				markThinned(p)
			}
		}
	}
}

// compareAtT tells whether the replicas of a region have different rows at T. If answers are
// missing, it returns the question.
func compareAtT(f *cluster.Facts, replicas []*plan.PeerReport,
	opt plan.Options) (differ bool, open *plan.Question) {
	region := replicas[0].RegionID
	keys := spanOf(f.Latest(replicas))
	// A later run of the planner computes the same id, and finds the answers of the stores by it.
	id := fmt.Sprintf("rows-at-%s-%d-%s", opt.ToTS, region,
		plan.FingerprintOf(keys.Start, keys.End))
	var missing []uint64
	sums := map[plan.Fingerprint]bool{}
	for _, p := range replicas {
		a := plan.AskReplicaSum.Value(f.Answer(id, p.StoreID))
		if a == nil {
			missing = append(missing, p.StoreID)
		} else if len(a.Sums) > 0 {
			sums[a.Sums[0].Sum] = true
		}
	}
	if len(missing) == 0 {
		return len(sums) > 1 || hasUnappliedCommit(replicas, opt.ToTS), nil
	}
	return false, plan.AskReplicaSum.Pose(id, missing, "whether GC has left the same rows of T",
		plan.ReplicaQuery{RegionID: region, Spans: []plan.Span{keys}, SafePoint: opt.ToTS,
			Until: opt.ToTS, NoValues: true})
}

// hasUnappliedCommit tells whether one replica has applied a commit up to t, and another one has
// not. Equal sums then prove nothing. GC may have deleted the version on the first replica, and the
// sum of the second omits unapplied entries. Once it applies them, the two differ.
func hasUnappliedCommit(replicas []*plan.PeerReport, t mvcc.TS) bool {
	applied := uint64(0)
	for _, p := range replicas {
		applied = max(applied, p.Applied)
	}
	commitsByT := func(g plan.LogGroup) bool {
		return g.First <= applied && g.Write != nil && g.Write.MinCommitTS != 0 &&
			g.Write.MinCommitTS <= t
	}
	return slices.ContainsFunc(replicas, func(p *plan.PeerReport) bool {
		return p.Applied < applied && slices.ContainsFunc(p.EntriesAbove(p.Applied), commitsByT)
	})
}
