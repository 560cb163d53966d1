package journal

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// The operator may need the space of the undo files before the work on a repair is over. So a
// discard can leave a record: a directory with the journal, and a short plan.json and result.json.
// Open and List return it as an edit that is Done, with Journal.Discarded set. So all that reads
// the history of a store works as before the discard. Only undo refuses.

// RecordPrefix begins the name of a record in the data directory. The id of the plan follows.
const RecordPrefix = UndoRoot + ".record-"

func (t *Tx) recordDir() string { return t.fs.PathJoin(t.dir, RecordPrefix+t.J.PlanID) }
func (t *Tx) undoDir() string   { return UndoDir(t.fs, t.dir, t.J.PlanID) }

// Reduce is Discard for an edit that is Done, but leaves a record with this plan and result.
//
//	crash before the record has its journal: the undo files still have the entire plan and result.
//	crash after: readers take the record. In both cases, a rerun deletes the rest.
func (t *Tx) Reduce(plan, result any, keep ...func() error) error {
	if err := t.prepareDiscard(keep); err != nil {
		return err
	}
	if !t.IsRecord() {
		record, j := t.recordDir(), &t.J
		j.Ended, j.Discarded = t.Ended(), true
		j.Saved, j.Moved, j.Replaced, j.ForeignPanicMark = nil, nil, nil, false
		// The disk may be full, so the old files are deleted before the record is written.
		err := runInOrder(t.saveJournal, t.removeBeside,
			func() error {
				return t.empty(t.journalDir, "journal.json", "plan.json",
					"result.json")
			},
			func() error { return mkdirDurable(t.fs, t.dir, record) },
			func() error { return writeLine(t.fs, t.fs.PathJoin(record, "plan.json"), plan) },
			func() error { return writeResult(t.fs, t.fs.PathJoin(record, "result.json"), result) })
		if err != nil {
			return err
		}
		t.journalDir, j.Beside = record, nil
		if err := t.saveJournal(); err != nil {
			return err
		}
	}
	return t.removeDirs(t.undoDir())
}

// IsRecord tells whether Plan and Result read the record.
func (t *Tx) IsRecord() bool { return t.journalDir == t.recordDir() }

// IsOnlyRecord tells whether Reduce has finished, so that the edit has no undo files.
func (t *Tx) IsOnlyRecord() bool {
	if !t.IsRecord() {
		return false
	}
	// an empty one is still to be deleted
	undoDirs, err := t.fs.List(t.fs.PathJoin(t.dir, UndoRoot))
	return isNotExist(err) || len(undoDirs) > 0 && !slices.Contains(undoDirs, t.J.PlanID)
}

// locate returns an edit without its journal. Its files are those of the record, if that is
// complete.
func locate(fs fsys.FS, dataDir, planID string) (*Tx, error) {
	t := newTx(fs, dataDir, planID)
	t.J.PlanID = planID
	there, err := fsys.Exists(fs, fs.PathJoin(t.recordDir(), "journal.json"))
	if there {
		t.journalDir = t.recordDir()
	}
	return t, err
}

// FilesDir returns the directory with the plan.json and the result.json of a plan, without reading
// its journal. After an error it returns the undo directory, so that the caller fails when it reads
// there.
func FilesDir(fs fsys.FS, dataDir, planID string) string {
	t, _ := locate(fs, dataDir, planID)
	return t.journalDir
}

// Find tells whether a data directory has undo files or a record of a plan, and whether that has a
// journal. An edit without a journal has changed nothing, or is nearly discarded.
func Find(fs fsys.FS, dataDir, planID string) (exists, hasJournal bool, _ error) {
	t, err := locate(fs, dataDir, planID)
	if err != nil {
		return false, false, err
	}
	journal := fs.PathJoin(t.journalDir, "journal.json")
	found, err := fsys.Existing(fs, []string{t.undoDir(), t.recordDir(), journal})
	return len(found) > 0, slices.Contains(found, journal), err
}

// listIDs returns the sorted ids of the undo files and the records in a data directory.
func listIDs(fs fsys.FS, dataDir string) (ids []string, _ error) {
	for _, in := range []struct{ dir, prefix string }{
		{fs.PathJoin(dataDir, UndoRoot), ""}, {dataDir, RecordPrefix}} {
		st, err := fs.Stat(in.dir)
		if err != nil && !isNotExist(err) {
			return nil, errs.IO("stat", in.dir, err)
		}
		if err != nil || !st.IsDir() { // the program has the name UndoRoot, and may lie here
			continue
		}
		names, err := fs.List(in.dir)
		if err != nil {
			return nil, errs.IO("list", in.dir, err)
		}
		for _, name := range names {
			id, matches := strings.CutPrefix(name, in.prefix)
			if !matches {
				continue
			}
			if st, err := fs.Stat(fs.PathJoin(in.dir, name)); err != nil || st.IsDir() {
				ids = append(ids, id)
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids), nil
}
