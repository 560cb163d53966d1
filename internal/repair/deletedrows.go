package repair

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/keptrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/saverows"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file has the driver's share of package deletedrows. The plan names the file. It is written
// from the undo files when the stores are done, by this run or by one that repeats it.

// countDataLoss sets the loss of a new rewind and the deleted commits in its plan, and chooses the
// file for the deleted rows.
func (d *driver) countDataLoss(ctx context.Context) (err error) {
	count := new(sumPreviews(d.members, (*agent.Preview).Estimate))
	options := d.countOptions()
	if !d.mode.fromFiles {
		if count, err = d.countAndVote(ctx, *count, &options); err != nil {
			return err
		}
	}
	d.result.Loss = describeLoss(d.plan, d.reports, d.members, count)
	p := d.plan
	p.DeletedCommits, p.SchemaChanges = d.result.Loss.DeletedCommits(), count.SchemaChanges
	if c := p.Consistency; c != nil && c.DeletedCommits != nil && c.TS == p.ToTS {
		if count.Txns == nil { // only the planner has estimated the commits
			p.DeletedCommits.Commits = c.DeletedCommits.Commits
		}
		c.DeletedCommits, p.Verdict().DeletedCommits = p.DeletedCommits, p.DeletedCommits
	}
	d.noteFactsForFile(count, options)
	if p.DeletedCommits.Rows == 0 {
		return nil
	}
	return d.chooseRowsFile(count)
}

func (d *driver) countOptions() deletedrows.CountOptions {
	wish := d.options.DeletedRows
	o := deletedrows.CountOptions{T: d.plan.ToTS, InTurn: d.options.Threads == 1}
	// A silent dry run writes no file, so an estimate is enough for a large rewind.
	o.ListAll = wish.IsDemanded() && d.options.Silent == nil
	isWanted := wish.IsDemanded() || !d.hasScatteredRows()
	if isWanted && wish.File != deletedrows.None {
		o.SizeLimit = deletedrows.SampleBytes
	}
	o.ComparesValues = isWanted && wish.MaySave(d.isEncrypted()) && d.options.Silent == nil
	o.ComparesPrevious = d.plan.MayBeCollected() || d.replicasDiffer()
	o.Vote = d.options.Plan.Examination.Before(o.T).VoteOnRows()
	return o
}

// countAndVote counts the versions after T. The examination has compared only the rows at T. So if
// a file is due, the replicas also vote on the later versions, wherever their checksums differ.
func (d *driver) countAndVote(ctx context.Context, records deletedrows.Count,
	o *deletedrows.CountOptions) (*deletedrows.Count, error) {
	count, err := deletedrows.CountRewind(ctx, d.memberStores(), records, *o)
	if err != nil || !o.ComparesValues || count.Txns == nil || count.Damage != nil {
		return count, err
	}
	later := new(compare.Examination)
	if len(count.Differing) > 0 {
		const allVersions = 0
		c := d.compareOptions(allVersions)
		c.Spans, c.Unapplied, c.Rows = count.Differing, true, 0
		// With another safe point than that of examineAtT, the stores would forget their sums.
		c.SafePoint, c.Stale, c.RecentFirst = min(c.SafePoint, o.T), d.plan.MayBeCollected(), true
		if later, err = compare.ExamineStores(ctx, d.memberStores(), c); err != nil {
			return count, errs.IgnoreUnreadable(err)
		}
	}
	found := later.Before(o.T)
	o.Vote = d.options.Plan.Examination.Before(o.T).With(found).VoteOnRows()
	o.Vote.HasNewer = true
	if len(found.Outvoted()) == 0 {
		return count, nil
	}
	// The first count may have taken a start_ts from a wrong replica.
	return deletedrows.CountRewind(ctx, d.memberStores(), records, *o)
}

// hasScatteredRows tells whether the changed rows of a store lie in so many bytes that their
// lookups must wait until TiKV serves.
func (d *driver) hasScatteredRows() bool {
	return slices.ContainsFunc(rewoundMembers(d.members),
		func(m *Participant) bool { return m.Preview.RowBytes > rewrite.MaxSmallFileBytes })
}

func (d *driver) replicasDiffer() bool { return len(d.options.Plan.Examination.Differences) > 0 }

// mustCopyRows tells whether even a large rewind copies its rows into the undo files. A fleet
// carries these to another machine.
func (d *driver) mustCopyRows() bool { return d.mode.onePart && !d.declinesRows() }

func (d *driver) isEncrypted() bool {
	return slices.ContainsFunc(d.stores, func(s *clusterStore) bool { return s.Encrypted })
}

// noteFactsForFile puts all into the plan that the file needs besides the versions.
func (d *driver) noteFactsForFile(count *deletedrows.Count, o deletedrows.CountOptions) {
	d.summarizeLoss() // for the doubts
	note := &plan.RowsNote{Declined: d.options.DeletedRows.File == deletedrows.None,
		Doubts:           deletedrows.FindDoubts(d.plan, d.replicasDiffer()),
		ComparesPrevious: o.ComparesPrevious, Vote: o.Vote, Tables: map[int64]report.TableName{}}
	if c := d.plan.Consistency; c != nil && c.Outage != nil {
		note.Partial = sortedMembers(c.Outage.Partial)
		note.OnlyIndexesMissing = sortedMembers(c.Outage.OnlyIndexesMissing)
	}
	for _, t := range count.All.Tables {
		if name, ok := d.reports.Tables[t.ID]; ok {
			note.Tables[t.ID] = name
		}
	}
	d.plan.RowsNote = note
}

func sortedMembers(set map[mvcc.TS]bool) []mvcc.TS {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(t mvcc.TS) bool { return !set[t] })
}

// listSpaceNeeded returns the bytes that each store will write, by its path on its host. That host
// can be this machine, even if ssh reaches it.
func (d *driver) listSpaceNeeded() map[string]int64 {
	needed := map[string]int64{}
	for _, m := range rewoundMembers(d.members) {
		path := strings.TrimPrefix(m.Client.Dir(), m.Client.Host()+":")
		needed[path] = max(needed[path], m.Preview.SpaceNeeded)
	}
	return needed
}

// chooseRowsFile decides whether the deleted rows are saved at once, and where.
func (d *driver) chooseRowsFile(count *deletedrows.Count) error {
	wish := d.options.DeletedRows
	count.IsScattered = d.hasScatteredRows()
	if unsaved := wish.FindObstacle(count, d.isEncrypted()); unsaved != nil {
		d.result.DeletedRows = unsaved
		return nil
	}
	if count.Damage != nil {
		return d.noteNoFile(count.Damage)
	}
	estimate := deletedrows.EstimateFile(count, count.Lines())
	file := deletedrows.File{Options: wish, T: d.plan.ToTS, Size: estimate.LeastBytes,
		Reserved: d.listSpaceNeeded()}
	path, err := file.Choose(!d.options.DryRun)
	if err != nil {
		return d.noteNoFile(err)
	}
	d.plan.DeletedRows = path
	d.result.DeletedRows = &deletedrows.FileStatus{File: path, Estimate: estimate}
	return nil
}

// noteNoFile puts the error that has prevented the file into the result. It returns that error only
// if the command must fail.
func (d *driver) noteNoFile(err error) error {
	d.result.DeletedRows = deletedrows.Failure(err)
	if d.options.DeletedRows.IsDemanded() || deletedrows.EndsRepair(err) {
		return err
	}
	return nil
}

// saveDeletedRows writes the file that the plan names, if it is missing. The repair is done.
func (d *driver) saveDeletedRows(ctx context.Context) error {
	status, o := d.result.DeletedRows, d.options
	if status == nil || status.File == "" || o.DryRun {
		return nil
	}
	if status.Saved {
		return o.DeletedRows.FinishEarlier(status.File)
	}
	var stores []rpc.Client
	for _, s := range d.stores {
		stores = append(stores, s.Client)
	}
	d.close()
	o.Step("saving the deleted rows")
	o.DeletedRows.File = status.File
	_, err := saverows.Save(rpc.WithSay(ctx, o.Say), stores, saverows.Options{File: o.DeletedRows,
		RepairID: d.plan.PlanID, Threads: o.Threads, Memory: o.Memory})
	status.Saved = err == nil
	if status.Saved || d.noteNoFile(err) == nil && !transport.Unreachable(err) {
		return nil
	}
	class := errs.ErrIO
	if errs.IsInterrupted(err) {
		class = errs.ErrInterrupted
	}
	return &errs.Error{Class: class, Op: o.Command, Err: err,
		Reason: "the rewind is done, but only the undo files have the deleted rows",
		Advice: hint.Say("`deleted-rows %D`", d.dirs())}
}

// keepDeletedRows lets the fenced stores complete their undo files, before any of them changes.
func (d *driver) keepDeletedRows(ctx context.Context) error {
	p := d.plan
	hasChanged := func(m *Participant) bool {
		return m.Result.DoneBefore || m.Begun && !m.Changes && !p.Store(m.Result.StoreID).Idle()
	}
	if p.ToTS == 0 || slices.ContainsFunc(d.members, hasChanged) {
		return nil
	}
	options := deletedrows.CountOptions{InTurn: d.options.Threads == 1}
	err := deletedrows.WithCluster(ctx, d.memberStores(), options, func(c *cluster.Cluster) error {
		return rpc.Each(ctx, c.Members, d.storesAtOnce(),
			func(ctx context.Context, _ int, m *cluster.Member) error {
				r := keptrows.Request{Info: m.Info, IsDeclined: d.declinesRows()}
				if !d.mode.onePart {
					r.Sufficient = newer.SpansWhereSufficient(c, m)
				}
				return agent.KeepRows.Do(ctx, m, r)
			})
	})
	isNeeded := (p.OwesRows() || p.DeletedRows != "") && !d.declinesRows()
	isFull := errors.Is(err, syscall.ENOSPC)
	switch {
	case err == nil || deletedrows.EndsRepair(err):
		return err
	case deletedrows.IsHidden(err) || isFull && !isNeeded:
		d.options.Say("warning: the undo files may not have all deleted rows: %v", err)
		return nil
	case isFull:
		return &errs.Error{Class: errs.ErrPartial, Op: "keep the deleted rows", Err: err,
			Advice: hint.Say("free some space, and run the same command again; or give the rows " +
				"up with `--deleted-rows none`")}
	case len(d.members) == 1 && errors.Is(err, errs.ErrIO) && !errors.Is(err, errs.ErrPartial):
		// A single store explains its own state, but not while it is read as a cluster.
		return &errs.Error{Class: errs.ErrFenced, Op: "keep the deleted rows",
			Reason: "the store is fenced, no data is lost", Err: err,
			Advice: hint.Say("run the same command again to finish, or: %s", d.undoCommand())}
	}
	return err
}

// declinesRows tells whether the plan, or the run that carries it out, has --deleted-rows none.
func (d *driver) declinesRows() bool {
	return d.plan.DeclinesRows() ||
		d.plan.DeletedRows == "" && d.options.DeletedRows.File == deletedrows.None
}

// recallFileStatus puts the status of the deleted-rows file into the result of a run that has not
// made its plan.
func (d *driver) recallFileStatus(ctx context.Context) (err error) {
	switch p := d.plan; {
	case p.ToTS == 0 || p.DeletedCommits != nil && p.DeletedCommits.Rows == 0:
	case d.declinesRows() && !d.options.DeletedRows.IsDemanded():
		d.result.DeletedRows = &deletedrows.FileStatus{NotSaved: deletedrows.Declined}
	case d.options.Given != nil:
		d.result.DeletedRows = &deletedrows.FileStatus{NotSaved: deletedrows.ByPlan}
	default:
		d.result.DeletedRows, err = d.options.DeletedRows.Recall(d.notedRowsFile(ctx), p.ToTS)
	}
	return err
}

// notedRowsFile describes the file of the plan, with its newest checksum if a store has noted one.
func (d *driver) notedRowsFile(ctx context.Context) plan.RowsFile {
	noted := plan.RowsFile{Path: d.plan.DeletedRows}
	for _, dir := range undo.StatusAll(ctx, d.stores) {
		for _, r := range dir.Repairs {
			for _, f := range r.RowsFiles {
				if r.RepairID == d.plan.PlanID && f.Path == noted.Path && f.Sum != "" {
					noted = f
				}
			}
		}
	}
	return noted
}
