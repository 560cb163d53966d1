package deletedrows

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Job saves the versions after T from the undo files of some stores.
type Job struct {
	Stores []rpc.Client
	// Count is the result of CountRewind with these options. It must have listed the versions.
	CountOptions
	Count *Count
	Note  *plan.RowsNote
	// Doubts are added to those of Note.
	Doubts   []Doubt
	Previous *newer.Previous
	Threads  int
	Memory   int64
	// Marked counts the marked lines, once the file is written.
	Marked Marked
}

// NewFile returns the file of the job. It is not written yet.
func (j *Job) NewFile(ctx context.Context, o Options) *File {
	return &File{Options: o, T: j.T, Size: EstimateFile(j.Count, j.Count.Lines()).LeastBytes,
		Write: func(w io.Writer) error { return j.write(ctx, o, w) }, marked: &j.Marked}
}

// ListDoubts returns the doubts of the last line. They are final when all other lines are written.
func (j *Job) ListDoubts() []Doubt {
	return slices.DeleteFunc(slices.Clone(allDoubts), func(d Doubt) bool {
		isFound := d == Unlisted && !j.Count.Exact ||
			d == MaybeCollected && j.Previous.Unproven > 0 ||
			d == ReplicasDiffer && j.Marked.Disputed > 0 ||
			d == Unreadable && (j.Marked.Unreadable > 0 || j.Count.LacksSchema)
		return !isFound && !slices.Contains(j.Doubts, d) && !slices.Contains(j.Note.Doubts, d)
	})
}

// write writes the content of the file, and shows its progress. It fails unless the stores send as
// many lines as were counted.
func (j *Job) write(ctx context.Context, o Options, w io.Writer) error {
	content := &Content{T: j.T, Schema: j.Count.Schema, Reported: j.Note.Tables,
		Partial: setOf(j.Note.Partial), OnlyIndexesMissing: setOf(j.Note.OnlyIndexesMissing),
		Threads: j.Threads, Memory: j.Memory,
		Doubts: func(m Marked) []Doubt { j.Marked = m; return j.ListDoubts() }}
	query := newer.Options{Rows: true, Previous: true, Agreement: j.Count.Agreement, Vote: j.Vote,
		DisputesLone: !j.Vote.HasNewer && !slices.Contains(j.Note.Doubts, MaybeCollected)}
	return readNewer(ctx, j.Stores, j.CountOptions, func(list newer.List) error {
		lines := j.Count.Lines()
		phase := progress.Begin(o.FS, "saving the deleted rows").
			Needs(progress.Items, lines, "versions")
		defer phase.End()
		err := content.encode(ctx, w, func(n int64) { phase.Done.Add(n) },
			func(ctx context.Context, add func(*cluster.Row) error) error {
				each := func(add func(*cluster.Row) error) error {
					return list.Each(ctx, query,
						func(v *newer.Version) error { return add(&v.Row) })
				}
				return j.Previous.Fill(ctx, each, add)
			})
		if sent := phase.Done.Load(); err == nil && sent != lines {
			err = fmt.Errorf("%d versions were counted, but the stores send %d", lines, sent)
		}
		return err
	})
}

func setOf(list []mvcc.TS) map[mvcc.TS]bool {
	set := make(map[mvcc.TS]bool, len(list))
	for _, t := range list {
		set[t] = true
	}
	return set
}
