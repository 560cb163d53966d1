package engine

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file is the step of Discover that finds the raft log. A "raft data set" is TiKV's term for
// the directory of either engine: raft-engine or the raft RocksDB. A store has one, or both while
// TiKV migrates between them. The marker file MIGRATING-RAFT then names the source.
//
// The methods fill in the layout, and respect the caller's overrides, such as --raft-dir. The
// paths come from last_tikv.toml, in which TiKV saves its configuration. d.moved means
// that this file was written for another data directory, as in a copy of a store. d.resolve then
// maps the paths inside the old directory to the new one. A path outside may still belong to the
// original store, so d.useOutside warns about it.

// raftSet is one raft data set that was found.
type raftSet struct {
	kind RaftKind
	dir  string
}

// findRaftStore finds the live raft data set. TiKV's rules (tikv/tikv master
// components/tikv_util/src/config.rs RaftDataStateMachine): raft RocksDB exists = CURRENT in its
// directory; raft-engine exists = a *.raftlog in its own.
func (d *discovery) findRaftStore() error { return d.tolerateMissingRaft(d.findRaftAndSpillDir()) }

// tolerateMissingRaft turns an error about missing raft data into a warning if the caller does not
// need the data. The regions of partitioned-raft-kv are in the raft data, so such a store needs it.
func (d *discovery) tolerateMissingRaft(err error) error {
	if !d.overrides.NoRaft || d.layout.Tablets || !errors.Is(err, errs.ErrCorrupt) {
		return err
	}
	if d.layout.RaftDir == "" {
		d.layout.Raft, d.layout.RaftDir = RaftEngine, d.raftDirCandidates(RaftEngine)[0]
	}
	d.layout.NoRaft = true
	d.warnf("%s has no raft log: writes that TiKV had only there (acknowledged, not yet applied) "+
		"are missing", d.layout.Dir)
	return nil
}

// findRaftAndSpillDir finds the raft data set and, for raft-engine, its spill directory. It fails
// if either is missing.
func (d *discovery) findRaftAndSpillDir() error {
	if err := d.findRaft(); err != nil {
		return err
	}
	if d.layout.Raft == RaftRocks {
		return nil
	}
	if d.overrides.RaftWALDir != "" && !isDir(d.fs, d.overrides.RaftWALDir) {
		return notADir("--raft-wal-dir", d.overrides.RaftWALDir)
	}
	c := d.layout.Config
	d.layout.SpillDir = d.spillDir
	if d.spillDir != "" || c == nil || c.RaftEngine.SpillDir == "" {
		return nil
	}
	const setting = "raft-engine.spill-dir of last_tikv.toml"
	spill := d.resolve(c.RaftEngine.SpillDir)
	if !isDir(d.fs, spill) {
		return missingPartError(d.layout.RaftDir,
			fmt.Sprintf("%s is %s, which is not there: it may hold "+
				"the newest raft log files", setting, spill),
			"mount or copy that directory; if it held no *.raftlog and *.rewrite files, create it empty")
	}
	d.layout.SpillDir = spill
	d.useOutside(spill, setting)
	return nil
}

// findRaft sets Layout.Raft and Layout.RaftDir, from --raft-dir or by a search for both engines.
func (d *discovery) findRaft() error {
	if d.overrides.RaftDir != "" {
		return d.useRaftOverride()
	}
	rocks, err := d.locate(RaftRocks)
	if err != nil {
		return err
	}
	eng, err := d.locate(RaftEngine)
	if err != nil {
		return err
	}
	set, err := d.choose(rocks, eng)
	if err != nil {
		return err
	}
	d.layout.Raft, d.layout.RaftDir = set.kind, set.dir
	setting := "raft-engine.dir of last_tikv.toml"
	if set.kind == RaftRocks {
		setting = "raftstore.raftdb-path of last_tikv.toml"
	}
	d.useOutside(set.dir, setting)
	return d.warnAboutOther(set)
}

// useRaftOverride uses the directory that the operator named, and finds out which engine wrote it.
func (d *discovery) useRaftOverride() error {
	dir := d.overrides.RaftDir
	if !isDir(d.fs, dir) {
		return notADir("--raft-dir", dir)
	}
	isRocks, err := d.hasData(RaftRocks, dir)
	if err != nil {
		return err
	}
	isEngine, err := d.hasData(RaftEngine, dir)
	if err != nil {
		return err
	}
	switch {
	case isRocks && isEngine:
		return unsupportedError(dir, "--raft-dir holds both a RocksDB and raft-engine files", "")
	case isRocks:
		d.layout.Raft = RaftRocks
	case isEngine:
		d.layout.Raft = RaftEngine
	default:
		return &errs.Error{Class: errs.ErrUsage, Op: "open store", Path: dir,
			Reason: "--raft-dir holds neither raft-engine files (*.raftlog) nor a RocksDB (CURRENT)"}
	}
	d.layout.RaftDir = dir
	if d.layout.Migrating != "" {
		d.warnf("%s is ignored, because --raft-dir names the raft data",
			d.join(d.layout.Dir, migratingMarker))
	}
	return nil
}

func (d *discovery) hasData(kind RaftKind, dir string) (bool, error) {
	if kind == RaftRocks {
		return fsys.Exists(d.fs, d.join(dir, "CURRENT"))
	}
	return hasFile(d.fs, dir, ".raftlog")
}

// raftDirCandidates lists where the data set of kind may be. The first is the configured place when
// last_tikv.toml is there. raft-engine's default moved: <data-dir>/raft-engine, and from 7.6 on
// <raftdb-path>/raft-engine when that path is set.
func (d *discovery) raftDirCandidates(kind RaftKind) []string {
	var out []string
	add := func(path string) {
		same := func(p string) bool { return fsys.SameDir(d.fs, p, path) }
		if path != "" && !slices.ContainsFunc(out, same) {
			out = append(out, path)
		}
	}
	raft := d.join(d.layout.Dir, "raft")
	c := d.layout.Config
	if c == nil {
		c = &Config{}
	}
	configured := d.resolve(c.RaftDBPath)
	if kind == RaftRocks {
		add(configured)
		add(raft)
		return out
	}
	add(d.resolve(c.RaftEngine.Dir))
	add(d.join(d.layout.Dir, "raft-engine"))
	if configured != "" {
		add(d.join(configured, "raft-engine"))
	}
	add(d.join(raft, "raft-engine"))
	return out
}

// isConfigured tells whether the first candidate of kind comes from last_tikv.toml.
func (d *discovery) isConfigured(kind RaftKind) bool {
	c := d.layout.Config
	if c == nil {
		return false
	}
	if kind == RaftRocks {
		return c.RaftDBPath != ""
	}
	return c.RaftEngine.Dir != ""
}

// locate finds the directory with the data set of kind; "" when there is none.
func (d *discovery) locate(kind RaftKind) (string, error) {
	all := d.raftDirCandidates(kind)
	var withData []string
	for _, dir := range all {
		if ok, err := d.hasData(kind, dir); err != nil {
			return "", err
		} else if ok {
			withData = append(withData, dir)
		}
	}
	if len(withData) == 0 {
		return "", nil
	}
	// If configured is set, all[0] is the directory that last_tikv.toml names.
	configured := d.isConfigured(kind)
	configuredIsEmpty := configured && withData[0] != all[0]
	mayBeForeign := d.moved && !d.isInside(withData[0])
	switch {
	case configuredIsEmpty && !d.moved:
		// The store was not moved, so the configured directory is right. It is empty, probably
		// because it is not mounted. Then the data in a default place is old.
		return "", missingPartError(d.layout.Dir, fmt.Sprintf(
			"last_tikv.toml says that %s is in %s, but it is in %s", kind, all[0], withData[0]),
			"mount the configured directory, or specify the right one with --raft-dir")
	case len(withData) == 1:
		if configuredIsEmpty {
			d.warnf("last_tikv.toml says that %s is in %s, which has none; %s is used", kind,
				all[0], withData[0])
		}
	case !configured || configuredIsEmpty || mayBeForeign:
		// Only last_tikv.toml can choose among several places. If the store was moved, a place
		// outside of it may belong to the original store.
		return "", unsupportedError(d.layout.Dir,
			fmt.Sprintf("%s data is in several places: %s", kind,
				strings.Join(withData, ", ")), "specify the right one with --raft-dir")
	default:
		d.warnf("%s data is also in %s; %s is used, as last_tikv.toml says", kind,
			strings.Join(withData[1:], ", "), withData[0])
	}
	return withData[0], nil
}

// choose decides between the two kinds; an empty path means that there is no such set.
//
//	raft/CURRENT  *.raftlog  MIGRATING-RAFT     live
//	yes           –          –                  raft RocksDB
//	–             yes        –                  raft-engine
//	yes           yes        –                  refused, as TiKV does
//	yes           yes        "<source>//"       the source: the other side is partial and will be written again
//	yes           yes        without "//"       refused: no dump had started, so one of them should not exist
//	one of them              "<source>//"       the source when it is that one; else the migration is finished
//	one of them              without "//"       that one: no dump had started
//	–             –          any                see chooseWithoutData
func (d *discovery) choose(rocks, eng string) (raftSet, error) {
	marker := d.join(d.layout.Dir, migratingMarker)
	rocksSet, engineSet := raftSet{RaftRocks, rocks}, raftSet{RaftEngine, eng}
	if rocks == "" && eng == "" {
		return d.chooseWithoutData()
	}
	both := rocks != "" && eng != ""
	only := rocksSet
	if rocks == "" {
		only = engineSet
	}
	// Migrating is the content of the marker: the directory from which TiKV was moving the data. A
	// completely written marker ends with "//", and TiKV copies (dumps) no data before that.
	source, complete := strings.CutSuffix(d.layout.Migrating, "//")
	switch {
	case d.layout.Migrating == "" && both:
		return raftSet{}, unsupportedError(d.layout.Dir, fmt.Sprintf(
			"there are two raft data sets, %s and %s; TiKV does not start on them", rocks, eng),
			"find out which one TiKV used last (raft-engine.enable of its configuration, file "+
				"times) and specify it with --raft-dir")
	case d.layout.Migrating == "":
		return only, d.checkExpected(only)
	case !complete && both:
		return raftSet{}, unsupportedError(marker, "the marker is incomplete, so no raft data was copied "+
			"yet, but there are two raft data sets", "specify the right one with --raft-dir")
	case !complete:
		d.warnf("%s is incomplete: TiKV was about to move the raft data and had not started",
			marker)
		return only, nil
	}
	// The marker is complete. If its source still has data, the move is unfinished.
	path := d.resolve(source)
	isRocks, isEngine := d.isSource(path, RaftRocks, rocks), d.isSource(path, RaftEngine, eng)
	from := rocksSet
	if isEngine {
		from = engineSet
	}
	switch {
	case isRocks == isEngine:
		return raftSet{},
			unsupportedError(marker, fmt.Sprintf("TiKV was moving the raft data from %s, "+
				"which is not a known raft directory of this store", source),
				"specify the raft data set from which TiKV moved the data, with --raft-dir")
	case from.dir != "":
		d.warnf("%s: TiKV was moving the raft data from %s; that side is complete and is used",
			marker, from.dir)
		return from, nil
	case d.mayBeUnmounted(path):
		return raftSet{},
			unsupportedError(marker, fmt.Sprintf("TiKV was moving the raft data from %s, "+
				"which has none now: the move is finished, or the directory is not mounted", path),
				"mount that directory, or specify the complete raft data set with --raft-dir")
	}
	d.warnf("%s is stale: the raft data was moved from %s and the move is finished", marker, path)
	return only, nil
}

// chooseWithoutData handles a store in which TiKV would find no raft data set. It returns a raft
// RocksDB that has lost its CURRENT or, with Overrides.RaftLost, the place for a new log.
func (d *discovery) chooseWithoutData() (raftSet, error) {
	damaged, err := d.findRaftDBWithoutCurrent()
	if damaged != "" || err != nil {
		set := raftSet{RaftRocks, damaged}
		mismatch := d.checkExpected(set) // it may add a warning, even after an error
		if err != nil {
			return set, err
		}
		return set, mismatch
	}
	if d.overrides.RaftLost {
		// If the store was moved, a directory of its old machine is no place for a new log.
		places := slices.DeleteFunc(d.raftDirCandidates(RaftEngine),
			func(dir string) bool { return d.moved && !d.isInside(dir) && !isDir(d.fs, dir) })
		return raftSet{RaftEngine, places[0]}, nil
	}
	return raftSet{}, &errs.Error{Class: errs.ErrNoRaftDir, Op: "open store", Path: d.layout.Dir,
		Reason: fmt.Sprintf("there is no raft data: neither *.raftlog in %s nor CURRENT in %s",
			strings.Join(d.raftDirCandidates(RaftEngine), ", "),
			strings.Join(d.raftDirCandidates(RaftRocks), ", ")),
		Advice: hint.Say("mount the raft directory, or specify it with --raft-dir (raft-engine.dir "+
			"or raftstore.raftdb-path of TiKV's configuration); if it is permanently lost: `mend "+
			"--raft-lost %D`", d.layout.Dir)}
}

// findRaftDBWithoutCurrent finds a raft RocksDB that has lost its CURRENT.
func (d *discovery) findRaftDBWithoutCurrent() (string, error) {
	for _, dir := range d.raftDirCandidates(RaftRocks) {
		if !isDir(d.fs, dir) {
			continue
		}
		names, err := list(d.fs, dir)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(names, func(n string) bool {
			return strings.HasPrefix(n, "MANIFEST-")
		}) {
			return dir, nil
		}
	}
	return "", nil
}

// isSource tells whether the path in the marker is the directory of kind. Without last_tikv.toml
// the old data directory is unknown, so only the last path element is compared.
func (d *discovery) isSource(path string, kind RaftKind, found string) bool {
	for _, c := range append(d.raftDirCandidates(kind), found) {
		if c == "" {
			continue
		}
		matchesByName := d.recordedDir == "" && filepath.Base(c) == filepath.Base(path)
		if fsys.SameDir(d.fs, c, path) || matchesByName {
			return true
		}
	}
	return false
}

// checkExpected compares the raft data that was found with raft-engine.enable. They may differ,
// because TiKV saves its configuration before it moves the data. But if the expected directory lies
// outside and is empty, it may not be mounted. Then checkExpected refuses.
func (d *discovery) checkExpected(set raftSet) error {
	c := d.layout.Config
	if c == nil || !c.RaftEngine.HasEnable || c.RaftEngine.Enable == (set.kind == RaftEngine) {
		return nil
	}
	other := set.kind.other()
	if want := d.raftDirCandidates(other)[0]; d.isConfigured(other) && d.mayBeUnmounted(want) {
		return missingPartError(d.layout.Dir,
			fmt.Sprintf("last_tikv.toml says that the raft log is %s in "+
				"%s, which has none, but %s has %s", other, want, set.dir, set.kind),
			"mount the configured directory, or specify the right one with --raft-dir")
	}
	d.warnf("raft-engine.enable is %t in last_tikv.toml but the raft data is %s",
		c.RaftEngine.Enable, set.kind)
	return nil
}

// warnAboutOther warns about a directory of the other engine that holds no raft data.
func (d *discovery) warnAboutOther(set raftSet) error {
	other := set.kind.other()
	for _, dir := range d.raftDirCandidates(other) {
		mayBeForeign := d.moved && !d.isInside(dir)
		if !isDir(d.fs, dir) || mayBeForeign {
			continue
		}
		names, err := list(d.fs, dir)
		if err != nil {
			return err
		}
		if ok, err := d.hasData(other, dir); err != nil {
			return err
		} else if ok {
			continue // the other side of a migration; choose has warned
		}
		nested := len(names) == 1 && fsys.SameDir(d.fs, d.join(dir, names[0]), set.dir)
		switch {
		case len(names) == 0:
			d.warnf("%s is empty; the raft data is in %s", dir, set.dir)
		case !nested:
			d.warnf("%s holds no %s data set, only %d other files; the raft data is in %s", dir,
				other, len(names), set.dir)
		}
	}
	return nil
}
