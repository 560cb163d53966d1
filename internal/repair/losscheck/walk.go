package losscheck

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// versionsAtOnce is the size of a piece of a row. A counter can have millions of versions, so
// neither a store nor the loss check holds more than one piece of it.
const versionsAtOnce = 1024

// rowWalk passes the versions of one row in one replica, once, from the newest to the oldest.
type rowWalk struct {
	// Row is the first piece at the start. Its Versions shrink as the walk passes them, and are
	// then replaced by the next piece.
	report.Row
	// nextPiece is called only if Row.More is set.
	nextPiece func() (versions []report.RowVersion, more bool)

	// newest is the first version of the row, if hasVersions is set.
	newest      report.RowVersion
	hasVersions bool
	// passed is the oldest version that seek has passed, if hasPassed is set. passedDeletion tells
	// whether any of these versions is a deletion.
	passed                    report.RowVersion
	hasPassed, passedDeletion bool
	// lockStarts has the start_ts of the locks, sorted. hasLock fills it.
	lockStarts []mvcc.TS
}

// newRowWalk begins a walk with the first piece of a row.
func newRowWalk(first report.Row, nextPiece func() ([]report.RowVersion, bool)) rowWalk {
	w := rowWalk{Row: first, nextPiece: nextPiece}
	w.newest, w.hasVersions = w.peek()
	return w
}

// peek returns the next version; false at the end of the row.
func (w *rowWalk) peek() (report.RowVersion, bool) {
	for len(w.Versions) == 0 {
		if !w.More {
			return report.RowVersion{}, false
		}
		w.Versions, w.More = w.nextPiece()
	}
	return w.Versions[0], true
}

// remaining yields and passes the remaining versions.
func (w *rowWalk) remaining(yield func(report.RowVersion) bool) {
	for v, ok := w.peek(); ok && yield(v); v, ok = w.peek() {
		w.Versions = w.Versions[1:]
	}
}

// seek passes the versions after commit, and returns the version at commit if there is one. It
// never goes back, so commit must not rise from one call to the next.
func (w *rowWalk) seek(commit mvcc.TS) (report.RowVersion, bool) {
	for v := range w.remaining {
		if v.Commit == commit {
			return v, true
		}
		if v.Commit < commit {
			break
		}
		w.passed, w.hasPassed, w.passedDeletion = v, true, w.passedDeletion || v.Deleted
	}
	return report.RowVersion{}, false
}

// hasLock tells whether a transaction has prewritten the row. With the unapplied entries, a row can
// have as many locks as versions.
func (w *rowWalk) hasLock(start mvcc.TS) bool {
	if w.lockStarts == nil {
		for _, l := range w.Locks {
			w.lockStarts = append(w.lockStarts, l.Start)
		}
		slices.Sort(w.lockStarts)
	}
	_, found := slices.BinarySearch(w.lockStarts, start)
	return found
}
