package collect

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file adds the locks of a store to its report. They come from the lock column family, and
// from the unapplied entries that would write one.
//
// The planner decides a transaction by its primary lock, and by the locks of an async commit. Of
// the other locks it needs only the regions and tables, and their timestamps. So a transaction with
// millions of locks has few lines.

// noEntry is the log index of a lock that is in the data.
const noEntry = 0

// reportLock returns a lock in the form of a report. index is that of the unapplied entry that
// would write the lock; noEntry if the lock is in the data.
func reportLock(store, region, index uint64, user []byte, l mvcc.Lock) report.LockReport {
	out := report.LockReport{
		StoreID: store, RegionID: region, Key: user, Index: index, Type: string(rune(l.Type)),
		Primary: l.Primary,
		StartTS: l.StartTS, ForUpdateTS: l.ForUpdateTS, MinCommitTS: l.MinCommitTS,
		AsyncCommit: l.AsyncCommit, ShortValue: l.HasShortValue,
	}
	for _, k := range l.Secondaries {
		out.Secondaries = append(out.Secondaries, k)
	}
	return out
}

// maxOwnLines is how many locks of one transaction have a line of their own in a report with T.
// TiDB uses async commit for at most that many keys. If it falls back to two phases, some of these
// locks have no mark of async commit, and the planner must still see them.
const maxOwnLines = 256

// lockGroup names the locks of one transaction in one table and region.
type lockGroup struct {
	region uint64
	table  int64
	start  mvcc.TS
	// unapplied keeps the locks in the data apart: the plan may drop an unapplied entry.
	unapplied bool
}

// lockLines selects the lines of the locks.
type lockLines struct {
	// ownLines counts the lines of each transaction, up to maxOwnLines.
	ownLines map[mvcc.TS]int
	// late are the lines that are written last: those of unapplied entries, and those in byGroup.
	late []*report.LockReport
	// byGroup has the line that stands for all other locks of its group.
	byGroup map[lockGroup]*report.LockReport
}

// addLock returns the line for a lock at an encoded key, if the lock has one of its own. Otherwise
// it may add the lock to the line of its group. Pessimistic locks, and those after T, do not count.
func (c *collector) addLock(region, index uint64, key, user []byte,
	l mvcc.Lock) *report.LockReport {
	toTS, below, lines := c.options.ToTS, c.options.EachLockBelow, &c.locks
	newLine := func() *report.LockReport {
		l.Primary = bytes.Clone(l.Primary)
		return new(reportLock(c.store.Ident.StoreID, region, index, bytes.Clone(user), l))
	}
	switch {
	case l.StartTS < below:
		return newLine()
	case below != 0 || l.Pessimistic() || c.options.NoLocks || toTS != 0 && l.StartTS > toTS:
		return nil
	case l.AsyncCommit || bytes.Equal(l.Primary, user):
		return newLine()
	case toTS != 0 && lines.ownLines[l.StartTS] < limits.Of(maxOwnLines):
		lines.ownLines[l.StartTS]++
		return newLine()
	}
	group := lockGroup{region, keyrange.TableOf(key), l.StartTS, index != noEntry}
	switch line := lines.byGroup[group]; {
	case line == nil:
		lines.byGroup[group] = newLine()
		lines.late = append(lines.late, lines.byGroup[group])
	case toTS != 0: // any lock can show that the transaction is too late for T
		line.More++
		line.ForUpdateTS = max(line.ForUpdateTS, l.ForUpdateTS)
		line.MinCommitTS = max(line.MinCommitTS, l.MinCommitTS)
	default:
		line.More++
	}
	return nil
}

// addUnappliedLock collects the locks that a put of an unapplied entry would write.
func (c *collector) addUnappliedLock(region, index uint64, q raftstate.Request) {
	// Skip a put whose key or value does not decode. A shared lock gets no line, either.
	user, _, err := mvcc.DecodeBytes(q.Key)
	if err != nil {
		return // WriteSum.Unstamped counts the request
	}
	locks, shared, err := mvcc.ParseLocks(q.Value)
	if err != nil || shared {
		return
	}
	for _, l := range locks {
		if line := c.addLock(region, index, q.Key, user, l); line != nil {
			c.locks.late = append(c.locks.late, line)
		}
	}
}

// writeLocks reads the lock column family, and writes the lines of all locks.
func (c *collector) writeLocks() error {
	err := c.store.EachLock(func(l scan.LockAt) error {
		key := mvcc.LockKey(l.User)
		region := c.finder.ID(key)
		for _, one := range l.Locks {
			// Each lock shows when the replica was written, even if it gets no line. key[1:] is the
			// key without the prefix 'z'.
			if a := c.activityOf(region); a != nil {
				a.addWrite(raiseMark, key[1:], one.StartTS, one.ForUpdateTS)
			}
			if l.Shared {
				continue
			}
			if line := c.addLock(region, noEntry, key[1:], l.User, one); line != nil {
				if err := c.writeLock(line); err != nil {
					return err
				}
			}
		}
		return nil
	})
	if c.options.ToTS == 0 { // only a rewind needs all locks
		err = errs.IgnoreUnreadable(err)
	}
	if err != nil {
		return err
	}
	// The reader of the lines may be in this process, so each line is freed once it has a copy.
	late := c.locks.late
	c.locks = lockLines{}
	for i, l := range late {
		if err := c.writeLock(l); err != nil {
			return err
		}
		late[i] = nil
	}
	return nil
}

func (c *collector) writeLock(l *report.LockReport) error {
	c.end.Locks++
	return c.writeLine(l)
}
