// Package infolog reads RocksDB's info log. It shows which tables of a database were live when the
// process ended, also if the MANIFEST is lost.
//
// These lines count, here without the fields that nobody needs:
//
//	[write] [JOB 4] Flushing memtable with next log file: 19
//	EVENT_LOG_v1 {"job": 4, "event": "flush_finished"}
//	EVENT_LOG_v1 {"job": 5, "event": "compaction_started", "files_L0": [20, 18], "files_L6": [3]}
//	EVENT_LOG_v1 {"cf_name": "write", "job": 5, "event": "table_file_creation", "file_number": 21}
//	[write] compacted to: files[0 0 0 0 0 0 1] …, write-amplify(0.5) OK, records in: 590, …
//	EVENT_LOG_v1 {"job": 5, "event": "compaction_finished"}
//	EVENT_LOG_v1 {"job": 5, "event": "table_file_deletion", "file_number": 20}
//	[AddFile] External SST file … was ingested in L6 with path …/000030.sst (global_seqno=71)
//
// RocksDB writes the end of a job only after the MANIFEST has its change. So the log can lag behind
// the MANIFEST, but it is never ahead of it.
//
// Source: RocksDB 6.4, 6.29 and 8.10, db/event_helpers.cc, db/flush_job.cc,
// db/compaction/compaction_job.cc and db/external_sst_file_ingestion_job.cc.
package infolog

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
)

// Log is what the info log of one database says. Read builds it by passing each event to add.
// Tables are identified by their file numbers.
type Log struct {
	// createdBy has the job that wrote each table, until the log shows the table's deletion.
	createdBy map[uint64]*job
	// replacedBy has the finished compaction that read each table; an empty job for a deleted
	// table.
	replacedBy map[uint64]*job
	// running has the unfinished compactions by job id. The ids begin anew with each process.
	running map[int]*job
	// seqs and sizes are the sequence numbers and the bytes of each created table.
	seqs  map[uint64]Seqs
	sizes map[uint64]uint64
	// firstTable is the first table whose creation is logged. Lower numbers predate the log.
	firstTable uint64
	// flushes has, by column family, the flushes that are unfinished or wait for an older one.
	flushes map[string][]flush
	// wals has, by column family, the first write-ahead log that is needed after the other flushes.
	wals map[string]uint64
}

// flush writes a memtable into a table. Then its column family needs only the write-ahead logs from
// next on.
type flush struct {
	job  int
	next uint64
	// written is set when the flush has created its table, and done when it has then finished.
	written, done bool
}

// Seqs are the smallest and the largest sequence number in a table.
type Seqs struct{ First, Last uint64 }

// job is a flush, a compaction or an ingestion.
type job struct {
	cf            string   // "" for an ingestion
	in, out       []uint64 // the tables that it has read and written
	finished      bool     // false only for a compaction whose end is not logged
	mayHaveFailed bool     // some compaction failed while this one ran; the log does not say which
}

// Read reads the info logs at some paths, and the older ones beside them: RocksDB names them
// LOG.old.N, and TiKV puts the time into the name. It returns nil if there is none.
func Read(fs fsys.FS, paths ...string) (*Log, error) {
	var all [][]event
	for _, path := range paths {
		dir, name := filepath.Split(path)
		names, err := fs.List(dir)
		if err != nil {
			return nil, errs.IO("list", dir, err)
		}
		for _, n := range names {
			if !strings.HasPrefix(n, strings.TrimSuffix(name, ".info")) {
				continue
			}
			events, err := readFile(fs, fs.PathJoin(dir, n))
			if err != nil {
				return nil, err
			}
			if len(events) > 0 {
				all = append(all, events)
			}
		}
	}
	if len(all) == 0 {
		return nil, nil
	}
	slices.SortFunc(all, func(a, b []event) int {
		return cmp.Compare(latestTime(a), latestTime(b))
	})
	l := &Log{createdBy: map[uint64]*job{}, replacedBy: map[uint64]*job{}, running: map[int]*job{},
		seqs: map[uint64]Seqs{}, sizes: map[uint64]uint64{},
		flushes: map[string][]flush{}, wals: map[string]uint64{}}
	for _, events := range all {
		for _, e := range events {
			l.add(e)
		}
	}
	return l, nil
}

// event is one line.
type event struct {
	Time   int64  `json:"time_micros"`
	CF     string `json:"cf_name"`
	Job    int    `json:"job"`
	Event  string `json:"event"`
	Number uint64 `json:"file_number"`
	Size   uint64 `json:"file_size"`
	First  uint64 `json:"smallest_seqno"`
	Last   uint64 `json:"largest_seqno"`
	// inputs are the input tables of a compaction, from the fields files_L0 to files_L6.
	inputs []uint64
}

func latestTime(events []event) (t int64) {
	for _, e := range events {
		t = max(t, e.Time)
	}
	return t
}

// Event names that parse gives to plain text lines. RocksDB has no such events.
const (
	failed   = "failed"
	ingested = "ingested"
	flushing = "flushing"
)

func readFile(fs fsys.FS, path string) (out []event, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return nil, errs.IO("open", path, err)
	}
	defer f.Close()
	if st, err := f.Stat(); err == nil {
		defer progress.Begin(fs, "reading RocksDB's log").Reads(st.Size()).End()
	}
	for in := bufio.NewReaderSize(f, 1<<20); ; {
		// The last line comes with io.EOF, and a part of a very long one with ErrBufferFull.
		line, err := in.ReadSlice('\n')
		if e, ok := parse(line); ok {
			out = append(out, e)
		}
		switch {
		case errors.Is(err, io.EOF):
			return out, nil
		case err != nil && !errors.Is(err, bufio.ErrBufferFull):
			return nil, errs.IO("read", path, err)
		}
	}
}

var (
	eventPrefix      = []byte("EVENT_LOG_v1 ")
	compactionResult = []byte(" compacted to: ")
	ingestPattern    = regexp.MustCompile(`with path \S*?(\d+)\.sst \(global_seqno=(\d+)\)`)
	flushPattern     = regexp.MustCompile(
		`\[(\w+)\] \[JOB (\d+)\] Flushing memtable with next log file: (\d+)`,
	)
	inputsPattern = regexp.MustCompile(`"files_L\d+": \[([\d, ]*)\]`)
)

// parse reads one line. With log.format = "json", the line is a string in a JSON document.
func parse(line []byte) (e event, ok bool) {
	// Three kinds of lines are plain text: the result of a compaction, which is an event only if it
	// is not OK, an ingestion, and the start of a flush.
	if bytes.Contains(line, compactionResult) {
		return event{Event: failed}, !bytes.Contains(line, []byte(" OK, records in: "))
	}
	if bytes.Contains(line, []byte("[AddFile]")) {
		if m := ingestPattern.FindSubmatch(line); m != nil {
			table, seq := number(m[1]), number(m[2])
			return event{Event: ingested, Number: table, First: seq, Last: seq}, true
		}
	}
	if bytes.Contains(line, []byte("next log file")) {
		if m := flushPattern.FindSubmatch(line); m != nil {
			cf, jobID, nextWAL := string(m[1]), int(number(m[2])), number(m[3])
			return event{Event: flushing, CF: cf, Job: jobID, Number: nextWAL}, true
		}
	}
	// All other events are JSON objects.
	_, text, ok := bytes.Cut(line, eventPrefix)
	if !ok {
		return e, false
	}
	if bytes.HasPrefix(text, []byte(`{\"`)) {
		text = bytes.ReplaceAll(text, []byte(`\"`), []byte(`"`))
	}
	// The properties of a new table are long.
	if head, _, long := bytes.Cut(text, []byte(`, "table_properties"`)); long {
		text = append(slices.Clone(head), '}')
	}
	if err := json.NewDecoder(bytes.NewReader(text)).Decode(&e); err != nil {
		return e, false
	}
	for _, m := range inputsPattern.FindAllSubmatch(text, -1) {
		for n := range bytes.SplitSeq(m[1], []byte(", ")) {
			e.inputs = append(e.inputs, number(n))
		}
	}
	return e, true
}

func number(b []byte) uint64 {
	n, _ := strconv.ParseUint(string(b), 10, 64)
	return n
}

func (l *Log) add(e event) {
	switch e.Event {
	case "compaction_started":
		l.running[e.Job] = &job{in: e.inputs}
	case "flush_started":
		delete(l.running, e.Job)
	case "recovery_started": // a new process
		clear(l.running)
		clear(l.flushes)
	case flushing:
		l.flushes[e.CF] = append(l.flushes[e.CF], flush{job: e.Job, next: e.Number})
	case failed: // the line does not name the compaction
		for _, j := range l.running {
			j.mayHaveFailed = true
		}
	case "compaction_finished":
		if j := l.running[e.Job]; j != nil {
			j.finished = true
			for _, n := range j.in {
				l.replacedBy[n] = j
			}
			delete(l.running, e.Job)
		}
	case "flush_finished":
		for cf := range l.flushes {
			l.finishFlush(cf, e.Job)
		}
	case "table_file_creation":
		j := l.running[e.Job]
		if j == nil { // no running compaction has made the table, so it counts as flushed
			j = &job{finished: true}
			for i, f := range l.flushes[e.CF] {
				if f.job == e.Job {
					l.flushes[e.CF][i].written = true
				}
			}
		}
		j.cf = e.CF
		l.addTable(e, j)
	case ingested:
		l.addTable(e, &job{finished: true})
	case "table_file_deletion": // if the file exists, somebody has put it back
		delete(l.createdBy, e.Number)
		l.replacedBy[e.Number] = &job{}
	}
}

// finishFlush notes the end of a flush. The MANIFEST gets new tables in the order of their
// memtables.
func (l *Log) finishFlush(cf string, job int) {
	all := l.flushes[cf]
	for i, f := range all {
		if f.written && f.job == job {
			all[i].done = true
		}
	}
	for len(all) > 0 && all[0].done {
		l.wals[cf], all = all[0].next, all[1:]
	}
	l.flushes[cf] = all
}

// addTable records a table that j has created. It forgets an earlier table of the same number:
// RocksDB can use a number again after a repair was undone.
func (l *Log) addTable(e event, j *job) {
	l.firstTable = cmp.Or(l.firstTable, e.Number)
	j.out = append(j.out, e.Number)
	l.createdBy[e.Number], l.seqs[e.Number] = j, Seqs{e.First, e.Last}
	l.sizes[e.Number] = e.Size
	delete(l.replacedBy, e.Number)
}

// Seqs returns the sequence numbers in a table.
func (l *Log) Seqs(table uint64) (s Seqs, ok bool) {
	s, ok = l.seqs[table]
	return s, ok
}

// Replaced tells whether a table was replaced or deleted.
func (l *Log) Replaced(table uint64) bool {
	by := l.replacedBy[table]
	return by != nil && !by.mayHaveFailed
}
