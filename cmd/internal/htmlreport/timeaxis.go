package htmlreport

import (
	"math"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file maps times to positions on the axis of the time line, and labels that axis.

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

// x returns the position of a millisecond.
func (l *timeLine) x(ms int64) float64 {
	at := axisLeft + (axisRight-axisLeft)*float64(ms-l.from)/float64(l.to-l.from)
	return max(offAxis, math.Round(at*10)/10)
}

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

var tickSteps = []time.Duration{time.Millisecond, 2 * time.Millisecond, 5 * time.Millisecond,
	10 * time.Millisecond, 20 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond,
	200 * time.Millisecond, 500 * time.Millisecond, time.Second, 2 * time.Second, 5 * time.Second,
	10 * time.Second, 20 * time.Second, 30 * time.Second, time.Minute, 2 * time.Minute,
	5 * time.Minute, 10 * time.Minute, 20 * time.Minute, 30 * time.Minute, time.Hour,
	2 * time.Hour, 3 * time.Hour, 6 * time.Hour, 12 * time.Hour}

// clock returns a time of day, with its date if the heading has none.
func (l *timeLine) clock(t mvcc.TS) string {
	if l.Day == "" {
		return t.Time().Format(time.DateOnly + " " + clockLayout)
	}
	return t.Time().Format(clockLayout)
}

const clockLayout = "15:04:05.000"

// timestampAt returns a timestamp in the Unix millisecond ms.
func timestampAt(ms int64) mvcc.TS { return mvcc.FromTime(time.UnixMilli(ms), false) }

func roundUp(n, step int64) int64 { return (n + step - 1) / step * step }
