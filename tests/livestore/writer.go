// Package livestore has a writer that plays a running TiKV. Its tests prove that such a store is
// left alone: not one byte or time stamp in the whole directory changes.
package livestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/record"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Writer plays a TiKV that is busy. It holds the lock of a store, and commits transactions. It
// flushes and compacts all the time, and deletes the files that it no longer needs.
type Writer struct {
	tb    testing.TB
	fs    fsys.FS
	db    *rocks.DB
	value []byte // of all rows
	lock  io.Closer

	state    *manifest.State
	versions *record.Writer // MANIFEST
	log      *record.Writer
	files    [2]vfs.File // of these two
	logPath  string
	number   uint64 // of the last file
	seq      uint64
	mem      map[string]*rocks.Run   // records that are only in the log, by column family
	own      map[string][]*rocks.Run // records of the tables that this writer has made

	mu     sync.Mutex
	newest mvcc.TS
	rows   map[mvcc.TS]map[string]mvcc.TS
	stop   chan struct{}
	ended  chan struct{}
}

// interval is the time between two transactions, in the timestamps of PD.
const interval = 1 << 18

// First and Last bound the keys of the rows that a Writer changes. They are those of table 12288.
var First, Last = []byte("t\x80\x00\x00\x00\x00\x00\x30\x00_r"),
	[]byte("t\x80\x00\x00\x00\x00\x00\x30\x00_s")

// Start begins to write to a store that nobody uses, until the test ends. The transactions commit
// after begin.
func Start(tb testing.TB, dir string, begin mvcc.TS) *Writer {
	tb.Helper()
	fs := fsys.NewOS()
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	must(tb, err)
	db := s.DB
	if db.Log.Emitted > 0 {
		tb.Fatalf("%s has records that are only in its log", dir)
	}
	w := &Writer{tb: tb, fs: fs, db: db, value: bytes.Repeat([]byte("v"), 300),
		state: db.State, seq: db.LastSeq, newest: begin, mem: map[string]*rocks.Run{},
		own: map[string][]*rocks.Run{}, rows: map[mvcc.TS]map[string]mvcc.TS{begin: {}},
		stop: make(chan struct{}), ended: make(chan struct{})}
	w.number, err = db.FreeNumber()
	must(tb, errors.Join(err, s.Close()))
	forgetPD(tb, fs.PathJoin(dir, "last_tikv.toml"))
	w.lock, err = fs.LockFile(fs.PathJoin(dir, "LOCK"), fsys.Flock, fsys.LockExclusive)
	must(tb, err)
	path := fs.PathJoin(db.Dir, manifest.ManifestName(w.number))
	w.files[0] = w.create(path)
	w.versions = record.NewWriter(w.files[0])
	w.describe(db.State.Records...)
	must(tb, os.WriteFile(fs.PathJoin(db.Dir, "CURRENT"),
		[]byte(manifest.ManifestName(w.number)+"\n"), 0o644))
	w.newLog()
	go w.run()
	tb.Cleanup(w.end)
	return w
}

var pdEndpoints = regexp.MustCompile(`(?m)^endpoints = \[[^\]]*\]`)

// forgetPD deletes the addresses of PD from a configuration. The readers of a running store would
// connect to them, and they do not belong to the test.
func forgetPD(tb testing.TB, config string) {
	text, err := os.ReadFile(config)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	must(tb, err)
	must(tb, os.WriteFile(config, pdEndpoints.ReplaceAll(text, []byte("endpoints = []")), 0o644))
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

func (w *Writer) end() {
	close(w.stop)
	<-w.ended
	for _, f := range w.files {
		must(w.tb, f.Close())
	}
	must(w.tb, w.lock.Close())
}

// Newest returns the timestamp of the last transaction, and its rows: when each was written.
func (w *Writer) Newest() (mvcc.TS, map[string]mvcc.TS) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.newest, w.rows[w.newest]
}

func (w *Writer) run() {
	defer close(w.ended)
	for i := 1; ; i++ {
		select {
		case <-w.stop:
			return
		case <-time.After(100 * time.Microsecond):
		}
		w.commit()
		if i%7 == 0 {
			w.flush(i%21 == 0)
		}
	}
}

func (w *Writer) create(path string) vfs.File {
	f, err := w.fs.Create(path, fsys.DiskWriteCategory)
	must(w.tb, err)
	return f
}

// describe appends records to the MANIFEST.
func (w *Writer) describe(records ...[]byte) {
	for _, r := range records {
		_, err := w.versions.WriteRecord(r)
		must(w.tb, err)
	}
	must(w.tb, w.versions.Flush())
}

func (w *Writer) newLog() {
	w.number++
	w.logPath = w.fs.PathJoin(w.db.Dir, fmt.Sprintf("%06d.log", w.number))
	if w.files[1] != nil {
		must(w.tb, w.files[1].Close())
	}
	w.files[1] = w.create(w.logPath)
	w.log = record.NewWriter(w.files[1])
	for _, cf := range []string{scan.CFDefault, scan.CFWrite} {
		w.mem[cf] = &rocks.Run{}
	}
}

// commit writes and deletes a few of a hundred rows in one transaction.
func (w *Writer) commit() {
	at, rows := w.Newest()
	rows, at = maps.Clone(rows), at+interval
	batch := make([]byte, 12)
	binary.LittleEndian.PutUint64(batch, w.seq+1)
	count := uint32(0)
	put := func(cf string, key, value []byte) {
		w.seq++
		count++
		w.mem[cf].Add(ikey.Key{User: key, Seq: w.seq, Kind: ikey.KindPut}, value)
		const columnFamilyValue = 5
		batch = binary.AppendUvarint(append(batch, columnFamilyValue),
			uint64(w.db.CF(cf).Meta.ID))
		batch = append(binary.AppendUvarint(batch, uint64(len(key))), key...)
		batch = append(binary.AppendUvarint(batch, uint64(len(value))), value...)
	}
	for _, row := range rand.Perm(100)[:1+rand.IntN(5)] {
		key := append(bytes.Clone(First), 0x80, 0, 0, 0, 0, 0, 0, byte(row))
		rec := mvcc.Write{Type: mvcc.WritePut, StartTS: at - 1}
		if rand.IntN(4) == 0 {
			rec.Type = mvcc.WriteDelete
			delete(rows, string(key))
		} else {
			put(scan.CFDefault, mvcc.DataKey(key, at-1), w.value)
			rows[string(key)] = at
		}
		put(scan.CFWrite, mvcc.DataKey(key, at), rec.Append(nil))
	}
	binary.LittleEndian.PutUint32(batch[8:], count)
	_, err := w.log.WriteRecord(batch)
	must(w.tb, errors.Join(err, w.log.Flush()))
	w.mu.Lock()
	w.newest, w.rows[at] = at, rows
	w.mu.Unlock()
}

// flush writes the records of the log as tables, and begins a new log. A compaction puts them into
// one table with all that this writer has flushed.
func (w *Writer) flush(compact bool) {
	mem, oldLog := maps.Clone(w.mem), w.logPath
	w.newLog()
	log := w.number
	var edits []*manifest.Edit
	var gone []uint64
	for _, cf := range w.state.CFs {
		e := &manifest.Edit{CF: cf.ID, PrevLogNumber: new(uint64(0)), LogNumber: &log}
		if run := mem[cf.Name]; run != nil && !run.Empty() {
			w.own[cf.Name] = append(w.own[cf.Name], run)
			if compact {
				all := &rocks.Run{}
				for _, r := range w.own[cf.Name] {
					all.Append(r)
				}
				run, w.own[cf.Name] = all, []*rocks.Run{all}
				for _, f := range cf.Levels[0] {
					if f.SmallestSeq > w.db.LastSeq {
						e.DeletedFiles = append(
							e.DeletedFiles,
							manifest.DeletedFile{Number: f.Number},
						)
						gone = append(gone, f.Number)
					}
				}
			}
			e.NewFiles = []manifest.NewFile{{File: w.write(cf, run)}}
		}
		edits = append(edits, e)
	}
	for _, e := range edits {
		e.NextFileNumber, e.LastSequence = new(w.number+1), &w.seq
	}
	records, err := manifest.BuildRecords(w.state, edits, 0)
	must(w.tb, err)
	w.describe(records...)
	must(w.tb, w.state.Apply(edits...))
	must(w.tb, w.fs.Remove(oldLog))
	for _, n := range gone {
		must(w.tb, w.fs.Remove(w.fs.PathJoin(w.db.Dir, manifest.TableName(n))))
	}
}

func (w *Writer) write(cf *manifest.CF, run *rocks.Run) *manifest.FileMeta {
	w.number++
	f := w.create(w.fs.PathJoin(w.db.Dir, manifest.TableName(w.number)))
	o := sst.WriterOptions{CFID: cf.ID, CFName: cf.Name, FileNumber: w.number}
	if cf.Name == scan.CFWrite {
		o.Collectors = []sst.Collector{mvcc.NewMVCCCollector(mvcc.MVCCOptions{})}
	}
	table := sst.NewWriter(f, o)
	run.Sort()
	it := run.Iter()
	for ok := it.First(); ok; ok = it.Next() {
		must(w.tb, table.Add(it.Key(), it.Value()))
	}
	meta, err := table.Finish()
	must(w.tb, errors.Join(err, f.Close()))
	return rocks.MetaOf(w.number, meta, nil, time.Unix(1_790_000_000, 0))
}
