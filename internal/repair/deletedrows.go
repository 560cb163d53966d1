package repair

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
)

// This file has the two steps that read the versions which a rewind deletes. priceRewind counts
// them for the preview. saveDeletedRows writes them into a file, after the operator's yes and
// before the first fence. So a run that continues a fenced repair finds the file complete.

// priceRewind sets the loss of a new rewind and the price in its plan, and chooses the file for the
// deleted rows.
func (d *driver) priceRewind(ctx context.Context) (err error) {
	count := new(sumPreviews(d.members, (*agent.Preview).Estimate))
	if !d.mode.fromFiles {
		if count, err = deletedrows.CountRewind(ctx, d.memberStores(), *count,
			d.priceOptions()); err != nil {
			return err
		}
	}
	d.result.Loss = describeLoss(d.plan, d.reports, d.members, count)
	p := d.plan
	p.Price, p.SchemaChanges = d.result.Loss.Price(), count.SchemaChanges
	if c := p.Consistency; c != nil && c.Price != nil && c.TS == p.ToTS {
		if count.Txns == nil { // only the planner has estimated the commits
			p.Price.Commits = c.Price.Commits
		}
		c.Price, p.Verdict().Price = p.Price, p.Price
	}
	if p.Price.Rows == 0 {
		return nil
	}
	return d.chooseRowsFile(ctx, count)
}

func (d *driver) priceOptions() deletedrows.CountOptions {
	wish := d.options.DeletedRows
	o := deletedrows.CountOptions{T: d.plan.ToTS, InTurn: d.options.Threads == 1}
	// A rehearsal writes no file, so an estimate is enough for a large rewind.
	o.ListAll = wish.SavesAnyNumber(d.describeRewind()) && d.options.Rehearsal == nil
	if wish.File != deletedrows.None {
		o.SizeLimit = deletedrows.SampleBytes
	}
	o.ComparesValues = wish.MaySave(d.describeRewind()) && d.options.Rehearsal == nil
	// Replicas with the same newer versions can have different previous ones: each store runs GC by
	// itself, and an examination may have found replicas that are missing rows.
	o.ComparesPrevious = d.plan.MayBeCollected() || len(d.options.Plan.Examination.Differences) > 0
	return o
}

func (d *driver) describeRewind() deletedrows.Rewind {
	newest := d.plan.Consistency.Newest
	for _, m := range rewoundMembers(d.members) {
		newest = max(newest, m.Preview.NewestCommitTS)
	}
	return deletedrows.Rewind{Period: newest.Time().Sub(d.plan.ToTS.Time()),
		Encrypted: slices.ContainsFunc(d.stores, func(s *clusterStore) bool { return s.Encrypted })}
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

// chooseRowsFile decides whether the deleted rows are saved, and where.
func (d *driver) chooseRowsFile(ctx context.Context, count *deletedrows.Count) error {
	lines := count.Once.VersionsRemoved
	for _, t := range count.Once.Tables {
		lines -= t.IndexVersions
	}
	if unsaved := d.options.DeletedRows.FindObstacle(count, d.describeRewind()); unsaved != nil {
		d.result.DeletedRows = unsaved
		return nil
	}
	if count.Damage != nil {
		return d.noteReceipt("", count.Damage)
	}
	estimate := deletedrows.EstimateFile(count, lines)
	content := d.describeContent(count)
	d.rowsFile = &deletedrows.File{Options: d.options.DeletedRows, T: d.plan.ToTS,
		Write: func(w io.Writer) error { return d.writeDeletedRows(ctx, content, lines, w) },
		Size:  estimate.LeastBytes, Reserved: d.listSpaceNeeded()}
	if d.options.Rehearsal != nil { // to compare with an existing file, it would read all rows
		d.rowsFile.Write = func(io.Writer) error { return nil }
	}
	path, isWritten, chooseErr := d.rowsFile.Choose()
	err := d.noteReceipt(path, chooseErr)
	if chooseErr == nil && !isWritten {
		d.result.DeletedRows.Estimate = estimate
	}
	return err
}

// describeContent returns all that the file needs besides the versions.
func (d *driver) describeContent(count *deletedrows.Count) *deletedrows.Content {
	d.summarizeLoss() // for the doubts
	replicasDiffer := len(d.options.Plan.Examination.Differences) > 0
	content := &deletedrows.Content{T: d.plan.ToTS, Schema: count.Schema,
		Agreement: count.Agreement,
		Reported:  d.reports.Tables, Threads: d.options.Threads, Memory: d.options.Memory,
		Doubts: deletedrows.FindDoubts(d.plan, count, replicasDiffer)}
	if o := d.plan.Consistency.Outage; o != nil {
		content.Partial, content.OnlyIndexesMissing = o.Partial, o.OnlyIndexesMissing
	}
	return content
}

// writeDeletedRows writes the content of the file, and shows its progress. It fails unless the
// stores send as many lines as the preview has counted.
func (d *driver) writeDeletedRows(ctx context.Context, content *deletedrows.Content, lines int64,
	w io.Writer) error {
	return deletedrows.ReadNewer(ctx, d.memberStores(), d.priceOptions(),
		func(newer cluster.Newer) error {
			phase := progress.Begin(d.options.DeletedRows.FS, "saving the deleted rows").
				Needs(progress.Items, lines, "versions")
			defer phase.End()
			err := content.WriteLines(ctx, newer, w, func(n int64) { phase.Done.Add(n) })
			if sent := phase.Done.Load(); err == nil && sent != lines {
				err = fmt.Errorf("the preview has counted %d versions, but the stores send %d",
					lines, sent)
			}
			return err
		})
}

// noteReceipt puts the path of the file into the plan and the result, or the error that has
// prevented it. It returns that error only if the repair must not go on.
func (d *driver) noteReceipt(path string, err error) error {
	if err == nil {
		d.plan.DeletedRows, d.result.DeletedRows = path, &deletedrows.Receipt{File: path}
		return nil
	}
	d.plan.DeletedRows, d.result.DeletedRows, d.rowsFile = "", deletedrows.Failure(err), nil
	if d.options.DeletedRows.IsDemanded() || deletedrows.EndsRepair(err) {
		return err
	}
	return nil
}

// saveDeletedRows writes the file that chooseRowsFile has chosen, if any.
func (d *driver) saveDeletedRows() error {
	if d.rowsFile == nil {
		return nil
	}
	announced := d.plan.DeletedRows
	d.options.Step("saving the deleted rows")
	if err := d.noteReceipt(d.rowsFile.Save()); err != nil {
		return err
	}
	d.result.DeletedRows.Saved = d.plan.DeletedRows != ""
	if d.plan.DeletedRows != announced {
		d.sealPlan()
	}
	return nil
}

// recallReceipt puts the receipt into the result of a run that has not made its plan.
func (d *driver) recallReceipt() (err error) {
	switch p := d.plan; {
	case p.ToTS == 0 || p.Price != nil && p.Price.Rows == 0:
	case d.options.Given != nil:
		d.result.DeletedRows = &deletedrows.Receipt{NotSaved: deletedrows.ByPlan}
	default:
		d.result.DeletedRows, err = d.options.DeletedRows.Recall(p.DeletedRows)
	}
	return err
}
