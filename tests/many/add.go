package many

import (
	"errors"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/scan"
)

// AddSST adds an SST to the store in dir, and returns its path. The records must be sorted, and of
// one column family. They hide the records of added SSTs on deeper levels.
func AddSST(fs base.FS, dir string, level int, created time.Time,
	records []plan.Record) (path string, err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: base.LockExclusive})
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	g, err := newGrower(s.DB)
	if err != nil {
		return "", err
	}
	g.created, g.ancestor, path = created, uint64(created.Unix()), s.DB.TablePath(g.next)
	var all []record
	for _, r := range records {
		all = append(all, record{r.Key, r.Value})
	}
	if err := g.table(records[0].CF, level, uint64(manifest.NumLevels-1-level), all); err != nil {
		return "", err
	}
	return path, g.publish()
}
