// Package leftovers gives a stopped store the odd files that its engines leave by themselves. TiKV
// starts with each of them, and has lost nothing. tests/enginejudge lets the real engines write
// such files; these are for the quick tests, and for the simulator of outages.
package leftovers

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Kind is one kind of leftover.
type Kind struct {
	Name  string
	leave func(*store) bool
}

// All are the kinds that are no damage.
var All = []Kind{
	{"a full disk", func(s *store) bool { return s.rotate(raftlog.Append, nil) }},
	{"a full disk during a rewrite", func(s *store) bool { return s.rotate(raftlog.Rewrite, nil) }},
	{"a kill during a rewrite", (*store).beginAtomicGroup},
	LargePurge(),
	{"a power cut in the raft log", (*store).tearRaftBatch},
	{"a power cut in the write-ahead log", (*store).tearWAL},
	{"a full disk during a flush", (*store).tearManifest},
}

// Hole keeps an old entry before the log of a region, as a snapshot did in TiKV 6.0. Nothing is
// lost, but raft-engine panics.
var Hole = Kind{"a hole before the truncated index", (*store).keepOldEntry}

// LargePurge copies the raft logs into a file after a gap in the numbers. If it leaves out some
// regions, that is the loss of a file.
func LargePurge(without ...uint64) Kind {
	return Kind{"a large purge", func(s *store) bool {
		last := s.lastFile(raftlog.Append)
		if last == nil {
			return false
		}
		ids, err := s.Raft.Regions()
		s.must(err)
		var b raftlog.Batch
		for _, id := range ids {
			if !slices.Contains(without, id) {
				s.copyLog(&b, id, 0)
			}
		}
		s.write(last.Path, s.read(last.Path)[:last.Valid])
		s.write(s.path(raftlog.Append, last.Seq+5), s.encode(last.Version, last.Seq+5, &b))
		return true
	}}
}

// Leave changes the store in dir. It returns false if the store has nothing of the kind.
func (k Kind) Leave(tb testing.TB, fs fsys.FS, dir string) bool {
	tb.Helper()
	opened, err := scan.Open(fs, dir, scan.Options{})
	s := &store{opened, tb}
	s.must(err)
	defer s.Close()
	return k.leave(s)
}

type store struct {
	*scan.Store
	tb testing.TB
}

func (s *store) must(err error) {
	s.tb.Helper()
	if err != nil {
		s.tb.Fatal(err)
	}
}

func (s *store) read(path string) []byte {
	b, err := fsys.ReadFile(s.FS, path, fsys.LargeFile)
	s.must(err)
	return b
}

func (s *store) write(path string, b []byte) {
	s.must(fsys.WriteFileSync(s.FS, path, b, ""))
	s.must(fsys.SyncDir(s.FS, s.FS.PathDir(path)))
}

func (s *store) path(q raftlog.Queue, seq uint64) string {
	return s.FS.PathJoin(s.Layout.RaftDir, raftlog.FileName(q, seq))
}

// lastFile returns nil if the store has no raft-engine.
func (s *store) lastFile(q raftlog.Queue) (last *raftlog.FileReport) {
	if s.RaftReport == nil {
		return nil
	}
	for _, f := range s.RaftReport.Files {
		if f.Queue == q {
			last = &f
		}
	}
	return last
}

// rotate closes the last file of a queue, and writes the next one. Without content, that is empty.
func (s *store) rotate(q raftlog.Queue, content func(version, seq uint64) []byte) bool {
	last := s.lastFile(q)
	if last == nil {
		return false
	}
	var next []byte
	if content != nil {
		next = content(last.Version, last.Seq+1)
	}
	s.write(last.Path, s.read(last.Path)[:last.Valid])
	s.write(s.path(q, last.Seq+1), next)
	return true
}

func (s *store) encode(version, seq uint64, b *raftlog.Batch) []byte {
	var file bytes.Buffer
	_, _, err := raftlog.WriteLog(&file, version, seq, b)
	s.must(err)
	return file.Bytes()
}

// copyLog adds the entries of a region from an index on to a batch, and its raft state.
func (s *store) copyLog(b *raftlog.Batch, region, from uint64) {
	var entries []raftstate.Entry
	s.must(s.Raft.Entries(region, from, 1<<62, func(e raftstate.Entry) error {
		e.Raw = bytes.Clone(e.Raw)
		entries = append(entries, e)
		return nil
	}))
	if len(entries) > 0 {
		s.must(b.Entries(region, entries))
	}
	state, err := s.RaftStateOf(region)
	s.must(err)
	if state != nil {
		s.must(b.PutState(region, *state))
	}
}

func (s *store) beginAtomicGroup() bool {
	return s.rotate(raftlog.Rewrite, func(version, seq uint64) []byte {
		// One item: a put of the engine's own key, whose value says "group 0 begins".
		items := []byte("\x01\x00\x03\x01\x03__\x01\x01\x00")
		sum := crc32.ChecksumIEEE(items)
		if version > 1 {
			sum ^= uint32(seq)
		}
		const head, checksum = 16, 4
		file := raftlog.AppendHeader(nil, version)
		file = binary.BigEndian.AppendUint64(file, uint64(head+len(items)+checksum)<<8)
		file = binary.BigEndian.AppendUint64(file, head)
		return binary.LittleEndian.AppendUint32(append(file, items...), sum)
	})
}

// tearRaftBatch writes a batch after one whose pages have not reached the disk.
func (s *store) tearRaftBatch() bool {
	return s.rotate(raftlog.Append, func(version, seq uint64) []byte {
		var b raftlog.Batch
		b.Clean(1 << 40)
		header := raftlog.AppendHeader(nil, version)
		return slices.Concat(header, make([]byte, 4096), s.encode(version, seq, &b)[len(header):])
	})
}

func (s *store) keepOldEntry() bool {
	const oldIndex = raftstate.InitLogIndex + 1
	i := slices.IndexFunc(s.Regions, func(r scan.Region) bool {
		_, last, hasLog, _ := s.Raft.Bounds(r.ID)
		return r.Live() && hasLog && r.Apply != nil && r.Apply.TruncatedState.Index > oldIndex &&
			last > r.Apply.TruncatedState.Index
	})
	return i >= 0 && s.rotate(raftlog.Append, func(version, seq uint64) []byte {
		r := s.Regions[i]
		old, err := raftstate.ParseEntry([]byte{2 << 3, 6, 3 << 3, oldIndex}) // term and index
		s.must(err)
		var b raftlog.Batch
		b.Clean(r.ID)
		s.must(b.Entries(r.ID, []raftstate.Entry{old}))
		s.copyLog(&b, r.ID, r.Apply.TruncatedState.Index+1)
		return s.encode(version, seq, &b)
	})
}

// longRecord begins a record of a write-ahead log or a MANIFEST: checksum, length 0x0808, type.
const longRecord = "\x01\x02\x03\x04\x08\x08\x01"

// tearWAL adds a record of which only the last sector has reached the disk, and mostly the first.
func (s *store) tearWAL() bool {
	logs := s.DB.Log.Logs
	if len(logs) == 0 || logs[len(logs)-1].Skipped {
		return false
	}
	path := logs[len(logs)-1].Path
	log, rest := s.read(path), append(make([]byte, 0x0808-1), 1)
	if len(log)%wal.BlockSize+len(longRecord)+len(rest) <= wal.BlockSize {
		log = append(log, longRecord...)
	}
	s.write(path, append(log, rest...))
	return true
}

// tearManifest adds an SST, and the beginning of its record.
func (s *store) tearManifest() bool {
	files := s.DB.CF(scan.CFWrite).Files()
	if len(files) == 0 {
		return false
	}
	number := max(s.DB.State.NextFile, s.DB.Log.MaxLog) + 1
	s.write(s.DB.TablePath(number), s.read(s.DB.TablePath(files[0].Number)))
	s.write(s.DB.State.Path, append(s.read(s.DB.State.Path), longRecord+"\x01"...))
	return true
}
