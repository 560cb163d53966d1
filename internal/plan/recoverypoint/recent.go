package recoverypoint

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A replica without new writes may lag, or its region may just be idle. This file measures how
// often a replica or a table was written, which helps to tell the two cases apart.

// A region is busy if it has busyStamps distinct timestamps in the Window before its mark, which is
// its newest timestamp. Each transaction leaves two: start_ts and commit_ts.
const (
	Window     = time.Minute
	busyStamps = 32
)

// Recent finds the mark of a replica, and whether it was busy, from its timestamps in any order.
// The zero value has seen none.
type Recent struct {
	newest []mvcc.TS // ascending; at most busyStamps
}

// Clone returns a copy that shares no memory with r.
func (r *Recent) Clone() Recent { return Recent{slices.Clone(r.newest)} }

// Add adds a timestamp that PD has given out.
func (r *Recent) Add(ts mvcc.TS) {
	full := len(r.newest) == busyStamps
	tooOld := full && ts <= r.newest[0]
	if ts == 0 || ts == mvcc.MaxTS || tooOld {
		return
	}
	i, found := slices.BinarySearch(r.newest, ts)
	if found {
		return
	}
	if !full {
		r.newest = slices.Insert(r.newest, i, ts)
		return
	}
	// Drop the oldest timestamp to make room.
	copy(r.newest, r.newest[1:i])
	r.newest[i-1] = ts
}

// Mark returns the newest timestamp; 0 if there is none.
func (r *Recent) Mark() mvcc.TS {
	if len(r.newest) == 0 {
		return 0
	}
	return r.newest[len(r.newest)-1]
}

// Busy tells whether the region was written all the time until its mark.
func (r *Recent) Busy() bool { return r.Regular() && r.newest[0] >= Before(r.Mark(), Window) }

// Regular tells whether there are enough timestamps for Pause to show a rhythm.
func (r *Recent) Regular() bool { return len(r.newest) == busyStamps }

// Pause returns the longest time between two of the newest timestamps.
func (r *Recent) Pause() (d time.Duration) {
	for i := 1; i < len(r.newest); i++ {
		d = max(d, r.newest[i].Time().Sub(r.newest[i-1].Time()))
	}
	return d
}

// Sporadic tells whether the writes have gone on after several pauses of a second or more, all
// within Reach of the mark. One more pause is then no sign that the work has ended. A batch has no
// such pauses, and a single slow transaction has too few.
func (r *Recent) Sporadic() bool {
	const leastPause, leastPauses = time.Second, 3
	since, pauses := Before(r.Mark(), Reach), 0
	for i := 1; i < len(r.newest); i++ {
		if began := r.newest[i-1]; since <= began && began <= Before(r.newest[i], leastPause) {
			pauses++
		}
	}
	return pauses >= leastPauses
}

// These constants say how long a table may be silent, and still count as being written.
const (
	silentPauses = 4
	minSilence   = 10 * time.Second
)

// BeingWritten tells whether the writes to a table were still going on at a time. They were if the
// silence since the last write is at most silentPauses times the table's longest recent pause. For
// example, a table with pauses of up to 5 s counts as being written for 20 s after its last write.
// That allowance is at least minSilence and at most Reach (10 minutes). A table with an import
// always counts as being written.
func BeingWritten(t report.TableActivity, at mvcc.TS) bool {
	pause := time.Duration(t.PauseMS) * time.Millisecond
	return t.Importing || t.Last >= Before(at, min(max(silentPauses*pause, minSilence), Reach))
}
