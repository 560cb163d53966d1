package options

import (
	"cmp"
	"fmt"
	"strings"
)

// Family has the options of a column family that TiKV takes from an OPTIONS file. It takes all
// others from its own configuration.
type Family struct {
	Name         string
	DynamicBytes bool // level_compaction_dynamic_level_bytes
}

// New returns an OPTIONS file for a database that has none left. RocksDB reads it, and
// writes a complete one when it has opened the database. version is that of RocksDB, "" if unknown.
// Source: tikv/tikv v8.5.7 components/engine_rocks/src/util.rs (adjust_dynamic_level_bytes).
func New(version string, families []Family) []byte {
	version = cmp.Or(version, "0.0.0")
	var b strings.Builder
	fmt.Fprintf(&b, "[Version]\n  rocksdb_version=%s\n  options_file_version=1.1\n[DBOptions]\n",
		version)
	for _, f := range families {
		fmt.Fprintf(&b, "[CFOptions %q]\n  level_compaction_dynamic_level_bytes=%t\n"+
			"[TableOptions/BlockBasedTable %q]\n", f.Name, f.DynamicBytes, f.Name)
	}
	return []byte(b.String())
}
