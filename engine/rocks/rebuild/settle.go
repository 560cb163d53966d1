package rebuild

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// applyInfoLog uses RocksDB's info log, the text log of its flushes and compactions, in place of
// the lost MANIFEST. Without a usable info log it changes nothing. Otherwise:
//   - It removes the replaced tables from b.tables, and marks the live ones. Tables whose fate the
//     log does not show stay unmarked; chooseLive decides them by their records.
//   - It gives ingested tables their true sequence numbers, if the log has them.
//   - It corrects Report.Lost, the live tables whose files are missing or do not open.
//   - It raises the number of the first write-ahead log that each column family needs.
//
// For example, the directory has the SSTs 7 and 9. The log says that a compaction has replaced 7 by
// 9. Then 7 is only a leftover, and 9 is live.
//
// b.tables are the SSTs of the directory that open. b.history has the facts from the readable part
// of the MANIFEST, such as the names of the column families by id.
func (b *builder) applyInfoLog() error {
	// infolog.Of compares these sizes with the log, to reject the log of another store.
	sizes := map[uint64]uint64{}
	for _, t := range b.tables {
		sizes[t.Number] = t.Size
	}
	log, err := infolog.Of(b.fs, b.dir, b.options.InfoLog, sizes)
	if err != nil {
		return err
	}
	if log == nil {
		return nil
	}
	// log.Version gets the column family of each existing table. It returns the fates of the
	// tables, and the live tables that it did not get (Missing).
	families := map[uint64]string{}
	for _, t := range b.tables {
		// Hide a truncated (torn) SST from log.Version. The inputs of its compaction then stay, and
		// they may have the records of its lost end.
		if !t.torn {
			families[t.Number] = b.history.CFs[t.cf]
		}
	}
	fromLog := log.Version(families)
	b.report.Logged = true
	b.tables = slices.DeleteFunc(b.tables, func(t *table) bool {
		if fromLog.Fates[t.Number] == infolog.Replaced {
			b.report.Replaced = append(b.report.Replaced, t.path)
			return true
		}
		t.knownLive = fromLog.Fates[t.Number] == infolog.Live
		_, created := log.Seqs(t.Number)
		accounted := t.knownLive && (created || t.inManifest) ||
			slices.Contains(b.options.Replaced.Added, t.Number)
		b.report.Logged = b.report.Logged && accounted
		// seqGuessed marks an ingested SST whose true sequence number is still unknown.
		if seqs, ok := log.Seqs(t.Number); ok && t.seqGuessed && seqs.Last > 0 {
			t.seqGuessed = false
			t.setSeq(seqs.Last)
		}
		return false
	})
	// A damaged MANIFEST can list an SST that a later compaction has replaced. That is no loss.
	b.report.Lost = slices.DeleteFunc(b.report.Lost,
		func(l Lost) bool { return log.Replaced(l.Number) })
	// The truncated tables were not passed to log.Version, but they are not missing.
	for _, t := range b.tables {
		delete(fromLog.Missing, t.Number)
	}
	for _, n := range slices.Sorted(maps.Keys(fromLog.Missing)) {
		seqs, _ := log.Seqs(n)
		b.reportMissingTable(n, fromLog.Missing[n], seqs)
	}
	for id, name := range b.history.CFs {
		b.history.Logs[id] = max(b.history.Logs[id], fromLog.WALs[name])
	}
	return nil
}

// reportMissingTable adds table n to Report.Lost. The info log has no key ranges, so the loss
// covers all keys, up to 0xFF. If family is "" (unknown), it covers every column family.
//
// It skips a table that readTables has dealt with: the rest of the MANIFEST describes it (Files) or
// deletes it (Gone), or its file exists and does not open (broken).
func (b *builder) reportMissingTable(n uint64, family string, seqs infolog.Seqs) {
	path := b.fs.PathJoin(b.dir, manifest.TableName(n))
	if _, named := b.history.Files[n]; named || b.history.Gone[n] || slices.Contains(b.broken, n) {
		return
	}
	for id, name := range b.history.CFs {
		if name == family || family == "" {
			b.report.Lost = append(b.report.Lost, Lost{path, manifest.Filed{CF: id,
				FileMeta: &manifest.FileMeta{Number: n, SmallestSeq: seqs.First,
					LargestSeq: seqs.Last, Largest: ikey.Key{User: []byte{0xFF}}}}})
		}
	}
}
