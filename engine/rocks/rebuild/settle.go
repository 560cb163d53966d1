package rebuild

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// applyInfoLog takes from RocksDB's info log which tables are live, the sequence numbers of
// ingested tables, and the write-ahead logs that count. It leaves out tables that were not live any
// more.
func (b *builder) applyInfoLog() error {
	sizes := map[uint64]uint64{}
	for _, t := range b.tables {
		sizes[t.Number] = t.Size
	}
	log, err := infolog.Of(b.fs, b.dir, b.o.InfoLog, sizes)
	if log == nil {
		return err
	}
	families := map[uint64]string{}
	for _, t := range b.tables {
		if !t.torn { // keep the inputs of a truncated table: they may have its lost end
			families[t.Number] = b.history.CFs[t.cf]
		}
	}
	v := log.Version(families)
	b.tables = slices.DeleteFunc(b.tables, func(t *table) bool {
		if v.Fates[t.Number] == infolog.Replaced {
			b.rep.Replaced = append(b.rep.Replaced, t.path)
			return true
		}
		t.knownLive = v.Fates[t.Number] == infolog.Live
		if seqs, ok := log.Seqs(t.Number); ok && t.seqGuessed && seqs.Last > 0 {
			t.seqGuessed = false
			t.setSeq(seqs.Last)
		}
		return false
	})
	// The rest of a damaged MANIFEST can name tables that were replaced later.
	b.rep.Lost = slices.DeleteFunc(b.rep.Lost, func(l Lost) bool { return log.Replaced(l.Number) })
	// The truncated tables were not passed to log.Version, but they are not missing.
	for _, t := range b.tables {
		delete(v.Missing, t.Number)
	}
	for _, n := range slices.Sorted(maps.Keys(v.Missing)) {
		seqs, _ := log.Seqs(n)
		b.reportMissingTable(n, v.Missing[n], seqs)
	}
	for id, name := range b.history.CFs {
		b.history.Logs[id] = max(b.history.Logs[id], v.WALs[name])
	}
	return nil
}

// reportMissingTable reports table n as lost, with all possible keys, if only the info log knows
// it. If family is "", it reports the table for every column family.
func (b *builder) reportMissingTable(n uint64, family string, seqs infolog.Seqs) {
	path := b.fs.PathJoin(b.dir, manifest.TableName(n))
	if _, named := b.history.Files[n]; named || b.history.Gone[n] || slices.Contains(b.broken, n) {
		return
	}
	for id, name := range b.history.CFs {
		if name == family || family == "" {
			b.rep.Lost = append(b.rep.Lost, Lost{path, manifest.Filed{CF: id,
				FileMeta: &manifest.FileMeta{Number: n, SmallestSeq: seqs.First,
					LargestSeq: seqs.Last, Largest: ikey.Key{User: []byte{0xFF}}}}})
		}
	}
}
