package reenter

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
)

// This file has what only the files and tables of older releases need.

// noEnd is the doubt about a file whose last line has no field end, and the problem by which the
// operator accepts it. Release 0.8.0 and earlier wrote such files.
const noEnd = "no-end"

func (f *file) refuseWithoutEnd() error {
	return &errs.Error{Class: errs.ErrProblems, Op: "use", Path: f.path,
		Reason: "its last line has no field end, so it may be cut off or filtered",
		Advice: hint.Say("pass the entire file. Only if release 0.8.0 or earlier has written it, "+
			"add `--force=%s`", noEnd)}
}

// upgradeJournal adds rowCountColumn to the journal of release 0.10.0 and earlier.
func (s *session) upgradeJournal() error {
	const duplicateColumn, unknownColumn = 1060, 1054
	_, err := s.hasRow("SELECT row_count FROM %s LIMIT 0", journal)
	if errorNumber(err) != unknownColumn {
		return err
	}
	_, err = s.exec("ALTER TABLE " + journal + " ADD " + rowCountColumn)
	if errorNumber(err) == duplicateColumn { // another run has added it
		return nil
	}
	return err
}

// isInScriptLog is isInRevertLog for the table of reenter.py. It has the SHA-256 of entire files.
func (r *reverter) isInScriptLog() (bool, error) {
	found, err := r.catalog.hasRow("SELECT 1 FROM tikv_repair.reverted WHERE sha256 = '%s'",
		r.fileSum)
	return found, unlessDenied(err)
}
