package titan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// IsIntact tells whether dir has an intact copy of the blob file that the MANIFEST describes as
// want. It reads all records, and compares the size, the number of records and the key range. An
// unreadable file gives false, and no error.
//
// A different file could match in all three. Even then no reader gets the value of another key,
// because Store.Get compares the key of each record.
func (m *Manifest) IsIntact(fs fsys.FS, dir string, want File) (bool, error) {
	// describe computes a MANIFEST entry from the content of the file. It changes the file list of
	// its Store while it does so. So it gets a temporary Store, and m stays unchanged.
	s := &Store{fs: fs, dir: dir, manifest: &Manifest{Path: m.Path, Files: map[uint64]File{}},
		open: map[uint64]*handle{}}
	defer s.Close()
	got, err := s.describe(want.Number)
	if errs.Unreadable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if got.Size != want.Size {
		return false, nil
	}
	// Only the size can be compared in two cases: an old MANIFEST has no count and no keys, and
	// Titan frees records of an aligned file by punching holes.
	aligned := want.BlockSize != 0
	if !want.HasMeta || aligned {
		return true, nil
	}
	sameKeys := bytes.Equal(got.Smallest, want.Smallest) && bytes.Equal(got.Largest, want.Largest)
	return want.allowsCount(got.Entries) && sameKeys, nil
}

// Name is the name of the blob file.
func (f File) Name() string { return blobName(f.Number) }
