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
	// Titan frees records of an aligned file by punching holes. So the count and the keys can only
	// be compared for a file without alignment.
	exact := want.HasMeta && want.BlockSize == 0
	return err == nil && f.Size == want.Size && (!exact || f.Entries == want.Entries &&
		bytes.Equal(f.Smallest, want.Smallest) && bytes.Equal(f.Largest, want.Largest)), err
}

// Name is the name of the blob file.
func (f File) Name() string { return blobName(f.Number) }
