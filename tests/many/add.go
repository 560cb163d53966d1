package many

import (
	"errors"
	"runtime"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// AddSST adds an SST to the store in dir, and returns its path. The records must be sorted, and of
// one column family. They hide the records of added SSTs on deeper levels.
func AddSST(fs fsys.FS, dir string, level int, created time.Time,
	records []report.Record) (path string, err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	g, err := newGrower(s.DB)
	if err != nil {
		return "", err
	}
	g.created, g.ancestor, path = created, uint64(created.Unix()), s.DB.TablePath(g.next)
	var all []Record
	for _, r := range records {
		all = append(all, Record{r.Key, r.Value})
	}
	if err := g.table(records[0].CF, level, uint64(manifest.NumLevels-1-level), all); err != nil {
		return "", err
	}
	return path, g.publish()
}

// OldRows are the sorted records of some rows: those of the write and the default column family.
type OldRows struct {
	Writes, Values []Record
	// InBlobs means that Values are blob indexes of Titan.
	InBlobs bool
	// Ingested means that the SSTs have come with a snapshot or an import. They do not tell when
	// they were written.
	Ingested bool
}

// AddOldSSTs adds SSTs with ZSTD to the lowest level, where no other SST may have their keys. It
// calls rows for each of the parts, on all threads.
func AddOldSSTs(fs fsys.FS, dir string, created time.Time, parts int,
	rows func(part int) (OldRows, error)) (err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	g, err := newGrower(s.DB)
	if err != nil {
		return err
	}
	const zstd = 7
	g.created, g.ancestor, g.compression = created, uint64(created.Unix()), zstd
	first := g.next
	g.next += 2 * uint64(parts)
	err = fsys.InOrder(runtime.GOMAXPROCS(0), parts, func(part int, then fsys.Then) error {
		r, err := rows(part)
		add := func(number uint64, cf string, kind ikey.Kind, records []Record) error {
			if len(records) == 0 {
				return nil
			}
			o := g.options(number, cf)
			if cf == scan.CFWrite {
				o.Filter, o.PrefixExtractor = true, "FixedSuffixSliceTransform"
			} else if !r.InBlobs {
				o.Collectors = []sst.Collector{mvcc.NewRangeCollector(mvcc.RangeOptions{})}
			}
			if r.Ingested {
				o.External, o.CreationTime, o.FileCreationTime = true, 0, 0
			}
			meta, err := g.writeTable(o, ikey.Key{Kind: kind}, records)
			added := rocks.Added{CF: cf, Level: manifest.NumLevels - 1, Meta: meta}
			then.Do(func() { g.change.Add = append(g.change.Add, added) })
			return err
		}
		number, valueKind := first+2*uint64(part), ikey.KindPut
		if r.InBlobs {
			valueKind = ikey.KindBlobIndex
		}
		return errors.Join(err, add(number, scan.CFWrite, ikey.KindPut, r.Writes),
			add(number+1, scan.CFDefault, valueKind, r.Values))
	})
	if err != nil {
		return err
	}
	return g.publish()
}
