package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
)

// This file selects among the problems that check has found. Most predicates serve as
// NextAction.covers: they tell which problems a suggested command deals with.

// allProblems returns the problems of all directories.
func (c *recommender) allProblems() (all []problem.Problem) {
	for _, dir := range c.checkedDirs() {
		all = append(all, dir.Problems...)
	}
	return append(all, c.crossCheck.Problems...)
}

func (c *recommender) errors() []problem.Problem {
	return slices.DeleteFunc(c.allProblems(), func(p problem.Problem) bool { return !isError(p) })
}

// errorsOfStores leaves out the errors that only PD has, and its full disks.
func (c *recommender) errorsOfStores() []problem.Problem {
	return slices.DeleteFunc(c.errors(), func(p problem.Problem) bool {
		return hasType[*problem.PDStart](p) || hasType[*problem.PDNew](p) ||
			hasType[*problem.PDIDs](p) || hasType[*problem.PDHistories](p) ||
			hasType[*problem.DiskFull](p)
	})
}

func isCuredByMend(p problem.Problem) bool {
	mend, _ := problem.ByMend(p)
	return mend || isRaftMissing(p) || stopsStart(p)
}

// stopsStart tells whether a problem is a region record or a raft log on which TiKV would fail.
func stopsStart(p problem.Problem) bool {
	return hasType[*problem.RegionStart](p) || hasType[*problem.ClusterStart](p) || isBadLog(p)
}

func isCuredByRecover(p problem.Problem) bool {
	return isCuredByMend(p) || isAboutMissing(p) || isDifference(p) ||
		hasType[*problem.StaleLock](p) || hasType[*problem.StoresUnfit](p) ||
		hasType[*problem.LogConflict](p) || hasType[*problem.PDIDs](p) ||
		hasType[*problem.PDHistories](p) ||
		hasType[*problem.PDRecovering](p) || hasType[*problem.StoresBehindPD](p)
}

func isDifference(p problem.Problem) bool {
	return hasType[*problem.OddReplica](p) || hasType[*problem.NoMajority](p)
}

// isAboutMissing tells whether a problem only says that stores are missing. It reports keys that
// may be on a missing store, peers on such a store, or a new store without data.
func isAboutMissing(p problem.Problem) bool {
	gap, ok := p.(*problem.ClusterGap)
	mayBeOnUnseenStore := ok && gap.Unseen
	return mayBeOnUnseenStore || hasType[*problem.StoreAbsent](p) || hasType[*problem.NewStore](p)
}

// isBadLog tells whether a problem is a damaged log entry of a region that has other replicas.
// Compacted entries do not count: they were applied, and then truncated on purpose.
func isBadLog(p problem.Problem) bool {
	e, ok := problem.Facts(p).(*problem.RaftEntries)
	return ok && !e.Compacted && len(e.Others) > 0
}

func isError(p problem.Problem) bool { return p.Severity() > problem.Warning }

// hasType tells whether a problem has this type.
func hasType[P problem.Problem](p problem.Problem) bool {
	_, ok := problem.Facts(p).(P)
	return ok
}

// hasDamagedStore tells whether a usable store has an error of its own.
func (c *recommender) hasDamagedStore() bool {
	return slices.ContainsFunc(c.usable,
		func(s *check.CheckResult) bool { return slices.ContainsFunc(s.Problems, isError) })
}
