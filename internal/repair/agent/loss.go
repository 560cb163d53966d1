package agent

import (
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// RewoundBefore returns a problem if the store cannot return to the time t, because an earlier
// rewind has gone further back. For example, a rewind to 100 has deleted the commits from 100 to
// 200. A rewind to 150 cannot bring the commits between 100 and 150 back.
//
// A t of 250 is no problem if the store has commits after 100 again. TiKV has then run since the
// earlier rewind, and t is a time in the new history.
//
// Only rewinds that have deleted something, and whose undo files still exist, count. The problem
// names the last of them.
func RewoundBefore(s *scan.Store, t mvcc.TS) (*problem.RewoundBefore, error) {
	txs, err := journal.List(s.FS, s.Layout.Dir)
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
		if res == nil || res.ToTS >= t {
			continue
		}
		inNewHistory := t > res.NewestCommitTS && newest > res.ToTS
		if inNewHistory {
			continue
		}
		if res.VersionsRemoved+res.RawRemoved+res.LocksRemoved+res.RegionsNeutralised > 0 {
			// tx.Check reports a mismatch if the store's files have changed since that rewind.
			out = &problem.RewoundBefore{Store: s.Ident.StoreID, Dir: s.Layout.Dir,
				PlanID: tx.J.PlanID, Before: res.ToTS, T: t,
				Started: errors.Is(tx.Check(), errs.ErrPlanMismatch)}
		}
	}
	return out, nil
}

// rewindOf returns the result of a rewind that is done and was not undone; nil for all other
// repairs.
func rewindOf(tx *journal.Tx) (*Rewind, error) {
	if tx.J.State != journal.Done {
		return nil, nil
	}
	var res Result
	if err := tx.Result(&res); errors.Is(err, errs.ErrCorrupt) {
		// Ignore a repair whose result is unreadable, like one whose undo files were discarded.
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	if res.Rewind == nil && res.Totals != nil && res.Totals.ToTS != 0 {
		return (*Rewind)(res.Totals), nil // v0.1.0 kept a single store's rewind in Totals
	}
	return res.Rewind, nil
}

// addLossProblems adds the problems that the preview of a rewind shows on this store: an earlier
// rewind past T, unreadable values, and the loss of most rows.
func (sc *storeChange) addLossProblems() {
	p, id := sc.Result.Preview, sc.storePlan.StoreID
	if p.RewoundBefore != nil {
		sc.Problems = append(sc.Problems, p.RewoundBefore)
	}
	sc.Problems = slices.Concat(sc.Problems, rewrite.Unreadable(p.Unreadable, id, sc.dir()))
	if p.All.LosesMostRecords() {
		sc.Problems = append(sc.Problems, rewrite.RowLoss(&p.All, id, p.ToTS, p.NewestCommitTS)...)
	}
}
