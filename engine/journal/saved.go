package journal

import "slices"

// SavedFrom returns the new paths of the files that were saved from a directory, by their names.
func (t *Tx) SavedFrom(dir string) (map[string]string, error) {
	dir, err := t.rel(dir)
	paths := map[string]string{}
	for _, s := range t.J.Saved {
		if t.fs.PathDir(s.Path) == dir {
			paths[t.fs.PathBase(s.Path)] = t.abs(s.UndoPath)
		}
	}
	return paths, err
}

// Hold is Save for a file that stays in use. Undo does not need it, so FreeHeld can delete it.
func (t *Tx) Hold(path string) error {
	before := len(t.J.Saved)
	err := t.Save(path)
	if len(t.J.Saved) > before {
		t.J.Saved[before].Held = true
	}
	return err
}

// HeldBytes returns the size of the files that Hold has saved.
func (t *Tx) HeldBytes() (n int64) {
	for _, s := range t.J.Saved {
		if s.Held && !t.J.Discarded {
			n += s.Bytes
		}
	}
	return n
}

// FreeHeld deletes these files from the undo files of a finished or undone edit. TiKV may run.
// After a crash, a second call deletes the rest.
func (t *Tx) FreeHeld() error {
	if t.J.State != Done && t.J.State != Undone || t.HeldBytes() == 0 {
		return nil
	}
	if err := t.checkOwner(); err != nil {
		return err
	}
	t.J.Freed = true
	if err := t.saveJournal(); err != nil {
		return err
	}
	rest := slices.DeleteFunc(slices.Clone(t.J.Saved), func(s Saved) bool { return s.Held })
	isNeeded := map[string]bool{} // a file can be saved, too
	for _, s := range rest {
		isNeeded[s.UndoPath] = true
	}
	for _, s := range t.J.Saved {
		if !isNeeded[s.UndoPath] {
			if err := removeIfThere(t.fs, t.abs(s.UndoPath)); err != nil {
				return err
			}
		}
	}
	t.J.Saved = rest
	return t.saveJournal()
}
