package undo

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// discard always deletes the undo files. What it keeps depends on the work that is left:
//
//	the repair                              discard keeps
//	is undone, or is a clean                nothing
//	is done, and TiKV has not run since     a record: see journal.Tx.Reduce
//	has lost TiDB's schema                  a record, because TiDB must never start
//	is in service                           only the loss: see ClosedRepair
//
// So the discard at the end of resume's steps closes a repair, also after an earlier discard.

// hasOpenSteps tells whether discard must keep a record of the repair.
func (b *Repair) hasOpenSteps() bool {
	return b.Done() && b.journal.changesData() && (!b.hasServed || b.loss.ForbidsTiDB())
}

// chooseToDiscard describes l.tx. Only the later repairs tell whether TiKV has run since.
func (l *directory) chooseToDiscard() (*Chosen, error) {
	all, err := Status(l.fs, l.dir, Brief)
	if err != nil {
		return nil, err
	}
	_, b := findUndoFiles([]*DirStatus{{Repairs: all}}, l.tx.J.PlanID)
	if b == nil { // without the lock, another discard may be faster
		b = &Repair{RepairID: l.tx.J.PlanID, PlanID: l.tx.J.PlanID, Unchanged: true}
	} else {
		l.addDetail(b)
	}
	b.Unchanged = b.Unchanged || b.Discarded && b.hasOpenSteps()
	l.chosen = b
	return &Chosen{Repair: b, Places: recordedStores(l.tx), SameHost: l.tx.OnSameHost()},
		l.tx.MayDiscard()
}

// askDiscard deletes the undo files.
var askDiscard = rpc.New("undo/discard", (*directory).discard).Checked(rpc.NotNil)

func (l *directory) discard(context.Context, rpc.Empty) (*Repair, error) {
	if !l.request.LeavePD {
		l.chosen.Notes = l.discardMeta(l.fs, l.tx)
	}
	return l.chosen, commit.Stopped(l.fs, l.dir, "discard", writingNotBegun, l.deleteUndoFiles())
}

func (l *directory) deleteUndoFiles() error {
	b, t := l.chosen, l.tx
	markRewind := func() error { return scan.MarkRewind(l.fs, l.dir, t) }
	b.Discarded = false
	if b.hasOpenSteps() && !t.J.Unfenced {
		// This reads the files again, because describeRepair ignores errors, and a passing error
		// must not cost the record.
		record, result, err := agent.ShortenRecord(t, summarizeRepair)
		if err == nil {
			b.Discarded = true
			return t.Reduce(record, result, markRewind)
		}
		if !errs.Unreadable(err) {
			return err
		}
		b.Notes = append(b.Notes, l.dir+" keeps no record of the repair, because its undo files "+
			"are damaged: "+errs.Reason(err))
	}
	return t.Discard(markRewind, func() error { return l.saveLoss(b) })
}

// needsNoLock tells whether discard may delete the undo files of t while another process has locked
// the directory. If that process is a server, no harm is done: no server reads undo files. But it
// could be an undo, which needs the undo files.
//
// So the result is true in only three cases. The repair is done, and undo would refuse it. Or the
// repair is done, and the directory is of PD, which works without the saved files. Or an earlier
// discard has already begun to delete the undo files.
func (l *directory) needsNoLock(t *journal.Tx) bool {
	switch t.J.State {
	case journal.Done:
		return pd.Is(l.fs, l.dir) || t.LacksUndoFiles() ||
			errors.Is(t.CheckUndo(), errs.ErrPlanMismatch)
	case journal.Discarding:
		return true
	}
	return false
}

// ClosedRepair is the loss of a repair that discard has closed. status shows it, and no command
// derives a step from it.
type ClosedRepair struct {
	RepairID    string        `json:"repair_id"`
	Started     string        `json:"started"`
	LossSummary *loss.Summary `json:"loss_summary"`
}

// closedPrefix begins the name of the file with a ClosedRepair, in the data directory.
const closedPrefix = journal.UndoRoot + ".result-"

func (l *directory) saveLoss(b *Repair) error {
	if !b.Done() || b.loss.IsEmpty() {
		return nil
	}
	content, err := json.Marshal(ClosedRepair{b.RepairID, b.journal.Started, b.loss})
	if err != nil {
		return err
	}
	return fsys.ReplaceFile(l.fs, l.fs.PathJoin(l.dir, closedPrefix+b.RepairID+".json"), ".tmp",
		content, fsys.ModelDir(l.fs, l.dir))
}

// readClosed returns the closed repairs of a directory, as far as they are readable.
func readClosed(fs fsys.FS, dir string) (all []ClosedRepair) {
	names, _ := fs.List(dir)
	for _, name := range names {
		var c ClosedRepair
		if strings.HasPrefix(name, closedPrefix) && strings.HasSuffix(name, ".json") &&
			commit.ReadJSON(fs, fs.PathJoin(dir, name), "result", &c) == nil &&
			c.LossSummary != nil {
			all = append(all, c)
		}
	}
	return all
}

// ListClosed returns the repairs that all directories have closed, the newest first.
func ListClosed(dirs []*DirStatus) (all []ClosedRepair) {
	for _, d := range dirs {
		for _, c := range d.Closed {
			isSame := func(known ClosedRepair) bool { return known.RepairID == c.RepairID }
			if open, _ := findUndoFiles(dirs, c.RepairID); open < 0 &&
				!slices.ContainsFunc(all, isSame) {
				all = append(all, c)
			}
		}
	}
	slices.SortFunc(all, func(a, b ClosedRepair) int { return cmp.Compare(b.Started, a.Started) })
	return all
}

// withoutRecords returns the statuses without the repairs of which only a record is left, unless
// there are no others. So undo and discard prefer a repair that still has undo files.
func withoutRecords(statuses []*DirStatus) (filtered []*DirStatus) {
	left := 0
	for _, s := range statuses {
		s = new(*s)
		s.Repairs = slices.DeleteFunc(slices.Clone(s.Repairs),
			func(b *Repair) bool { return b.Discarded && !b.Fenced })
		filtered, left = append(filtered, s), left+len(s.Repairs)
	}
	if left == 0 {
		return statuses
	}
	return filtered
}
