// Package consistent finds the newest time at which all regions of a cluster are complete, and says
// how sure that is. docs/consistency.md has the proofs and the assumptions.
package consistent

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
)

const (
	// margin is how long the prewrite of an async commit or a one-phase commit may be under way.
	// Its commit_ts can be that much older than the entries before it in the log.
	margin = 500 * time.Millisecond
	// commitDelay is how long after its commit_ts a transaction may still lack a commit record.
	commitDelay = 3 * time.Second
	// Reach is how long a replica can have been silent and still count as lagging, without other
	// evidence. An older silence is a workload that has ended.
	Reach = 10 * time.Minute
)

// Before returns the timestamp that is d before ts; 0 if there is none.
func Before(ts mvcc.TS, d time.Duration) mvcc.TS {
	if ts == mvcc.MaxTS {
		return ts
	}
	return ts - min(ts, mvcc.FromTime(time.UnixMilli(d.Milliseconds()), false))
}

// MayLack tells whether a replica that has all entries up to end may lack a part of a transaction
// with this commit_ts.
func MayLack(end, commit mvcc.TS) bool { return Complete(end) < commit }

// Complete returns the time up to which a replica has all commits, if it has all entries up to end.
func Complete(end mvcc.TS) mvcc.TS { return Before(end, commitDelay) }

// Range is a part of the key space, with the replica that serves it after the repair.
type Range struct {
	plan.Span
	Store uint64
	// Mark and Busy are those of plan.Activity; Quiet is plan.PeerRecords.Quiet.
	Mark        mvcc.TS
	Busy, Quiet bool
	// Closed is the time up to which the other replicas prove this one complete; mvcc.MaxTS: it
	// lacks nothing.
	Closed mvcc.TS
	// Stopped is when the last store with a replica stopped; 0 if that is not known.
	Stopped mvcc.TS
	// Lags is the oldest commit_ts that the replica is known to lack; 0: none. If it only is known
	// that entries are missing, Lags is Evidence.Newest.
	Lags mvcc.TS
}

// complete returns the time up to which the range has all log entries.
func (r *Range) complete() mvcc.TS { return max(r.Mark, r.Closed) }

// cutOff tells whether the replica ends in the middle of a stream of writes.
func (r *Range) cutOff() bool { return r.Busy && !r.Quiet }

// Undecided is a transaction with locks and without a commit record.
type Undecided struct {
	Earliest mvcc.TS // its lowest possible commit_ts
	Closed   mvcc.TS // Range.Closed of its primary key
}

// Evidence is what the reports say about the ends of all replicas.
type Evidence struct {
	// Ranges may leave out those that lack nothing.
	Ranges    []Range
	Undecided []Undecided
	// Newest is the newest commit_ts of the result.
	Newest mvcc.TS
	// Floor is a time that PD proves to be complete; 0: none.
	Floor mvcc.TS
	// Lagging has, for each store that is known to lag, a time at which it did.
	Lagging map[uint64]mvcc.TS
}

// Time is the result of Find.
type Time struct {
	// TS is the newest time at which all ranges are complete; 0 if no commit is later.
	TS mvcc.TS
	// Proven is the same without taking any range for idle. It is at most Evidence.Newest.
	Proven mvcc.TS

	e    *Evidence
	ends []mvcc.TS // by range: where it is believed to end; mvcc.MaxTS: it is taken for idle
}

// Find returns the newest time at which all ranges are complete.
//
// A replica is a prefix of its region's log, so it is complete up to its mark. But most regions are
// idle, and their old marks bound nothing. So only three kinds of ranges count: those that end in a
// stream of writes, those whose stores have stopped, and those that are known to lack something.
func Find(e *Evidence) *Time {
	t := &Time{e: e, Proven: e.Newest, ends: make([]mvcc.TS, len(e.Ranges))}
	reach := e.reach()
	ts := mvcc.MaxTS
	for i := range e.Ranges {
		r := &e.Ranges[i]
		switch oldest := reach(r.Store); {
		case r.cutOff() && r.Mark >= oldest:
			t.ends[i] = r.complete()
		case r.Stopped != 0 && r.Stopped >= oldest:
			t.ends[i] = max(r.complete(), r.Stopped)
		default:
			t.ends[i] = mvcc.MaxTS
		}
		ts = min(ts, e.safe(t.ends[i]))
		t.Proven = min(t.Proven, max(e.safe(r.complete()), e.Floor))
	}
	ts = max(e.undecided(ts), e.Floor)
	explained := ts // a lag that begins later is that of the busy ranges
	for i := range e.Ranges {
		r := &e.Ranges[i]
		if r.Lags == 0 || r.Lags > explained {
			continue
		}
		t.ends[i] = min(r.Lags-1, r.complete())
		if e.Floor == 0 && t.ends[i] < Before(r.Lags, Reach) {
			t.ends[i] = r.Lags - 1 // the first write after a long silence
		}
		ts = min(ts, r.Lags-1, max(e.undecided(e.safe(t.ends[i])), e.Floor))
	}
	if t.Proven = min(t.Proven, ts); ts < e.Newest {
		t.TS = max(ts, 1)
	}
	return t
}

// safe returns the time up to which a range has all commits, if it has all entries up to end.
// It is mvcc.MaxTS if no commit is later.
func (e *Evidence) safe(end mvcc.TS) mvcc.TS {
	if ts := Before(end, margin); ts < e.Newest {
		return ts
	}
	return mvcc.MaxTS
}

// reach returns a function with the oldest mark that counts as a lag on a store. If one busy
// replica is known to lag, the others that ended with it lag, too.
func (e *Evidence) reach() func(store uint64) mvcc.TS {
	since := map[uint64]mvcc.TS{}
	note := func(store uint64, ts mvcc.TS) {
		if old, ok := since[store]; !ok || ts < old {
			since[store] = ts
		}
	}
	for store, ts := range e.Lagging {
		note(store, ts)
	}
	for i := range e.Ranges {
		if r := &e.Ranges[i]; r.Lags != 0 && r.cutOff() {
			note(r.Store, r.Mark)
		}
	}
	return func(store uint64) mvcc.TS {
		note(store, e.Newest)
		return Before(since[store], Reach)
	}
}

// undecided lowers ts below the transactions that may have committed before it. Their commit
// records may be in log entries that are lost. Older locks were still undecided at ts.
func (e *Evidence) undecided(ts mvcc.TS) mvcc.TS {
	lowest := ts
	for _, u := range e.Undecided {
		if ts < e.Newest && u.Earliest <= ts && u.Earliest > Before(ts, commitDelay) &&
			MayLack(u.Closed, ts) {
			lowest = min(lowest, u.Earliest-1)
		}
	}
	return lowest
}

// Unproven returns the ranges that are not proven to be complete at a time: those that are believed
// to end earlier, and those that are taken for idle.
func (t *Time) Unproven(at mvcc.TS) (behind, idle []plan.Span) {
	if at <= t.e.Floor && (t.TS == 0 || at <= t.TS) {
		return nil, nil
	}
	for i := range t.e.Ranges {
		switch r := &t.e.Ranges[i]; {
		case t.TS != 0 && at > t.TS && t.e.safe(t.ends[i]) < at:
			behind = append(behind, r.Span)
		case t.e.safe(r.complete()) < at:
			idle = append(idle, r.Span)
		}
	}
	return behind, idle
}

// Silent returns the ranges that end in a stream of writes, too long before the others to count as
// lagging, and the time at which the first of them is complete. at is the time of the result.
func (t *Time) Silent(at mvcc.TS) (spans []plan.Span, since mvcc.TS) {
	for i := range t.e.Ranges {
		r := &t.e.Ranges[i]
		if end := max(t.e.safe(r.complete()), t.e.Floor); r.cutOff() && end < at &&
			t.ends[i] != r.complete() && r.Lags == 0 {
			spans, since = append(spans, r.Span), min(cmp.Or(since, end), end)
		}
	}
	return spans, since
}

// Written returns the ranges that may lack writes, and were written shortly before the end.
func (t *Time) Written() (out []plan.Span) {
	end := slices.Min(append([]mvcc.TS{t.e.Newest}, t.ends...))
	for i := range t.e.Ranges {
		r := &t.e.Ranges[i]
		if r.Lags != 0 || r.Closed != mvcc.MaxTS && r.Mark >= Before(end, Window) {
			out = append(out, r.Span)
		}
	}
	return out
}

// StoreEnds returns, for each store that is believed to lag or to have stopped, when the first of
// its ranges ends.
func (t *Time) StoreEnds() map[uint64]mvcc.TS {
	out := map[uint64]mvcc.TS{}
	maps.Copy(out, t.e.Lagging)
	for i, r := range t.e.Ranges {
		if t.ends[i] != mvcc.MaxTS && t.ends[i] != 0 {
			out[r.Store] = min(cmp.Or(out[r.Store], mvcc.MaxTS), t.ends[i])
		}
	}
	return out
}
