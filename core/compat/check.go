package compat

import (
	"fmt"
	"maps"
	"slices"

	"golang.org/x/mod/semver"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Found says where a format is: the first place, and how many there are.
type Found struct {
	Where string
	Count int
}

// Store has the facts that decide whether a release of TiKV can open a store.
type Store struct {
	Dir string
	ID  uint64
	// Line is the version of RocksDB that wrote the store, such as "6.29"; "": unknown.
	Line    string
	Formats map[Format]Found
	// RaftEngine: the raft log is in raft-engine, not in a RocksDB.
	RaftEngine bool
	Blobs      bool // there are files *.blob
	APIV2      bool
	OnlyTiDB   bool     // all data keys begin with m or t
	Last       Settings // last_tikv.toml
	MovedFrom  string   // the data directory of the last start, if it is another one
	// Shown has the settings of the last start that other files than last_tikv.toml show:
	// storage.enable-ttl if it is known, and each wal-dir that is not the database's directory.
	Shown map[string]string
	// OptionsPath is RocksDB's OPTIONS file, and MultiThreadWrite that option in it; "": absent.
	OptionsPath, MultiThreadWrite string
}

// Settings are a configuration file, flattened. Values is nil if the file is not known.
type Settings struct {
	Path   string
	Values map[string]string
}

// Cluster is what PD knows; Version is "" if nobody asked it.
type Cluster struct {
	PD      string // its directory
	Version string // the oldest release that PD accepts
}

// Check returns what keeps a release from opening a store, and what the files do not tell. config
// is the configuration file with which the release will start.
func Check(v Version, s Store, config Settings, c Cluster) (ps []problem.Problem,
	unknown []string) {
	for _, f := range slices.Sorted(maps.Keys(s.Formats)) {
		if r, at := formats[f], s.Formats[f]; !r.since.includes(v) {
			ps = append(ps, &problem.UnknownFormat{Store: s.ID, Release: v.String(),
				Format: string(f), Path: at.Where, Count: at.Count, Since: r.since.String(),
				Effect: r.effect, Change: r.change})
		}
	}
	ps = append(ps, checkSettings(v, s, config)...)
	if config.Values == nil {
		unknown = append(unknown, fmt.Sprintf("settings: pass the configuration file with which "+
			"TiKV %s will start: --config FILE", v))
	} else {
		unknown = append(unknown, fmt.Sprintf("all other settings: run tikv-server --config-check "+
			"--config %s with TiKV %s", config.Path, v))
	}
	if c.Version == "" {
		unknown = append(unknown, fmt.Sprintf("the version of the cluster: PD refuses TiKV %s if "+
			"it is older. Pass --pd PD-DIR, or run: pd-ctl config show cluster-version", v))
	} else if !PDAccepts(c.Version, v) {
		ps = append(ps, &problem.ClusterVersion{Release: v.String(), Cluster: c.Version, PD: c.PD})
	}
	if rocksDB := v.Line(); s.Line != "" && isOlderRocksDB(rocksDB, s.Line) {
		unknown = append(unknown, fmt.Sprintf("a downgrade from RocksDB %s to %s: nobody tests it. "+
			"Try it on a copy first", s.Line, rocksDB))
	}
	if p := CheckKnown(v.String(), "the command line"); p != nil {
		p.Store, p.OnlyReads = s.ID, true
		ps = append(ps, p)
	}
	return ps, unknown
}

// changedDefaults are the checked settings whose defaults differ between releases.
var changedDefaults = []string{"rocksdb.titan.enabled", "raft-engine.enable", "raft-engine.dir"}

// CheckConfig returns the settings in config with which no release starts on a store. It ignores
// those that config lacks, if their defaults depend on the release.
func CheckConfig(s Store, config Settings) (ps []problem.Problem) {
	const mostLenient = "v9.0.0"
	for _, p := range checkSettings(mostLenient, s, config) {
		refused := p.(*problem.RefusedSetting)
		_, isSet := config.Values[refused.Setting]
		if isSet || !slices.Contains(changedDefaults, refused.Setting) {
			refused.Release = ""
			ps = append(ps, refused)
		}
	}
	return ps
}

// PDAccepts is PD's rule for a store that registers (tikv/pd pkg/versioninfo/versioninfo.go
// IsCompatible, server/cluster/cluster.go checkStoreVersion; the same from 5.4 on).
func PDAccepts(cluster string, v Version) bool {
	c := "v" + cluster
	return semver.Compare(c, string(v)) < 0 || semver.MajorMinor(c) == semver.MajorMinor(string(v))
}

// isOlderRocksDB tells whether the RocksDB version a, such as "6.4", is before b.
func isOlderRocksDB(a, b string) bool { return semver.Compare("v"+a, "v"+b) < 0 }
