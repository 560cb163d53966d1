package main

import (
	"fmt"
	"slices"
)

// shape is one generated store. Numbers are for scale 1: 6 million write records.
type shape struct {
	name, what string
	keys       int
	versions   int
	value      int // bytes
	// further versions of a hot tenth of the rows, after everything else has been compacted
	recent int
	file   int    // target size of a table, bytes
	mem    int    // write buffer, bytes
	bottom string // compression of the levels
	text   bool   // the values are rows of TiDB with text, else half of their bytes are random
	// runs are the rows of the table in the docs, by the number of rounds of versions above T.
	runs map[int]string
}

const million = 1000000

// usual has 6 versions of each row.
var usual = shape{keys: million, versions: 6, value: 100, file: 8 << 20, mem: 64 << 20}

// like returns the usual shape with a name and some changes.
func like(name, what string, change func(*shape)) shape {
	s := usual
	s.name, s.what = name, what
	change(&s)
	return s
}

func withRecent(s *shape) { s.versions, s.recent = 5, million/4 }

var shapes = []shape{
	like("nothing", "6 versions of each row, as compaction leaves them, and no locks",
		func(s *shape) { s.runs = map[int]string{0: "none"} }),
	like("rounds", "6 versions of each row, as compaction leaves them",
		func(s *shape) { s.runs = map[int]string{1: "1 of 6 of each row", 3: "3 of 6"} }),
	like("lz4", "the bottom level compressed with LZ4",
		func(s *shape) { s.bottom, s.runs = "lz4", map[int]string{3: "3 of 6, LZ4"} }),
	like("zstd", "the bottom level compressed with ZSTD",
		func(s *shape) { s.bottom, s.runs = "zstd", map[int]string{3: "3 of 6, ZSTD"} }),
	like("zstd-text", "rows with text, the bottom level compressed with ZSTD", func(s *shape) {
		s.bottom, s.text, s.runs = "zstd", true, map[int]string{3: "3 of 6, ZSTD, text"}
	}),
	like("small-files", "many small tables", func(s *shape) {
		s.versions, s.file, s.runs = 3, 256<<10, map[int]string{1: "1 of 3, SSTs of 256 KiB"}
	}),
	like("long-values", "values of 64 KiB in the default column family", func(s *shape) {
		s.keys, s.versions, s.value = million/300, 4, 64<<10
		s.runs = map[int]string{1: "1 of 4, values of 64 KiB"}
	}),
	like("recent", "what is above T lies in the top levels only", func(s *shape) {
		withRecent(s)
		s.runs = map[int]string{recentRounds: "the last 250,000 of 5 million"}
	}),
}

const (
	grownBy = 10
	// recentRounds is the number of rounds in which the recent versions are written.
	recentRounds = 3
)

// grown is the store ten times larger than recent, with the same change: of the same rows, with
// locks on the same rows.
var grown = like("recent-x10", "the same change in ten times the rows", func(s *shape) {
	withRecent(s)
	s.keys, s.runs = grownBy*million, map[int]string{recentRounds: "the last 250,000 of 50 million"}
})

// tenfold is the store rounds with ten times the rows.
var tenfold = like("rounds-x10", "3 of 6 versions in ten times the rows, and two lost stores",
	func(s *shape) { s.keys = grownBy * million })

// linked is a small store to which very many tables are linked.
var linked = like("many-files",
	"100,000 tables of the write column family, all but a few by linking", withRecent)

const manyTables = 100_000

// large is a small store to which very many regions are added, each with a table of its own.
var large = shape{name: "large", what: "regions, each with a small table"}

// tables has rows of TiDB in eight tables with a schema.
var tables = like("tables", "rows of TiDB, two versions of each",
	func(s *shape) { s.versions, s.text = 2, true })

// cluster and largeCluster have three stores with many regions, see history.
var cluster, largeCluster = shape{name: "cluster"}, shape{name: "cluster-x10"}

// quick has such clusters whose rows are days old, except for the updates.
var quick = shape{name: "quick"}

// These are described in the files of their names.
var (
	costs, busy   = shape{name: "costs"}, shape{name: "busy"}
	release, site = shape{name: "release"}, shape{name: "site"}
)

// scaled is the shape for a part of the rows. The change of the grown store is that of its model.
func (s shape) scaled(by float64) shape {
	s.keys = max(1000, int(float64(s.keys)*by))
	s.recent = int(float64(s.recent) * by)
	// The parts of the store that are in memory, in the log and in the top levels shrink with it.
	if by < 1 {
		s.mem = max(1<<20, int(float64(s.mem)*by))
		s.file = max(64<<10, int(float64(s.file)*by))
	}
	return s
}

// nameAt returns the name of the shape in the records. It has the scale if that changes the stores.
func (s shape) nameAt(scale float64) string {
	scaled := []string{release.name, cluster.name, largeCluster.name, reentered.name}
	if s.keys == 0 && !slices.Contains(scaled, s.name) {
		return s.name
	}
	return fmt.Sprintf("%s at scale %g", s.name, scale)
}

func (s shape) args() []string {
	out := []string{fmt.Sprintf("keys=%d", s.keys), fmt.Sprintf("versions=%d", s.versions),
		fmt.Sprintf("value=%d", s.value),
		fmt.Sprintf("recent=%d", s.recent)}
	if s.name == grown.name {
		out = append(out, fmt.Sprintf("model=%d", s.keys/grownBy))
	}
	if s.text {
		out = append(out, "schema=1")
	}
	if s.name != "nothing" && s.name != linked.name && s.name != tables.name {
		out = append(out, "locks=1000")
	}
	return append(out, s.options()...)
}

// options are what every program that opens the store has to know.
func (s shape) options() []string {
	out := []string{fmt.Sprintf("file=%d", s.file), fmt.Sprintf("mem=%d", s.mem)}
	if s.bottom != "" {
		out = append(out, "bottom="+s.bottom)
	}
	return out
}
