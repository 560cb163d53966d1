package faults

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"math/rand/v2"
	"path"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// victim is the store that a case damages.
type victim struct {
	store
	*rand.Rand
	// aim is where a fault of a record goes, if the store has such a record there.
	aim aim
	// edited gets the change that a fault has made to a record of the key-value database, or will
	// make when TiKV applies the log; may be nil.
	edited func(change)
}

// aim is a region, and the encoded key of one of its rows. Zero values leave the choice to chance.
type aim struct {
	region uint64
	row    string
}

func pick[T any](v victim, from []T) T {
	if len(from) == 0 {
		v.t.Fatal("the store has nothing of this kind")
	}
	return choose(v.Rand, from)
}

// fault damages a store. It returns false if the store has nothing of the kind.
type fault struct {
	name string
	// byFlush: the flush state changes what the fault costs.
	byFlush bool
	do      func(victim) bool
}

func sortedByName(all []fault) []fault {
	slices.SortFunc(all, func(a, b fault) int { return strings.Compare(a.name, b.name) })
	return all
}

// hurts are the faults of one file, by name.
type hurts map[string]func(v victim, file string) bool

// fileKind is a kind of file.
type fileKind struct {
	name    string
	byFlush bool
	find    func(victim, *scan.Store) []string
	more    hurts // besides anyFile
}

var fileKinds = []fileKind{
	{"CURRENT", false, named("db/CURRENT"), hurts{"stale": olderCurrent}},
	{"MANIFEST", true, named("db/MANIFEST-*"), hurts{"stale": lastRecordsLost}},
	{"OPTIONS", false, named("db/OPTIONS-*"), nil},
	{"config", false, named("last_tikv.toml"), nil},
	{"sst-default", true, ssts(scan.CFDefault), wrongBlocks},
	{"sst-write", true, ssts(scan.CFWrite), wrongBlocks},
	{"sst-lock", true, ssts(scan.CFLock), wrongBlocks},
	{"sst-raft", true, ssts(scan.CFRaft), wrongBlocks},
	{"older-wal", true, older(named("db/*.log")), logHurts},
	{"newest-wal", true, newest(named("db/*.log")), logHurts},
	{"titan-CURRENT", false, named("db/titandb/CURRENT"), nil},
	{"titan-MANIFEST", false, named("db/titandb/MANIFEST-*"), hurts{"stale": lastRecordsLost}},
	{"blob", true, named("db/titandb/*.blob"), hurts{"collected": collectBlob}},
	{"older-raftlog", false, older(named("raft-engine/*.raftlog")), nil},
	{"newest-raftlog", true, newest(named("raft-engine/*.raftlog")),
		hurts{"stale": lastBatchesLost}},
	{"rewrite-queue", false, named("raft-engine/*.rewrite"), nil},
	{"raftdb-CURRENT", true, named("raft/CURRENT"), hurts{"stale": olderCurrent}},
	{"raftdb-MANIFEST", true, named("raft/MANIFEST-*"), hurts{"stale": lastRecordsLost}},
	{"raftdb-OPTIONS", false, named("raft/OPTIONS-*"), nil},
	{"raftdb-sst", true, named("raft/*.sst"), wrongBlocks},
	{"raftdb-wal", true, named("raft/*.log"), logHurts},
	{"key.dict", false, named("key.dict"), nil},
	{"file.dict", false, named("file.dict"), nil},
	{"ingest", false, named("import/*.sst"), nil},
	{"snapshot", false, func(v victim, s *scan.Store) []string {
		idle := slices.DeleteFunc(v.written(s), func(r scan.Region) bool {
			raft, err := s.RaftStateOf(r.ID)
			must(v.t, err)
			return raft == nil || r.Apply == nil || raft.LastIndex != r.Apply.AppliedIndex
		})
		if len(idle) == 0 {
			return nil
		}
		return v.receiveSnapshot(s, pick(v, idle))
	}, nil},
}

// anyFile are the faults that every file can have. They change the bytes on the disk, below the
// encryption.
var anyFile = hurts{
	"missing": func(v victim, file string) bool {
		must(v.t, v.mem.Remove(file))
		return true
	},
	"emptied": func(v victim, file string) bool {
		return v.onDisk(file, func([]byte, int) []byte { return nil })
	},
	"cut": func(v victim, file string) bool {
		return v.onDisk(file, func(b []byte, at int) []byte { return b[:at] })
	},
	"bit-flipped": func(v victim, file string) bool {
		return v.onDisk(file, func(b []byte, at int) []byte {
			b[at] ^= 1 << v.IntN(8)
			return b
		})
	},
	"zeroed": func(v victim, file string) bool {
		return v.onDisk(file, func(b []byte, at int) []byte {
			clear(b[at:min(at+512, len(b))])
			return b
		})
	},
}

var logHurts = hurts{"stale": lastRecordsLost, "wrong-batch": wrongBatch}

// wrongBlocks change a block of an SST, and give it a good checksum.
var wrongBlocks = hurts{
	"wrong-order": wrongBlock(func(e []byte, key, _ int) { e[key+1] ^= 0x40 }),
	"wrong-size":  wrongBlock(func(e []byte, _, _ int) { e[0] ^= 0x40 }),
	"wrong-type":  wrongBlock(func(e []byte, _, trailer int) { e[trailer] ^= 0x40 }),
	"wrong-seq":   wrongBlock(func(e []byte, _, trailer int) { e[trailer+6] ^= 0x40 }),
}

func fileFaults() (out []fault) {
	for _, k := range fileKinds {
		for _, all := range []hurts{anyFile, k.more} {
			for name, hurt := range all {
				out = append(out, fault{k.name + "/" + name, k.byFlush, func(v victim) bool {
					var files []string
					v.look(func(s *scan.Store) { files = k.find(v, s) })
					if len(files) == 0 {
						return false
					}
					file := pick(v, files)
					v.t.Log(file)
					return hurt(v, file)
				}})
			}
		}
	}
	return out
}

type finder = func(victim, *scan.Store) []string

// named finds the files with content whose paths in the store match a pattern, sorted.
func named(pattern string) finder {
	return func(v victim, _ *scan.Store) (out []string) {
		must(v.t, fsys.Walk(memfs.New(v.mem), v.dir, func(name string, info vfs.FileInfo) {
			if ok, _ := path.Match(v.dir+"/"+pattern, name); ok && info.Size() > 0 {
				out = append(out, name)
			}
		}))
		slices.Sort(out)
		return out
	}
}

func older(all finder) finder {
	return func(v victim, s *scan.Store) []string {
		files := all(v, s)
		return files[:max(len(files)-1, 0)]
	}
}

func newest(all finder) finder {
	return func(v victim, s *scan.Store) []string {
		files := all(v, s)
		return files[max(len(files)-1, 0):]
	}
}

func ssts(cf string) finder {
	return func(_ victim, s *scan.Store) (out []string) {
		for _, f := range s.DB.CF(cf).Files() {
			out = append(out, s.DB.TablePath(f.Number))
		}
		return out
	}
}

// onDisk replaces a file by what edit makes of it. at is an offset before the preallocated zeros.
func (v victim) onDisk(file string, edit func(b []byte, at int) []byte) bool {
	disk := memfs.New(v.mem)
	b, err := fsys.ReadFile(disk, file, fsys.LargeFile)
	must(v.t, err)
	used := b
	if strings.HasSuffix(file, ".raftlog") {
		used = bytes.TrimRight(v.read(file), "\x00")
	}
	if len(used) == 0 {
		return false // an earlier fault has emptied it
	}
	at := v.IntN(len(used))
	v.t.Logf("offset %d of %d", at, len(used))
	must(v.t, fsys.WriteFileSync(disk, file, edit(b, at), ""))
	return true
}

// olderCurrent names a MANIFEST that RocksDB has deleted.
func olderCurrent(v victim, file string) bool {
	v.write(file, []byte("MANIFEST-000001\n"))
	return true
}

// lastRecordsLost makes a file what it was some records ago.
func lastRecordsLost(v victim, file string) bool {
	all := v.records(file)
	if len(all) < 2 {
		return false
	}
	keep := len(all) - 1 - v.IntN(max(len(all)/4, 1))
	v.t.Logf("%d of %d records are left", keep, len(all))
	v.writeRecords(file, all[:keep])
	return true
}

// lastBatchesLost makes a file of raft-engine what it was some batches ago.
func lastBatchesLost(v victim, file string) bool {
	b := v.read(file)
	used := len(bytes.TrimRight(b, "\x00"))
	clear(b[used-1-v.IntN(used/8):])
	v.write(file, b)
	e, report, err := raftlog.Open(v.fs(), path.Dir(file), raftlog.Options{Salvage: true})
	must(v.t, err)
	must(v.t, e.Close())
	for _, f := range report.Files {
		if f.Path == file {
			clear(b[f.Valid:])
		}
	}
	v.write(file, b)
	return true
}

// wrongBatch gives the first record of a batch a type that RocksDB does not have.
func wrongBatch(v victim, file string) bool {
	all := v.records(file)
	pick(v, all)[12] ^= 0x40
	v.writeRecords(file, all)
	return true
}

// collectBlob lets Titan delete a blob file that rows still need.
func collectBlob(v victim, file string) bool {
	v.look(func(s *scan.Store) {
		m := s.Titan.Manifest()
		for n := range m.Files {
			if s.Titan.Path(n) == file { // column family 0, deleted file n
				v.writeRecords(m.Path, append(v.records(m.Path),
					binary.AppendUvarint([]byte{10, 0, 12}, n)))
			}
		}
	})
	must(v.t, v.mem.Remove(file))
	return true
}

// wrongBlock returns a fault that edits the entry at a restart point of a block without
// compression. key and trailer are offsets in the entry.
func wrongBlock(edit func(entry []byte, key, trailer int)) func(victim, string) bool {
	return func(v victim, file string) bool {
		r, err := sst.Open(v.fs(), file, sst.ReaderOptions{LargestSeq: ikey.MaxSeq})
		must(v.t, err)
		defer r.Close()
		b, at := v.read(file), pick(v, r.BlockBounds())
		block := b[at.Offset : at.Offset+at.Size-4]
		end := len(block) - 1
		if _, sum := r.Format(); block[end] != sst.CompressionNone || sum != sst.ChecksumCRC32C {
			return false
		}
		restarts := int(binary.LittleEndian.Uint32(block[end-4:]))
		if restarts == 0 || 4*restarts > end-4 { // another fault has struck this block
			return false
		}
		entry := block[binary.LittleEndian.Uint32(block[end-8-4*v.IntN(restarts):]):]
		size, n := binary.Uvarint(entry[1:])
		_, m := binary.Uvarint(entry[1+n:])
		edit(entry, 1+n+m, 1+n+m+int(size)-8)
		sum := crc32.Checksum(block, crc32.MakeTable(crc32.Castagnoli))
		binary.LittleEndian.PutUint32(b[at.Offset+at.Size-4:], (sum>>15|sum<<17)+0xa282ead8)
		v.write(file, b)
		return true
	}
}
