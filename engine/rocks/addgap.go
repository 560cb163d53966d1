package rocks

// NoteGap adds one user key to DB.Gaps, the list of unreadable keys. It is for a record that has a
// good checksum, but that the caller cannot use. err says why.
func (cf *CF) NoteGap(user []byte, err error) { cf.NoteGaps(user, user, err) }

// NoteGaps is NoteGap for the keys from first to last.
func (cf *CF) NoteGaps(first, last []byte, err error) {
	cf.db.gaps.add(Gap{CF: cf.Meta.Name, Path: cf.db.Dir, First: first, Last: last, Err: err})
}
