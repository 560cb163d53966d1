// Package recoverypoint is the model of where each replica ends. The consistent T, the verdict on
// transactions and the loss statement all read it. docs/internals/consistency.md has the proofs and
// the assumptions.
package recoverypoint

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// After a loss of stores, each surviving replica ends at its own moment. Find looks for the newest
// time that all of them have reached.
//
// A replica is a prefix of its region's log, so it is proven complete up to about its mark. But of
// thousands of regions, some are always idle, and have a very old mark. So each range also has a
// believed end. That end assumes that the replicas of a store received their entries until the
// first of them shows a sign of lag. For example, on one store:
//
//	09:00  the last write to the idle replica A    about here: the proven end of A
//	11:58  replica B ends, and lacks writes        about here: the believed end of A
//	12:00  the last write to any replica

// Find returns where each range ends, and the newest time before all these ends.
func Find(e *Evidence) *Time {
	t := &Time{ranges: e.Ranges, ends: make([]End, len(e.Ranges))}
	m := newModel(e)
	for i := range e.Ranges {
		t.ends[i] = m.rangeEnd(&e.Ranges[i])
	}
	t.Proven = min(e.Newest, t.earliestProvenEnd(e.Undecided))
	believed, cause := t.earliestBelievedEnd(e.Undecided)
	t.Cause = cause
	if believed < e.Newest {
		t.TS = max(believed, 1) // 0 would mean that no commit is later
	}
	return t
}

// Time is the result of Find.
type Time struct {
	// TS is the newest time before all believed ends; 0 if the newest commit is before them, too.
	TS mvcc.TS
	// Proven is the newest time before all proven ends. It is at most Evidence.Newest.
	Proven mvcc.TS
	// Cause is the sign of lag that has set TS.
	Cause Cause

	// ranges are Evidence.Ranges, and ends has the end of each. Find sets both, for At.
	ranges []Range
	ends   []End
}

// At returns the end of the range with an encoded key; nil if Evidence.Ranges leave it out.
func (t *Time) At(key []byte) *End {
	rest := keyrange.From(t.ranges, key)
	if len(rest) == 0 || !rest[0].Has(key) {
		return nil
	}
	return &t.ends[len(t.ranges)-len(rest)]
}

// earliestProvenEnd returns the time up to which all ranges are proven complete, and none of the
// undecided transactions can have lost its commit record.
func (t *Time) earliestProvenEnd(undecided []Undecided) mvcc.TS {
	earliest := mvcc.MaxTS
	for _, end := range t.ends {
		earliest = min(earliest, end.Proven)
	}
	for _, u := range undecided {
		if end := t.At(u.Primary); end != nil {
			earliest = min(earliest, u.uncommittedUntil(end.Decided))
		}
	}
	return earliest
}

// earliestBelievedEnd is earliestProvenEnd for the believed ends. It also returns the sign of lag
// that has set the result.
func (t *Time) earliestBelievedEnd(undecided []Undecided) (mvcc.TS, Cause) {
	earliest, cause := mvcc.MaxTS, Cause{}
	for _, end := range t.ends {
		if end.Believed < earliest {
			earliest, cause = end.Believed, end.cause
		}
	}
	for _, u := range undecided {
		end := t.At(u.Primary)
		if end == nil {
			continue
		}
		if limit := u.uncommittedUntil(end.believedDecided); limit < earliest {
			earliest, cause = limit, end.cause // the lock only adds seconds to that sign
		}
	}
	return earliest, cause
}

// uncommittedUntil returns the newest time by which the transaction cannot have committed. Its
// commit record may be in the entries that the range of its primary key lacks. But that range has
// all commit records up to recordsUntil, and no commit is possible before u.Earliest.
func (u Undecided) uncommittedUntil(recordsUntil mvcc.TS) mvcc.TS {
	return max(u.Earliest-1, recordsUntil)
}

// Cause names the sign of lag that has set a believed end, and who shows that sign.
type Cause struct {
	Sign  report.LagSign
	Store uint64
	Keys  *keyrange.Span // of the replica that shows it; nil: unknown, or the entire store
}
