package titan

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Titan has its own MANIFEST, which lists the live blob files. This file helps to replace it after
// damage. Salvage rebuilds the list from the directory, FindDamage finds the unreadable blob files,
// and Manifest.Records encodes a new MANIFEST without them. None of them writes a file.

// Salvage opens a directory whose MANIFEST is damaged, and counts every blob file in it as live. An
// obsolete file among them does no harm: Titan deletes files to which no record points.
func Salvage(fs fsys.FS, dir string) (*Store, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	// This manifest exists only in memory, and its path is a placeholder. All files are assigned to
	// column family 0, which is default.
	m := &Manifest{Path: fs.PathJoin(dir, "MANIFEST-000000"), CFs: []uint32{0},
		Files: map[uint64]File{}}
	s := &Store{fs: fs, dir: dir, manifest: m, open: map[uint64]*handle{},
		damage: map[uint64]error{}}
	for _, name := range names {
		digits, isBlob := strings.CutSuffix(name, ".blob")
		var n uint64
		_, err := fmt.Sscanf(digits, "%d", &n)
		if !isBlob || err != nil {
			continue
		}
		m.NextNumber = max(m.NextNumber, n+1)
		f, err := s.describe(n)
		if err != nil && !errs.Unreadable(err) {
			return nil, err
		}
		m.Files[n] = f // a damaged file is live, too
	}
	return s, nil
}

// describe reads a blob file, and returns the description that a MANIFEST would have. For a damaged
// file it returns only the number and the size, with the error.
func (s *Store) describe(number uint64) (File, error) {
	st, err := s.fs.Stat(s.Path(number))
	if err != nil {
		return File{}, errs.IO("stat", s.Path(number), err)
	}
	f := File{Number: number, Size: uint64(st.Size())}
	// Walk looks the file up in the manifest, so list it there during this call. Entries is still
	// 0, so Walk expects no particular number of entries.
	s.manifest.Files[number] = f
	defer delete(s.manifest.Files, number)
	err = s.Walk(number, func(_, _ int64, key, _ []byte) error {
		f.Entries++
		if f.Smallest == nil || bytes.Compare(key, f.Smallest) < 0 {
			f.Smallest = bytes.Clone(key)
		}
		if bytes.Compare(key, f.Largest) > 0 {
			f.Largest = bytes.Clone(key)
		}
		return nil
	})
	if err != nil {
		return File{Number: number, Size: f.Size}, err
	}
	h, err := s.acquire(number)
	if err != nil {
		return File{}, err
	}
	defer s.release(h)
	f.BlockSize, f.HasMeta = h.header.blockSize, true
	return f, nil
}

// FindDamage reads all live blob files, and returns those that are damaged. They count as missing
// from then on, but Get still reads what it can of them. It skips what Get has checked since
// TrackReads.
func (s *Store) FindDamage() (map[uint64]bool, error) {
	bad, checked := map[uint64]bool{}, s.checked
	s.checked = nil
	for _, f := range s.manifest.Sorted() {
		var intact []part
		if c := checked[f.Number]; c != nil {
			intact = c.parts
		}
		err := s.walkOutside(f.Number, intact, ignoreRecord)
		if err == nil {
			continue
		}
		if !errs.Unreadable(err) {
			return nil, err
		}
		if !containsFile(s.Missing, f.Number) {
			s.Missing = append(s.Missing, f)
		}
		bad[f.Number], s.damage[f.Number] = true, err
	}
	s.ReadDamaged = true
	return bad, nil
}

func containsFile(files []File, number uint64) bool {
	return slices.ContainsFunc(files, func(f File) bool { return f.Number == number })
}

// Records returns the records of a new MANIFEST that names the live files, without the missing
// ones. number is that of the new MANIFEST.
//
// There is one record for each column family. A file has one of three encodings: V1 has only its
// number and size, V2 adds the entry count, level and key range, and V3 adds the block size.
func (m *Manifest) Records(missing []File, number uint64) [][]byte {
	var out [][]byte
	for _, cf := range m.CFs {
		b := binary.AppendUvarint([]byte{tagNextFileNumber}, max(m.NextNumber, number+1))
		b = binary.AppendUvarint(append(b, tagColumnFamily), uint64(cf))
		for _, f := range m.Sorted() {
			if f.CF != cf || containsFile(missing, f.Number) {
				continue
			}
			if !f.HasMeta {
				b = binary.AppendUvarint(append(b, tagAddedV1), f.Number)
				b = binary.AppendUvarint(b, f.Size)
				continue
			}
			tag, fields := byte(tagAddedV2), []uint64{f.Number, f.Size, f.Entries, uint64(f.Level)}
			if f.BlockSize > 0 { // only if needed: older releases do not know tagAddedV3
				tag, fields = tagAddedV3, append(fields, f.BlockSize)
			}
			b = append(b, tag)
			for _, v := range fields {
				b = binary.AppendUvarint(b, v)
			}
			for _, k := range [][]byte{f.Smallest, f.Largest} {
				b = append(binary.AppendUvarint(b, uint64(len(k))), k...)
			}
		}
		out = append(out, b)
	}
	return out
}
