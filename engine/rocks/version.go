package rocks

import (
	"cmp"
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// This file chooses where Open gets the version from, that is, the live tables and their levels.
// The sources are, in this order: the MANIFEST that CURRENT names, the newest intact MANIFEST, and
// the tables themselves (package rebuild).

// ManifestUse says what Open does with CURRENT and the MANIFEST.
type ManifestUse uint8

const (
	// ManifestNeeded: damage in them is an error.
	ManifestNeeded ManifestUse = iota
	// ManifestMended: if they are damaged, the newest intact MANIFEST counts. If there is
	// none, the version is made from the tables.
	ManifestMended
	// ManifestIgnored: the version is made from the tables in any case.
	ManifestIgnored
)

// LogUse says which records of damaged write-ahead logs count.
type LogUse uint8

const (
	// LogsReplayed takes the records that RocksDB would replay. If RocksDB would refuse the logs,
	// it acts like LogsIntact.
	LogsReplayed LogUse = iota
	// LogsCut takes the records before the first damage, which gives an earlier state of the
	// database, as after a power failure. That is impossible if a column family has flushed later
	// records. Then it acts like LogsIntact.
	LogsCut
	// LogsIntact takes every readable record, also after damage.
	LogsIntact
)

// loadVersion returns the version of the database. rep is nil unless the version was rebuilt from
// the tables. mended is no failure: it is the damage of CURRENT or the MANIFEST that made
// loadVersion use another source.
func loadVersion(fs fsys.FS, dir string, o Options) (st *manifest.State, rep *rebuild.Report,
	mended, err error) {
	if o.Manifest != ManifestIgnored {
		st, err = loadCurrentManifest(fs, dir, o)
		if err == nil {
			return st, nil, nil, nil
		}
		if o.Manifest == ManifestNeeded || !errs.Unreadable(err) {
			return st, nil, nil, err
		}
		mended = err
	}
	// Files that earlier repairs have replaced may still exist, and must not count again.
	if o.Repairs != nil {
		repairs, err := o.Repairs()
		if err != nil {
			return nil, nil, nil, err
		}
		o.Rebuild.Replaced, err = manifest.JoinReplaced(fs, dir, repairs)
		if err != nil {
			return nil, nil, nil, err
		}
	}
	// Try the newest intact MANIFEST. Replaced.Next is the first file number of the last repair. A
	// MANIFEST with a lower number describes the database before that repair, and must not count.
	if mended != nil {
		st, err = manifest.LoadNewest(fs, dir, o.Rebuild.Families)
		if err != nil {
			return nil, nil, mended, err
		}
		if st != nil && st.Number >= o.Rebuild.Replaced.Next {
			return st, nil, mended, nil
		}
	}
	if o.Rebuild.Logged, err = readFirstWALSeq(fs, cmp.Or(o.WALDir, dir)); err != nil {
		return nil, nil, nil, err
	}
	st, rep, err = rebuild.State(fs, dir, o.Rebuild)
	return st, rep, mended, err
}

// loadCurrentManifest loads the MANIFEST that CURRENT names. With ManifestMended, it also fails if
// the MANIFEST reads well, but seems to have lost its last records.
func loadCurrentManifest(fs fsys.FS, dir string, o Options) (*manifest.State, error) {
	st, err := manifest.Load(fs, dir)
	if err != nil {
		return nil, err
	}
	if o.Manifest == ManifestMended {
		return st, st.CompleteAsCurrent(fs, dir, o.Rebuild.Families)
	}
	return st, nil
}

// readFirstWALSeq returns the first sequence number in the write-ahead logs; 0 if no log begins
// well.
func readFirstWALSeq(fs fsys.FS, dir string) (uint64, error) {
	names, err := fs.List(dir)
	if err != nil {
		return 0, errs.IO("list", dir, err)
	}
	first := uint64(0)
	for _, name := range names {
		kind, n, ok := manifest.ParseFileName(name)
		if !ok || kind != manifest.FileLog {
			continue
		}
		path := fs.PathJoin(dir, name)
		f, err := fs.Open(path)
		if err != nil {
			return 0, errs.IO("open", path, err)
		}
		batch, _, err := wal.NewReader(f, path, n).Next()
		if err == nil && len(batch) >= 8 { // a write batch begins with its sequence number
			if seq := binary.LittleEndian.Uint64(batch); first == 0 || seq < first {
				first = seq
			}
		}
		if err := f.Close(); err != nil {
			return 0, errs.IO("close", path, err)
		}
	}
	return first, nil
}

// detectLostManifestEnd detects a MANIFEST that reads without an error, but has lost its last
// records. It returns that as damage; err is a failure of the check itself.
//
// RocksDB flushes a log to a table, records the table in the MANIFEST, and only then deletes the
// log. So if a flushed table exists and its log is gone, the MANIFEST must have named the table.
//
// Example: the MANIFEST ends at sequence number 100, and the logs begin at 201. Then a table that
// the MANIFEST does not name is enough evidence. Without such a jump, findUnnamedFlush must look at
// the records.
func (db *DB) detectLostManifestEnd() (damage, err error) {
	if db.Rebuilt != nil || len(db.Log.Logs) == 0 {
		return nil, nil
	}
	firstWALSeq := ikey.MaxSeq // the first sequence number in the logs
	for _, l := range db.Log.Logs {
		if !l.Skipped && (l.Records > 0 || len(l.Damage) > 0) {
			firstWALSeq = l.FirstSeq
			break
		}
	}
	var unnamed uint64
	if firstWALSeq != ikey.MaxSeq && firstWALSeq > db.State.LastSeq+1 { // the gap is proof enough
		unnamed, err = db.State.Unnamed(db.FS, db.Dir)
	} else {
		unnamed, err = db.findUnnamedFlush(firstWALSeq)
	}
	if err != nil {
		return nil, err
	}
	if unnamed == 0 {
		return nil, nil
	}
	return errs.Corruptf(db.State.Path, 0, "its end is lost: it does not name table %d",
		unnamed), nil
}

// findUnnamedFlush returns the number of a table whose flush is missing in the MANIFEST; 0 if there
// is none. Such a table is not live, and has a record that is newer than the last known flush of
// its column family. The record is also older than the logs, which begin at the sequence number
// firstWALSeq.
func (db *DB) findUnnamedFlush(firstWALSeq uint64) (uint64, error) {
	all, err := db.Unlisted()
	if err != nil {
		return 0, err
	}
	for _, u := range all {
		cf := db.cfs[u.CF]
		// Skip a table that ldb has removed on purpose, that is no flush, or that is older than the
		// family's last known flush. Also skip it if the family still has its logs: then a crash
		// may just have interrupted the flush.
		if u.Removed || u.Ingested || u.Number < cf.Meta.LogNumber || !db.MayLackLog(u.CF) {
			continue
		}
		flushed, _ := cf.FlushedUpTo()
		found, err := u.hasRecordBetween(flushed, firstWALSeq)
		if err != nil {
			return 0, err
		}
		if found {
			return u.Number, nil
		}
	}
	return 0, nil
}
