package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan"
)

// files checks every table of the key-value database and of a raft RocksDB. The MVCC checks of the
// data column families run in the same pass, see join. Tables that join could not check completely
// are read again here.
func (c *checker) files(ctx context.Context) error {
	for _, db := range c.s.Databases() {
		c.rules(db)
		if c.o.Quick {
			continue
		}
		read := map[uint64]bool{}
		if db == c.s.DB && !c.o.apart {
			if err := c.tables(ctx, db, func(cf string, _ uint64) bool {
				return !isData(cf)
			}); err != nil {
				return err
			}
			var err error
			if read, err = c.join(ctx); err != nil {
				return err
			}
			c.res.readOnce = len(read)
			for number := range read {
				c.noteGoodSST(number)
			}
		}
		err := c.tables(ctx, db, func(cf string, n uint64) bool {
			return (db != c.s.DB || c.o.apart || isData(cf)) && !read[n]
		})
		if err != nil {
			return err
		}
	}
	c.noteDamagedRanges()
	return nil
}

// isData reports whether a column family of the key-value database holds data of regions.
func isData(cf string) bool {
	return cf == scan.CFWrite || cf == scan.CFDefault || cf == scan.CFLock
}

// rules checks the rules that the tables of a database must follow together.
func (c *checker) rules(db *rocks.DB) {
	for _, f := range db.SelfCheckWith(rocks.SelfCheckOptions{Threads: c.o.Threads,
		Apart: !c.o.Quick}) {
		switch {
		case f.Err == nil:
			c.add(&problem.VersionRule{Store: c.store(), Rule: f.Rule, Path: f.Path, CF: f.CF,
				Reason: f.Reason})
		case f.Rule == 6: // a directory that cannot be listed
			c.fail("database directory", f.Err)
		case !c.known(f.Err):
			c.damaged(&problem.DamagedFile{Store: c.store(), Path: f.Path, CF: f.CF}, f.Err)
		}
	}
	for _, name := range db.Names() {
		for _, f := range db.CF(name).Files() {
			c.res.Counts.Files++
			if !c.o.Quick {
				c.res.Counts.Bytes += int64(f.Size)
			}
		}
	}
}

// tables reads the chosen tables completely, in parallel.
func (c *checker) tables(ctx context.Context, db *rocks.DB,
	chosen func(cf string, number uint64) bool) error {
	g, ctx := base.NewGroup(ctx)
	g.SetLimit(c.o.Threads)
	type task struct {
		cf *rocks.CF
		f  rocks.LevelFile
	}
	var tasks []task
	for _, name := range db.Names() {
		cf := db.CF(name)
		for _, f := range cf.Files() {
			if chosen(name, f.Number) {
				tasks = append(tasks, task{cf, f})
				c.o.Meter.Total.Add(int64(f.Size))
			}
		}
	}
	for _, t := range tasks {
		g.Go(func() error {
			defer c.o.Meter.Done.Add(int64(t.f.Size))
			return c.table(ctx, t.cf, t.f)
		})
	}
	return g.Wait()
}

// table checks one table: the checksums of all blocks, the order of records, the boundaries and
// sequence numbers in the MANIFEST, and the timestamps in the properties. If several rules are
// broken, only the first becomes a problem.
func (c *checker) table(ctx context.Context, cf *rocks.CF, f rocks.LevelFile) error {
	t := tableCheck{c: c, cf: cf.Meta.Name, path: tablePath(c.s, cf, f)}
	if r, done, err := cf.Table(f.FileMeta); err == nil { // CheckTable reports the error
		defer done()
		t.props = *r.Props()
		if t.cf == scan.CFWrite {
			t.min, t.max, t.bounded = mvcc.PropTS(t.props.All, t.props.NumRangeDels)
		}
	}
	sound := true
	for _, x := range cf.CheckTable(f, func(_ string, _ rocks.LevelFile, _ int,
		b *sst.Batches) error {
		t.batch(&b.Batch)
		return base.Interrupted(ctx)
	}) {
		switch {
		case base.IsInterrupted(x.Err):
			return x.Err
		case x.Err != nil:
			c.damaged(&problem.DamagedFile{Store: c.store(), Path: t.path, CF: t.cf}, x.Err)
		case sound:
			t.rule(x.Rule, x.Reason)
		}
		sound = false
	}
	if n := t.records + t.props.NumRangeDels; sound && t.props.NumEntries != 0 &&
		t.props.NumEntries != n {
		t.rule(3, fmt.Sprintf("it holds %d records, its properties say %d", n, t.props.NumEntries))
	} else if sound && !t.mislabelled && c.s.DB != nil && c.s.DB.CF(t.cf) == cf {
		c.noteGoodSST(f.Number)
	}
	return nil
}

// tablePath returns the path of a table of any database.
func tablePath(s *scan.Store, cf *rocks.CF, f rocks.LevelFile) string {
	for _, db := range s.Databases() {
		if db.CF(cf.Meta.Name) == cf {
			return db.TablePath(f.Number)
		}
	}
	return fmt.Sprintf("%06d.sst", f.Number)
}

// tableCheck compares the records of one table with what the MANIFEST and its properties say.
type tableCheck struct {
	c    *checker
	cf   string
	path string

	props    sst.Properties
	records  uint64
	min, max mvcc.TS // bounds of the properties; bounded: they hold for every record
	bounded  bool
	row      []byte // prefix of the last transactional key
	// mislabelled: a record is outside the bounds of the properties.
	mislabelled bool
}

func (t *tableCheck) rule(rule int, reason string) {
	t.c.add(&problem.VersionRule{Store: t.c.store(), Rule: rule, Path: t.path, CF: t.cf,
		Reason: reason})
}

// batch compares the timestamps of records with the properties.
func (t *tableCheck) batch(b *sst.Batch) {
	t.records += uint64(b.Len())
	for i := 0; t.bounded && i < b.Len(); i++ {
		user := b.User(i)
		if n := len(user) - 8; n <= 0 || n != len(t.row) || !bytes.Equal(user[:n], t.row) {
			prefix, _, ok := mvcc.SplitKey(user)
			if !ok {
				continue
			}
			t.row = append(t.row[:0], prefix...)
		}
		if ts := mvcc.KeyTS(user); ts < t.min || ts > t.max {
			t.c.add(&problem.WrongProperties{Store: t.c.store(), Path: t.path, MinTS: t.min,
				MaxTS: t.max, Key: text.Hex(user), Commit: ts})
			t.bounded, t.mislabelled = false, true // one problem for each table
		}
	}
}

// keyBefore compares only user key and sequence number. It ignores the kind: Titan replaces a Put
// by a blob index after the flush has set the boundary.
func keyBefore(a, b ikey.Key) bool {
	a.Kind, b.Kind = 0, 0
	return ikey.Compare(a, b) < 0
}

// noteDamagedRanges remembers the key ranges of damaged tables in the data column families. Records
// that are missing there are not reported again, and records that depend on them cannot be checked.
func (c *checker) noteDamagedRanges() {
	db := c.s.DB
	if db == nil || c.o.Quick {
		return
	}
	for _, name := range []string{scan.CFWrite, scan.CFLock, scan.CFDefault} {
		cf := db.CF(name)
		for _, f := range cf.Files() {
			if c.paths[db.TablePath(f.Number)] != nil {
				c.damagedRanges = append(c.damagedRanges, scan.Span{Lower: keyPrefix(
					f.Smallest.User), Upper: pastVersions(f.Largest.User)})
			}
		}
	}
}

// keyPrefix returns the first database key, in any column family, of the user key in a database
// key.
func keyPrefix(key []byte) []byte {
	if p, _, ok := mvcc.SplitKey(key); ok {
		return bytes.Clone(p)
	}
	return bytes.Clone(key)
}

// pastVersions returns a key after all versions of the user key in a database key, and before all
// other larger user keys.
func pastVersions(key []byte) []byte {
	if p, _, ok := mvcc.SplitKey(key); ok {
		key = p
	}
	return append(bytes.Clone(key), 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0xFF, 0)
}

// namedRegions is how many regions the problem of a damaged table lists.
const namedRegions = 8

// nameRegions adds the live regions with data in a damaged table to the problem of that table.
func (c *checker) nameRegions() {
	db := c.s.DB
	for _, name := range []string{scan.CFWrite, scan.CFLock, scan.CFDefault} {
		for _, f := range db.CF(name).Files() {
			p := c.paths[db.TablePath(f.Number)]
			if p == nil {
				continue
			}
			for _, r := range c.s.Regions {
				if !r.Live() {
					continue
				}
				if lower, upper := r.Bounds(); bytes.Compare(f.Smallest.User, upper) < 0 &&
					bytes.Compare(f.Largest.User, lower) >= 0 {
					if len(p.Regions) < namedRegions {
						p.Regions = append(p.Regions, r.ID)
					} else {
						p.More++
					}
				}
			}
		}
	}
}

var errSeen = errors.New("seen")

// blobFiles checks header, footer and size of every live blob file of Titan. It does not check the
// records: value checks those that a visible record points to, and all others are garbage.
func (c *checker) blobFiles(ctx context.Context) error {
	if c.s.Titan == nil {
		return nil
	}
	c.s.Titan.ReadDamaged = true // value counts what cannot be read
	for _, f := range c.s.Titan.Manifest().Sorted() {
		if err := base.Interrupted(ctx); err != nil {
			return err
		}
		c.res.Counts.BlobFiles++
		err := c.s.Titan.Walk(f.Number, func(_, _ int64, _, _ []byte) error { return errSeen })
		if err == nil || errors.Is(err, errSeen) || errors.Is(err, base.ErrUnsupported) ||
			inRecord(err, f.Size) {
			continue
		}
		c.badBlob.Store(true)
		c.damaged(&problem.DamagedFile{Store: c.store(), Path: c.s.Titan.Path(f.Number)}, err)
	}
	return nil
}

// inRecord reports whether an error of Titan's Walk is about the first record, and not about the
// header, the footer or the file itself.
func inRecord(err error, size uint64) bool {
	const longestHeader, footer = 20, 32
	var e *base.Error
	return errors.As(err, &e) && errors.Is(err, base.ErrCorrupt) && e.Offset >= longestHeader &&
		e.Offset+footer < int64(size)
}

// unlisted reports the SSTs that no MANIFEST names, and that have the only copy of rows.
func (c *checker) unlisted(context.Context) error {
	if c.s.DB == nil || c.o.Quick || !c.regionsRead {
		return nil
	}
	known := len(c.s.Unlisted)
	if err := c.s.FindUnlisted(); base.IsInterrupted(err) {
		return err
	} else if err != nil {
		c.fail("SSTs that the MANIFEST does not name", err)
	}
	for _, p := range c.s.Unlisted[known:] {
		c.add(p)
	}
	return nil
}
