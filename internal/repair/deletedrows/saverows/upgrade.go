package saverows

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file is for undo files with newer.Kept.LacksPrevious. It finds out how far the repaired
// stores still have the rows of T.

// openRepaired lets a job find the previous versions in the repaired stores.
func (s *saver) openRepaired(ctx context.Context, job *deletedrows.Job) error {
	repaired, err := askOpenRepaired.All(ctx, s.dirs, s.result.RepairID, nil)
	if err != nil {
		return err
	}
	var stores []rpc.Client // a store that the repair has given up may lag
	var later []*loss.Summary
	for i, r := range repaired {
		if !slices.Contains(s.files[0].Failed, r.ID) {
			stores, later = append(stores, s.dirs[i]), append(later, r.Later...)
		}
	}
	c, err := cluster.Open(ctx, stores, cluster.Options{Applied: true, InTurn: job.InTurn})
	if err != nil {
		return err
	}
	if len(s.result.BareStores) > 0 {
		if job.SchemaAtT, err = deletedrows.ReadSchemaRows(ctx, c, job.T); err != nil {
			return err
		}
	}
	// A later rewind to an earlier time has deleted previous versions.
	if slices.ContainsFunc(later,
		func(l *loss.Summary) bool { return l.Deleted != nil && l.Deleted.T < job.T }) {
		return nil
	}
	job.Previous.Cluster, job.Previous.Lost = c, listLostKeys(later, job.T)
	job.Previous.SafePoint, err = s.findSafePoint(ctx, c)
	return err
}

// findSafePoint returns the value of Previous.SafePoint.
func (s *saver) findSafePoint(ctx context.Context, c *cluster.Cluster) (mvcc.TS, error) {
	if len(c.Members) == len(s.files) &&
		!slices.ContainsFunc(s.files, func(u *undoFiles) bool { return u.HasChanged }) {
		return 0, nil
	}
	if s.AskPD == nil {
		return mvcc.MaxTS, nil
	}
	ofPD, err := s.AskPD(c)
	if err != nil {
		return 0, err
	}
	rows, err := export.Open(ctx, export.Stores{Cluster: c, Known: export.Known{SafePoint: ofPD}},
		mvcc.MaxTS)
	if err != nil {
		return 0, err
	}
	point, err := rows.SafePoint(ctx)
	if !point.Certain {
		return mvcc.MaxTS, errs.IgnoreUnreadable(err)
	}
	return max(point.TS, 1), errs.IgnoreUnreadable(err)
}

// listLostKeys returns the tables in which later repairs may have lost versions up to t.
func listLostKeys(later []*loss.Summary, t mvcc.TS) (spans []cluster.Span) {
	for _, s := range later {
		for _, lost := range s.Select(loss.Table.CanHaveRows) {
			// The deletion of a replica leaves the others as they were. If it was the last one, no
			// store answers for its keys.
			isOld := lost.AnyAge || s.Missing != nil && s.Missing.Since < t
			if !isOld || lost.Certainty == loss.Unlikely ||
				lost.Cause == string(replicastate.LossNotCompared) {
				continue
			}
			if len(lost.IDs) == 0 { // only words describe these keys
				return []cluster.Span{{}}
			}
			for _, id := range lost.IDs {
				lower, upper := tidb.RowRange(id)
				spans = append(spans, cluster.Span{Start: lower, End: upper})
			}
		}
	}
	return keyrange.Union(spans)
}
