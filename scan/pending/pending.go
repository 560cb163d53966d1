// Package pending lists the files that TiKV has received and not applied yet: region snapshots in
// snap/, and SSTs in import/.
package pending

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Snapshot is one region snapshot in snap/: its metadata and its data files.
type Snapshot struct {
	Key      raftstate.SnapshotKey
	Received bool                    // false: this store made it for another store
	Path     string                  // of the metadata file, which may be missing
	Meta     *raftstate.SnapshotMeta // nil: missing or unreadable, see Problem
	Problem  string                  // why Meta is nil
	// Files has the names of the existing data files, sorted. It excludes files that are being
	// written or ingested.
	Files []string
	Bytes int64 // size of all of them

	s       *scan.Store
	hasMeta bool // Path exists
}

// maxSnapshotMeta is the largest metadata file that is read, in bytes. The file names at most 1,000
// files for each of three column families and needs about 20 bytes for each file.
const maxSnapshotMeta = 1 << 20

// listDir returns the sorted names in a directory; none if it does not exist.
func listDir(fs fsys.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	slices.Sort(names)
	return names, errs.IO("list", dir, err)
}

// Snapshots returns the snapshots in snap/, sorted by key. For the same key, a received snapshot
// comes after one that this store made. Data files without metadata count as a snapshot, too. TiKV
// treats a snapshot without metadata as missing.
func Snapshots(s *scan.Store) ([]*Snapshot, error) {
	names, err := listDir(s.FS, s.Layout.SnapDir)
	if err != nil {
		return nil, err
	}
	type id struct {
		key      raftstate.SnapshotKey
		received bool
	}
	byID := map[id]*Snapshot{}
	var out []*Snapshot
	for _, name := range names {
		n, ok := raftstate.ParseSnapshotName(name)
		if !ok || n.Suffix != "" {
			continue
		}
		at := id{n.Key, n.Received}
		sn := byID[at]
		if sn == nil {
			meta := raftstate.SnapshotName{Key: n.Key, Received: n.Received}
			sn = &Snapshot{Key: n.Key, Received: n.Received,
				Path:    s.FS.PathJoin(s.Layout.SnapDir, meta.String()),
				Problem: "its metadata file is missing", s: s}
			byID[at] = sn
			out = append(out, sn)
		}
		if n.CF == "" { // only data files name a column family
			sn.hasMeta = true
			sn.readMeta()
			continue
		}
		sn.Files = append(sn.Files, name)
		if st, err := s.FS.Stat(s.FS.PathJoin(s.Layout.SnapDir, name)); err == nil {
			sn.Bytes += st.Size()
		}
	}
	slices.SortStableFunc(out, func(a, b *Snapshot) int {
		return cmp.Or(cmp.Compare(a.Key.Region, b.Key.Region),
			cmp.Compare(a.Key.Index, b.Key.Index), cmp.Compare(a.Key.Term, b.Key.Term))
	})
	return out, nil
}

// readMeta reads the metadata file into Meta. If that fails, it sets Problem.
func (sn *Snapshot) readMeta() {
	m, err := readMetaFile(sn.s.FS, sn.Path)
	if err != nil {
		sn.Problem = "its metadata cannot be read: " + err.Error()
		return
	}
	sn.Meta, sn.Problem = &m, ""
}

func readMetaFile(fs fsys.FS, path string) (raftstate.SnapshotMeta, error) {
	var none raftstate.SnapshotMeta
	st, err := fs.Stat(path)
	if err != nil {
		return none, err
	}
	if st.Size() > maxSnapshotMeta {
		return none, fmt.Errorf("the file is too large for a SnapshotMeta: %d bytes", st.Size())
	}
	b, err := fsys.ReadFile(fs, path, maxSnapshotMeta)
	if err != nil {
		return none, err
	}
	return raftstate.ParseSnapshotMeta(b)
}

// Paths returns the existing files of the snapshot, the metadata first.
func (sn *Snapshot) Paths() []string {
	var out []string
	if sn.hasMeta {
		out = append(out, sn.Path)
	}
	for _, name := range sn.Files {
		out = append(out, sn.s.FS.PathJoin(sn.s.Layout.SnapDir, name))
	}
	return out
}

// Incomplete returns why TiKV cannot apply the snapshot; "" if the snapshot is complete. It always
// compares the sizes of the files. If contents is set, it also compares their checksums and calls
// done with the number of bytes read. It returns an error only if it was interrupted.
func (sn *Snapshot) Incomplete(ctx context.Context, contents bool, done func(int64)) (string,
	error) {
	if sn.Meta == nil {
		return sn.Problem, nil
	}
	fs := sn.s.FS
	for _, f := range sn.Meta.Files {
		if f.Size == 0 {
			continue
		}
		name := raftstate.SnapshotName{Key: sn.Key, Received: sn.Received, CF: f.CF,
			Part: f.Part}.String()
		path := fs.PathJoin(sn.s.Layout.SnapDir, name)
		st, err := fs.Stat(path)
		switch {
		case errors.Is(err, os.ErrNotExist):
			return name + " is missing", nil
		case err != nil:
			return fmt.Sprintf("%s cannot be read: %v", name, err), nil
		case uint64(st.Size()) != f.Size:
			return fmt.Sprintf("%s has %d bytes, its metadata says %d", name, st.Size(), f.Size),
				nil
		case !contents:
			continue
		}
		sum, err := crcOf(ctx, fs, path, zeroNothing, done)
		if err == nil && sum != f.Checksum && f.CF != scan.CFLock {
			// A crash during an ingest may have left a sequence number in the file. TiKV removes it
			// before it compares the checksum.
			if at, ok := globalSeqOffset(fs, path, f.CF); ok {
				sum, err = crcOf(ctx, fs, path, at, nil)
			}
		}
		switch {
		case errs.IsInterrupted(err):
			return "", err
		case err != nil:
			return fmt.Sprintf("%s cannot be read: %v", name, err), nil
		case sum != f.Checksum:
			return fmt.Sprintf("%s has the checksum %08X, its metadata says %08X", name, sum,
				f.Checksum), nil
		}
	}
	return "", nil
}

// Incomplete returns why TiKV cannot apply the snapshot that a region in state Applying
// needs; "" if it can. It compares only the sizes of the files.
func Incomplete(s *scan.Store, r scan.Region) (string, error) {
	all, err := Snapshots(s)
	if err != nil {
		return "", err
	}
	key := raftstate.AppliedSnapshot(r.ID, r.Apply)
	for _, sn := range all {
		if sn.Received && sn.Key == key {
			const compareContents = false
			return sn.Incomplete(context.Background(), compareContents, nil)
		}
	}
	return "there is no rev_" + key.String() + ".meta in snap/", nil
}

// crcBuffer is how many bytes of a file are read at once.
const crcBuffer = 256 << 10

// zeroNothing makes crcOf take all bytes as they are.
const zeroNothing = -1

// crcOf returns the CRC-32 (IEEE) of a file. The 8 bytes at the offset zeroAt count as 0, unless
// that offset is zeroNothing. done, if not nil, gets the size of each read.
func crcOf(ctx context.Context, fs fsys.FS, path string, zeroAt int64, done func(int64)) (uint32,
	error) {
	f, err := fs.Open(path)
	if err != nil {
		return 0, errs.IO("open", path, err)
	}
	defer f.Close()
	h := crc32.NewIEEE()
	if zeroAt >= 0 {
		h = &zeroingHash{Hash32: h, at: zeroAt}
	}
	buf := make([]byte, crcBuffer)
	for {
		if err := errs.Interrupted(ctx); err != nil {
			return 0, err
		}
		n, err := f.Read(buf)
		h.Write(buf[:n])
		if done != nil {
			done(int64(n))
		}
		switch {
		case errors.Is(err, io.EOF):
			return h.Sum32(), nil
		case err != nil:
			return 0, errs.IO("read", path, err)
		case n == 0:
			return 0, errs.IO("read", path, io.ErrNoProgress)
		}
	}
}

// zeroingHash is a checksum in which 8 bytes count as 0. Write changes the buffer that it gets.
type zeroingHash struct {
	hash.Hash32
	// at is the offset of the 8 bytes. pos counts the bytes that Write has hashed.
	at, pos int64
}

func (z *zeroingHash) Write(b []byte) (int, error) {
	from, to := max(z.at-z.pos, 0), min(z.at+8-z.pos, int64(len(b)))
	if from < to {
		clear(b[from:to])
	}
	z.pos += int64(len(b))
	return z.Hash32.Write(b)
}

// globalSeqOffset returns the offset of the global sequence number in an SST.
func globalSeqOffset(fs fsys.FS, path, cf string) (int64, bool) {
	r, err := sst.Open(fs, path, sst.ReaderOptions{CF: cf, LargestSeq: ikey.MaxSeq})
	if err != nil {
		return 0, false
	}
	defer r.Close()
	return r.GlobalSeqOffset()
}

// Import is one file in import/ that TiKV has not ingested yet.
type Import struct {
	raftstate.ImportName
	File  string // base name
	Path  string
	Bytes int64
}

// FirstKey returns the lowest key of a file; nil if it cannot be read.
func (f Import) FirstKey(fs fsys.FS) []byte {
	r, err := sst.Open(fs, f.Path, sst.ReaderOptions{CF: f.CF, LargestSeq: ikey.MaxSeq})
	if err != nil {
		return nil
	}
	defer r.Close()
	it := r.NewIter()
	defer it.Close()
	if !it.First() {
		return nil
	}
	return bytes.Clone(it.Key().User)
}

// Imports returns the SSTs in import/, sorted by name. It skips files with other names,
// because TiKV would not ingest them.
func Imports(s *scan.Store) ([]Import, error) {
	names, err := listDir(s.FS, s.Layout.ImportDir)
	if err != nil {
		return nil, err
	}
	var out []Import
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") {
			continue
		}
		n, ok := raftstate.ParseImportName(name)
		if !ok {
			continue
		}
		f := Import{ImportName: n, File: name, Path: s.FS.PathJoin(s.Layout.ImportDir, name)}
		if st, err := s.FS.Stat(f.Path); err == nil {
			f.Bytes = st.Size()
		}
		out = append(out, f)
	}
	return out, nil
}
