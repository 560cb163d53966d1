package manifest

import (
	"errors"
	"io"
	"os"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// Load reads CURRENT and rebuilds the state from the MANIFEST that it names. It ignores a torn end,
// as RocksDB does. Other damage is an error of class ErrCorrupt. Features that TiKV never uses are
// an error of class ErrUnsupported: another comparator, native blob files, user-defined timestamps,
// more levels or paths.
//
// Load is stricter than RocksDB. These are errors too: zeros between records, a length beyond the
// end of the file with intact records after it, a file number in two column families, and two
// families of one name.
// Source: tikv/rocksdb 8.10.tikv db/version_set.cc (Recover, GetCurrentManifestPath),
// db/version_edit_handler.cc.
func Load(fs fsys.FS, dir string) (*State, error) {
	path, number, err := Current(fs, dir)
	if err != nil {
		return nil, err
	}
	return LoadFile(fs, path, number)
}

// Current reads CURRENT and returns path and number of the MANIFEST that it names.
func Current(fs fsys.FS, dir string) (path string, number uint64, err error) {
	current := fs.PathJoin(dir, "CURRENT")
	b, err := fsys.ReadFile(fs, current, fsys.SmallFile)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return "", 0, errs.Corruptf(current, 0, "CURRENT is missing")
		}
		return "", 0, err
	}
	name, ok := strings.CutSuffix(string(b), "\n")
	if !ok {
		return "", 0, errs.Corruptf(current, int64(len(b)), "CURRENT does not end with a newline")
	}
	kind, number, ok := ParseFileName(name)
	if !ok || kind != FileManifest {
		return "", 0, errs.Corruptf(current, 0, "CURRENT holds %.40q, not the name of a "+
			"MANIFEST", name)
	}
	return fs.PathJoin(dir, name), number, nil
}

// LoadFile rebuilds the state from one MANIFEST. CURRENT need not name it.
func LoadFile(fs fsys.FS, path string, number uint64) (*State, error) {
	f, err := fs.Open(path)
	if err != nil {
		if errors.Is(err, os.ErrNotExist) {
			return nil, errs.Corruptf(path, 0,
				"CURRENT names this MANIFEST, but the file is missing")
		}
		return nil, errs.IO("open", path, err)
	}
	defer f.Close()
	st, err := f.Stat()
	if err != nil {
		return nil, errs.IO("stat", path, err)
	}
	defer progress.Begin(fs, "reading the MANIFEST").Reads(st.Size()).End()
	return read(f, path, number)
}

// read rebuilds the state from the bytes of a MANIFEST.
func read(r io.Reader, path string, number uint64) (*State, error) {
	s := NewState()
	s.Path, s.Number = path, number
	var group groupBuffer
	rd := wal.NewReader(r, path, 0)
	for {
		payload, off, err := rd.Next()
		d, damaged := errors.AsType[*wal.Damage](err)
		switch {
		case err == io.EOF:
			s.TornTail = s.TornTail || len(group.edits) > 0
			return s, s.finish(off)
		case damaged && d.Torn():
			s.TornTail = true
			continue
		case damaged:
			return nil, errs.Undecodablef(path, d.Offset, "MANIFEST: %s", d.Reason)
		case err != nil:
			return nil, err
		}
		raw := append([]byte(nil), payload...)
		e, err := decodeEdit(raw)
		if err != nil {
			return nil, withPosition(err, path, off)
		}
		if err := group.add(s, e, raw); err != nil {
			return nil, withPosition(err, path, off)
		}
	}
}

// finish checks the counters and sorts the levels after the last record.
func (s *State) finish(end int64) error {
	if err := s.checkCountersSet(); err != nil {
		return withPosition(err, s.Path, end)
	}
	for _, cf := range s.CFs {
		cf.arrange()
	}
	return nil
}

// withPosition adds path and offset to the error of an edit.
func withPosition(err error, path string, off int64) error {
	var e *errs.Error
	if !errors.As(err, &e) {
		return err
	}
	n := *e
	n.Path, n.Offset = path, off
	return &n
}

// groupBuffer collects the edits of an atomic group until the group is complete. Each edit has the
// number of edits that follow, so the last one has 0.
type groupBuffer struct {
	edits     []*Edit  // of the open group; empty between groups
	records   [][]byte // the same edits, encoded
	remaining uint32   // edits that must still follow
}

// add applies e to s at once, or, in an atomic group, together with the group's last edit.
func (g *groupBuffer) add(s *State, e *Edit, raw []byte) error {
	open := len(g.edits) > 0
	if e.AtomicRemaining == nil {
		if open {
			return s.corrupt("incomplete atomic group (missing edits: %d)", g.remaining)
		}
		if err := s.apply(e); err != nil {
			return err
		}
		s.Records = append(s.Records, raw)
		return nil
	}
	if open && *e.AtomicRemaining != g.remaining-1 {
		return s.corrupt("atomic group: remaining edits %d, expected %d", *e.AtomicRemaining,
			g.remaining-1)
	}
	g.edits, g.records, g.remaining = append(g.edits, e), append(g.records, raw), *e.AtomicRemaining
	if g.remaining > 0 {
		return nil
	}
	for _, e := range g.edits {
		if err := s.apply(e); err != nil {
			return err
		}
	}
	s.Records = append(s.Records, g.records...)
	*g = groupBuffer{}
	return nil
}
