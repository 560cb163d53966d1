// Package saverows writes the deleted-rows file of a rewind, from its undo files. It opens these
// as stores (package keptrows), and lets package deletedrows read them.
package saverows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Options of Save.
type Options struct {
	File    deletedrows.Options
	Threads int
	Memory  int64
	// RepairID chooses the rewind; "": see Save.
	RepairID string
	// IsUnasked: the operator has not typed deleted-rows. Save then refuses to write the rows of
	// encrypted stores, or a file that is known to be incomplete.
	IsUnasked bool
	// AskPD returns what PD knows of the GC safe point of the repaired stores. It may be nil.
	AskPD func(*cluster.Cluster) (export.SafePoint, error)
}

// A MixedError refuses stores that are in the middle of a repair.
type MixedError struct{ State undo.State }

func (e *MixedError) Error() string { return e.State.String() }

// Result describes a written file.
type Result struct {
	RepairID string  `json:"repair_id"`
	ToTS     mvcc.TS `json:"to_ts"`
	ToTime   string  `json:"to_time"`
	File     string  `json:"file"`
	Lines    int64   `json:"lines"`
	// Doubts are those in the last line of the file.
	Doubts []deletedrows.Doubt `json:"doubts"`
	// MissingStores took part in the rewind, and may have rows that no other store has.
	MissingStores []uint64 `json:"missing_stores,omitempty"`
	// BareStores are those with keptrows.Opened.IsBare.
	BareStores []uint64 `json:"stores_with_bare_undo_files,omitempty"`
	// UnprovenRows counts the rows whose previous version may be gone.
	UnprovenRows int64 `json:"rows_without_before,omitempty"`
	// UnreadableLines includes their lines. DisputedLines counts those with the field disputed.
	UnreadableLines int64 `json:"unreadable_lines,omitempty"`
	DisputedLines   int64 `json:"disputed_lines,omitempty"`
	// LacksSchema: lines have no table and no columns, because the schema cannot be read.
	LacksSchema bool `json:"schema_unreadable,omitempty"`
	// RawEntries counts the deleted entries of RawKV, which the file cannot have.
	RawEntries int64 `json:"raw_entries_not_saved,omitempty"`
	// OtherRewinds are the ids of other rewinds whose rows are not saved yet.
	OtherRewinds []string `json:"other_unsaved_rewinds,omitempty"`
}

// Err returns an error if a line may be missing, incomplete or wrong.
func (r *Result) Err() error {
	e := &errs.Error{Class: errs.ErrCorrupt, Op: "save the deleted rows in", Path: r.File}
	switch {
	case len(r.MissingStores) > 0:
		e.Reason = "rows may be missing: the undo files of " + humanize.Stores(r.MissingStores) +
			" were not read"
		e.Advice = hint.Words("unless they are lost, pass the directories of all stores, or " +
			"copies of their undo files: docs/runbooks/deleted-rows.md")
	case len(r.BareStores) > 0:
		e.Reason = "rows and values may be missing: the undo files of " +
			humanize.Stores(r.BareStores) + " have no unapplied entries, and few long values"
	case r.UnprovenRows > 0:
		e.Reason = fmt.Sprintf("before_unreadable marks %s whose previous version may be gone",
			humanize.Plural(r.UnprovenRows, "row", "rows"))
		e.Advice = hint.Words("if you have left out a store, or PD, pass its directory, too")
	case r.UnreadableLines > 0:
		e.Reason = "unreadable or before_unreadable marks " +
			humanize.Plural(r.UnreadableLines, "line", "lines") + " with a destroyed value"
		e.Advice = hint.Say("if you have left out a store, pass its directory, too. With " +
			"before_unreadable, the restored row is damaged as well: `check DIR…` names its repair")
	case r.LacksSchema:
		e.Reason = "some lines have no table and no columns, because their definition is damaged"
		e.Advice = hint.Words("if you have left out a store, pass its directory, too")
	case r.DisputedLines > 0:
		e.Reason = "disputed marks " + humanize.Plural(r.DisputedLines, "line", "lines") +
			" in which the replicas contradict each other"
		e.Advice = hint.Words("to see the values of one replica, pass only its directory")
	default:
		return nil
	}
	return e
}

// RawErr returns an error if the rewind has deleted entries of RawKV. The rows can be complete.
func (r *Result) RawErr() error {
	if r.RawEntries == 0 {
		return nil
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "save the deleted rows in", Path: r.File,
		Reason: fmt.Sprintf("the file cannot have the %d deleted RawKV entries", r.RawEntries),
		Advice: hint.Words("if you need them, keep the undo files")}
}

// Save writes the file of the newest rewind whose rows are not saved yet, or else of the newest
// one. Stores that were added after that rewind may be among dirs.
func Save(ctx context.Context, dirs []rpc.Client, o Options) (*Result, error) {
	if err := o.File.Check(); err != nil {
		return nil, err
	}
	s := &saver{Options: o, dirs: dirs}
	if err := s.chooseRewind(ctx); err != nil {
		return nil, err
	}
	defer askClose.Try(context.WithoutCancel(ctx), dirs, rpc.Empty{})
	if err := s.write(ctx); errs.Unreadable(err) {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "save the deleted rows", Err: err,
			Advice: hint.Words("leave out that store: other replicas may have its rows")}
	} else if err != nil {
		return nil, err
	}
	// A read-only store still gives its rows. An incomplete file is noted, too: undo must void it.
	s.written.IsIncomplete = s.result.Err() != nil
	for _, noted := range askNoteSaved.Try(ctx, s.rewound, s.written) {
		if noted.Err != nil {
			rpc.Say(ctx, "warning: discard will not know that the rows of %s are saved: %v",
				noted.Dir(), noted.Err)
		}
	}
	return &s.result, errs.Interrupted(ctx)
}

// saver is one call of Save.
type saver struct {
	Options
	dirs []rpc.Client
	// rewound are those of dirs that have undo files of the rewind, and files describes these.
	rewound []rpc.Client
	files   []*undoFiles
	result  Result
	written plan.RowsFile
}

func (s *saver) chooseRewind(ctx context.Context) error {
	statuses := undo.StatusAll(ctx, s.dirs)
	var rewinds []*undo.Repair
	for _, dir := range statuses {
		if dir.Err != nil {
			return dir.Err
		}
		if dir.Empty {
			return &errs.Error{Class: errs.ErrNotStore, Op: "read", Path: dir.Dir,
				Reason: "this is no data directory of TiKV",
				Advice: hint.Words("correct the path, or leave it out")}
		}
		for _, b := range slices.Backward(dir.Repairs) {
			if b.ToTS != 0 && b.Done() && !b.Discarded &&
				cmp.Or(s.RepairID, b.RepairID) == b.RepairID {
				rewinds = append(rewinds, b)
			}
		}
	}
	if state := undo.StateOf(statuses); state.Mixed() {
		return &MixedError{state}
	}
	if len(rewinds) == 0 {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "save the deleted rows",
			Reason: "there are no undo files of a rewind, or it is undone",
			Advice: hint.Say("`status %D`", dirsOf(s.dirs))}
	}
	undo.LookAtRows(s.File.FS, statuses, undo.FullLook)
	chosen := slices.MaxFunc(rewinds, func(a, b *undo.Repair) int {
		return cmp.Or(urgencyOf(a)-urgencyOf(b), cmp.Compare(a.Started, b.Started))
	})
	r := &s.result
	r.RepairID, r.ToTS, r.ToTime = chosen.RepairID, chosen.ToTS, chosen.ToTS.RFC3339()
	for i, dir := range statuses {
		for _, b := range dir.Repairs {
			if b.RepairID == r.RepairID && slices.Contains(rewinds, b) {
				s.rewound = append(s.rewound, s.dirs[i])
			} else if b.RowsUnsaved && !slices.Contains(r.OtherRewinds, b.RepairID) {
				r.OtherRewinds = append(r.OtherRewinds, b.RepairID)
			}
		}
	}
	return nil
}

// urgencyOf ranks a rewind. One that has given an incomplete file may never give another, so it
// must not keep the others waiting.
func urgencyOf(b *undo.Repair) int {
	switch {
	case !b.RowsUnsaved:
		return 0
	case slices.ContainsFunc(b.RowsFiles, func(f plan.RowsFile) bool { return f.IsIncomplete }):
		return 1
	}
	return 2
}

func dirsOf(stores []rpc.Client) (dirs []string) {
	for _, s := range stores {
		dirs = append(dirs, s.Dir())
	}
	return dirs
}

// findMissing notes the stores of the rewind that are not read, unless the others have all their
// rows.
func (s *saver) findMissing() error {
	var covered []cluster.Span
	var read []uint64
	for i, u := range s.files {
		if at := slices.Index(read, u.StoreID); at >= 0 {
			return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: fmt.Sprintf(
				"%s and %s are both store %d", s.rewound[at].Dir(), s.rewound[i].Dir(), u.StoreID)}
		}
		covered, read = append(covered, u.Sufficient...), append(read, u.StoreID)
		if u.IsBare {
			s.result.BareStores = append(s.result.BareStores, u.StoreID)
		}
	}
	if len(keyrange.Outside([]cluster.Span{scan.SpanOf(nil, nil)}, keyrange.Union(covered))) > 0 {
		s.result.MissingStores = slices.DeleteFunc(slices.Clone(s.files[0].Stores),
			func(id uint64) bool { return slices.Contains(read, id) })
	}
	return nil
}

func (s *saver) write(ctx context.Context) (err error) {
	r := &s.result
	if s.files, err = askOpen.All(ctx, s.rewound, r.RepairID, nil); err != nil {
		return err
	}
	if err := s.findMissing(); err != nil {
		return err
	}
	isEncrypted := func(u *undoFiles) bool { return u.IsEncrypted }
	if s.IsUnasked && slices.ContainsFunc(s.files, isEncrypted) {
		return errors.New((&deletedrows.FileStatus{NotSaved: deletedrows.Encrypted}).Why())
	} else if err := r.Err(); s.IsUnasked && err != nil {
		return errors.New(errs.Reason(err))
	}
	job := &deletedrows.Job{Stores: s.rewound, Note: &s.files[0].Note, Threads: s.Threads,
		Memory: s.Memory, Previous: &newer.Previous{T: r.ToTS},
		CountOptions: deletedrows.CountOptions{T: r.ToTS, InTurn: s.Threads == 1, FromUndo: true,
			ListAll: true, SizeLimit: deletedrows.SampleBytes, ComparesValues: true,
			ComparesPrevious: true, Vote: s.files[0].Note.Vote}}
	job.Previous.MayDiffer = job.Note.ComparesPrevious
	if len(r.MissingStores) > 0 {
		job.Doubts = append(job.Doubts, deletedrows.OtherStores)
	}
	if len(r.BareStores) > 0 {
		job.Doubts = append(job.Doubts, deletedrows.Unlisted)
	}
	if slices.ContainsFunc(s.files, func(u *undoFiles) bool { return u.LacksPrevious }) {
		if err := s.openRepaired(ctx, job); err != nil {
			return err
		}
	}
	if _, err := askServe.All(ctx, s.rewound, rpc.Empty{}, nil); err != nil {
		return err
	}
	job.Count, err = deletedrows.CountRewind(ctx, s.rewound, deletedrows.Count{}, job.CountOptions)
	if err != nil || job.Count.Damage != nil {
		return cmp.Or(err, job.Count.Damage)
	}
	file := job.NewFile(ctx, s.File)
	r.File, err = file.Save()
	s.written, r.RawEntries = file.Describe(r.File), s.files[0].RawEntries
	r.Lines, r.Doubts, r.UnprovenRows = job.Count.Lines(), job.ListDoubts(), job.Previous.Unproven
	r.LacksSchema = job.Count.LacksSchema
	r.UnreadableLines, r.DisputedLines = job.Marked.Unreadable, job.Marked.Disputed
	return err
}
