package journal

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
