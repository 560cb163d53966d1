package rocks

// NoteGap notes a record that has a good checksum, and that its reader cannot use.
func (cf *CF) NoteGap(user []byte, err error) {
	cf.db.gaps.add(Gap{CF: cf.Meta.Name, Path: cf.db.Dir, First: user, Last: user, Err: err})
}
