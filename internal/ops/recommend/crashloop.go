package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// This file has the advice for stores on which TiKV dies at each start, although no data is
// damaged.

// nextForRaftMove returns the step that ends the moves of raft logs to another engine. It comes
// before all repairs, which refuse such a store. It does not exist if TiKV can finish each move,
// and no repair may be needed.
func (c *recommender) nextForRaftMove() NextAction {
	var dirs, needRaftEngine []string
	for _, s := range c.Stores {
		if move := findProblem[*problem.RaftMove](s.Problems); move != nil {
			dirs = append(dirs, s.Dir)
			if move.NeedsRaftEngine {
				needRaftEngine = append(needRaftEngine, s.Dir)
			}
		}
	}
	mayNeedRepair := c.needsRecover() || c.noQuorum ||
		slices.ContainsFunc(c.errorsOfStores(), c.needsOwnStep)
	if dirs == nil || !mayNeedRepair {
		return NextAction{}
	}
	next := do(Prepare, "end the move of the raft log, then check again",
		c.command("clean", c.withoutFlag(c.Nodes.Gone.Without), dirs)).
		covering(func(p problem.Problem) bool {
			return hasType[*problem.RaftMove](p) || isCuredByRecover(p)
		})
	if needRaftEngine != nil {
		return next.given(hint.Words("first set raft-engine.enable = true in TiKV's " +
			"configuration for " + SomeDirs(needRaftEngine)))
	}
	return next
}

// offerApplyTail adds apply-tail to the advice to start, if stores have large backlogs that this
// command can apply. TiKV may have enough memory, so the start remains the advice.
func (c *recommender) offerApplyTail(next NextAction) NextAction {
	if next.Kind != Start {
		return next
	}
	isCured := func(p problem.Problem) bool {
		backlog, ok := problem.Facts(p).(*problem.RaftBacklog)
		return ok && backlog.Blocked == ""
	}
	var commands hint.Message
	for _, s := range c.Stores {
		if !slices.ContainsFunc(s.Problems, isCured) {
			continue
		}
		if commands != nil {
			commands = hint.Say("%s && ", commands)
		}
		commands = hint.Say("%s%s", commands, c.command("apply-tail", nil, []string{s.Dir}))
	}
	if commands == nil {
		return next
	}
	return next.or(hint.Say("if TiKV runs out of memory at its start, apply the log entries "+
		"without it: %s", commands)).
		covering(func(p problem.Problem) bool { return isCured(p) || next.Covers(p) })
}

// findProblem returns the first problem of a type; nil if there is none.
func findProblem[P problem.Problem](all []problem.Problem) (none P) {
	if i := slices.IndexFunc(all, hasType[P]); i >= 0 {
		return problem.Facts(all[i]).(P)
	}
	return none
}
