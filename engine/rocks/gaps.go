package rocks

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// This file keeps the list of key ranges in which records may be missing. A table is an SST. Gaps
// come from two sources here:
//   - With Options.SkipDamage, a reader skips a damaged block and notes its keys. So the list grows
//     as more is read. FindDamage reads all tables to complete it.
//   - Without a usable MANIFEST, Open rebuilds the version from the tables, and sets DB.Rebuilt. It
//     then notes the gaps of the tables that are missing, unreadable or truncated.

// Gap is a part of a table that cannot be read: all records with user keys from First to Last, both
// included. The same keys may have other records in other tables.
type Gap struct {
	CF, Path    string
	Number      uint64 // of the file
	First, Last []byte
	Err         error
}

// gaps collects the gaps that iterators have skipped.
type gaps struct {
	mu sync.Mutex
	// all has the gaps in the order in which add got them. mu guards it.
	all []Gap
	// n is len(all), and can be read without the lock.
	n atomic.Int64
}

// add notes a gap once.
func (g *gaps) add(n Gap) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !slices.ContainsFunc(g.all, func(o Gap) bool {
		return o.CF == n.CF && o.Path == n.Path && bytes.Equal(o.First, n.First) &&
			bytes.Equal(o.Last, n.Last)
	}) {
		g.all = append(g.all, n)
		g.n.Add(1)
	}
}

// GapsSince returns the gaps that were met after the first n. It is cheap if there are none.
func (db *DB) GapsSince(n int) []Gap {
	if int(db.gaps.n.Load()) <= n {
		return nil
	}
	db.gaps.mu.Lock()
	defer db.gaps.mu.Unlock()
	return slices.Clone(db.gaps.all[n:])
}

// Gaps returns the gaps that were noted so far, sorted by column family and key.
func (db *DB) Gaps() []Gap {
	db.gaps.mu.Lock()
	defer db.gaps.mu.Unlock()
	out := slices.Clone(db.gaps.all)
	slices.SortFunc(out, func(a, b Gap) int {
		return cmp.Or(cmp.Compare(a.CF, b.CF), bytes.Compare(a.First, b.First),
			cmp.Compare(a.Path, b.Path))
	})
	return out
}

// HasSalvaged tells whether a table with a damaged footer, index or properties was opened so far.
// Gaps need not list it, because all its records may be readable. RocksDB does not open it.
func (db *DB) HasSalvaged() bool { return db.tables.salvaged.Load() }

// isCoveredByWALs tells whether the write-ahead logs have all records of a lost table. RocksDB
// deletes a log some time after it has flushed the records.
func (db *DB) isCoveredByWALs(cf string, t *manifest.FileMeta) bool {
	// Find the range of sequence numbers that the table's records were written with.
	from, to := t.SmallestSeq, t.LargestSeq
	if from == 0 { // a compaction has cleared the numbers, or the table was ingested
		// Only in a family without ingested tables have all records gone through the logs.
		if !slices.Contains(db.walOnlyCFs, cf) {
			return false
		}
		from = 1
	}
	// If all numbers are cleared, the records may be from any log that is older than the table.
	for _, l := range db.Log.Logs {
		if t.LargestSeq == 0 && l.Number < t.Number {
			to = max(to, l.LastSeq)
		}
	}
	// One run of intact logs, without a missing sequence number, must span that range.
	first, next := uint64(0), uint64(0) // sequence range of the current run of intact logs
	for _, l := range db.Log.Logs {
		intact := len(l.Damage) == 0 && l.LastSeq-l.FirstSeq+1 == uint64(l.Records)
		switch {
		case l.Records == 0 || l.Skipped:
			continue
		case !intact:
			first, next = 0, 0
			continue
		case next == 0 || l.FirstSeq != next:
			first = l.FirstSeq
		}
		next = l.LastSeq + 1
		if first <= from && to < next {
			return true
		}
	}
	return false
}

// addGapsOfTornTables adds a gap for the missing end of each truncated table of a rebuilt version.
// In Rebuilt.Torn, Smallest and Largest are the bounds of that end.
//
// If the write-ahead logs reach back to the table's oldest record, there is no gap. The logs still
// have the records then, as after a crash during a flush.
func (db *DB) addGapsOfTornTables() {
	if db.Rebuilt == nil {
		return
	}
	firstWALSeq := uint64(math.MaxUint64)
	for _, l := range db.Log.Logs {
		if l.Records > 0 && !l.Skipped {
			firstWALSeq = min(firstWALSeq, l.FirstSeq)
		}
	}
	for _, t := range db.Rebuilt.Torn {
		for _, cf := range db.State.CFs {
			if t.CF == cf.ID && t.SmallestSeq < firstWALSeq {
				db.gaps.add(Gap{cf.Name, t.Path, t.Number, t.Smallest.User, t.Largest.User,
					errs.Corruptf(t.Path, 0, "the end of the SST is missing")})
			}
		}
	}
}

// addGapsOfLostTables adds gaps for the tables of a rebuilt version that cannot be read at all.
// There are two kinds:
//   - Rebuilt.Lost: the rest of the MANIFEST or the info log describes the table. Its key range is
//     a gap, unless the write-ahead logs still have its records.
//   - Rebuilt.Unreadable: nothing is known about the file. So each column family gets a gap over
//     all keys, from the empty key to 0xFF.
func (db *DB) addGapsOfLostTables() {
	if db.Rebuilt == nil {
		return
	}
	for _, cf := range db.State.CFs {
		for _, l := range db.Rebuilt.Lost {
			if l.CF == cf.ID && !db.isCoveredByWALs(cf.Name, l.FileMeta) {
				db.gaps.add(Gap{cf.Name, l.Path, l.Number, l.Smallest.User, l.Largest.User,
					errs.Corruptf(l.Path, 0, "the SST was in the database, and it does not open")})
			}
		}
		for _, path := range db.Rebuilt.Unreadable {
			db.gaps.add(Gap{CF: cf.Name, Path: path, Last: []byte{0xFF},
				Err: errs.Corruptf(path, 0, "no table can be read from it")})
		}
	}
}

// MayLackTables tells whether a rebuilt version may lack records, or show deleted ones, at keys
// without a gap. The directory does not show a table that is missing, and the tables do not always
// show which of them are live. Neither matters if the write-ahead logs have all records.
func (db *DB) MayLackTables() bool {
	if db.Rebuilt == nil || db.Rebuilt.IsProven() || len(db.Rebuilt.Unreadable) > 0 {
		return false
	}
	everything := &manifest.FileMeta{SmallestSeq: 1, LargestSeq: max(db.LastSeq, 1)}
	return !db.isCoveredByWALs("", everything)
}

// GapAt returns the error of a gap that may have hidden a user key; nil if there is none. A reader
// that finds no record must ask it.
func (cf *CF) GapAt(user []byte) error { return cf.GapIn(user, user) }

// GapIn is GapAt for the keys from first to last.
func (cf *CF) GapIn(first, last []byte) error {
	g := &cf.db.gaps
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, n := range g.all {
		if n.CF == cf.Meta.Name && bytes.Compare(n.First, last) <= 0 &&
			bytes.Compare(first, n.Last) <= 0 {
			return n.Err
		}
	}
	return nil
}

// ReadStrictly calls read without Options.SkipDamage, so that it adds no gaps. Iterators may stay
// open, but nobody else may read meanwhile, and read must close its own.
func (db *DB) ReadStrictly(read func() error) error {
	usual := db.tables
	defer func() { db.tables = usual }()
	db.tables = newTableCache(usual.fs, usual.limit, usual.path)
	db.tables.clip, db.tables.onDamage = usual.clip, usual.onDamage
	return errors.Join(read(), db.tables.closeIdle())
}

// FailAtDamage switches Options.SkipDamage off: from now on, a read of a damaged block fails.
// Tables that an iterator has open at this moment still skip damage.
func (db *DB) FailAtDamage() error {
	db.tables.skip = nil
	return db.tables.closeIdle()
}

// TreatDamage replaces Options.SkipDamage and Options.OnDamage. No iterator may be open.
func (db *DB) TreatDamage(skip bool, onDamage func(error)) error {
	db.setDamageOptions(skip, onDamage)
	return db.tables.closeIdle()
}

func (db *DB) setDamageOptions(skip bool, onDamage func(error)) {
	db.tables.skip, db.tables.onDamage = nil, onDamage
	if skip {
		db.tables.skip = db.gapRecorder
	}
}

// gapRecorder returns the function that the reader of table f calls when it skips damage. The
// reader reports the keys between After and Last. A nil bound stands for the start or the end of
// the table, so the key from the MANIFEST replaces it.
func (db *DB) gapRecorder(cf string, f *manifest.FileMeta) func(sst.Gap) {
	return func(g sst.Gap) {
		if g.After == nil {
			g.After = f.Smallest.User
		} else if g.Last == nil && bytes.Equal(g.After, f.Largest.User) {
			return // only the index is missing
		}
		if g.Last == nil {
			g.Last = f.Largest.User
		}
		db.gaps.add(Gap{cf, db.TablePath(f.Number), f.Number, g.After, g.Last, g.Err})
	}
}

// minDirect is the size from which FindDamage reads a table without the page cache. That keeps the
// cached data of other files, but each read waits for the disk.
const minDirect = 1 << 20

// FindDamage reads all tables completely, and returns the numbers of those that are damaged. With
// Options.SkipDamage, Gaps then lists everything in them that cannot be read. It leaves out the
// tables in good: the caller has read them.
func (db *DB) FindDamage(threads int, good map[uint64]bool) (map[uint64]bool, error) {
	var size int64
	for _, cf := range db.cfs {
		for _, f := range cf.Files() {
			if !good[f.Number] {
				size += int64(f.Size)
			}
		}
	}
	defer progress.Begin(db.FS, "reading all SSTs").Reads(size).End()
	var mu sync.Mutex
	damaged := map[uint64]bool{}
	heads := map[*CF]*Heads{} // summaries of the tables' properties, collected on the way
	g, _ := fsys.NewGroup(context.Background())
	g.SetLimit(max(1, threads))
	for _, cf := range db.cfs {
		h := &Heads{bounds: make(map[uint64]Bound, len(cf.Files()))}
		heads[cf] = h
		for _, f := range cf.Files() {
			if good[f.Number] {
				continue
			}
			g.Go(func() error {
				fs := db.FS
				if f.Size >= minDirect {
					fs = fsys.ReadDirect(fs)
				}
				release := func() {}
				defer func() { release() }()
				found := checkTable(fs, db.TablePath(f.Number), cf.Meta.Name, f, nil,
					func(r *sst.Reader) {
						release = db.Budget.Hold(r.Memory())
						b, dels := db.headOf(r)
						mu.Lock()
						defer mu.Unlock()
						h.add(f, b, dels, nil)
					})
				if len(found) == 0 {
					return nil
				}
				// A violation without Err is damage, too: readable records break a rule.
				if err := found[0].Err; err != nil && !errs.Unreadable(err) {
					return err
				}
				mu.Lock()
				damaged[f.Number] = true
				mu.Unlock()
				return cf.readForGaps(f.FileMeta)
			})
		}
	}
	if err := g.Wait(); err != nil {
		return damaged, err
	}
	// The collected heads are complete only if no table was damaged or left out.
	if len(damaged) > 0 || len(good) > 0 {
		return damaged, nil
	}
	for cf, h := range heads { // so that Heads need not read the tables again
		slices.SortFunc(h.dels, func(a, b *manifest.FileMeta) int {
			return cmp.Compare(a.Number, b.Number)
		})
		cf.heads.CompareAndSwap(nil, h)
	}
	return damaged, nil
}

// readForGaps reads a table, so that its gaps are noted.
func (cf *CF) readForGaps(f *manifest.FileMeta) error {
	r, done, err := cf.Table(f)
	if err != nil {
		return err
	}
	in := r.NewBatches()
	for in.Next() {
	}
	err = in.Err()
	in.Close()
	_, tombstonesErr := r.RangeDels()
	releaseErr := done()
	return cmp.Or(err, tombstonesErr, releaseErr)
}
