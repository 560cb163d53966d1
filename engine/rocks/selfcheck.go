package rocks

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// The numbers of the rules that SelfCheck lists.
const (
	RuleFiles     = 1
	RuleLevels    = 2
	RuleBounds    = 3
	RuleL0Order   = 4
	RuleLastSeq   = 5
	RuleNextFile  = 6
	RuleLogNumber = 7
)

// Violation is one broken rule of SelfCheck.
type Violation struct {
	Rule   int // see SelfCheck
	CF     string
	Path   string
	Reason string
	Err    error
}

func (f Violation) String() string {
	s := fmt.Sprintf("rule %d", f.Rule)
	if f.Path != "" {
		s += ", " + f.Path
	}
	if f.CF != "" {
		s += ", column family " + f.CF
	}
	if f.Reason != "" {
		s += ": " + f.Reason
	}
	if f.Err != nil {
		s += ": " + f.Err.Error()
	}
	return s
}

// SelfCheck checks the seven rules of docs/internals/formats/rocksdb.md, section 6.4. TiKV's
// RocksDB does not check them itself, because it runs without force_consistency_checks. Files for
// which deep is true are read completely: every checksum, order, boundaries, sequences.
//
//	1 every live file exists with its exact size, its footer and properties are good, numbers are unique over all families
//	2 levels >= 1 are sorted and disjoint
//	3 boundaries cover every record, sequence bounds every record and tombstone
//	4 for no key does the order of L0 by epoch contradict the order by sequence
//	5 every sequence <= LastSequence < 2^56-1
//	6 NextFileNumber > every number in use
//	7 LogNumbers <= NextFileNumber
func (db *DB) SelfCheck(deep func(cf string, f LevelFile) bool) []Violation {
	return db.SelfCheckWith(SelfCheckOptions{Deep: deep})
}

// SelfCheckOptions of SelfCheckWith.
type SelfCheckOptions struct {
	// Deep chooses the files that are read completely.
	Deep func(cf string, f LevelFile) bool
	// Skip chooses files that are not opened: only their presence and size are checked. Nil opens
	// every file.
	Skip func(cf string, f LevelFile) bool
	// Apart: the caller checks each file with CheckTable. SelfCheckWith only checks them together.
	Apart bool
	// Seen is another view of the same directory, or nil. A skipped file whose end that view has
	// read is not checked at all.
	Seen *DB
	// Batch, unless nil, is called with every batch of the files that are read completely, and with
	// the number of the batch in its file. It is called from several goroutines. If it returns an
	// error, the check of that file ends, and the error becomes a violation.
	Batch func(cf string, f LevelFile, n int, b *sst.Batches) error
	// Threads is the number of files that are read at the same time; 0 means 1.
	Threads int
}

// SelfCheckWith is SelfCheck with options.
func (db *DB) SelfCheckWith(o SelfCheckOptions) []Violation {
	c := &selfCheck{db: db, o: o, cfOfFile: map[uint64]string{}}
	type task struct {
		cf *CF
		f  LevelFile
		c  *selfCheck
	}
	// Check the metadata of each file, and list the files to check on the disk.
	var tasks []task
	for _, m := range db.State.CFs {
		cf := db.cfs[m.Name]
		for _, f := range cf.Files() {
			c.checkMeta(cf, f)
			if o.Apart {
				continue
			}
			// A skipped file only has to exist with its size. That is known if a view has read its
			// end.
			if o.Skip != nil && o.Skip(m.Name, f) {
				if cf.Seen(f) {
					continue
				}
				if o.Seen != nil && o.Seen.CF(m.Name).Seen(f) {
					continue
				}
			}
			tasks = append(tasks, task{cf, f, &selfCheck{db: db, o: o}})
		}
	}
	// Each task collects its own violations, so their order does not depend on the threads.
	g, _ := fsys.NewGroup(context.Background())
	g.SetLimit(max(1, o.Threads))
	for _, t := range tasks {
		g.Go(func() error {
			if o.Skip != nil && o.Skip(t.cf.Meta.Name, t.f) {
				t.c.checkPresent(t.cf, t.f)
				return nil
			}
			t.c.checkFile(t.cf, t.f, o.Deep != nil && o.Deep(t.cf.Meta.Name, t.f))
			return nil
		})
	}
	_ = g.Wait() // the tasks return no errors: they collect violations
	for _, t := range tasks {
		c.violations = append(c.violations, t.c.violations...)
	}
	// Check the rules that concern several files, and the counters.
	for _, m := range db.State.CFs {
		c.checkLevels(m)
		if m.LogNumber > db.State.NextFile {
			c.add(RuleLogNumber, m.Name, "", "log number %d is above the next file number %d",
				m.LogNumber, db.State.NextFile)
		}
	}
	if db.LastSeq >= ikey.MaxSeq {
		c.add(RuleLastSeq, "", db.State.Path, "the last sequence is %d", db.LastSeq)
	}
	c.checkFileNumbers()
	return c.violations
}

// selfCheck collects violations of the rules of DB.SelfCheck. Files are checked in parallel, each
// with a selfCheck of its own.
type selfCheck struct {
	db *DB
	o  SelfCheckOptions
	// cfOfFile has the column family of each live file, by number. checkMeta fills it.
	cfOfFile   map[uint64]string
	violations []Violation
	// filter is the filter of the table that is checked. It is nil if the table has none, or if it
	// is not to be checked.
	filter *sst.Filter
}

func (c *selfCheck) add(rule int, cf, path, format string, args ...any) {
	c.violations = append(c.violations, Violation{Rule: rule, CF: cf, Path: path,
		Reason: fmt.Sprintf(format, args...)})
}

// checkMeta checks what the MANIFEST alone says about a file.
func (c *selfCheck) checkMeta(cf *CF, f LevelFile) {
	name := cf.Meta.Name
	if other, dup := c.cfOfFile[f.Number]; dup {
		c.add(RuleFiles, name, c.db.tables.path(f.Number), "the number is also in column family %s",
			other)
	}
	c.cfOfFile[f.Number] = name
	if f.LargestSeq > c.db.LastSeq {
		c.add(RuleLastSeq, name, c.db.tables.path(f.Number),
			"largest sequence %d is above the last sequence %d", f.LargestSeq, c.db.LastSeq)
	}
}

// CheckTable reads one table at path completely, as SelfCheckWith does with a live file: checksums,
// order, boundaries, sequences. In addition it asks the filter for every key, because TiKV cannot
// find a key that the filter denies. Use it for tables that this tool has written.
func CheckTable(fs fsys.FS, path, cf string, f LevelFile,
	batch func(cf string, f LevelFile, n int, b *sst.Batches) error) []Violation {
	return checkTable(fsys.ReadDirect(fs), path, cf, f, batch, func(*sst.Reader) {})
}

// checkTable is CheckTable without ReadDirect. It calls opened with the table.
func checkTable(fs fsys.FS, path, cf string, f LevelFile,
	batch func(cf string, f LevelFile, n int, b *sst.Batches) error,
	opened func(*sst.Reader)) []Violation {
	c := &selfCheck{o: SelfCheckOptions{Batch: batch}}
	r, err := sst.Open(fs, path, sst.ReaderOptions{CF: cf, Size: int64(f.Size),
		LargestSeq: f.LargestSeq, IsForeign: foreignTo(f.FileMeta)})
	if err != nil {
		return []Violation{{Rule: RuleFiles, CF: cf, Path: path, Err: err}}
	}
	opened(r)
	metaErr := c.readWithFilter(cf, path, f, r)
	if err := errors.Join(metaErr, r.Close()); err != nil {
		return []Violation{{Rule: RuleFiles, CF: cf, Path: path, Err: err}}
	}
	return c.violations
}

// readWithFilter verifies the meta blocks, loads the filter, and calls readAll.
func (c *selfCheck) readWithFilter(cf, path string, f LevelFile, r *sst.Reader) error {
	if err := r.VerifyMetaChecksums(); err != nil {
		return err
	}
	filter, err := r.Filter()
	if err != nil {
		return err
	}
	c.filter = filter
	c.readAll(cf, path, f, r)
	return nil
}

// CheckTable reads one live table completely, as SelfCheckWith does with the tables that Deep
// chooses. batch is SelfCheckOptions.Batch.
func (cf *CF) CheckTable(f LevelFile,
	batch func(cf string, f LevelFile, n int, b *sst.Batches) error) []Violation {
	c := &selfCheck{db: cf.db, o: SelfCheckOptions{Batch: batch}}
	const deep = true
	c.checkFile(cf, f, deep)
	return c.violations
}

// checkPresent checks that a file exists and has the size that the MANIFEST says.
func (c *selfCheck) checkPresent(cf *CF, f LevelFile) {
	name, path := cf.Meta.Name, c.db.usualPath(f.Number)
	st, err := c.db.FS.Stat(path)
	if errors.Is(err, os.ErrNotExist) {
		path = c.db.tables.path(f.Number)
		st, err = c.db.FS.Stat(path)
	}
	switch {
	case err != nil:
		c.violations = append(c.violations, Violation{Rule: RuleFiles, CF: name, Path: path,
			Err: errs.IO("stat", path, err)})
	case f.Size != 0 && uint64(st.Size()) != f.Size:
		c.add(RuleFiles, name, path, "file has %d bytes, the MANIFEST says %d", st.Size(), f.Size)
	}
}

// checkFile checks that a live file opens (rule 1). If deep is set, it also reads the entire file.
func (c *selfCheck) checkFile(cf *CF, f LevelFile, deep bool) {
	name, path := cf.Meta.Name, c.db.tables.path(f.Number)
	r, done, err := cf.Table(f.FileMeta)
	if err != nil {
		c.violations = append(c.violations,
			Violation{Rule: RuleFiles, CF: name, Path: path, Err: err})
		return
	}
	defer done()
	if !deep {
		return
	}
	defer c.db.Budget.Hold(r.Memory())()
	// readAll verifies the checksums of the data blocks.
	if err := r.VerifyMetaChecksums(); err != nil {
		c.violations = append(c.violations,
			Violation{Rule: RuleFiles, CF: name, Path: path, Err: err})
		return
	}
	c.readAll(name, path, f, r)
}

// readAll reads all records and range tombstones of a table and checks rule 3.
func (c *selfCheck) readAll(name, path string, f LevelFile, r *sst.Reader) {
	in := r.NewBatches()
	defer in.Close()
	var last ikey.Key // last key of the previous batch
	lowest, highest := f.SmallestSeq, f.LargestSeq
	n, good := 0, true
	for ; in.Next(); n++ {
		if !good {
			continue // read on: in.Next verifies the checksums of the later blocks
		}
		if n == 0 && isBefore(in.Key(0), f.Smallest) {
			c.add(RuleBounds, name, path, "first record %s is below the boundary %s", in.Key(0),
				f.Smallest)
		}
		for i := 0; good && i < in.Len(); i++ {
			if seq := in.Trailer(i) >> 8; seq < lowest || seq > highest {
				c.add(RuleBounds, name, path, "sequence of %s is outside [%d, %d]", in.Key(i),
					f.SmallestSeq, f.LargestSeq)
				good = false
			}
		}
		if c.filter != nil {
			if key := c.filter.Denied(&in.Batch); key != nil {
				c.add(RuleBounds, name, path,
					"the filter denies the key %X, which is in the table", key)
				return
			}
		}
		if c.o.Batch != nil {
			if err := c.o.Batch(name, f, n, in); err != nil {
				c.violations = append(c.violations,
					Violation{Rule: RuleBounds, CF: name, Path: path, Err: err})
				return
			}
		}
		k := in.Key(in.Len() - 1)
		last = ikey.Key{User: append(last.User[:0], k.User...), Seq: k.Seq, Kind: k.Kind}
	}
	if err := in.Err(); err != nil {
		rule := RuleBounds
		if errors.Is(err, errs.ErrIO) {
			rule = RuleFiles
		}
		c.violations = append(c.violations, Violation{Rule: rule, CF: name, Path: path, Err: err})
		return
	}
	if !good {
		return
	}
	if n > 0 && isBefore(f.Largest, last) {
		c.add(RuleBounds, name, path, "last record %s is above the boundary %s", last, f.Largest)
	}
	dels, err := r.RangeDels()
	if err != nil {
		c.violations = append(c.violations,
			Violation{Rule: RuleBounds, CF: name, Path: path, Err: err})
		return
	}
	// A tombstone may end outside the boundaries, see TableRangeDels.
	for _, d := range dels {
		if d.Seq < f.SmallestSeq || d.Seq > f.LargestSeq {
			c.add(RuleBounds, name, path, "range tombstone sequence %d is outside [%d, %d]", d.Seq,
				f.SmallestSeq, f.LargestSeq)
		}
	}
}

// isBefore compares by user key and sequence only. Titan changes a Put into a blob index after the
// flush has set the boundary, so the kinds can differ.
func isBefore(a, b ikey.Key) bool {
	a.Kind, b.Kind = 0, 0
	return ikey.Compare(a, b) < 0
}

// checkLevels checks the order of the files within each level (rules 2 and 4).
func (c *selfCheck) checkLevels(m *manifest.CF) {
	for l, files := range m.Levels {
		for i := 1; l > 0 && i < len(files); i++ {
			a, b := files[i-1], files[i]
			if ikey.Compare(a.Largest, b.Smallest) >= 0 {
				c.add(RuleLevels, m.Name, "",
					"level %d: file %d ends at %s, file %d starts at %s", l,
					a.Number, a.Largest, b.Number, b.Smallest)
			}
		}
		if l > 0 {
			continue
		}
		// The files are ordered newest first. A flush can write records that are older than a file
		// that was ingested meanwhile, and still count as newer than that file. That is allowed,
		// even if the key ranges overlap, as long as no key is in both files.
		for i, a := range files {
			for _, b := range files[i+1:] {
				if keyRangesOverlap(a, b) && b.LargestSeq > a.SmallestSeq {
					c.checkL0Order(m.Name, a, b)
				}
			}
		}
	}
}

// checkL0Order reports a user key for which level order and sequence disagree. By level order a is
// newer than b. The order is wrong if b has a newer record of a key in a, or a range tombstone over
// it.
func (c *selfCheck) checkL0Order(name string, a, b *manifest.FileMeta) {
	cf := c.db.cfs[name]
	key, bad, err := newerInOlder(cf, a, b)
	if err != nil {
		c.violations = append(c.violations,
			Violation{Rule: RuleL0Order, CF: name, Path: c.db.tables.path(a.Number),
				Err: err})
	} else if bad {
		c.add(RuleL0Order, name, "",
			"L0: file %d (epoch %d, up to sequence %d) counts as newer than file "+
				"%d (epoch %d, up to sequence %d), which has a newer record or tombstone for %s",
			a.Number, a.Epoch, a.LargestSeq, b.Number, b.Epoch, b.LargestSeq, key)
	}
}

// newerInOlder returns the first key of a for which b has a newer record or range tombstone.
func newerInOlder(cf *CF, a, b *manifest.FileMeta) (key ikey.Key, bad bool, err error) {
	rb, done, err := cf.Table(b)
	if err != nil {
		return key, false, err
	}
	defer done()
	ds, err := TableRangeDels(rb, b)
	if err != nil {
		return key, false, err
	}
	dels := newTombstones(ds)
	ia, err := cf.openTable(a)
	if err != nil {
		return key, false, err
	}
	defer ia.Close()
	ib := rb.NewIter()
	defer ib.Close()
	more := ib.First()
	for ok := ia.First(); ok; ok = ia.Next() {
		k := ia.Key()
		if bytes.Equal(k.User, key.User) && k.Seq < key.Seq {
			continue // readers stop at the key's newest record
		}
		key = ikey.Key{User: append(key.User[:0], k.User...), Seq: k.Seq, Kind: k.Kind}
		for more && bytes.Compare(ib.Key().User, k.User) < 0 {
			more = ib.Next()
		}
		newerInB := more && bytes.Equal(ib.Key().User, k.User) && ib.Key().Seq > k.Seq
		if newerInB || dels.covers(k.User, k.Seq) {
			return key, true, nil
		}
	}
	if err := ia.Err(); err != nil {
		return key, false, err
	}
	return key, false, ib.Err()
}

func keyRangesOverlap(a, b *manifest.FileMeta) bool {
	return strings.Compare(string(a.Smallest.User), string(b.Largest.User)) <= 0 &&
		strings.Compare(string(b.Smallest.User), string(a.Largest.User)) <= 0
}

// checkFileNumbers reports live files and a MANIFEST above the next file number (rule 6).
func (c *selfCheck) checkFileNumbers() {
	next := c.db.State.NextFile
	for _, dir := range []string{c.db.Dir, c.db.WALDir} {
		names, err := c.db.FS.List(dir)
		if err != nil {
			c.violations = append(c.violations,
				Violation{Rule: RuleNextFile, Path: dir, Err: errs.IO("list", dir, err)})
			continue
		}
		for _, n := range names {
			kind, no, ok := manifest.ParseFileName(n)
			// A log above the next file number is legal: RocksDB raises the number when it replays
			// the log. Files that the MANIFEST does not name do no harm.
			if !ok || no <= next || kind == manifest.FileLog {
				continue
			}
			isCurrentManifest := kind == manifest.FileManifest && no == c.db.State.Number
			if _, live := c.cfOfFile[no]; live || isCurrentManifest {
				c.add(RuleNextFile, "", c.db.FS.PathJoin(dir, n),
					"number %d is above the next file number %d: the engine would delete it", no,
					next)
			}
		}
	}
	for no, cf := range c.cfOfFile {
		if no > next {
			c.add(RuleNextFile, cf, c.db.tables.path(no),
				"number %d is above the next file number %d", no, next)
		}
	}
}
