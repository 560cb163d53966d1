package scan

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Keyspaces returns the prefixes of the transactional user keys of all keyspaces, in order. The
// first one is empty. After an error, the list is incomplete.
func (s *Store) Keyspaces() (prefixes [][]byte, _ error) {
	prefixes = [][]byte{nil}
	if !s.HasRawV2() {
		return prefixes, nil
	}
	in, err := s.DB.CF(CFWrite).NewStream(mvcc.LockKey([]byte("x")), mvcc.LockKey([]byte("y")), nil)
	if err != nil {
		return prefixes, err
	}
	const prefixSize = 4 // an encoded key begins with the same bytes
	for ok := in.First(); ok && len(in.User()) > prefixSize; {
		prefix := bytes.Clone(in.User()[1:][:prefixSize])
		prefixes = append(prefixes, prefix)
		// After 8 bytes of the key, the encoding has a marker, and so on.
		beyond := bytes.Repeat([]byte{0xFF}, len(in.User())+1)
		ok = in.SeekGE(slices.Concat([]byte{mvcc.DataPrefix}, prefix, beyond))
	}
	return prefixes, in.Close()
}
