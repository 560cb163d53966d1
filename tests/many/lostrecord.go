package many

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/scan"
)

// LostRecord is a flipped byte in a write-ahead log of store0 of the fixture v857-power3. The lost
// part has a region record, and the store has never flushed the raft column family.
type LostRecord struct {
	Name        string
	flushed     []string // up to 000031.log; none: as in the fixture
	log, offset int
}

// LostRecords are named after the command whose record is lost.
var LostRecords = []LostRecord{
	{"conf-change", nil, 4, 2560},
	{"merge", []string{scan.CFLock, scan.CFWrite}, 28, 153870},
	{"merge-all-flushed", []string{scan.CFLock, scan.CFWrite, scan.CFDefault}, 28, 153870},
	{"split", []string{scan.CFLock, scan.CFWrite}, 28, 170336},
}

// Make damages the store in dir.
func (l LostRecord) Make(fs fsys.FS, dir string) error {
	err := unflushRaft(fs, dir)
	if err == nil && l.flushed != nil {
		err = flush(fs, dir, l.flushed)
	}
	if err != nil {
		return err
	}
	path := fs.PathJoin(dir, "db", fmt.Sprintf("%06d.log", l.log))
	return change(fs, path, func(b []byte) []byte {
		b[l.offset] ^= 0xff
		return b
	})
}

func change(fs fsys.FS, path string, edit func([]byte) []byte) error {
	b, err := fsys.ReadFile(fs, path, fsys.LargeFile)
	if err != nil {
		return err
	}
	return fsys.WriteFileSync(fs, path, edit(b), "")
}

// unflushRaft takes the flushes of the raft column family out of the MANIFEST. The store still has
// all its write-ahead logs.
func unflushRaft(fs fsys.FS, dir string) error {
	const creations = 300 // bytes with the records that create the column families
	err := change(fs, fs.PathJoin(dir, "db", "MANIFEST-000005"), func(old []byte) (kept []byte) {
		for at := 0; at < len(old); {
			end := at + 7 + int(binary.LittleEndian.Uint16(old[at+4:]))
			if at < creations || !bytes.HasSuffix(old[at:end], []byte("\xc8\x01\x03")) {
				kept = append(kept, old[at:end]...)
			}
			at = end
		}
		return kept
	})
	return errors.Join(err, fs.Remove(fs.PathJoin(dir, "db", "000033.sst")))
}

// flush replaces the SSTs with one for each of some column families, which has all its records.
func flush(fs fsys.FS, dir string, families []string) error {
	all, ids, err := takeSSTs(fs, dir, families)
	for _, records := range all {
		if err == nil {
			_, err = AddSST(fs, dir, manifest.NumLevels-1, time.Now(), records)
		}
	}
	if err != nil {
		return err
	}
	current, err := fsys.ReadFile(fs, fs.PathJoin(dir, "db", "CURRENT"), fsys.LargeFile)
	if err != nil {
		return err
	}
	path := fs.PathJoin(dir, "db", strings.TrimSpace(string(current)))
	return change(fs, path, func(b []byte) []byte {
		for _, id := range ids {
			edit := []byte{1, 2, 31, 0xc8, 1, id} // a full record: log number 31, column family id
			c := crc32.Checksum(edit, crc32.MakeTable(crc32.Castagnoli))
			b = binary.LittleEndian.AppendUint32(b, (c>>15|c<<17)+0xa282ead8)
			b = append(append(b, 5, 0), edit...)
		}
		return b
	})
}

// takeSSTs deletes all SSTs of a store. It returns the records that some column families had, and
// their ids.
func takeSSTs(fs fsys.FS, dir string, families []string) (all [][]report.Record, ids []byte,
	err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	for _, cf := range families {
		v, err := s.DB.CF(cf).NewStream(nil, nil, nil)
		if err != nil {
			return nil, nil, err
		}
		var records []report.Record
		for ok := v.First(); ok; ok = v.Next() {
			records = append(records,
				report.Record{CF: cf, Key: bytes.Clone(v.User()), Value: bytes.Clone(v.Value())})
		}
		if err := errors.Join(v.Err(), v.Close()); err != nil {
			return nil, nil, err
		}
		all, ids = append(all, records), append(ids, byte(s.DB.CF(cf).Meta.ID))
	}
	next, err := s.DB.FreeNumber()
	if err != nil {
		return nil, nil, err
	}
	c := rocks.Change{LastSeq: s.DB.LastSeq, NextNumber: next + 1}
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		for _, f := range s.DB.CF(cf).Files() {
			c.Delete = append(c.Delete, rocks.Deleted{CF: cf, LevelFile: f})
		}
	}
	_, records, err := s.DB.Draft(c, next)
	if err != nil {
		return nil, nil, err
	}
	name := manifest.ManifestName(next)
	err = errors.Join(manifest.Write(fs, fs.PathJoin(s.DB.Dir, name), records, s.DB.State.Path),
		fsys.WriteFileSync(fs, fs.PathJoin(s.DB.Dir, "CURRENT"), []byte(name+"\n"), ""),
		fs.Remove(s.DB.State.Path))
	for _, f := range c.Delete {
		err = errors.Join(err, fs.Remove(s.DB.TablePath(f.Number)))
	}
	return all, ids, err
}
