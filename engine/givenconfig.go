package engine

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// The "given" configuration is TiKV's configuration file that the operator names with --config.
// Discover looks in the usual places first: the defaults and those of last_tikv.toml. It takes a
// directory from the given file only if that directory has files that the usual places lack.
//
// Example: a store has lost last_tikv.toml, and db/ has no write-ahead log. The given file says
// rocksdb.wal-dir = "/wal", and /wal has logs. Then /wal is "needed". Each directory of the given
// file has one of three outcomes:
//   - It is needed, and known to belong to this store: Discover uses it.
//   - It is needed, but may belong to another store: Discover refuses the store.
//   - It is not needed: Discover warns if the store uses another directory.

// MaxConfig is the largest configuration file in bytes. TiKV's template has about 60 KiB.
const MaxConfig = 1 << 20

// ReadConfig reads a configuration file of TiKV that the operator has named.
func ReadConfig(fs fsys.FS, path string) (*Config, error) {
	return readGiven(fs, path, ParseConfig)
}

// ReadSettings reads the same file as ReadConfig, and returns all its settings by dotted name.
func ReadSettings(fs fsys.FS, path string) (map[string]string, error) {
	return readGiven(fs, path, Settings)
}

func readGiven[T any](fs fsys.FS, path string, parse func(string, []byte) (T, error)) (T, error) {
	var none T
	b, err := fsys.ReadText(fs, path, MaxConfig)
	if err != nil {
		return none, err
	}
	v, err := parse(path, b)
	if err != nil {
		return none, &errs.Error{Class: errs.ErrUsage, Op: "read the configuration file",
			Path: path, Reason: errs.Reason(err),
			Advice: hint.Words("pass the file with which you start TiKV")}
	}
	return v, nil
}

// givenDir is a directory that Overrides.Config names.
type givenDir struct {
	// setting is the name in the file, such as rocksdb.wal-dir. path is its value, translated to
	// the present place of the store.
	setting, path string
	// flag names such a directory on the command line; "" if there is no flag.
	flag string
	// override points to the value of that flag. applyGivenConfig stores path there to use it.
	override *string
	// used points to the field of Layout with the directory that Discover has chosen.
	used   *string
	suffix string   // of the files that belong there
	usual  []string // where these files are without Overrides.Config
}

// givenDirs lists the directories that the given file sets. It leaves out those whose override has
// a value already, from a flag or from applyGivenConfig.
func (d *discovery) givenDirs() []givenDir {
	c, l, last := d.layout.Given, d.layout, cmp.Or(d.layout.Config, &Config{})
	if c == nil {
		return nil
	}
	rocks := d.raftDirCandidates(RaftRocks)
	all := []givenDir{
		{"rocksdb.wal-dir", c.KV.WALDir, "--wal-dir", &d.overrides.WALDir, &l.KVWALDir, ".log",
			[]string{l.KVDir, d.resolve(last.KV.WALDir)}},
		{"rocksdb.titan.dirname", c.TitanDir, "--titan-dir", &d.overrides.TitanDir,
			&l.TitanDir, ".blob",
			[]string{d.join(l.KVDir, "titandb"), d.resolve(last.TitanDir)}},
		{"raft-engine.dir", c.RaftEngine.Dir, "--raft-dir", &d.overrides.RaftDir,
			&l.RaftDir, ".raftlog",
			d.raftDirCandidates(RaftEngine)},
		{"raft-engine.spill-dir", c.RaftEngine.SpillDir, "", &d.spillDir, &l.SpillDir, "",
			[]string{d.resolve(last.RaftEngine.SpillDir)}},
		{"raftstore.raftdb-path", c.RaftDBPath, "--raft-dir", &d.overrides.RaftDir,
			&l.RaftDir, "CURRENT",
			rocks},
		{"raftdb.wal-dir", c.Raft.WALDir, "--raft-wal-dir", &d.overrides.RaftWALDir,
			&l.RaftWALDir, ".log",
			append(rocks, d.resolve(c.RaftDBPath), d.resolve(last.Raft.WALDir))},
	}
	all = slices.DeleteFunc(all, func(g givenDir) bool { return g.path == "" || *g.override != "" })
	// The store may have been moved. A path below the file's storage.data-dir has moved with it.
	for i, g := range all {
		all[i].path = d.resolve(g.path)
		if rel, err := filepath.Rel(c.DataDir, g.path); err == nil && c.DataDir != "" &&
			containsPath(c.DataDir, g.path) {
			all[i].path = d.join(l.Dir, rel)
		}
	}
	return all
}

// isNeeded tells whether g.path has files of its kind, such as *.log, while none of the usual
// places has any.
func (d *discovery) isNeeded(g givenDir) bool {
	has := func(suffix string) func(string) bool {
		return func(dir string) bool {
			there, _ := hasFile(d.fs, dir, suffix) // an unreadable directory counts as empty
			return dir != "" && there
		}
	}
	// After a change between raft-engine and the raft RocksDB, the old engine can have left files.
	// So a raft directory is not needed if a usual place has the log of either engine.
	hasRaft := slices.ContainsFunc(d.raftDirCandidates(RaftEngine), has(".raftlog")) ||
		slices.ContainsFunc(d.raftDirCandidates(RaftRocks), has("CURRENT"))
	hasFiles := has(g.suffix)
	if !hasFiles(g.path) || slices.ContainsFunc(g.usual, hasFiles) {
		return false
	}
	isRaftDir := g.override == &d.overrides.RaftDir
	return !isRaftDir || !hasRaft
}

// applyGivenConfig reads the given file. It uses each needed directory as if the operator had named
// it with a flag.
//
// A directory outside the data directory may belong to another store. A command has one --config
// for all its stores, and the operator may give the original's file for a copy. So such a directory
// is used only if storage.data-dir of the file is this store.
func (d *discovery) applyGivenConfig() (err error) {
	if d.overrides.Config == "" {
		return nil
	}
	if d.layout.Given, err = ReadConfig(d.fs, d.overrides.Config); err != nil {
		return err
	}
	for _, w := range d.layout.Given.Warnings {
		d.warnUnusedf("%s", w)
	}
	dataDir := d.layout.Given.DataDir
	ours := filepath.IsAbs(dataDir) && fsys.SameDir(d.fs, dataDir, d.layout.Dir)
	for _, g := range d.givenDirs() {
		belongsToStore := ours || d.isInside(g.path)
		if *g.override == "" && belongsToStore && d.isNeeded(g) {
			*g.override = g.path
		}
	}
	return nil
}

// refuseUnusedNeededDir returns an error if a directory of the given file is needed, but not used.
// Only the operator knows whether it belongs to this store. If it does, the tool would read the
// store without a part of its data.
func (d *discovery) refuseUnusedNeededDir() error {
	for _, g := range d.givenDirs() {
		if fsys.SameDir(d.fs, g.path, *g.used) || !d.isNeeded(g) {
			continue
		}
		how := "set storage.data-dir of that file to " + d.layout.Dir
		if g.flag != "" {
			how = "specify it with " + g.flag
		}
		return &errs.Error{Class: errs.ErrUsage, Op: "open store", Path: d.layout.Dir,
			Reason: fmt.Sprintf("%s of %s is %s, which has files that are missing in the store",
				g.setting, d.layout.Given.Path, g.path),
			Advice: hint.Words("if that directory belongs to this store, " + how + "; if not, " +
				"omit --config")}
	}
	return nil
}

// checkUnusedGivenDirs warns about each directory of Overrides.Config that the layout does not use.
// If the store needs the files of such a directory, it returns an error instead.
func (d *discovery) checkUnusedGivenDirs() error {
	if err := d.refuseUnusedNeededDir(); err != nil {
		return err
	}
	for _, g := range d.givenDirs() {
		// The settings of the raft engine that this store does not have deserve no warning.
		isRaftSetting := strings.HasPrefix(g.setting, "raft")
		forRaftEngine := strings.HasPrefix(g.setting, "raft-engine.")
		usesRaftEngine := d.layout.Raft == RaftEngine
		otherEngine := isRaftSetting && forRaftEngine != usesRaftEngine
		if otherEngine || fsys.SameDir(d.fs, g.path, *g.used) {
			continue
		}
		how := ""
		if g.flag != "" {
			how = "; to use it, specify it with " + g.flag
		}
		d.warnUnusedf("%s of %s is %s, which is not used%s", g.setting, d.layout.Given.Path,
			g.path, how)
	}
	return nil
}

func (d *discovery) warnUnusedf(format string, args ...any) {
	if d.overrides.Warn != nil {
		d.overrides.Warn(fmt.Sprintf(format, args...))
	}
}
