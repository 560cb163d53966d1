package journal

import (
	"unicode/utf8"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Switch is a small file whose entire content is replaced by rename, such as CURRENT.
type Switch struct {
	Path string `json:"path"`
	Old  string `json:"old"`
	New  string `json:"new"`
	// Absent: the file did not exist. Damaged is its old content if that is not valid UTF-8.
	Absent  bool   `json:"absent,omitempty"`
	Damaged []byte `json:"damaged,omitempty"`
}

// oldContent returns the old content of the file.
func (s *Switch) oldContent() string {
	if s.Damaged != nil {
		return string(s.Damaged)
	}
	return s.Old
}

// compareContent tells whether the file has its old or its new content now; both are false if it
// has another one.
func (s *Switch) compareContent(t *Tx) (isOld, isNew bool, content []byte, err error) {
	content, err = fsys.ReadFile(t.fs, t.abs(s.Path), fsys.SmallFile)
	if s.Absent && isNotExist(err) {
		return true, false, nil, nil
	}
	if err != nil {
		return false, false, nil, err
	}
	isOld = !s.Absent && string(content) == s.oldContent()
	isNew = string(content) == s.New
	return isOld, isNew, content, nil
}

// Replace stages new content for a small file that is switched at the end of publishing.
func (t *Tx) Replace(path string, content []byte) error {
	s := Switch{New: string(content)}
	like, err := fsys.Like(t.fs, path)
	if err != nil {
		return err
	}
	old, err := fsys.ReadFile(t.fs, path, fsys.SmallFile)
	switch {
	case isNotExist(err):
		s.Absent = true
	case err != nil:
		return err
	case utf8.Valid(old):
		s.Old = string(old)
	default:
		s.Damaged = old
	}
	if err := fsys.WriteFileSync(t.fs, path+StagedSuffix, content, like); err != nil {
		return err
	}
	s.Path, err = t.rel(path)
	if err != nil {
		return err
	}
	t.J.Switches = append(t.J.Switches, s)
	return nil
}

// switchBack restores the old content of a file, if possible by a hard link: that needs no space.
func (t *Tx) switchBack(s Switch) error {
	p := t.abs(s.Path)
	if s.Absent {
		return t.remove(p)
	}
	if saved := t.findSaved(s.Path); saved != nil {
		kept := t.abs(saved.UndoPath)
		old, err := fsys.ReadFile(t.fs, kept, fsys.SmallFile)
		savedIsIntact := err == nil && string(old) == s.oldContent()
		if savedIsIntact {
			if err := t.link(kept, p+StagedSuffix); err == nil {
				return fsys.RenameSync(t.fs, p+StagedSuffix, p)
			}
		}
	}
	// Without a link, write the old content from the journal.
	return fsys.ReplaceFile(t.fs, p, StagedSuffix, []byte(s.oldContent()), p)
}
