package scan

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Line is the RocksDB version that wrote the store, and the TiKV releases that use it.
type Line struct {
	Version  string `json:"version,omitempty"` // from the OPTIONS file
	Dialect  string `json:"dialect"`           // 6.4, 6.29, 8.10; "unknown"
	TiKV     string `json:"tikv,omitempty"`
	Evidence string `json:"evidence"`
}

// Line returns which RocksDB wrote the store. The OPTIONS file names the version. Without that file
// the fields in the MANIFEST show it, but not always. The TiKV releases come from TiKV's Cargo.lock
// files.
func (s *Store) Line() Line {
	if o := s.Layout.Options; o != nil && o.RocksDBVersion != "" {
		l := Line{Version: o.RocksDBVersion, Dialect: "unknown", Evidence: "rocksdb_version in " +
			o.Path}
		for _, d := range dialects {
			if strings.HasPrefix(o.RocksDBVersion+".", d.name+".") {
				l.Dialect, l.TiKV = d.name, d.tikv
			}
		}
		return l
	}
	l := Line{Dialect: "unknown",
		Evidence: "there is no OPTIONS file, and the MANIFEST does not show the version"}
	// Only 8.10 writes epoch numbers, so they decide. Checksums show 6.29 if no SST has an epoch.
	for _, cf := range s.DB.State.CFs {
		for _, files := range cf.Levels {
			for _, f := range files {
				switch {
				case f.Epoch != 0:
					return Line{Dialect: dialect8_10.name, TiKV: dialect8_10.tikv,
						Evidence: "epoch numbers in " + s.DB.State.Path}
				case f.ChecksumFunc != "":
					l = Line{Dialect: dialect6_29.name, TiKV: dialect6_29.tikv,
						Evidence: "file checksums in " + s.DB.State.Path}
				}
			}
		}
	}
	return l
}

// dialect is a release series of RocksDB, and the TiKV releases that use it.
type dialect struct{ name, tikv string }

var (
	dialect6_4  = dialect{"6.4", "before 6.3"}
	dialect6_29 = dialect{"6.29", "6.3 to 8.3"}
	dialect8_10 = dialect{"8.10", "8.4 and later"}
	dialects    = []dialect{dialect6_4, dialect6_29, dialect8_10}
)

// NewerRelease returns a problem if a RocksDB has written the store that no known TiKV has; nil
// otherwise.
func (s *Store) NewerRelease() *problem.NewerRelease {
	o := s.Layout.Options
	if o == nil {
		return nil
	}
	p := compat.CheckRocksDB(o.RocksDBVersion, o.Path)
	if p != nil {
		p.Store = s.Ident.StoreID
	}
	return p
}
