// Package rebuild makes the version of a database whose MANIFEST is lost, from the tables in its
// directory and from what the damaged MANIFEST still says.
//
// Two things are not in the tables: which of them are live, and on which level they are. RocksDB's
// info log says which are live, see applyInfoLog. Without it, the records that two tables share
// show which one was made from the other, see evidence.go. If a compaction may not have finished,
// its inputs are live, see live.go. The sequence numbers of shared keys show which of two live
// tables is newer, and so on which levels they can be, see assignLevels.
package rebuild

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// Options of State.
type Options struct {
	// Families are the names of the column families that the database must have, by id.
	Families []string
	// Family returns the column family of an ingested table, which does not name it, by one of its
	// records. "" if the record does not show it.
	Family func(user, value []byte) string
	// Filtered are the families whose compactions drop records that no deletion hides.
	Filtered []string
	// Written are the families into which no table is ingested: all their records went through the
	// write-ahead logs.
	Written []string
	// Rank returns a number that grows with each new value of a key; 0 if the value does not show
	// its age. It may be nil.
	Rank func(user, value []byte) uint64
	// Replaced are files that do not count, although they may still exist.
	Replaced manifest.Replaced
	// Logged is the first sequence number in the write-ahead logs; 0 if there are none.
	Logged uint64
	// InfoLog is RocksDB's info log, if it is not LOG in the directory of the database.
	InfoLog infolog.Place
}

// Report describes a rebuilt version.
type Report struct {
	Tables int // live ones
	// Replaced are tables that are left out: a compaction had replaced them, or all their records
	// are in older tables.
	Replaced []string
	// Ranges are the tables of Replaced with a range tombstone that may still be in force. If it
	// is, the rows that it has deleted come back.
	Ranges []Doubt
	// Unfinished are live tables that a compaction was replacing when the process ended. If it had
	// finished, they bring back rows that were deleted just before.
	Unfinished []Doubt
	// Unsure are live tables that count as newer than another one with the same keys, although they
	// may be older. Then old records hide newer ones.
	Unsure []Doubt
	// Unreadable are tables whose column family and keys are not known. They are left out. An empty
	// file is one of them: a power failure after a copy empties tables of any age.
	Unreadable []string
	// Lost are live tables, by the MANIFEST or the info log, that do not exist or do not open. The
	// write-ahead logs may still have their records.
	Lost []Lost
	// Torn are live tables without their end. Smallest is the last key that is still there.
	Torn []Lost
	// Logged: the info log has the creation of each live table that the MANIFEST does not name, and
	// agrees with the directory. Only then would a missing table be in Lost.
	Logged bool
}

// IsProven tells whether no live table can be missing unnoticed, and none may be replaced.
func (r *Report) IsProven() bool {
	return r.Logged && len(r.Ranges)+len(r.Unfinished)+len(r.Unsure) == 0
}

// Doubt is a table of which it is not sure whether it is live, or whether another one replaced it.
type Doubt struct {
	CF          string
	Path, Other string
	First, Last []byte // keys of the table
}

// newDoubt describes the table t, which the table by may have replaced.
func (b *builder) newDoubt(t, by *table) Doubt {
	return Doubt{b.history.CFs[t.cf], t.path, by.path, t.Smallest.User, t.Largest.User}
}

// Lost is a table that does not open. If only the info log names it, it can have had any keys.
type Lost struct {
	Path string
	manifest.Filed
}

// table is one SST of the directory. readTable fills it in, unless a field says otherwise.
type table struct {
	*manifest.FileMeta
	path string
	// cf is the id of the column family, or unknownCF.
	cf uint32
	// ingested is set for an ingested table. All its records have one sequence number.
	ingested bool
	// seqGuessed is set while the true sequence number of an ingested table is unknown.
	seqGuessed bool
	// torn is set if the end of the file is missing.
	torn bool
	// dels are the range tombstones.
	dels []ikey.RangeDel
	// facts is the result of the comparison with the other tables. relate sets it.
	facts *facts
	// inManifest is set if the damaged MANIFEST still has the table's keys and sequence numbers.
	inManifest bool
	// knownLive is set before the comparison, if the info log shows that the table is live, or if a
	// repair has added the table.
	knownLive bool
}

// State returns the version that the tables of a directory make.
func State(fs fsys.FS, dir string, o Options) (*manifest.State, *Report, error) {
	h, err := manifest.ReadHistory(fs, dir)
	if err != nil {
		return nil, nil, err
	}
	for id, name := range o.Families {
		h.CFs[uint32(id)] = cmp.Or(h.CFs[uint32(id)], name)
	}
	for _, n := range o.Replaced.Tables {
		h.Gone[n] = true
	}
	b := &builder{fs: fs, dir: dir, options: o, history: h, report: &Report{}}
	if err := b.readTables(); err != nil {
		return nil, nil, err
	}
	if err := b.assignUnknownCFs(); err != nil {
		return nil, nil, err
	}
	if err := b.applyInfoLog(); err != nil {
		return nil, nil, err
	}
	for _, t := range b.tables {
		t.knownLive = t.knownLive || slices.Contains(o.Replaced.Added, t.Number)
	}
	b.guessIngestedSeqs()
	var edits []*manifest.Edit
	for _, id := range slices.Sorted(maps.Keys(h.CFs)) {
		e, err := b.buildFamilyEdit(id)
		if err != nil {
			return nil, nil, err
		}
		if id != 0 {
			name := h.CFs[id]
			edits = append(edits, &manifest.Edit{CF: id, AddCF: &name,
				Comparator: new(manifest.Comparator)})
		}
		edits = append(edits, e)
	}
	s, err := b.buildState(edits)
	return s, b.report, err
}

// builder holds the state of one call of State.
type builder struct {
	fs      fsys.FS
	dir     string
	options Options
	// history has the readable rest of the MANIFESTs, completed from Options and the info log.
	history *manifest.History
	report  *Report
	// tables are the readable tables that may be live, by ascending number. readTables sets them;
	// assignUnknownCFs and applyInfoLog remove some.
	tables []*table
	// broken are the numbers of the tables that do not open. The last one of a crashed process may
	// be the unfinished output of a compaction.
	broken        []uint64
	maxFileNumber uint64 // the largest file number
}

// readTables reads the keys and sequence numbers of all tables.
func (b *builder) readTables() error {
	names, err := b.fs.List(b.dir)
	if err != nil {
		return errs.IO("list", b.dir, err)
	}
	var mu sync.Mutex
	g, _ := fsys.NewGroup(context.Background())
	g.SetLimit(runtime.GOMAXPROCS(0))
	// List the tables, except those that a readable record of a MANIFEST has deleted (Gone).
	var size int64
	var todo []*table
	for _, name := range names {
		kind, n, ok := manifest.ParseFileName(name)
		b.maxFileNumber = max(b.maxFileNumber, n)
		if !ok || kind != manifest.FileTable || b.history.Gone[n] {
			continue
		}
		t := &table{path: b.fs.PathJoin(b.dir, name), FileMeta: &manifest.FileMeta{Number: n}}
		st, err := b.fs.Stat(t.path)
		if err != nil {
			return errs.IO("stat", t.path, err)
		}
		t.Size = uint64(st.Size())
		size += st.Size()
		todo = append(todo, t)
	}
	// Read them in parallel. If a MANIFEST names an unreadable table, the last loop handles it.
	ph := progress.Begin(b.fs, "reading all SSTs").Reads(size)
	defer ph.End()
	for _, t := range todo {
		g.Go(func() error {
			err := b.readTable(t)
			if err != nil && !errs.Unreadable(err) {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				b.broken = append(b.broken, t.Number)
				if _, named := b.history.Files[t.Number]; !named {
					b.report.Unreadable = append(b.report.Unreadable, t.path)
				}
				return nil
			}
			b.tables = append(b.tables, t)
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		return err
	}
	slices.SortFunc(b.tables, func(x, y *table) int { return cmp.Compare(x.Number, y.Number) })
	slices.Sort(b.report.Unreadable)
	// A table that is live by the MANIFEST, but was not read, is lost unless it was compacted.
	for _, n := range slices.Sorted(maps.Keys(b.history.Files)) {
		here := func(t *table) bool { return t.Number == n }
		if !b.history.Gone[n] && !slices.ContainsFunc(b.tables, here) &&
			!b.wasCompacted(b.history.Files[n]) {
			path := b.fs.PathJoin(b.dir, manifest.TableName(n))
			b.report.Lost = append(b.report.Lost, Lost{path, b.history.Files[n]})
		}
	}
	return nil
}

// wasCompacted tells whether a compaction has replaced the missing table f, although the MANIFEST
// does not say so. The sign is that younger tables, which the MANIFEST does not name, span the keys
// of f and have records as old as those of f. A later flush would have only newer records.
func (b *builder) wasCompacted(f manifest.Filed) bool {
	var first, last []byte
	for _, t := range b.tables {
		if t.inManifest || t.cf != f.CF || t.Number < f.Number || t.SmallestSeq > f.LargestSeq {
			continue
		}
		if first == nil || bytes.Compare(t.Smallest.User, first) < 0 {
			first = t.Smallest.User
		}
		if bytes.Compare(t.Largest.User, last) > 0 {
			last = t.Largest.User
		}
	}
	return first != nil && bytes.Compare(first, f.Smallest.User) <= 0 &&
		bytes.Compare(last, f.Largest.User) >= 0
}

// firstNeededWAL returns the number of the first write-ahead log that a column family needs. That
// is usually the log after its last known flush (history.Logs). If the family may have lost a table
// or the end of one, the older logs count, too: they may have the only copy of its records. Logs
// below Replaced.Next never count, because an earlier repair has replaced them.
func (b *builder) firstNeededWAL(id uint32) uint64 {
	lost := func(l Lost) bool { return l.CF == id }
	if len(b.report.Unreadable) > 0 || slices.ContainsFunc(b.report.Lost, lost) ||
		slices.ContainsFunc(b.report.Torn, lost) {
		return b.options.Replaced.Next
	}
	return max(b.history.Logs[id], b.options.Replaced.Next)
}

// open opens a table. Iterators continue after damaged blocks.
func (t *table) open(fs fsys.FS) (*sst.Reader, error) {
	seq := ikey.MaxSeq
	if t.ingested {
		seq = t.LargestSeq
	}
	return sst.Open(fs, t.path, sst.ReaderOptions{LargestSeq: seq, Skip: func(sst.Gap) {}})
}

// readTable fills in a table. If the MANIFEST still names the table, that is enough.
func (b *builder) readTable(t *table) error {
	var gap *sst.Gap // set if the table only opens by skipping damage
	r, err := sst.Open(b.fs, t.path, sst.ReaderOptions{LargestSeq: ikey.MaxSeq,
		Skip: func(g sst.Gap) { gap = &g }})
	if err != nil {
		return err
	}
	if r.Blocks() == 0 && gap != nil {
		return gap.Err
	}
	p := r.Props()
	t.LargestSeq, t.ingested = r.GlobalSeq()
	t.seqGuessed = t.ingested && t.LargestSeq == 0
	t.cf, t.torn = p.CFID, gap != nil
	if p.Comparator == "" {
		t.cf = unknownCF // the properties are lost
	}
	t.dels, err = r.RangeDels()
	if err := cmp.Or(err, r.Close()); err != nil {
		return err
	}
	if f, ok := b.history.Files[t.Number]; ok && f.Size == t.Size {
		t.FileMeta, t.cf, t.inManifest, t.seqGuessed = f.FileMeta, f.CF, true, false
		// No record is missing if the readable part reaches the largest key in the MANIFEST.
		t.torn = t.torn && !bytes.Equal(gap.After, f.Largest.User)
		return nil
	}
	// Without the MANIFEST, only the records show the table's keys and sequence numbers.
	t.FileCreationTime, t.OldestAncesterTime = p.FileCreationTime, p.CreationTime
	t.ChecksumFunc = manifest.ChecksumFuncNone
	t.SmallestSeq = ikey.MaxSeq
	if r, err = t.open(b.fs); err != nil {
		return err
	}
	scanErr := b.scanBounds(t, r)
	closeErr := r.Close()
	return cmp.Or(scanErr, closeErr)
}

// scanBounds reads all records of t, and sets its smallest and largest key and sequence number. If
// the column family is unknown, it tries to derive it from a put.
func (b *builder) scanBounds(t *table, r *sst.Reader) error {
	in := r.NewBatches()
	defer in.Close()
	name := ""
	for first := true; in.Next(); first = false {
		if first {
			t.Smallest = in.Key(0).Clone()
		}
		for i := range in.Len() {
			seq := in.Trailer(i) >> 8
			t.SmallestSeq, t.LargestSeq = min(t.SmallestSeq, seq), max(t.LargestSeq, seq)
			if t.cf == unknownCF && name == "" && isPut(ikey.Kind(in.Trailer(i))) {
				name = b.options.Family(in.User(i), in.Value(i))
			}
		}
		t.Largest = in.Key(in.Len() - 1).Clone()
	}
	if err := in.Err(); err != nil {
		return err
	}
	dels, err := r.RangeDels()
	if err != nil {
		return err
	}
	// Beyond the records, a tombstone may belong to a neighbour on the same level, which had its
	// own part of it. So it only makes the borders of a table without records.
	for _, d := range dels {
		t.SmallestSeq, t.LargestSeq = min(t.SmallestSeq, d.Seq), max(t.LargestSeq, d.Seq)
		if in.Loaded() > 0 {
			continue
		}
		if t.Smallest.User == nil || bytes.Compare(d.Start, t.Smallest.User) < 0 {
			t.Smallest = ikey.Key{User: d.Start, Seq: d.Seq, Kind: ikey.KindRangeDelete}
		}
		if bytes.Compare(d.End, t.Largest.User) > 0 {
			t.Largest = ikey.Key{User: d.End, Seq: ikey.MaxSeq, Kind: ikey.KindRangeDelete}
		}
	}
	if t.cf == unknownCF {
		for id, n := range b.history.CFs {
			if n == name {
				t.cf = id
			}
		}
	}
	// If no put shows the family, as in a table of deletions, assignUnknownCFs looks for it later.
	assignLater := t.cf == unknownCF && in.Loaded() > 0 && name == ""
	_, knownCF := b.history.CFs[t.cf]
	lacksCF := !knownCF && !assignLater
	if lacksCF || t.Smallest.User == nil {
		return errs.Corruptf(t.path, 0, "the SST has no records, or its column family is not known")
	}
	return nil
}

// buildFamilyEdit returns the edit that adds the live tables of one column family.
func (b *builder) buildFamilyEdit(id uint32) (*manifest.Edit, error) {
	var tables []*table
	for _, t := range b.tables {
		if t.cf == id {
			tables = append(tables, t)
		}
	}
	r, err := b.relate(tables)
	if err != nil {
		return nil, err
	}
	if changed := b.correctIngestedSeqs(tables); changed {
		r, err = b.relate(tables)
		if err != nil {
			return nil, err
		}
	}
	tables = b.chooseLive(tables, r)
	for _, t := range tables {
		if t.torn {
			b.report.Torn = append(b.report.Torn, b.lostEnd(t))
		}
	}
	levels, err := r.assignLevels(tables)
	if err != nil {
		return nil, err
	}
	e := &manifest.Edit{CF: id, LogNumber: new(b.firstNeededWAL(id))}
	for i, t := range tables {
		f := *t.FileMeta
		f.Epoch = 0 // it says nothing without those of all tables
		e.NewFiles = append(e.NewFiles, manifest.NewFile{Level: levels[i], File: &f})
		b.report.Tables++
	}
	return e, nil
}

// lostEnd describes the keys that a truncated table may have lost: from its last readable key to
// the largest key in the MANIFEST, or else to the end of all keys.
func (b *builder) lostEnd(t *table) Lost {
	f := *t.FileMeta
	f.Smallest, f.Largest = t.Largest, ikey.Key{User: []byte{0xFF}}
	if old, ok := b.history.Files[t.Number]; ok {
		f.Largest = old.Largest
	}
	return Lost{t.path, manifest.Filed{CF: t.cf, FileMeta: &f}}
}

// buildState applies the edits, and completes the counters.
func (b *builder) buildState(edits []*manifest.Edit) (*manifest.State, error) {
	newest := uint64(0)
	for _, t := range b.tables {
		newest = max(newest, t.LargestSeq)
	}
	for n, f := range b.history.Files {
		newest, b.maxFileNumber = max(newest, f.LargestSeq), max(b.maxFileNumber, n)
	}
	head := &manifest.Edit{Comparator: new(manifest.Comparator),
		LogNumber: new(uint64(0)), PrevLogNumber: new(uint64(0)),
		NextFileNumber: new(b.maxFileNumber + 1), LastSequence: new(newest)}
	if b.history.DBID != "" {
		head.DBID = &b.history.DBID
	}
	s := manifest.NewState()
	s.Path, s.Number = b.fs.PathJoin(b.dir, manifest.ManifestName(b.history.Number)),
		b.history.Number
	for _, e := range append([]*manifest.Edit{head}, edits...) {
		if err := s.Apply(e); err != nil {
			return nil, fmt.Errorf("make a version of the tables: %w", err)
		}
		s.Records = append(s.Records, e.Encode())
	}
	return s, nil
}
