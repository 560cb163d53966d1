package recommend

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/repair"
)

// This file has the part of check for stores that may be from a TiKV newer than this tool.

// findUnsupported returns the first problem with a format that the tool does not know, or nil.
func (c *recommender) findUnsupported() problem.Problem {
	all := c.allProblems()
	if i := slices.IndexFunc(all, hasType[*problem.UnsupportedFormat]); i >= 0 {
		return all[i]
	}
	return nil
}

// adoptUnsupported takes over the verdict of a dry run that has failed at records or log entries
// of a newer TiKV. Only the planner can tell them from damage, so each store alone has called these
// records bad. adoptUnsupported returns false if err is no such verdict.
func (e *examiner) adoptUnsupported(err error) bool {
	noPlan, ok := errors.AsType[*repair.NoPlanError](err)
	if !ok || !slices.ContainsFunc(noPlan.Problems, hasType[*problem.UnsupportedFormat]) {
		return false
	}
	for _, s := range e.Stores {
		s.DropRecordsOfNewerTypes()
		for _, p := range noPlan.Problems {
			if p, ok := p.(*problem.UnsupportedFormat); ok && p.Store == s.StoreID {
				s.Problems = append(s.Problems, p)
			}
		}
		problem.Sort(s.Problems)
	}
	e.recovery, e.mending = nil, nil
	return true
}

// asksForUnknownLine tells whether --for names a release line that the tool does not know.
func (c *recommender) asksForUnknownLine() bool {
	p := compat.CheckKnown(c.Release, "")
	return p != nil && !p.Patch
}
