package titan

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// Whole tells whether the blob file in dir is the one that the MANIFEST describes, and reads
// without damage. A wrong file that passes this test still gives no value of another key: Store.Get
// compares the key of each record.
func (m *Manifest) Whole(fs base.FS, dir string, want File) (bool, error) {
	s := &Store{fs: fs, dir: dir, manifest: &Manifest{Path: m.Path, Files: map[uint64]File{}},
		open: map[uint64]*handle{}}
	defer s.Close()
	f, err := s.describe(want.Number)
	if base.Unreadable(err) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if f.Size != want.Size {
		return false, nil
	}
	// Only the size can be compared in two cases: an old MANIFEST has no count and no keys, and
	// Titan frees records of an aligned file by punching holes.
	aligned := want.BlockSize != 0
	if !want.HasMeta || aligned {
		return true, nil
	}
	sameKeys := bytes.Equal(f.Smallest, want.Smallest) && bytes.Equal(f.Largest, want.Largest)
	return f.Entries == want.Entries && sameKeys, nil
}

// Name is the name of the blob file.
func (f File) Name() string { return blobName(f.Number) }
