package recoverypoint

import (
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file has the delays that the model assumes, and subtracts them from timestamps.

const (
	// prewriteDelay is how long the prewrite of an async commit or a one-phase commit may be under
	// way. Its commit_ts can be that much older than the entries before it in the log.
	prewriteDelay = 500 * time.Millisecond
	// commitDelay is how long after its commit_ts a transaction may still lack a commit record.
	commitDelay = 3 * time.Second
	// maxUnseenLag is how far a replica may be behind its store without a sign of it.
	maxUnseenLag = time.Second
	// sameCauseWindow is how far apart two signs of a lag may be, and still have one cause.
	sameCauseWindow = 5 * time.Second
	// suspicionReach is how far a suspicion alone can move the end of a store. With commitDelay and
	// maxUnseenLag, it adds up to MaxLossOnSuspicion.
	suspicionReach = MaxLossOnSuspicion - commitDelay - maxUnseenLag
	// MaxLossOnSuspicion is the most that the consistent T deletes without evidence of a lag.
	MaxLossOnSuspicion = 10 * time.Second
	// Reach is how long a silence can be and still count as a lag, if other evidence supports that.
	// A longer one may be a workload that has ended.
	Reach = 10 * time.Minute
)

// Before subtracts d from ts, down to 0. mvcc.MaxTS means "no end", and does not change.
func Before(ts mvcc.TS, d time.Duration) mvcc.TS {
	if ts == mvcc.MaxTS {
		return ts
	}
	return ts - min(ts, tsDistance(d))
}

// tsDistance converts a duration to a difference of timestamps.
func tsDistance(d time.Duration) mvcc.TS {
	const endOfMillisecond = false
	return mvcc.FromTime(time.UnixMilli(d.Milliseconds()), endOfMillisecond)
}

// Decided returns the time up to which a replica has all commit records, if it has all entries up
// to end.
func Decided(end mvcc.TS) mvcc.TS { return Before(end, commitDelay) }
