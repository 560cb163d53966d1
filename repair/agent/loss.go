package agent

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
)

// RewoundBefore returns a problem if an earlier rewind has deleted versions of t from the store.
//
// If TiKV has been started after that rewind, its new commits are the history of the store. A t
// among the new commits is complete.
func RewoundBefore(s *scan.Store, t mvcc.TS) (*problem.RewoundBefore, error) {
	txs, err := edit.List(s.FS, s.Layout.Dir)
	if err != nil {
		return nil, err
	}
	newest, err := s.NewestCommit()
	if err != nil {
		return nil, err
	}
	var out *problem.RewoundBefore
	for _, tx := range txs {
		res, err := rewindOf(tx)
		if err != nil {
			return nil, err
		}
		if res == nil || res.ToTS >= t || t > res.NewestCommitTS && newest > res.ToTS {
			continue
		}
		if res.VersionsRemoved+res.RawRemoved+res.LocksRemoved+res.RegionsNeutralised > 0 {
			out = &problem.RewoundBefore{Store: s.Ident.StoreID, Dir: s.Layout.Dir,
				PlanID: tx.J.PlanID, Before: res.ToTS, T: t,
				Started: errors.Is(tx.Check(), base.ErrPlanMismatch)}
		}
	}
	return out, nil
}

// rewindOf returns the result of a rewind that is done and was not undone; nil for all other
// repairs.
func rewindOf(tx *edit.Tx) (*Rewind, error) {
	if tx.J.State != edit.Done {
		return nil, nil
	}
	var res Result
	if err := tx.Result(&res); errors.Is(err, base.ErrCorrupt) {
		return nil, nil // as after a discard
	} else if err != nil {
		return nil, err
	}
	if res.Rewind == nil && res.Totals != nil && res.Totals.ToTS != 0 {
		return (*Rewind)(res.Totals), nil // of v0.1.0, for a single store
	}
	return res.Rewind, nil
}

// addLossProblems adds the problems that the preview of a rewind shows on this store: an earlier
// rewind past T, unreadable values, and the loss of most rows.
func (a *plannedPart) addLossProblems() {
	p, id := a.Result.Preview, a.part.StoreID
	if p.RewoundBefore != nil {
		a.Problems = append(a.Problems, p.RewoundBefore)
	}
	a.Problems = slices.Concat(a.Problems, rewrite.Unreadable(p.Unreadable, id, a.dir()),
		rewrite.RowLoss(&p.All, id, p.ToTS, p.NewestCommitTS))
}
