package check

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// checkFiles checks the SSTs of the key-value database and of a raft RocksDB: first as a set,
// against the MANIFEST, and then the content of each. Quick skips the content.
func (c *checker) checkFiles(ctx context.Context) error {
	for _, db := range c.store.Databases() {
		c.checkVersionRules(db)
		if c.options.Quick {
			continue
		}
		if err := c.checkAllSSTs(ctx, db); err != nil {
			return err
		}
	}
	c.noteDamagedRanges()
	return nil
}

// checkAllSSTs reads and checks all SSTs of one database.
//
// The MVCC checks must read the write, default and lock column families anyway. To read these only
// once, runFirstPass makes the MVCC checks and verifies the blocks on the way. It returns the SSTs
// that it has read completely and found good. Only the other SSTs are checked one by one.
func (c *checker) checkAllSSTs(ctx context.Context, db *rocks.DB) error {
	if db != c.store.DB || c.options.twoPasses { // a raft RocksDB, or a test
		all := func(string, uint64) bool { return true }
		return c.checkSSTs(ctx, db, all)
	}
	withoutData := func(cf string, _ uint64) bool { return !isData(cf) }
	if err := c.checkSSTs(ctx, db, withoutData); err != nil {
		return err
	}
	confirmed, err := c.runFirstPass(ctx)
	if err != nil {
		return err
	}
	c.result.readOnce = len(confirmed)
	for number := range confirmed {
		c.noteGoodSST(number)
	}
	unconfirmed := func(cf string, number uint64) bool { return isData(cf) && !confirmed[number] }
	return c.checkSSTs(ctx, db, unconfirmed)
}

// isData reports whether a column family of the key-value database holds data of regions.
func isData(cf string) bool {
	return cf == scan.CFWrite || cf == scan.CFDefault || cf == scan.CFLock
}

// checkVersionRules reports the violations that rocks.DB.SelfCheckWith finds in the set of live
// SSTs, RocksDB's "version". It also counts the SSTs.
func (c *checker) checkVersionRules(db *rocks.DB) {
	// Apart leaves the checks of single files to checkSST, which does not run with Quick.
	o := rocks.SelfCheckOptions{Threads: c.options.Threads, Apart: !c.options.Quick}
	if c.options.Quick {
		o.Skip = c.skipSoundSSTs(db)
	}
	for _, f := range db.SelfCheckWith(o) {
		switch {
		case f.Err == nil: // no read has failed, but a rule is broken
			c.add(&problem.VersionRule{Store: c.storeID(), Rule: f.Rule, Path: f.Path, CF: f.CF,
				Reason: f.Reason})
		case f.Rule == rocks.RuleNextFile: // a directory that cannot be listed
			c.reportError("database directory", f.Err)
		case !c.isReported(f.Err):
			c.reportFileError(&problem.DamagedFile{Store: c.storeID(), Path: f.Path, CF: f.CF},
				f.Err)
		}
	}
	for _, f := range sstsOf(db, db.Names()...) {
		c.result.Counts.Files++
		if !c.options.Quick {
			c.result.Counts.Bytes += int64(f.Size)
		}
	}
}

// skipSoundSSTs returns the SSTs that a quick check need not open: those whose footer and
// properties can be read. With OnlySizes, it does not read these either.
func (c *checker) skipSoundSSTs(db *rocks.DB) func(string, rocks.LevelFile) bool {
	if c.options.OnlySizes {
		return func(string, rocks.LevelFile) bool { return true }
	}
	for _, name := range db.Names() {
		_, _ = db.CF(name).Heads() // opening the SST meets the same error
	}
	return func(cf string, f rocks.LevelFile) bool { return db.CF(cf).Seen(f) }
}

// checkSSTs reads the chosen SSTs completely, in parallel.
func (c *checker) checkSSTs(ctx context.Context, db *rocks.DB,
	chosen func(cf string, number uint64) bool) error {
	g, ctx := fsys.NewGroup(ctx)
	g.SetLimit(c.options.Threads)
	var tasks []func() error
	for cf, f := range sstsOf(db, db.Names()...) {
		if chosen(cf.Meta.Name, f.Number) {
			c.options.Meter.Total.Add(int64(f.Size))
			tasks = append(tasks, func() error {
				defer c.options.Meter.Done.Add(int64(f.Size))
				return c.checkSST(ctx, db, cf, f)
			})
		}
	}
	for _, task := range tasks {
		g.Go(task)
	}
	return g.Wait()
}

// sstsOf yields the SSTs of some column families.
func sstsOf(db *rocks.DB, families ...string) iter.Seq2[*rocks.CF, rocks.LevelFile] {
	return func(yield func(*rocks.CF, rocks.LevelFile) bool) {
		for _, name := range families {
			for _, f := range db.CF(name).Files() {
				if !yield(db.CF(name), f) {
					return
				}
			}
		}
	}
}

// checkSST checks one SST: the checksums of all blocks, the order of records, the boundaries and
// sequence numbers in the MANIFEST, and the timestamps in the properties. If several rules are
// broken, only the first becomes a problem.
func (c *checker) checkSST(ctx context.Context, db *rocks.DB, cf *rocks.CF,
	f rocks.LevelFile) error {
	t := sstCheck{c: c, cf: cf.Meta.Name, path: db.TablePath(f.Number)}
	if r, done, err := cf.Table(f.FileMeta); err == nil { // CheckTable reports the error
		defer done()
		t.props = *r.Props()
		if t.cf == scan.CFWrite {
			t.min, t.max, t.bounded = mvcc.PropTS(t.props.All, t.props.NumRangeDels)
		}
	}
	onBatch := func(_ string, _ rocks.LevelFile, _ int, b *sst.Batches) error {
		t.checkBatch(&b.Batch)
		return errs.Interrupted(ctx)
	}
	faults := cf.CheckTable(f, onBatch)
	for i, fault := range faults {
		switch {
		case errs.IsInterrupted(fault.Err):
			return fault.Err
		case fault.Err != nil:
			c.reportFileError(&problem.DamagedFile{Store: c.storeID(), Path: t.path, CF: t.cf},
				fault.Err)
		case i == 0:
			t.reportRule(fault.Rule, fault.Reason)
		}
	}
	if len(faults) > 0 {
		return nil
	}
	n := t.records + t.props.NumRangeDels
	if t.props.NumEntries != 0 && t.props.NumEntries != n {
		t.reportRule(rocks.RuleBounds,
			fmt.Sprintf("it holds %d records, its properties say %d", n, t.props.NumEntries))
		return nil
	}
	// Only SSTs of the key-value database are noted: a raft RocksDB has its own file numbers.
	if db == c.store.DB && !t.mislabelled {
		c.noteGoodSST(f.Number)
	}
	return nil
}

// sstCheck compares the records of one SST with what the MANIFEST and its properties say.
type sstCheck struct {
	c    *checker
	cf   string
	path string

	// props is set by checkSST, if the SST opens.
	props sst.Properties
	// records counts the records that checkBatch has seen.
	records uint64
	// min and max are the timestamps in the properties. While bounded is set, checkBatch demands
	// that every record lies between them.
	min, max mvcc.TS
	bounded  bool
	row      []byte // prefix of the last transactional key
	// mislabelled: a record is outside the bounds of the properties.
	mislabelled bool
}

// reportRule reports that the SST breaks one of the numbered rules of rocks.DB.SelfCheck.
func (t *sstCheck) reportRule(rule int, reason string) {
	t.c.add(&problem.VersionRule{Store: t.c.storeID(), Rule: rule, Path: t.path, CF: t.cf,
		Reason: reason})
}

// checkBatch compares the timestamps of records with the properties.
func (t *sstCheck) checkBatch(b *sst.Batch) {
	t.records += uint64(b.Len())
	for i := 0; t.bounded && i < b.Len(); i++ {
		user := b.User(i)
		sameRow := len(t.row) > 0 && mvcc.IsVersion(user, t.row)
		if !sameRow {
			prefix, _, ok := mvcc.SplitKey(user)
			if !ok {
				continue
			}
			t.row = append(t.row[:0], prefix...)
		}
		if ts := mvcc.KeyTS(user); ts < t.min || ts > t.max {
			t.c.add(&problem.WrongProperties{Store: t.c.storeID(), Path: t.path, MinTS: t.min,
				MaxTS: t.max, Key: humanize.Hex(user), Commit: ts})
			t.bounded, t.mislabelled = false, true // one problem for each SST
		}
	}
}

// isKeyBefore compares only user key and sequence number. It ignores the kind: Titan replaces a Put
// by a blob index after the flush has set the boundary.
func isKeyBefore(a, b ikey.Key) bool {
	a.Kind, b.Kind = 0, 0
	return ikey.Compare(a, b) < 0
}

// noteDamagedRanges remembers the key ranges of damaged SSTs in the data column families. Records
// that are missing there are not reported again, and records that depend on them cannot be checked.
func (c *checker) noteDamagedRanges() {
	db := c.store.DB
	if db == nil || c.options.Quick {
		return
	}
	for _, f := range sstsOf(db, scan.CFWrite, scan.CFLock, scan.CFDefault) {
		if c.damagedFiles[db.TablePath(f.Number)] != nil {
			c.damagedRanges = append(c.damagedRanges,
				scan.Span{Start: keyPrefix(f.Smallest.User), End: pastVersions(f.Largest.User)})
		}
	}
}

// keyPrefix returns a copy of a database key without its timestamp, if it has one. No record of the
// same row sorts before the result, in any column family.
func keyPrefix(key []byte) []byte {
	if p, _, ok := mvcc.SplitKey(key); ok {
		return bytes.Clone(p)
	}
	return bytes.Clone(key)
}

// pastVersions returns a key after all versions of the user key in a database key, and before all
// other larger user keys.
func pastVersions(key []byte) []byte {
	// Timestamp 0 sorts last, and the extra byte leads past it.
	return append(mvcc.AppendTS(keyPrefix(key), 0), 0)
}

// namedRegions is how many regions the problem of a damaged SST lists.
const namedRegions = 8

// nameRegions adds the live regions with data in a damaged SST to the problem of that SST.
func (c *checker) nameRegions() {
	db := c.store.DB
	for _, f := range sstsOf(db, scan.CFWrite, scan.CFLock, scan.CFDefault) {
		p := c.damagedFiles[db.TablePath(f.Number)]
		if p == nil {
			continue
		}
		for _, r := range c.store.Regions {
			switch lower, upper := r.Bounds(); {
			case !r.Live(), bytes.Compare(f.Smallest.User, upper) >= 0,
				bytes.Compare(f.Largest.User, lower) < 0:
			case len(p.Regions) < namedRegions:
				p.Regions = append(p.Regions, r.ID)
			default:
				p.More++
			}
		}
	}
}

// errStopWalk ends the walk over a blob file at its first record.
var errStopWalk = errors.New("seen")

// checkBlobFiles checks header, footer and size of every live blob file of Titan. It does not check
// the records: shard.readValue checks those that a visible record points to, and all others are
// garbage.
func (c *checker) checkBlobFiles(ctx context.Context) error {
	if c.store.Titan == nil {
		return nil
	}
	c.store.Titan.ReadDamaged = true // shard.readValue counts the unreadable values
	for _, f := range c.store.Titan.Manifest().Sorted() {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		c.result.Counts.BlobFiles++
		err := c.store.Titan.Walk(f.Number, func(_, _ int64, _, _ []byte) error {
			return errStopWalk
		})
		if err == nil || errors.Is(err, errStopWalk) || errors.Is(err, errs.ErrUnsupported) ||
			isRecordError(err, f.Size) {
			continue
		}
		c.badBlob.Store(true)
		c.reportFileError(&problem.DamagedFile{Store: c.storeID(),
			Path: c.store.Titan.Path(f.Number)},
			err)
	}
	return nil
}

// isRecordError reports whether an error of Titan's Walk is about the first record, and not about
// the header, the footer or the file itself.
func isRecordError(err error, size uint64) bool {
	const longestHeader, footer = 20, 32
	var e *errs.Error
	return errors.As(err, &e) && errors.Is(err, errs.ErrCorrupt) && e.Offset >= longestHeader &&
		e.Offset+footer < int64(size)
}

// checkUnlistedSSTs reports the SSTs that no MANIFEST names, and that have the only copy of rows.
// A quick check does that only if the MANIFEST is torn: its lost end may have named them.
func (c *checker) checkUnlistedSSTs(context.Context) error {
	if c.store.DB == nil || c.options.Quick && !c.store.DB.State.TornTail || !c.regionsRead {
		return nil
	}
	known := len(c.store.Unlisted)
	err := c.store.FindUnlisted()
	if err := c.reportUnlessInterrupted("SSTs that the MANIFEST does not name", err); err != nil {
		return err
	}
	for _, p := range c.store.Unlisted[known:] {
		c.add(p)
	}
	return nil
}
