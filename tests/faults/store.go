package faults

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// store is a data directory that the test changes.
type store struct {
	t   testing.TB
	mem *vfs.MemFS
	dir string
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// clone copies a file system, and gives it a temporary directory.
func clone(t testing.TB, from *vfs.MemFS) *vfs.MemFS {
	to := fixtures.Clone(t, from)
	must(t, to.MkdirAll("/tmp", 0o755))
	return to
}

// storesOf returns the stores of a fixture, or those that replicate makes of its only one.
func storesOf(t testing.TB, fixture string) []string {
	if dirs := fixtures.Stores(t, fixture); len(dirs) > 1 {
		return dirs
	}
	return []string{"/store0", "/store1", "/store2"}
}

func (s store) fs() fsys.FS { return fixtures.Disk(s.mem) }

// look calls fn with the opened store.
func (s store) look(fn func(*scan.Store)) {
	s.t.Helper()
	opened, err := scan.Open(s.fs(), s.dir, scan.Options{})
	must(s.t, err)
	defer opened.Close()
	fn(opened)
}

func (s store) read(path string) []byte {
	s.t.Helper()
	b, err := fsys.ReadFile(s.fs(), path, fsys.LargeFile)
	must(s.t, err)
	return b
}

func (s store) write(path string, b []byte) {
	s.t.Helper()
	must(s.t, fsys.WriteFileSync(s.fs(), path, b, ""))
	must(s.t, fsys.SyncDir(s.fs(), s.mem.PathDir(path)))
}

// records returns the records of a MANIFEST or a write-ahead log.
func (s store) records(path string) (out [][]byte) {
	for r := record.NewReader(bytes.NewReader(s.read(path)), 0); ; {
		one, err := r.Next()
		if err != nil {
			return out
		}
		b, err := io.ReadAll(one)
		if err != nil {
			return out
		}
		out = append(out, b)
	}
}

func (s store) writeRecords(path string, records [][]byte) {
	var b bytes.Buffer
	w := record.NewWriter(&b)
	for _, r := range records {
		_, err := w.WriteRecord(r)
		must(s.t, err)
	}
	must(s.t, w.Close())
	s.write(path, b.Bytes())
}

// change is a put, or a deletion if it has no value.
type change struct {
	cf         string
	key, value []byte
}

// commit writes one batch to a new write-ahead log of a database.
func (s store) commit(db *rocks.DB, changes ...change) { s.commitAll(db, [][]change{changes}) }

// commitAll writes batches to a new write-ahead log of a database.
//
//	batch  : sequence u64 LE | count u32 LE | records
//	record : 05 cf varint | length, key | length, value       04 cf varint | length, key
func (s store) commitAll(db *rocks.DB, batches [][]change) {
	var records [][]byte
	sequence := db.LastSeq + 1
	for _, changes := range batches {
		b := binary.LittleEndian.AppendUint64(nil, sequence)
		b = binary.LittleEndian.AppendUint32(b, uint32(len(changes)))
		for _, c := range changes {
			tag, fields := byte(0x05), [][]byte{c.key, c.value}
			if c.value == nil {
				tag, fields = 0x04, fields[:1]
			}
			b = binary.AppendUvarint(append(b, tag), uint64(db.CF(c.cf).Meta.ID))
			for _, f := range fields {
				b = append(binary.AppendUvarint(b, uint64(len(f))), f...)
			}
		}
		records = append(records, b)
		sequence += uint64(len(changes))
	}
	n, err := db.FreeNumber()
	must(s.t, err)
	if last := db.Log.Logs[len(db.Log.Logs)-1]; last.Size == 0 { // a flush has just begun it
		n = last.Number
	}
	s.writeRecords(fmt.Sprintf("%s/%06d.log", db.WALDir, n), records)
}

// flushStates change where a store has its records, and change no record.
var flushStates = map[string]func(store){
	"as-written": func(store) {},
	// Region records are only in the write-ahead logs, and are older than the flushed rows.
	"rows-flushed": func(s store) {
		s.unflushRegions()
		s.look(func(o *scan.Store) { s.flush(o.DB, 0, scan.CFLock, scan.CFWrite) })
	},
	"all-flushed": func(s store) {
		s.look(func(o *scan.Store) {
			for _, db := range o.Databases() {
				s.flush(db, 0, db.Names()...)
			}
		})
	},
}

// flush writes the memtables of column families to SSTs with small blocks, and begins a new
// write-ahead log, as RocksDB does. On the last level, an SST replaces all others of its family.
func (s store) flush(db *rocks.DB, level int, families ...string) {
	s.flushAt(time.Unix(0, 0), db, level, families...)
}

// flushAt is flush with the time that the new SSTs carry.
func (s store) flushAt(now time.Time, db *rocks.DB, level int, families ...string) {
	free, err := db.FreeNumber()
	must(s.t, err)
	log := free
	if last := db.Log.Logs[len(db.Log.Logs)-1]; last.Size == 0 {
		log = last.Number
	}
	s.write(fmt.Sprintf("%s/%06d.log", db.WALDir, log), nil)
	edits := s.records(db.State.Path)
	var obsolete []string
	for i, name := range families {
		cf, number := db.CF(name), free+1+uint64(i)
		e := manifest.Edit{CF: cf.Meta.ID, LogNumber: &log, NextFileNumber: new(number + 1),
			LastSequence: &db.LastSeq}
		in, dels := rocks.Newest(cf.Log().Iter()), cf.Log().RangeDels()
		if level == lastLevel {
			all, err := cf.NewStream(nil, nil, nil)
			must(s.t, errors.Join(err, in.Close()))
			in, dels = visible{all}, nil
			for _, f := range cf.Files() {
				e.DeletedFiles = append(e.DeletedFiles,
					manifest.DeletedFile{Level: f.Level, Number: f.Number})
				obsolete = append(obsolete, db.TablePath(f.Number))
			}
		}
		if in.First() {
			meta := rocks.MetaOf(number, s.writeSST(db, cf, number, in, dels, now), nil, now)
			meta.Epoch = 1000 + number
			e.NewFiles = []manifest.NewFile{{Level: level, File: meta}}
		}
		must(s.t, in.Close())
		edits = append(edits, e.Encode())
	}
	if len(families) == len(db.Names()) {
		edits = append(edits, (&manifest.Edit{MinLogNumberToKeep: &log}).Encode(),
			(&manifest.Edit{WALDeletion: &log}).Encode())
		for _, l := range db.Log.Logs {
			if l.Number < log {
				obsolete = append(obsolete, l.Path)
			}
		}
	}
	s.writeRecords(db.State.Path, edits)
	for _, path := range obsolete {
		must(s.t, s.fs().Remove(path))
	}
}

const lastLevel = manifest.NumLevels - 1

// visible is the iterator of the visible records of a column family.
type visible struct{ *rocks.Stream }

func (v visible) Key() ikey.Key { return ikey.Key{User: v.User(), Seq: v.Seq(), Kind: v.Kind()} }

// writeSST writes the records of an iterator, from its current one on.
func (s store) writeSST(db *rocks.DB, cf *rocks.CF, number uint64, in ikey.Iter,
	dels []ikey.RangeDel, now time.Time) sst.Meta {
	f, err := s.fs().Create(db.TablePath(number), fsys.DiskWriteCategory)
	must(s.t, err)
	o := sst.WriterOptions{CFID: cf.Meta.ID, CFName: cf.Meta.Name, FileNumber: number,
		FileCreationTime: uint64(now.Unix()), BlockSize: 4 << 10,
		Collectors: []sst.Collector{sst.NewBlobCollector()}}
	if cf.Meta.Name == scan.CFWrite {
		o.Collectors = []sst.Collector{mvcc.NewMVCCCollector(mvcc.MVCCOptions{}),
			mvcc.NewRangeCollector(mvcc.RangeOptions{})}
	}
	w := sst.NewWriter(f, o)
	for ok := true; ok; ok = in.Next() {
		must(s.t, w.Add(in.Key(), in.Value()))
	}
	for _, d := range dels {
		must(s.t, w.AddRangeDel(d))
	}
	meta, err := w.Finish()
	must(s.t, errors.Join(err, f.Close()))
	return meta
}

// replicate makes three stores out of the one store of a fixture. A compaction then takes away the
// records of the time when it was alone, which damage would uncover.
func replicate(t testing.TB, mem *vfs.MemFS, dirs []string) {
	for _, dir := range dirs {
		_, err := vfs.Clone(mem, mem, "/data", dir)
		must(t, err)
	}
	must(t, errors.Join(mem.RemoveAll("/data"), many.Spread(fixtures.Disk(mem), dirs)))
	for _, dir := range dirs {
		s := store{t, mem, dir}
		s.look(func(o *scan.Store) { s.flush(o.DB, lastLevel, scan.CFDefault, scan.CFRaft) })
	}
}

// unflushRegions takes the flushes of the raft column family back, if the store still has all its
// write-ahead logs.
func (s store) unflushRegions() {
	s.look(func(o *scan.Store) {
		cf := o.DB.CF(scan.CFRaft)
		if len(cf.Files()) == 0 || cf.Files()[0].Level == lastLevel ||
			o.DB.Log.Logs[0].FirstSeq != 1 {
			return
		}
		id := []byte{0xc8, 0x01, byte(cf.Meta.ID)} // the last field of an edit: its column family
		s.writeRecords(o.DB.State.Path, slices.DeleteFunc(s.records(o.DB.State.Path),
			func(edit []byte) bool { return bytes.HasSuffix(edit, id) }))
		for _, f := range cf.Files() {
			must(s.t, s.fs().Remove(o.DB.TablePath(f.Number)))
		}
	})
}

// receiveSnapshot lets a replica wait for a snapshot of its own records, and returns the files. The
// data files have a right size and checksum, and no records.
func (s store) receiveSnapshot(o *scan.Store, r scan.Region) (files []string) {
	at := raftstate.TruncatedState{Index: r.Apply.AppliedIndex, Term: r.Apply.CommitTerm}
	region, err1 := r.State.Rewrite(raftstate.Applying, r.State.Region, false)
	apply, err2 := r.Apply.WithTruncated(at)
	apply, err3 := apply.WithCommit(at.Index, at.Term)
	raft, err4 := raftstate.RaftLocalState{}.With(raftstate.HardState{Term: at.Term,
		Commit: at.Index}, at.Index)
	must(s.t, errors.Join(err1, err2, err3, err4))
	s.commit(o.DB, change{scan.CFRaft, raftstate.RegionStateKey(r.ID), region.Raw},
		change{scan.CFRaft, raftstate.ApplyStateKey(r.ID), apply.Raw},
		change{scan.CFRaft, raftstate.SnapshotRaftStateKey(r.ID), raft.Raw})
	s.replaceLog(o, r.ID, raft.Raw, nil)

	must(s.t, s.mem.MkdirAll(o.Layout.SnapDir, 0o755))
	put := func(cf string, b []byte) {
		name := raftstate.SnapshotName{Key: raftstate.AppliedSnapshot(r.ID, &apply),
			Received: true, CF: cf}
		files = append(files, o.Layout.SnapDir+"/"+name.String())
		s.write(files[len(files)-1], b)
	}
	var meta raft_serverpb.SnapshotMeta
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		b := []byte(strings.Repeat(cf, 100))
		put(cf, b)
		meta.CfFiles = append(meta.CfFiles, &raft_serverpb.SnapshotCFFile{Cf: cf,
			Size_: uint64(len(b)), Checksum: crc32.ChecksumIEEE(b)})
	}
	b, err := meta.Marshal()
	must(s.t, err)
	put("", b)
	return files
}
