package decide

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A hole is a key range of which no store has a usable replica. Stores may still hold rows there,
// outside of any usable replica. This file finds such rows, so that new regions can adopt them.

// orphans are rows that a store holds where no store has a usable replica. Their region records are
// lost, or TiKV has not yet deleted the rows of a removed replica.
type orphans struct {
	keyrange.Span // of the region that adopts them
	// store gets the new region, and rows counts the rows that this store has in the span.
	store uint64
	rows  []report.Held
}

// findOrphans divides the hole x among the stores that hold rows in it. Each part becomes a new
// region on its store. The result is nil if there are no rows to adopt. answered is false if the
// stores have yet to count their rows.
//
// A run is the rows of one table on one store. If two runs overlap, the one with the newer commit
// wins. If that is equal, the one with more rows wins.
func (cp *changePlanner) findOrphans(x AssignedRange) (out []orphans, answered bool) {
	// Without the answers, the hole gets an empty region.
	held, answered := cp.askHeldRows(cp.notes, x.Span(), cp.StoreIDs(), AnswerOptional,
		"whether a store holds rows at keys of which no replica is left")
	type run struct {
		report.Held
		store uint64
	}
	// Collect the runs of rows from all stores. If the operator or the audit has refused a replica
	// in the hole, the rows of its store do not count. With --recreate, the hole stays empty.
	var all, taken []run
	for _, store := range cp.StoreIDs() {
		storeRefused := false
		var peers []*report.PeerReport
		// The search is needless if no replica is refused: --recreate refuses replicas, too.
		if len(cp.replicas.Refused) > 0 {
			peers = cp.peersAt(store, x.Start, x.End)
		}
		for _, p := range peers {
			if slices.Contains(cp.Opt.Recreate, p.RegionID) {
				return nil, true
			}
			at := report.RegionStore{Region: p.RegionID, Store: store}
			storeRefused = storeRefused || cp.replicas.Refused[at] != ""
		}
		for _, h := range held[store] {
			if h.Rows > 0 && !storeRefused {
				all = append(all, run{h, store})
			}
		}
	}
	// Take the best runs first, and skip each run that overlaps a taken one. taken is sorted by
	// key, so only the two neighbours can overlap.
	slices.SortStableFunc(all, func(a, b run) int {
		// The newest commit_ts (Last) wins, and then the number of rows.
		return cmp.Or(cmp.Compare(b.Last, a.Last), cmp.Compare(b.Rows, a.Rows))
	})
	for _, r := range all {
		i, _ := slices.BinarySearchFunc(taken, r, func(a, b run) int {
			return bytes.Compare(a.Start, b.Start)
		})
		neighbours := taken[max(i-1, 0):min(i+1, len(taken))]
		overlaps := func(o run) bool { return keyrange.Overlaps(o.Start, o.End, r.Start, r.End) }
		if !slices.ContainsFunc(neighbours, overlaps) {
			taken = slices.Insert(taken, i, r)
		}
	}
	// Cover the entire hole. A new part begins where the next run is on another store.
	for _, r := range taken {
		if n := len(out); n == 0 {
			out = append(out, orphans{Start: x.Start, End: x.End, store: r.store})
		} else if out[n-1].store != r.store {
			out[n-1].End = r.Start
			out = append(out, orphans{Start: r.Start, End: x.End, store: r.store})
		}
		last := &out[len(out)-1]
		last.rows = append(last.rows, r.Held)
	}
	return out, answered
}

// askHeldRows returns, for each store, the rows that it holds in a span. stores must be sorted. If
// an answer is missing, askHeldRows adds the question to the plan and returns false. If needed is
// true, the plan is not final without the answers.
func (in *Input) askHeldRows(n *Diagnostics, s keyrange.Span, stores []uint64, needed bool,
	reason string) (map[uint64][]report.Held, bool) {
	id := fmt.Sprintf("held-%s", replicastate.FingerprintOf(fmt.Appendf(nil, "%x %x",
		[]byte(s.Start),
		[]byte(s.End))))
	q := report.AskHeld.Pose(id, stores, reason, report.HeldQuery{Spans: []keyrange.Span{s}})
	if !in.IsAnswered(q) {
		n.Questions[q.ID], n.Optional[q.ID] = q, !needed
		return nil, false
	}
	out := map[uint64][]report.Held{}
	for _, store := range q.Stores {
		out[store] = report.AskHeld.Value(in.Answer(q.ID, store)).Held
	}
	return out, true
}
