package recoverypoint

import (
	"slices"
	"sort"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Batches end and clients die one by one. A broken link stops many regions at the same moment. This
// file groups suspicions by their time: a large group is evidence of a lag, and the largest one of
// the others is worth an offer.

const (
	// manyRegions is how many busy regions must stop together to show a lag.
	manyRegions = 8
	// severalRegions are enough on a store that is proven to lag.
	severalRegions = 3
	// At least one in leastShare of the busy regions must stop. Among thousands, some always stop
	// together by chance.
	leastShare = 4
)

// breaksOff tells whether the log of a replica ends where more entries were due: with a write, with
// an unconfirmed entry, or between sporadic writes. An empty log, as a snapshot or a repair leaves
// it, does not show that.
func (r Replica) breaksOff() bool {
	return !r.EmptyLog && (!r.Quiet || r.Unconfirmed || r.Sporadic)
}

// brokenOffByStore returns the ranges whose logs break off, for each store with a replica of them.
func (m *model) brokenOffByStore() map[uint64][]*Range {
	byStore := map[uint64][]*Range{}
	for i := range m.Ranges {
		if r := &m.Ranges[i]; r.breaksOff() {
			byStore[r.Store] = append(byStore[r.Store], r)
			for _, id := range r.Others {
				byStore[id] = append(byStore[id], r)
			}
		}
	}
	return byStore
}

// stopsUnderLoad tells whether a store has ended early, within Reach, in the middle of its work. A
// store with only idle regions also ends early. But it still hears from their leaders, which
// compact each log some seconds after its last write. So a log must break off at the store's end,
// or among locks whose commit only another store has.
func (m *model) stopsUnderLoad(s Store, brokenOff []*Range) bool {
	isAtEnd := func(r *Range) bool {
		return max(r.Mark, r.Locked, r.LastLocked) >= Before(s.Last, Window)
	}
	endsEarly := Before(m.Newest, Reach) <= s.Last && s.Last < Before(m.Newest, maxUnseenLag)
	return endsEarly && slices.ContainsFunc(brokenOff, isAtEnd)
}

// commonStop returns the first time at which many busy ranges of a store have stopped together. It
// looks as far as Reach before end, to which the proven lags have moved the end of the store.
func (m *model) commonStop(store uint64, end mvcc.TS, brokenOff []*Range) (_ stopWindow, ok bool) {
	least := manyRegions
	if end < Before(m.Stores[store].Last, suspicionReach) {
		least = severalRegions
	}
	// A busy replica has stopped between its mark and the end of its usual pause.
	latestStop := func(r Replica) mvcc.TS { return r.Mark + tsDistance(r.Pause+maxUnseenLag) }
	var stopped []Replica
	var marks, latest []mvcc.TS
	busy := 0
	for _, rng := range brokenOff {
		r := rng.withProvenMark()
		if !r.CutOff || r.Mark < Before(end, Reach) {
			continue
		}
		busy++
		// Later stops need no company: they count as suspicions.
		if m.isOverdue(r) && r.Mark < Before(end, suspicionReach) {
			stopped = append(stopped, r)
			marks, latest = append(marks, r.Mark), append(latest, latestStop(r))
		}
	}
	slices.Sort(marks)
	slices.Sort(latest)
	for i, moment := range marks {
		earlier, _ := slices.BinarySearch(latest, moment) // these had stopped before
		if n := i + 1 - earlier; n < least || n*leastShare < busy-earlier {
			continue
		}
		first := moment
		for _, r := range stopped {
			if latestStop(r) >= moment {
				first = min(first, r.Mark)
			}
		}
		return stopWindow{first, first, Cause{Sign: report.SignCommonStop, Store: store}}, true
	}
	return stopWindow{}, false
}

// Likeliest returns the T before the likeliest of some suspected lags; 0 if there are none. Each is
// the End.Suspected of one range. The largest group that can have one cause wins, and of equal
// groups the newest one, which costs least.
func Likeliest(suspected []mvcc.TS) (t mvcc.TS) {
	suspected = slices.Sorted(slices.Values(suspected))
	largest := 0
	for i, first := range suspected {
		size := sort.Search(len(suspected)-i, func(n int) bool {
			return Before(suspected[i+n], sameCauseWindow) > first
		})
		if size >= largest {
			t, largest = first, size
		}
	}
	return t
}
