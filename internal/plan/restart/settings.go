package restart

import (
	"fmt"
	"path"
	"slices"
	"strings"
)

// At each start, TiKV saves its configuration as last_tikv.toml in the data directory. At the next
// start, it compares some settings with that file, and inherits others. The command clean sets the
// file aside, so that a moved store can start. This file lists the settings that the operator must
// then have in the configuration file.

// Danger says what happens when a setting that last_tikv.toml held is lost.
type Danger string

// Dangers, the worst first.
const (
	// DangerData: TiKV starts and does not find data that is there, or reads it wrongly.
	DangerData Danger = "data"
	// DangerStart: TiKV notices and refuses to start.
	DangerStart Danger = "start"
	// DangerChange: TiKV starts and behaves differently; the data is safe.
	DangerChange Danger = "change"
	// DangerTuning: a value that differs from TiKV's default, and no more.
	DangerTuning Danger = "tuning"
)

var dangerOrder = []Danger{DangerData, DangerStart, DangerChange, DangerTuning}

// SettingSource says how TiKV uses a setting of last_tikv.toml.
type SettingSource string

const (
	// SettingInherited: where the configuration file is silent, TiKV takes the value from
	// last_tikv.toml (Titan, from 7.6 on).
	SettingInherited SettingSource = "inherited"
	// SettingCompared: TiKV compares last_tikv.toml with its configuration at each start and
	// refuses when they differ. Without the file nobody compares.
	SettingCompared SettingSource = "compared"
	// SettingRecorded: last_tikv.toml only tells what was in force.
	SettingRecorded SettingSource = "recorded"
)

// Setting is one value of last_tikv.toml. Without the file, TiKV needs it in the configuration
// file, or behaves differently.
type Setting struct {
	Name   string        `json:"name"`
	Value  string        `json:"value"`
	Source SettingSource `json:"source"`
	Danger Danger        `json:"danger"`
	// Without is the value that TiKV uses if the configuration file does not have the setting.
	Without string `json:"without"`
	Why     string `json:"why,omitempty"`
	// Evidence is what the directory itself proves.
	Evidence string `json:"evidence,omitempty"`
	// InConfig is the value in the configuration file that was given, when that has another one.
	InConfig string `json:"in_config,omitempty"`
	// Section and Line are what to write into the configuration file.
	Section string `json:"section,omitempty"`
	Line    string `json:"line,omitempty"`
}

// RawFormat is the form of the values in the default column family that an OPTIONS file proves, by
// its property collectors.
type RawFormat string

// Forms of raw values.
const (
	RawFormatPlain RawFormat = "V1"
	RawFormatTTL   RawFormat = "V1 with TTL"
	RawFormatV2    RawFormat = "V2"
)

// SettingsInput describes a store whose last_tikv.toml will be removed.
type SettingsInput struct {
	Last map[string]string // flattened, as engine.Settings gives it
	// Config is the configuration file for the next start of TiKV, flattened; nil: not given.
	Config map[string]string
	Dir    string // the data directory, where it is now
	// Line is the RocksDB series that wrote the store: "6.4" (TiKV before 6.3), "6.29" (6.3 to
	// 8.3), "8.10" (8.4 and later); "" when unknown.
	Line      string
	RaftRocks bool // the raft log on disk is a RocksDB; else raft-engine
	Blobs     bool // Titan's blob files hold data
	// Raw is what OPTIONS proves; "" when it is not readable.
	Raw RawFormat
	// Bytes reads a size such as "32KiB"; sizes that are written differently are the same.
	Bytes func(string) (uint64, error)
}

// The oldest and the newest value of SettingsInput.Line.
const (
	oldRocksDB = "6.4"  // TiKV before 6.3
	newRocksDB = "8.10" // TiKV 8.4 and later
)

// noEvidence is the Evidence of a setting about which the directory proves nothing.
const noEvidence = ""

// Settings lists the settings that are lost with last_tikv.toml, the most dangerous first. In
// [security] it reads only the places of keys, never a value that may be a secret.
//
// Sources: tikv/tikv master src/config/mod.rs (check_critical_cfg_with,
// optional_default_cfg_adjust_with, infer_raft_db_path, infer_raft_engine_path, defaults).
func Settings(in SettingsInput) []Setting {
	c := settingsList{in: in}
	c.addPaths()
	c.addRaftStore()
	c.addValueFormat()
	c.addTitan()
	c.addEncryption()
	c.addTuning()
	slices.SortStableFunc(c.out, func(a, b Setting) int {
		return slices.Index(dangerOrder, a.Danger) - slices.Index(dangerOrder, b.Danger)
	})
	return c.out
}

// settingsList collects the result of Settings. Each of its add methods handles one group of
// settings.
type settingsList struct {
	in SettingsInput
	// out has the settings that require has added so far.
	out []Setting
}

// last is a value of last_tikv.toml; "" when it is absent or empty.
func (c *settingsList) last(name string) string { return c.in.Last[name] }

// isDefaultPath tells whether a path of last_tikv.toml is the default: name, below the recorded
// data directory.
func (c *settingsList) isDefaultPath(p, name string) bool {
	return path.Clean(p) == path.Join(c.last("storage.data-dir"), name)
}

// require adds a setting, unless the configuration file has it with this value. The arguments after
// value become the fields of Setting with the same names.
func (c *settingsList) require(name, value string, source SettingSource, danger Danger, without,
	why, evidence string) {
	s := Setting{Name: name, Value: c.last(name), Source: source, Danger: danger, Without: without,
		Why: why, Evidence: evidence}
	i := strings.LastIndexByte(name, '.')
	s.Section, s.Line = "["+name[:i]+"]", name[i+1:]+" = "+tomlValue(value)
	if got, there := c.in.Config[name]; there {
		if c.isSame(got, value) {
			return
		}
		s.InConfig = got
	}
	c.out = append(c.out, s)
}

// tomlValue is the form of a flattened value in a configuration file.
func tomlValue(v string) string {
	isBool := v == "true" || v == "false"
	isList := strings.HasPrefix(v, "[")
	isInteger := v != "" && strings.Trim(v, "0123456789") == ""
	if isBool || isList || isInteger {
		return v
	}
	return fmt.Sprintf("%q", v)
}

// isSame tells whether two values mean the same, also as paths or as sizes: "1KiB" and "1024B".
func (c *settingsList) isSame(a, b string) bool {
	if a == b {
		return true
	}
	if strings.HasPrefix(a, "/") && strings.HasPrefix(b, "/") {
		return path.Clean(a) == path.Clean(b)
	}
	if c.in.Bytes == nil {
		return false
	}
	x, errX := c.in.Bytes(a)
	y, errY := c.in.Bytes(b)
	return errX == nil && errY == nil && x == y
}

// addPaths adds the data directory, and the directories of the WAL and of Titan if they are not the
// defaults.
func (c *settingsList) addPaths() {
	evidence := ""
	if dir := c.last("storage.data-dir"); dir != "" {
		if path.Clean(dir) != path.Clean(c.in.Dir) {
			evidence = "the directory is now " + c.in.Dir
		}
		c.require("storage.data-dir", c.in.Dir, SettingCompared, DangerData, "./",
			"TiKV makes a new, empty store in its working directory", evidence)
	}
	if dir := c.last("rocksdb.wal-dir"); dir != "" && !c.isDefaultPath(dir, "db") {
		c.require("rocksdb.wal-dir", dir, SettingCompared, DangerData,
			"the directory of the database",
			"the write-ahead logs there are not replayed: the newest writes are missing, and "+
				"TiKV reports no error", noEvidence)
	}
	if dir := c.last("rocksdb.titan.dirname"); dir != "" && !c.isDefaultPath(dir, "db/titandb") {
		danger, evidence := DangerChange, "no blob file holds data"
		if c.in.Blobs {
			danger, evidence = DangerData, "blob files hold data"
		}
		c.require("rocksdb.titan.dirname", dir, SettingRecorded, danger,
			"titandb in the directory of the database",
			"long values are in blob files there and are not found", evidence)
	}
}

// addRaftStore adds the settings that say where the raft log is, and in which engine.
func (c *settingsList) addRaftStore() {
	const refuses = "TiKV says \"Cannot find raft data set\" and does not start"
	evidence := "the raft log on disk is in raft-engine"
	if c.in.RaftRocks {
		evidence = "the raft log on disk is a raft RocksDB"
		if dir := c.last("raftstore.raftdb-path"); dir != "" && !c.isDefaultPath(dir, "raft") {
			c.require("raftstore.raftdb-path", dir, SettingCompared, DangerStart,
				"raft in the data directory", refuses, evidence)
		}
		if dir := c.last("raftdb.wal-dir"); dir != "" &&
			!c.isSame(dir, c.last("raftstore.raftdb-path")) && !c.isDefaultPath(dir, "raft") {
			c.require("raftdb.wal-dir", dir, SettingCompared, DangerData,
				"the directory of the raft RocksDB",
				"the newest raft log entries are missing, and TiKV reports no error", evidence)
		}
		// The default became true with TiKV 6.1. The files cannot prove that a release is older.
		c.require("raft-engine.enable", "false", SettingRecorded, DangerChange,
			"true, from 6.1 on", "TiKV moves the entire raft log into raft-engine at its next "+
				"start, and undo cannot revert that", evidence)
		return
	}
	raftdb := c.last("raftstore.raftdb-path")
	if dir := c.last("raft-engine.dir"); dir != "" && !c.isDefaultPath(dir, "raft-engine") {
		// From 8.1 on the default follows raftdb-path. Writing both is right for every release.
		inRaftDB := raftdb != "" && path.Clean(dir) == path.Join(path.Clean(raftdb), "raft-engine")
		if inRaftDB && !c.isDefaultPath(raftdb, "raft") {
			c.require("raftstore.raftdb-path", raftdb, SettingCompared, DangerStart,
				"raft in the data directory", refuses, evidence)
		}
		c.require("raft-engine.dir", dir, SettingCompared, DangerStart,
			"raft-engine in the data directory", refuses, evidence)
	}
	if dir := c.last("raft-engine.spill-dir"); dir != "" {
		c.require("raft-engine.spill-dir", dir, SettingRecorded, DangerData, "none",
			"log files there are not found", evidence)
	}
	// With this RocksDB, TiKV may be older than 6.1.
	if c.in.Line == oldRocksDB {
		c.require("raft-engine.enable", "true", SettingRecorded, DangerChange, "false before 6.1",
			"TiKV moves the entire raft log into a raft RocksDB at its next start, and undo "+
				"cannot revert that", evidence)
	}
}

// addValueFormat adds the settings that decide how TiKV reads values.
func (c *settingsList) addValueFormat() {
	evidence := ""
	if c.in.Raw != "" {
		evidence = "the OPTIONS file says: API " + string(c.in.Raw)
	}
	if v := c.last("storage.api-version"); v != "" && v != "1" {
		c.require("storage.api-version", v, SettingCompared, DangerStart, "1",
			"TiKV compares it with the store's identity and does not start", evidence)
	}
	ttl := c.last("storage.enable-ttl")
	apiV2 := c.last("storage.api-version") == "2"
	offAndConfigUnknown := ttl == "false" && c.in.Config == nil
	onInConfig := c.in.Config["storage.enable-ttl"] == "true"
	switch {
	case ttl == "true" && apiV2:
		c.require("storage.enable-ttl", ttl, SettingCompared, DangerStart, "false",
			"API V2 needs it, TiKV does not start", evidence)
	case ttl == "true":
		c.require("storage.enable-ttl", ttl, SettingCompared, DangerData, "false",
			"only last_tikv.toml tells the two forms of a value apart: expiry times are returned "+
				"as part of the values, and expired ones come back", evidence)
	case !apiV2 && (offAndConfigUnknown || onInConfig):
		// The store has no TTL, and the configuration file is unknown or turns TTL on.
		c.require("storage.enable-ttl", "false", SettingCompared, DangerData, "false",
			"if the configuration file says true, TiKV no longer refuses that, and takes the "+
				"last 8 bytes of each value for its expiry time", evidence)
	}
}

// addTitan adds the settings of Titan. From 7.6 on TiKV takes them from last_tikv.toml.
func (c *settingsList) addTitan() {
	if c.last("rocksdb.titan.enabled") != "true" {
		return
	}
	source := SettingInherited
	if c.in.Line == oldRocksDB {
		source = SettingRecorded
	}
	switch {
	case !c.in.Blobs:
		c.require(
			"rocksdb.titan.enabled",
			"true",
			source,
			DangerChange,
			"false",
			"a store without blob files starts with Titan off: long values are written into the tables",
			"no blob file holds data",
		)
	case c.in.Line == oldRocksDB:
		c.require("rocksdb.titan.enabled", "true", source, DangerStart, "false",
			"TiKV does not start without Titan while there are blob files", "blob files hold data")
	case c.in.Line != newRocksDB:
		c.require("rocksdb.titan.enabled", "true", source, DangerStart,
			"true from 7.6 on, false before",
			"before 7.6 TiKV does not start without Titan while there are blob files",
			"blob files hold data")
	}
	// The default of min-blob-size is "" if the series of RocksDB does not tell it.
	defaultSize := map[string]string{oldRocksDB: "1KiB", newRocksDB: "32KiB"}[c.in.Line]
	shown := defaultSize
	if defaultSize == "" {
		shown = "32KiB from 7.6 on, 1KiB before"
	}
	const name = "rocksdb.defaultcf.titan.min-blob-size"
	if v := c.last(name); v != "" && !c.isSame(v, defaultSize) {
		c.require(name, v, source, DangerChange, shown,
			"values between the two sizes go to another "+
				"place when they are written the next time; all are read as before", noEvidence)
	}
}

// addEncryption adds the method of encryption at rest, and the places of the master keys.
func (c *settingsList) addEncryption() {
	const p = "security.encryption."
	if m := c.last(p + "data-encryption-method"); m != "" && m != "plaintext" {
		c.require(p+"data-encryption-method", m, SettingRecorded, DangerStart, "plaintext",
			"new files are not encrypted, or TiKV does not start", noEvidence)
	}
	for _, n := range []string{"master-key.type", "master-key.path", "master-key.vendor",
		"master-key.key-id", "master-key.region", "master-key.endpoint",
		"previous-master-key.type", "previous-master-key.path", "previous-master-key.key-id"} {
		if v := c.last(p + n); v != "" && v != "plaintext" {
			c.require(p+n, v, SettingRecorded, DangerStart, "none",
				"without the master key no file can be read", noEvidence)
		}
	}
}
