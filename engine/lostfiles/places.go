package lostfiles

import (
	"bufio"
	"bytes"
	"compress/flate"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// A file that a store lacks may still exist elsewhere. fsck moves files to lost+found, ldb repair
// to lost, and RocksDB moves old WALs to archive. A log cleaner may take 000031.log for a text log,
// and turn it into 000031.log.1.gz.
//
// This file lists the files in such places as candidates, drops those of other stores, and unpacks
// the gzipped ones. It does not decide which missing file a candidate is.

// candidate is a file that may be one of the missing ones.
type candidate struct {
	path string
	data string       // path, or its unpacked copy
	info vfs.FileInfo // of data
	// shared: the file is in a lost+found above the store, which may have files of other stores.
	shared bool
	// maybeUndoFile: the file is from a folder that the operator has named, so it may be an old
	// copy.
	maybeUndoFile bool
	// rekeyed: the file is decrypted with the key of the path at which it is tried. In an encrypted
	// store, prepareCandidates lists each file twice, with and without this flag.
	rekeyed bool
}

// renamed matches the names that log cleaners and people give to a file: 000031.log.1.gz.
var renamed = regexp.MustCompile(`^(\d+\.(?:log|sst|blob|raftlog|rewrite)|MANIFEST-\d+)([.\-_~].*)?$`)

// name returns the name that the file had in a store, if its present name still shows that.
func (c *candidate) name(fs fsys.FS) string {
	if m := renamed.FindStringSubmatch(fs.PathBase(c.path)); m != nil {
		return m[1]
	}
	return ""
}

// placeAt returns a placement that makes a view show the candidate at path. It moves no file.
// raft says that path belongs to the raft store.
func (s *search) placeAt(c *candidate, kind Kind, path string, raft bool) placement {
	open := func(o ...vfs.OpenOption) (vfs.File, error) {
		f, err := s.fs.Open(c.data, o...)
		if err != nil || !c.rekeyed {
			return f, err
		}
		return crypt.As(s.fs, f, path)
	}
	return placement{File{Kind: kind, Path: path, From: c.path, Bytes: c.info.Size(), Raft: raft},
		fsys.Source{Open: open, Info: c.info}}
}

// listCandidates collects the files in lost+found, lost and archive, the renamed files in the
// store's directories, and all files below Options.Folders.
func (s *search) listCandidates() error {
	seen := map[string]*candidate{}
	add := func(shared bool) func(string, vfs.FileInfo) {
		return func(path string, st vfs.FileInfo) {
			if c := seen[path]; c != nil {
				c.shared = c.shared && shared
			} else if st.Size() > 0 {
				seen[path] = &candidate{path: path, data: path, info: st, shared: shared}
				s.candidates = append(s.candidates, seen[path])
			}
		}
	}
	const notShared = false
	own, above := s.directories()
	for _, dir := range slices.Concat(own, above) {
		shared := !slices.Contains(own, dir)
		names, _ := s.fs.List(dir) // opening the store reports the error
		if shared {
			names = []string{"lost+found"}
		}
		slices.Sort(names)
		for _, n := range names {
			path := s.fs.PathJoin(dir, n)
			if n == "lost+found" || n == "lost" || n == "archive" {
				if err := fsys.Walk(s.fs, path, add(shared)); errs.IsInterrupted(err) {
					return err
				} else if err != nil {
					s.unreadable = append(s.unreadable, path)
				}
			} else if isRenamedStoreFile(n) {
				if st, err := s.fs.Stat(path); err == nil && st.Mode().IsRegular() {
					add(notShared)(path, st)
				}
			}
		}
	}
	// A file that only the operator's folders have may be an old copy.
	usual := len(s.candidates)
	for _, dir := range s.options.Folders {
		if st, err := s.fs.Stat(dir); err != nil || !st.IsDir() {
			return &errs.Error{Class: errs.ErrUsage, Op: "look for missing files in", Path: dir,
				Reason: "--look-in does not name a directory"}
		}
		if err := fsys.Walk(s.fs, dir, add(notShared)); err != nil {
			return err
		}
	}
	for _, c := range s.candidates[usual:] {
		c.maybeUndoFile = true
	}
	return nil
}

// isRenamedStoreFile tells whether name is that of a store's file with an added suffix, such as
// 000031.log.bak. The suffixes of raft-engine and of this tool do not count.
func isRenamedStoreFile(name string) bool {
	if strings.HasSuffix(name, ".sst") { // there can be very many
		return false
	}
	m := renamed.FindStringSubmatch(name)
	if m == nil {
		return false
	}
	suffix := m[2]
	return suffix != "" && suffix != ".reserved" && !strings.Contains(suffix, journal.StagedSuffix)
}

// directories returns the directories of the store, and those above them on the same file systems.
func (s *search) directories() (own, above []string) {
	l := s.layout
	for _, dir := range []string{l.Dir, l.KVDir, l.KVWALDir, l.TitanDir, l.RaftDir, l.RaftWALDir,
		l.SpillDir} {
		if dir != "" && !slices.Contains(own, s.fs.PathJoin(dir)) {
			own = append(own, s.fs.PathJoin(dir))
		}
	}
	for _, dir := range own {
		for {
			up := s.fs.PathDir(dir)
			known := slices.Contains(own, up) || slices.Contains(above, up)
			if up == dir || known || !s.sameDisk(dir, up) {
				break
			}
			above = append(above, up)
			dir = up
		}
	}
	return own, above
}

// sameDisk tells whether a is on the file system of b. It is also true if only a does not exist.
func (s *search) sameDisk(a, b string) bool {
	x, errA := s.fs.Stat(a)
	y, errB := s.fs.Stat(b)
	if errB != nil {
		return false
	}
	if errA != nil {
		return errors.Is(errA, os.ErrNotExist)
	}
	return x.DeviceID() == y.DeviceID()
}

// prepareCandidates leaves out the files of other stores, and unpacks the others.
func (s *search) prepareCandidates() error {
	if err := s.readIdentities(); err != nil {
		return err
	}
	ofOtherStore := map[string]bool{}
	var all []*candidate
	for i, c := range s.candidates {
		dir := s.fs.PathDir(c.path)
		if _, known := ofOtherStore[dir]; !known {
			ofOtherStore[dir] = s.isOfOtherStore(dir)
		}
		if ofOtherStore[dir] {
			continue
		}
		if ok, err := s.unpack(c, i); err != nil {
			return err
		} else if !ok {
			continue
		}
		all = append(all, c)
		if s.layout.Encrypted {
			twin := *c
			twin.rekeyed = true
			all = append(all, &twin)
		}
	}
	s.candidates = all
	return nil
}

// readIdentities sets s.identities to the RocksDB ids of the store's databases. ldb repair writes a
// new IDENTITY file, so the ids in the properties of the oldest SSTs count, too.
func (s *search) readIdentities() error {
	const sstsPerDB = 8
	s.identities = map[string]bool{}
	for _, dir := range []string{s.layout.KVDir, s.layout.RaftDir} {
		if id := s.identity(dir); id != "" {
			s.identities[id] = true
		}
		names, _ := s.fs.List(dir)
		slices.Sort(names)
		left := sstsPerDB
		for _, n := range names {
			if kind, _, ok := manifest.ParseFileName(n); !ok || kind != manifest.FileTable ||
				left == 0 {
				continue
			}
			origin, err := rocks.ReadOrigin(s.fs, s.fs.PathJoin(dir, n))
			if errs.IsInterrupted(err) {
				return err
			}
			if err == nil && !origin.Ingested && !origin.ByRepair() && origin.DB != "" {
				s.identities[origin.DB] = true
				left--
			}
		}
	}
	return nil
}

// identity returns the id of the database in dir; "" if it cannot be read.
func (s *search) identity(dir string) string {
	b, _ := fsys.ReadFile(s.fs, s.fs.PathJoin(dir, "IDENTITY"), fsys.SmallFile)
	if id := strings.TrimSpace(string(b)); isText([]byte(id)) {
		return id
	}
	return ""
}

// isOfOtherStore tells whether dir, or the database to which it belongs, has an IDENTITY that is
// not one of this store. If either id is unknown, the result is false.
func (s *search) isOfOtherStore(dir string) bool {
	up := s.fs.PathDir(dir)
	dbs := []string{dir}
	switch s.fs.PathBase(dir) {
	case "titandb", "lost", "archive":
		dbs = append(dbs, up)
	case "raft-engine":
		dbs = append(dbs, s.fs.PathJoin(up, "db"))
	}
	return len(s.identities) > 0 && slices.ContainsFunc(dbs, func(db string) bool {
		id := s.identity(db)
		return id != "" && !s.identities[id]
	})
}

func isText(b []byte) bool {
	return !slices.ContainsFunc(b, func(c byte) bool { return c < '\t' || c > '~' })
}

// unpack writes the content of a gzipped candidate to the temporary file number n, and points
// c.data and c.info to it. It leaves other candidates unchanged. ok is false if the caller must
// drop the candidate: it cannot be read, or it unpacks to text or to a tar archive.
func (s *search) unpack(c *candidate, n int) (ok bool, err error) {
	f, err := s.fs.Open(c.path)
	if errs.IsInterrupted(err) {
		return false, err
	} else if err != nil {
		s.unreadable = append(s.unreadable, c.path)
		return false, nil
	}
	defer f.Close()
	packed := bufio.NewReader(f)
	gzipMagic := []byte{0x1F, 0x8B, 8}
	if magic, _ := packed.Peek(3); !bytes.Equal(magic, gzipMagic) || s.options.Temp == "" {
		return true, nil
	}
	z, err := gzip.NewReader(packed)
	if err != nil {
		return true, nil // not gzip: a WAL begins with a checksum, which can have these bytes
	}
	in := bufio.NewReader(z)
	// TiKV's own logs and archives of tar can be very large.
	const tarMagicEnd = 262
	if head, _ := in.Peek(tarMagicEnd); isText(head) || bytes.HasSuffix(head, []byte("ustar")) {
		return false, nil
	}
	c.data = s.fs.PathJoin(s.options.Temp, fmt.Sprintf("%06d%s", n, fsys.SpillSuffix))
	if err := s.fs.MkdirAll(s.options.Temp, 0o700); err != nil {
		return false, unpackError(c, err)
	}
	out, err := s.fs.Create(c.data, fsys.DiskWriteCategory)
	if err != nil {
		return false, unpackError(c, err)
	}
	_, err = io.Copy(struct{ io.Writer }{out}, struct{ io.Reader }{in})
	err = errors.Join(err, out.Close())
	if errors.Is(err, gzip.ErrChecksum) ||
		errors.Is(err, io.ErrUnexpectedEOF) || errors.As(err, new(flate.CorruptInputError)) {
		s.unreadable = append(s.unreadable, c.path)
		return false, nil
	}
	if err != nil {
		return false, unpackError(c, err)
	}
	if c.info, err = s.fs.Stat(c.data); err != nil {
		return false, unpackError(c, err)
	}
	return true, nil
}

func unpackError(c *candidate, err error) error {
	if errs.IsInterrupted(err) {
		return err
	}
	return &errs.Error{Class: errs.ErrIO, Op: "unpack", Path: c.path, Err: err,
		Advice: hint.Words("set TMPDIR to a directory with free space")}
}
