package journal

import "github.com/tikv-repair/tikv-repair/engine/fsys"

// This file has the steps of undo for an edit with Moves.Ordered.

// restoreDurably restores a saved file, so that no crash can keep a later file without this one.
func (t *Tx) restoreDurably(s Saved) error {
	if err := t.restoreSavedFile(s); err != nil {
		return err
	}
	return fsys.SyncDir(t.fs, t.fs.PathDir(t.abs(s.Path)))
}

// checkOrderedAreGone refuses an undo if a moved file exists again. Old and new files would mix.
// TiKV moves its raft log before it opens the database, so no witness shows such a start.
func (t *Tx) checkOrderedAreGone() error {
	if !t.J.Ordered || !t.isPublished() {
		return nil
	}
	for _, m := range t.J.Moved {
		there, err := fsys.Exists(t.fs, t.abs(m))
		if err != nil {
			return err
		}
		if there && !isRewrittenAtStart(m) {
			return t.changedError(t.abs(m), "the repair has moved this file, but it exists again")
		}
	}
	return nil
}
