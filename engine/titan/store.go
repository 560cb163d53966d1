// Package titan reads Titan's blob store (titandb/), where the values of blob index records are. It
// never writes: deleting or rewriting such a record needs no change here (Titan's own garbage
// collection frees the space).
package titan

import (
	"bytes"
	"container/list"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// maxOpen is how many blob files are kept open.
const maxOpen = 64

// Store reads the live blob files of one titandb directory. Its methods may be called concurrently.
type Store struct {
	fs       fsys.FS
	dir      string
	manifest *Manifest
	// Missing are the live blob files that were not there at Open. FindDamage adds the damaged
	// ones.
	Missing []File
	// Large are the blob files whose mean record had at least largeRecord bytes at Open.
	Large []File
	// Unnamed counts the blob files that the MANIFEST does not name. Titan deletes them.
	Unnamed int
	// ReadDamaged makes Get read files whose header or end is damaged. An index tells where each
	// value is, and each has a checksum.
	ReadDamaged bool
	// OnDamage gets each error with which Get meets a damaged live file; it may be nil.
	OnDamage func(error)
	damage   map[uint64]error // what FindDamage has found

	// checked has the parts of each file that were read and found intact; nil without TrackReads.
	checked map[uint64]*checkedParts

	mu sync.Mutex
	// open has the cached handles by file number, at most maxOpen. mu guards it and lru.
	open map[uint64]*handle
	lru  list.List // of *handle; least recently used at the back
}

// largeRecord is the size from which a record matters for the memory of its reader.
const largeRecord = 256 << 10

// handle is an open blob file. It is closed when it left the cache and nobody reads from it.
type handle struct {
	number  uint64
	path    string
	f       vfs.File
	header  header
	damage  error         // what is wrong with the header, the footer or the size
	hasMeta bool          // has meta blocks before the footer
	end     int64         // of the records
	refs    int           // calls of acquire without a release
	elem    *list.Element // nil once evicted
}

// Open reads the MANIFEST of dir, normally <data-dir>/db/titandb. If Titan was never enabled, the
// result is nil.
func Open(fs fsys.FS, dir string) (*Store, error) {
	m, err := LoadManifest(fs, dir)
	if err != nil || m == nil {
		return nil, err
	}
	s := &Store{fs: fs, dir: dir, manifest: m, open: map[uint64]*handle{},
		damage: map[uint64]error{}}
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	there := make(map[string]bool, len(names))
	for _, n := range names {
		there[n] = true
	}
	for _, f := range m.Sorted() {
		if !there[blobName(f.Number)] {
			s.Missing = append(s.Missing, f)
		}
		if f.MeanRecord() >= largeRecord {
			s.Large = append(s.Large, f)
		}
		delete(there, blobName(f.Number))
	}
	for _, n := range m.obsolete {
		delete(there, blobName(n))
	}
	for n := range there {
		if strings.HasSuffix(n, ".blob") {
			s.Unnamed++
		}
	}
	return s, nil
}

// OpenFiles opens a directory without a MANIFEST. sizes has its blob files, by their numbers.
func OpenFiles(fs fsys.FS, dir string, sizes map[uint64]uint64) *Store {
	m := &Manifest{Path: dir, Files: map[uint64]File{}}
	for number, size := range sizes {
		m.Files[number] = File{Number: number, Size: size}
	}
	return &Store{fs: fs, dir: dir, manifest: m, open: map[uint64]*handle{}}
}

// Gone returns the error for a live blob file that is missing.
func (s *Store) Gone(number uint64) error {
	return &errs.Error{Class: errs.ErrCorrupt, Op: "open", Path: s.Path(number),
		Reason: "blob file is live in " + s.manifest.Path + " but not on disk: its values are lost",
		Err:    os.ErrNotExist}
}

// Damage returns why a file is listed in Missing: the damage that FindDamage has found, or that the
// file is not on the disk.
func (s *Store) Damage(number uint64) error {
	if err := s.damage[number]; err != nil {
		return err
	}
	return s.Gone(number)
}

// Close closes the open blob files. No other method may run or follow.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var failures []error
	for n, h := range s.open {
		failures = append(failures, errs.IO("close", h.path, h.f.Close()))
		delete(s.open, n)
	}
	s.lru.Init()
	return errors.Join(failures...)
}

// Manifest is the state that was read at Open; do not change it.
func (s *Store) Manifest() *Manifest { return s.manifest }

// Path is where the blob file with that number is.
func (s *Store) Path(number uint64) string {
	return s.fs.PathJoin(s.dir, blobName(number))
}

func blobName(number uint64) string { return fmt.Sprintf("%06d.blob", number) }

// Get returns the value that a blob index record of userKey points to. Every failure is a
// *errs.Error with the path of the blob file, the offset and the key. The value is lost then.
func (s *Store) Get(index, userKey []byte) ([]byte, error) {
	x, err := ParseIndex(index)
	if err != nil {
		return nil, withKey(errs.Corruptf(s.manifest.Path, 0, "%v", err), userKey)
	}
	value, err := s.get(x, userKey)
	if err != nil {
		// A file that is not live is no damage by itself: TiKV deletes those of dropped ranges.
		if _, live := s.manifest.Files[x.File]; live && s.OnDamage != nil && errs.Unreadable(err) {
			s.OnDamage(err)
		}
		return nil, withKey(err, userKey)
	}
	return value, nil
}

func withKey(err error, key []byte) error {
	var e *errs.Error
	if !errors.As(err, &e) || e.Key != nil {
		return err
	}
	with := *e
	with.Key = bytes.Clone(key)
	return &with
}

func (s *Store) get(x Index, userKey []byte) ([]byte, error) {
	h, err := s.acquire(x.File)
	if err != nil {
		return nil, err
	}
	defer s.release(h)
	if h.damage != nil && !s.ReadDamaged {
		return nil, h.damage
	}
	end := uint64(h.end)
	if x.Size < recordHeader || x.Offset < uint64(h.header.size) || x.Offset > end ||
		x.Size > end-x.Offset {
		return nil, errs.Corruptf(h.path, int64(min(x.Offset, end)),
			"blob index points to offset %d, size %d; records of the file are between %d and %d",
			x.Offset, x.Size, h.header.size, end)
	}
	off := int64(x.Offset)
	b := make([]byte, x.Size)
	if err := readAt(h.f, h.path, b, off); err != nil {
		return nil, err
	}
	key, value, err := decodeRecord(b)
	if err != nil {
		return nil, recordError(h.path, off, err)
	}
	if !bytes.Equal(key, userKey) {
		return nil, errs.Corruptf(h.path, off, "record belongs to key %X", clip(key))
	}
	if parts := s.checked[x.File]; parts != nil {
		parts.add(h, off, int64(x.Size))
	}
	return value, nil
}

func recordError(path string, off int64, err error) error {
	if errors.Is(err, errCompression) {
		return errs.Unsupportedf(path, "blob record at offset %d: %v", off, err)
	}
	return errs.Corruptf(path, off, "%v", err)
}

// acquire gives an open blob file; release it after use.
func (s *Store) acquire(number uint64) (*handle, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h := s.open[number]; h != nil {
		h.refs++
		s.lru.MoveToFront(h.elem)
		return h, nil
	}
	file, live := s.manifest.Files[number]
	if !live {
		return nil, errs.Corruptf(s.Path(number), 0,
			"blob file is not live in %s: the value is lost", s.manifest.Path)
	}
	h, err := s.load(file)
	if err != nil {
		return nil, err
	}
	h.refs, h.elem = 1, s.lru.PushFront(h)
	s.open[number] = h
	if s.lru.Len() > maxOpen {
		old := s.lru.Remove(s.lru.Back()).(*handle)
		old.elem = nil
		delete(s.open, old.number)
		if old.refs == 0 {
			old.f.Close()
		}
	}
	return h, nil
}

func (s *Store) release(h *handle) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h.refs--
	if h.refs == 0 && h.elem == nil {
		h.f.Close()
	}
}

// load opens a blob file, and checks its header, footer and size. Damage in these is no error:
// load notes it in handle.damage.
func (s *Store) load(file File) (_ *handle, err error) {
	path := s.Path(file.Number)
	f, err := s.fs.Open(path, vfs.RandomReadsOption)
	if errors.Is(err, os.ErrNotExist) {
		return nil, s.Gone(file.Number)
	}
	if err != nil {
		return nil, errs.IO("open", path, err)
	}
	defer func() {
		if err != nil {
			f.Close()
		}
	}()
	st, err := f.Stat()
	if err != nil {
		return nil, errs.IO("stat", path, err)
	}
	h := &handle{number: file.Number, path: path, f: f, end: st.Size()}
	if err = h.readEnds(); errors.Is(err, errs.ErrUnsupported) && !h.hasDictionary() {
		err = fsys.ConfirmFormat(s.fs, path, err, s.checkHeader)
	}
	if errors.Is(err, errs.ErrCorrupt) {
		h.damage, err = err, nil
	}
	if uint64(st.Size()) != file.Size {
		h.damage = errs.Corruptf(path, 0, "blob file has %d bytes, %s says %d", st.Size(),
			s.manifest.Path, file.Size)
	}
	return h, err
}

const longestHeader = 20

// checkHeader returns the error of the header of any blob file.
func (s *Store) checkHeader(path string) error {
	f, err := s.fs.Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer f.Close()
	head := make([]byte, longestHeader)
	if err = readAt(f, path, head, 0); err == nil {
		_, err = parseHeader(path, head)
	}
	return err
}

// hasDictionary tells whether the footer shows meta blocks. Unlike the flag in the header, it has a
// checksum. h.end must still be the size of the file.
func (h *handle) hasDictionary() bool {
	foot, at := make([]byte, footerSize), h.end-footerSize
	if at < 0 || readAt(h.f, h.path, foot, at) != nil {
		return false
	}
	hasMeta, _ := parseFooter(h.path, at, foot)
	return hasMeta
}

// readEnds reads the header and the footer. h.end is the size of the file at first.
func (h *handle) readEnds() error {
	size := h.end
	head := make([]byte, min(longestHeader, size))
	err := readAt(h.f, h.path, head, 0)
	if err != nil {
		return err
	}
	h.header, err = parseHeader(h.path, head)
	if err != nil {
		return err
	}
	if size < int64(h.header.size)+footerSize {
		return errs.Corruptf(h.path, 0, "blob file of %d bytes has no room for header and footer",
			size)
	}
	foot := make([]byte, footerSize)
	if err := readAt(h.f, h.path, foot, size-footerSize); err != nil {
		return err
	}
	h.hasMeta, err = parseFooter(h.path, size-footerSize, foot)
	if err != nil {
		return err
	}
	h.end = size - footerSize
	return nil
}

// Walk calls fn with every record of a live blob file, in file order, checking each checksum; size
// is what a blob index to the record says. key and value are valid during the call only.
func (s *Store) Walk(number uint64, fn func(off, size int64, key, value []byte) error) error {
	return s.walkOutside(number, nil, fn)
}

// visitor is the callback of Walk.
type visitor = func(off, size int64, key, value []byte) error

// walkOutside is Walk for the records outside of some sorted parts.
func (s *Store) walkOutside(number uint64, skipped []part, fn visitor) error {
	h, err := s.acquire(number)
	if err != nil {
		return err
	}
	defer s.release(h)
	if h.damage != nil {
		return h.damage
	}
	if h.hasMeta {
		return errs.Unsupportedf(h.path, "blob file has meta blocks")
	}
	in := window{h: h, end: h.end}
	if err := in.checkPadding(int64(h.header.size), min(h.firstRecord(), h.end)); err != nil {
		return err
	}
	off, count := h.firstRecord(), uint64(0)
	for _, next := range append(slices.Clip(skipped), part{start: h.end}) {
		n, err := h.walk(off, next.start, fn)
		if err != nil {
			return err
		}
		off, count = next.end, count+n+next.records
	}
	// An aligned file may have lost records to holes.
	if f := s.manifest.Files[number]; h.header.blockSize == 0 && !f.allowsCount(count) {
		return errs.Corruptf(h.path, 0, "blob file has %d records, %s says %d", count,
			s.manifest.Path, f.Entries)
	}
	return nil
}

// walk calls fn for the records from off to end, and counts them.
func (h *handle) walk(off, end int64, fn visitor) (count uint64, _ error) {
	in := window{h: h, end: end}
	for off < end {
		if end-off < recordHeader {
			return 0, errs.Corruptf(h.path, off, "%d stray bytes before the footer", end-off)
		}
		head, err := in.read(off, recordHeader)
		if err != nil {
			return 0, err
		}
		if h.header.blockSize > 0 && allZero(head) {
			// Titan frees garbage records of an aligned file by punching holes: zeros up to a block
			// border.
			off = h.align(off + 1)
			continue
		}
		n := recordHeader + int64(binary.LittleEndian.Uint32(head[4:]))
		if n > end-off {
			return 0, errs.Corruptf(h.path, off, "record of %d bytes runs into the footer", n)
		}
		buf, err := in.read(off, n)
		if err != nil {
			return 0, err
		}
		key, value, err := decodeRecord(buf)
		if err != nil {
			return 0, recordError(h.path, off, err)
		}
		if err := fn(off, n, key, value); err != nil {
			return 0, err
		}
		if err := in.checkPadding(off+n, min(h.align(off+n), end)); err != nil {
			return 0, err
		}
		off = h.align(off + n)
		count++
	}
	return count, nil
}

// window reads ahead in a blob file that is walked: a little at first, because many a walk ends
// with the first record.
type window struct {
	h   *handle
	end int64  // it reads no further
	b   []byte // the bytes that were read last
	off int64  // file offset of b
}

const (
	firstWindow   = 16 << 10
	largestWindow = 512 << 10
)

// read gives n bytes in front of end, valid until the next call.
func (w *window) read(off, n int64) ([]byte, error) {
	if off < w.off || off+n > w.off+int64(len(w.b)) {
		size := min(max(n, firstWindow, min(2*int64(len(w.b)), largestWindow)), w.end-off)
		if int64(cap(w.b)) < size {
			w.b = make([]byte, size)
		}
		w.b, w.off = w.b[:size], off
		if err := readAt(w.h.f, w.h.path, w.b, off); err != nil {
			w.b = w.b[:0]
			return nil, err
		}
	}
	return w.b[off-w.off:][:n], nil
}

// checkPadding checks that the bytes up to the next block border are zeros. Otherwise the block
// size in the header is wrong. Its first bytes are enough, because a record begins with its
// checksum.
func (w *window) checkPadding(from, to int64) error {
	if from == to {
		return nil
	}
	b, err := w.read(from, min(to-from, recordHeader))
	if err != nil {
		return err
	}
	if !allZero(b) {
		return errs.Corruptf(w.h.path, from, "there is data where the block size %d of the header "+
			"leaves a gap", w.h.header.blockSize)
	}
	return nil
}

// firstRecord is where the records start: padding to block_size follows the header as well.
func (h *handle) firstRecord() int64 { return h.align(int64(h.header.size)) }

func (h *handle) align(off int64) int64 {
	if bs := int64(h.header.blockSize); bs > 0 {
		return (off + bs - 1) / bs * bs
	}
	return off
}
