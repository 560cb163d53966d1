package htmlreport

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// timeLine is the chart that shows T, the loss, and the end of each store: its newest commit. All
// share one linear time axis. Positions are per cent of the width, so the chart needs no script.
type timeLine struct {
	Day    string // of all times; "" if they have several days
	Rewind bool
	Marks  []mark
	Lanes  []lane
	Ticks  []mark

	rewindTS mvcc.TS // T; 0 without a rewind
	newest   mvcc.TS // the newest commit of all stores
	from, to int64   // the milliseconds at axisLeft and axisRight
}

// mark is a labelled position.
type mark struct {
	Class, Label string
	At           float64
}

// lane is one row of the time line. Time and Note are shown beside it.
type lane struct {
	Name, Time, Note string
	Shapes           []shape
}

// shape is a box in a lane. Class says what it means; page.css draws it.
type shape struct {
	Class       string
	Left, Width float64
	Height      int64 // per cent; only bars have one
	Title       string
}

const (
	axisLeft, axisRight = 14, 94 // leave room for the bar of the store that ends first
	offAxis             = 2      // the position of all times before the axis
	maxLanes            = 8      // more stores than this share lanes
	maxBars             = 60
	day                 = 24 * time.Hour
)

// timeLine builds the chart. It returns nil if no time is known.
func (p *Page) timeLine(stores []mapStore) *timeLine {
	repairPlan, ends := cmp.Or(p.plan, &plan.Plan{}), sortByEnd(stores)
	if repairPlan.ToTS == 0 && len(ends.known) == 0 {
		return nil
	}
	l := &timeLine{rewindTS: repairPlan.ToTS, newest: ends.newest}
	consistentTS := unusedConsistentTS(repairPlan)
	loss := p.lossOverTime(repairPlan, ends.newest)

	l.fitAxis(ends.known, loss, consistentTS)
	l.addMarks(consistentTS)
	for _, group := range l.groups(ends.known) {
		l.addStores(group, len(ends.known) == 1)
	}
	l.addUnknownEnds(ends.withoutCommit, "no commit is known")
	l.addUnknownEnds(render.MissingStores(p.problems), "not read, last commit unknown")
	l.addUnknownEnds(ends.lostStores, "lost, end unknown")
	l.addBars("deleted", loss.rewound, l.rewindTS.Physical(), loss.lastCommit.Physical())
	l.addBars("lost log entries", loss.inLostLogs, 0, l.to)
	l.addWindow("lost writes", "certain", loss.certain)
	l.addWindow("may be lost", "possible", loss.possible)
	l.addTicks()
	return l
}

// findNewestCommits returns the end of each store, by its id. A rewind deletes more commits than
// the data shows: those in unapplied log entries, and those that are still locks. loss may be nil.
func findNewestCommits(in *report.Input, loss *repair.RewindEffect) map[uint64]mvcc.TS {
	newest := map[uint64]mvcc.TS{}
	var ofAll mvcc.TS
	add := func(store uint64, ts mvcc.TS) {
		newest[store], ofAll = max(newest[store], ts), max(ofAll, ts)
	}
	for _, s := range in.Stores {
		add(s.StoreID, s.NewestCommit)
	}
	for _, p := range in.Peers {
		for _, g := range p.EntriesAbove(p.Applied) {
			if g.Write != nil {
				add(p.StoreID, g.Write.MaxCommitTS)
			}
		}
	}
	// An async commit may have left only locks. The loss knows that they are committed, but not
	// their store. They can only be on the stores whose timestamps reach that far.
	if loss != nil && loss.Newest > ofAll {
		for _, s := range in.Stores {
			if s.MaxTS >= loss.Newest {
				add(s.StoreID, loss.Newest)
			}
		}
	}
	return newest
}

// storeEnds divides the stores by whether their newest commit is known.
type storeEnds struct {
	known                     []mapStore // the earliest end first
	newest                    mvcc.TS    // the latest of these ends
	withoutCommit, lostStores []uint64
}

func sortByEnd(stores []mapStore) (ends storeEnds) {
	for _, s := range stores {
		switch {
		case s.Lost:
			ends.lostStores = append(ends.lostStores, s.ID)
		case s.Newest == 0:
			ends.withoutCommit = append(ends.withoutCommit, s.ID)
		default:
			ends.known = append(ends.known, s)
			ends.newest = max(ends.newest, s.Newest)
		}
	}
	slices.SortStableFunc(ends.known, func(a, b mapStore) int {
		return cmp.Compare(a.Newest, b.Newest)
	})
	return ends
}

// timedLoss says when the data that a plan loses was written.
type timedLoss struct {
	rewound, inLostLogs rewrite.Histogram  // numbers of versions
	certain, possible   plan.MissingWrites // windows of missing writes
	lastCommit          mvcc.TS            // no rewound version and no end of a store is newer
}

func (p *Page) lossOverTime(repairPlan *plan.Plan, newestEnd mvcc.TS) timedLoss {
	loss := timedLoss{
		inLostLogs: lostLogVersions(repairPlan),
		certain:    lossWindow(repairPlan, plan.FateLost),
		possible:   lossWindow(repairPlan, plan.FatePossible),
		lastCommit: newestEnd,
	}
	if p.loss != nil {
		loss.rewound = p.loss.Logical.Times
		// Unapplied entries can be newer than the end of their store.
		loss.lastCommit = max(newestEnd, p.loss.Newest)
	}
	return loss
}

// fitAxis scales the axis to the times of the chart. It begins at the consistent time or at T, if
// commits follow that. Otherwise it begins where the first store ends.
func (l *timeLine) fitAxis(stores []mapStore, loss timedLoss, consistentTS mvcc.TS) {
	times := []mvcc.TS{loss.lastCommit, l.rewindTS, consistentTS,
		loss.certain.Since, loss.certain.Until, loss.possible.Since, loss.possible.Until}
	for ms := range loss.inLostLogs.Counts {
		times = append(times, timestampAt(ms))
	}
	for _, s := range stores {
		times = append(times, s.Newest)
	}
	switch firstMark := cmp.Or(consistentTS, l.rewindTS); {
	case firstMark != 0 && firstMark < loss.lastCommit:
		const noSlack = 0
		l.scale(times, firstMark, noSlack)
	case len(stores) > 0:
		l.scale(times, stores[0].Newest, time.Minute)
	default:
		l.scale(times, l.rewindTS, time.Minute)
	}
}

func (l *timeLine) addMarks(consistentTS mvcc.TS) {
	if consistentTS != 0 {
		l.Marks = append(l.Marks,
			mark{Class: "offered", Label: "consistent", At: l.x(consistentTS.Physical())})
	}
	if l.rewindTS != 0 {
		l.Rewind = true
		l.Marks = append(l.Marks, mark{Class: "t", Label: "T", At: l.x(l.rewindTS.Physical())})
	}
}

// unusedConsistentTS returns the time to which the operator could rewind for consistent
// transactions. It is 0 if the plan has no such time, or already rewinds that far.
func unusedConsistentTS(repairPlan *plan.Plan) mvcc.TS {
	if c := repairPlan.Consistency; c != nil && (repairPlan.ToTS == 0 || c.TS < repairPlan.ToTS) {
		return c.TS
	}
	return 0
}

// lostLogVersions counts the versions in the committed log entries that a plan loses, by
// millisecond. The plan does not have the time of each version. So all versions of a run of entries
// count at the newest commit of that run.
func lostLogVersions(repairPlan *plan.Plan) rewrite.Histogram {
	counts := map[int64]int64{}
	for _, r := range repairPlan.Regions {
		for _, e := range r.Loss.Entries {
			if e.Versions > 0 && e.MaxCommitTS != 0 {
				counts[e.MaxCommitTS.Physical()] += int64(e.Versions)
			}
		}
	}
	return rewrite.Histogram{Counts: counts}
}

// lossWindow returns the time that contains all missing writes of one fate. Its Fate is "" if no
// keys have that fate. A Since or Until of 0 means that the window is open at that end.
func lossWindow(repairPlan *plan.Plan, fate plan.Fate) (w plan.MissingWrites) {
	for _, t := range cmp.Or(repairPlan.Loss(), new(plan.Losses)).Ranges {
		if t.Fate != fate {
			continue
		}
		if w.Fate == "" {
			w = t.MissingWrites
		}
		w.Since = min(w.Since, t.Since)
		if w.Until == 0 || t.Until == 0 {
			w.Until = 0
		} else {
			w.Until = max(w.Until, t.Until)
		}
	}
	return w
}

func box(class string, left, right float64) shape {
	return shape{Class: class, Left: left, Width: math.Round((right-left)*10) / 10}
}

// groups divides stores, sorted by their ends, into lanes. Many stores are divided at T, and at the
// widest gaps that one can see.
func (l *timeLine) groups(stores []mapStore) (out [][]mapStore) {
	// gap is the distance between stores i-1 and i, in per cent of the width.
	gap := func(i int) float64 {
		a, b := stores[i-1].Newest, stores[i].Newest
		if a <= l.rewindTS && l.rewindTS < b {
			return math.Inf(1)
		}
		return l.x(b.Physical()) - l.x(a.Physical())
	}
	// A cut is the index at which a lane begins. Keep the cuts at the widest gaps.
	const visibleGap = 2
	var cuts []int
	for i := 1; i < len(stores); i++ {
		if len(stores) <= maxLanes || gap(i) >= visibleGap {
			cuts = append(cuts, i)
		}
	}
	slices.SortStableFunc(cuts, func(a, b int) int { return cmp.Compare(gap(b), gap(a)) })
	cuts = append(cuts[:min(len(cuts), maxLanes-1)], len(stores))
	slices.Sort(cuts)
	start := 0
	for _, end := range cuts {
		if end > start {
			out, start = append(out, stores[start:end]), end
		}
	}
	return out
}

// addStores adds the lane of some stores that end on the same side of T. isOnlyStore says that the
// chart has just one store with a known end.
func (l *timeLine) addStores(group []mapStore, isOnlyStore bool) {
	first, last := group[0].Newest, group[len(group)-1].Newest
	end := l.x(last.Physical())
	shapes := []shape{box("kept", 0, end)}
	if t := l.x(l.rewindTS.Physical()); l.rewindTS != 0 && last > l.rewindTS {
		shapes = []shape{box("kept", 0, t), box("deleted", t, end)}
	} else if end == offAxis {
		shapes[0].Class = "early"
	}
	// A lane of many stores marks only the first end and the last one.
	for _, at := range slices.Compact([]float64{l.x(first.Physical()), end}) {
		if at > offAxis {
			shapes = append(shapes, box("end", at, at))
		}
	}
	var ids []uint64
	for _, s := range group {
		ids = append(ids, s.ID)
	}
	row := lane{Name: storesName(ids), Shapes: shapes}
	if first.Physical() == last.Physical() {
		row.Time = l.clock(last)
	}
	// The note gives the distance to T or, without a T, to the newest store.
	switch {
	case l.rewindTS == 0 && isOnlyStore:
	case l.rewindTS == 0 && first.Physical() == l.newest.Physical():
		row.Note = "newest"
	case l.rewindTS == 0:
		row.Note = distances(l.newest, last, first) + " earlier"
	case first > l.rewindTS:
		row.Note = distances(l.rewindTS, first, last) + " after T"
	case first == l.rewindTS:
		row.Note = "at T"
	default:
		row.Note = distances(l.rewindTS, last, first) + " before T"
	}
	l.Lanes = append(l.Lanes, row)
}

// storesName names a few stores, and counts many. The table of the stores lists them all.
func storesName(ids []uint64) string {
	if len(ids) > 3 {
		return humanize.Count(int64(len(ids)), "store", "stores")
	}
	return humanize.Stores(slices.Sorted(slices.Values(ids)))
}

// distances says how far two times are from origin: "1.3s to 24.3s".
func distances(origin, near, far mvcc.TS) string {
	a, b := distanceText(origin, near), distanceText(origin, far)
	switch {
	case a == b:
		return a
	case near.Physical() == origin.Physical():
		return "up to " + b
	}
	return a + " to " + b
}

func distanceText(a, b mvcc.TS) string {
	switch d := a.Time().Sub(b.Time()).Abs(); {
	case d == 0:
		return "under 1ms"
	case d < time.Second:
		return d.String()
	case d < time.Minute:
		return d.Round(100 * time.Millisecond).String()
	case d < time.Hour:
		return d.Round(time.Second).String()
	case d < 2*day:
		return strings.TrimSuffix(d.Round(time.Minute).String(), "0s")
	default:
		return humanize.Count(int64(d.Round(day)/day), "day", "days")
	}
}

// addUnknownEnds adds one lane for stores without a known end.
func (l *timeLine) addUnknownEnds(ids []uint64, why string) {
	if len(ids) > 0 {
		l.Lanes = append(l.Lanes, lane{Name: storesName(ids), Note: why,
			Shapes: []shape{box("unknown", 0, 100)}})
	}
}

// addBars adds a lane with versions over time. All are between the milliseconds from and to, but
// the first and the last bucket can reach further.
func (l *timeLine) addBars(name string, h rewrite.Histogram, from, to int64) {
	buckets, most, sum := h.Buckets(maxBars), int64(0), int64(0)
	for _, b := range buckets {
		most, sum = max(most, b.Versions), sum+b.Versions
	}
	at := func(rfc3339 string) mvcc.TS {
		t, _ := time.Parse(time.RFC3339, rfc3339)
		return timestampAt(min(max(t.UnixMilli(), from), to))
	}
	row := lane{Name: name, Note: humanize.Count(sum, "version", "versions")}
	for _, b := range buckets {
		if b.Versions > 0 {
			bar := box("versions", l.x(at(b.From).Physical()), l.x(at(b.To).Physical()))
			bar.Height = (b.Versions*100 + most - 1) / most
			bar.Title = fmt.Sprintf("%s from %s", humanize.Count(b.Versions, "version", "versions"),
				at(b.From).RFC3339())
			row.Shapes = append(row.Shapes, bar)
		}
	}
	if sum > 0 {
		l.Lanes = append(l.Lanes, row)
	}
}

// addWindow adds a lane with the time of missing writes. An unknown bound is the edge of the lane.
func (l *timeLine) addWindow(name, class string, w plan.MissingWrites) {
	if w.Fate == "" {
		return
	}
	row, left, right := lane{Name: name, Note: "of any age"}, 0.0, 100.0
	if w.Since != 0 {
		row.Time, row.Note = l.clock(w.Since), "and later"
		if left = l.x(w.Since.Physical()); left == offAxis {
			left = 0
		}
	}
	if w.Until != 0 {
		right = l.x(w.Until.Physical())
		if w.Since != 0 {
			row.Note = "and the next " + distanceText(w.Since, w.Until)
		} else {
			row.Time, row.Note = l.clock(w.Until), "and earlier"
		}
	}
	row.Shapes = []shape{box(class, left, right)}
	l.Lanes = append(l.Lanes, row)
}
