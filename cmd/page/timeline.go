package page

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
)

// timeLine is the chart that shows T, the loss, and the end of each store: its newest commit. All
// share one linear time axis. Positions are per cent of the width, so the chart needs no script.
type timeLine struct {
	Day    string // of all times; "" if they have several days
	Rewind bool
	Marks  []mark
	Lanes  []lane
	Ticks  []mark

	rewindTS, newest mvcc.TS // T (0: none), and the last end of a store
	from, to         int64   // the milliseconds at axisLeft and axisRight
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
	made, l := cmp.Or(p.plan, &plan.Plan{}), &timeLine{}
	// ending are the stores whose newest commit is known.
	var ending []mapStore
	var lost, silent []uint64
	for _, s := range stores {
		switch {
		case s.Lost:
			lost = append(lost, s.ID)
		case s.Newest == 0:
			silent = append(silent, s.ID)
		default:
			ending, l.newest = append(ending, s), max(l.newest, s.Newest)
		}
	}
	l.rewindTS = made.ToTS
	if l.rewindTS == 0 && len(ending) == 0 {
		return nil
	}
	slices.SortStableFunc(ending, func(a, b mapStore) int {
		return cmp.Compare(a.Newest, b.Newest)
	})
	offered, deleted, dropped := unusedConsistentTS(made), rewrite.Histogram{},
		lostLogVersions(made)
	certain, possible := lossWindow(made, plan.FateLost), lossWindow(made, plan.FatePossible)

	// Unapplied entries can be newer than the end of their store.
	last := l.newest
	if p.loss != nil {
		deleted, last = p.loss.Logical.Times, max(last, p.loss.Newest)
	}
	// Scale the axis. It begins at the offered time or at T, if commits follow that. Otherwise it
	// begins where the first store ends.
	times := []mvcc.TS{last, l.rewindTS, offered, certain.Since, certain.Until, possible.Since,
		possible.Until}
	for ms := range dropped.Counts {
		times = append(times, timestampAt(ms))
	}
	for _, s := range ending {
		times = append(times, s.Newest)
	}
	if cut := cmp.Or(offered, l.rewindTS); cut != 0 && cut < last {
		const noSlack = 0
		l.scale(times, cut, noSlack)
	} else if len(ending) > 0 {
		l.scale(times, ending[0].Newest, time.Minute)
	} else {
		l.scale(times, l.rewindTS, time.Minute)
	}

	// Draw the marks, the lanes of the stores, and those of the losses.
	if offered != 0 {
		l.Marks = append(l.Marks, mark{"offered", "consistent", l.x(offered.Physical())})
	}
	if l.rewindTS != 0 {
		l.Rewind = true
		l.Marks = append(l.Marks, mark{"t", "T", l.x(l.rewindTS.Physical())})
	}
	for _, group := range l.groups(ending) {
		l.addStores(group, len(ending) == 1)
	}
	l.addUnknownEnds(silent, "no commit is known")
	l.addUnknownEnds(p.missingStores(), "not given, end unknown")
	l.addUnknownEnds(lost, "lost, end unknown")
	l.addBars("deleted", deleted, l.rewindTS.Physical(), last.Physical())
	l.addBars("lost log entries", dropped, 0, l.to)
	l.addWindow("lost writes", "certain", certain)
	l.addWindow("may be lost", "possible", possible)
	l.addTicks()
	return l
}

// unusedConsistentTS returns the consistent time if the plan keeps later commits, and otherwise 0.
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
func lossWindow(repairPlan *plan.Plan, fate plan.Fate) (w plan.Missing) {
	for i, t := range rangesOf(repairPlan, fate) {
		if i == 0 {
			w = t.Missing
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

// scale sets the ends of the axis, l.from and l.to, and l.Day. The axis reaches from first to the
// newest of times. Times of 0 are ignored.
//
// The axis grows to the left for an earlier time, but only if that is near: within three lengths of
// the axis, or within slack. Otherwise a store that has been idle for days would squeeze the
// deleted seconds into one pixel.
func (l *timeLine) scale(times []mvcc.TS, first mvcc.TS, slack time.Duration) {
	times = slices.DeleteFunc(times, func(t mvcc.TS) bool { return t == 0 })
	l.from, l.to = first.Physical(), slices.Max(times).Physical()
	bound := l.from - max(3*(l.to-l.from), slack.Milliseconds())
	for _, t := range times {
		if t.Physical() >= bound {
			l.from = min(l.from, t.Physical())
		}
	}
	if l.from == l.to {
		l.from -= time.Second.Milliseconds()
	}
	// Set Day if all times are on one day, including a margin to the left of the axis.
	oldest := time.UnixMilli(min(l.from-(l.to-l.from)/10, slices.Min(times).Physical())).UTC()
	if d := oldest.Format(time.DateOnly); d == time.UnixMilli(l.to).UTC().Format(time.DateOnly) {
		l.Day = d
	}
}

// timestampAt returns a timestamp in the Unix millisecond ms.
func timestampAt(ms int64) mvcc.TS { return mvcc.FromTime(time.UnixMilli(ms), false) }

func roundUp(n, step int64) int64 { return (n + step - 1) / step * step }

// x returns the position of a millisecond.
func (l *timeLine) x(ms int64) float64 {
	at := axisLeft + (axisRight-axisLeft)*float64(ms-l.from)/float64(l.to-l.from)
	return max(offAxis, math.Round(at*10)/10)
}

func box(class string, left, right float64) shape {
	return shape{Class: class, Left: left, Width: math.Round((right-left)*10) / 10}
}

// clock returns a time of day, with its date if the heading has none.
func (l *timeLine) clock(t mvcc.TS) string {
	if l.Day == "" {
		return t.Time().Format(time.DateOnly + " " + clockLayout)
	}
	return t.Time().Format(clockLayout)
}

const clockLayout = "15:04:05.000"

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

// addStores adds the lane of some stores that end on the same side of T. only says that the chart
// has just one store with a known end.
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
		return text.Count(int64(len(ids)), "store", "stores")
	}
	return text.Stores(slices.Sorted(slices.Values(ids)))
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
		return text.Count(int64(d.Round(day)/day), "day", "days")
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
	row := lane{Name: name, Note: text.Count(sum, "version", "versions")}
	for _, b := range buckets {
		if b.Versions > 0 {
			bar := box("versions", l.x(at(b.From).Physical()), l.x(at(b.To).Physical()))
			bar.Height = (b.Versions*100 + most - 1) / most
			bar.Title = fmt.Sprintf("%s from %s", text.Count(b.Versions, "version", "versions"),
				at(b.From).RFC3339())
			row.Shapes = append(row.Shapes, bar)
		}
	}
	if sum > 0 {
		l.Lanes = append(l.Lanes, row)
	}
}

// addWindow adds a lane with the time of missing writes. An unknown bound is the edge of the lane.
func (l *timeLine) addWindow(name, class string, w plan.Missing) {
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

var tickSteps = []time.Duration{time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond,
	10 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond,
	200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second,
	10 * time.Second, 20 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute,
	5 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour,
	2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour}

// addTicks labels the axis with at most five round times.
func (l *timeLine) addTicks() {
	least := (l.to-l.from)/5 + 1
	// Take the smallest of tickSteps that is long enough, or else a number of days.
	step := roundUp(least, day.Milliseconds())
	for _, s := range slices.Backward(tickSteps) {
		if s.Milliseconds() >= least {
			step = s.Milliseconds()
		}
	}
	layout := time.TimeOnly
	switch {
	case step < time.Second.Milliseconds():
		layout = clockLayout
	case step >= day.Milliseconds():
		layout = time.DateOnly
	case step >= time.Hour.Milliseconds() && l.Day == "":
		layout = "Jan 2 15:04"
	}
	for ms := roundUp(l.from, step); ms <= l.to; ms += step {
		l.Ticks = append(l.Ticks, mark{Label: time.UnixMilli(ms).UTC().Format(layout), At: l.x(ms)})
	}
}
