package compat

import (
	"cmp"
	"path"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
)

// retypedSettings are settings whose type changed: an older release does not parse the newer
// values, and panics at its start, also when the value is in last_tikv.toml (tikv/tikv
// src/config/mod.rs from_file, get_last_config). The types of TiKV's own settings of 5.4.3, 6.1.7,
// 6.5.12, 7.1.6, 7.5.7, 8.1.2, 8.5.7 and 9.0.0-beta.2 were compared.
var retypedSettings = []struct {
	name  string
	since minVersions             // the first release that parses the newer form
	newer func(value string) bool // tells whether a value has the newer form
	old   string                  // what older releases accept
}{
	// components/security/src/lib.rs redact_info_log: a bool, later a RedactOption.
	{"security.redact-info-log", minVersions{"v8.3.0"},
		func(v string) bool { return v != "true" && v != "false" }, "true or false"},
	// components/tikv_util/src/config.rs ReadableSizeOrPercent; in no release yet.
	{"memory-usage-limit", minVersions{"v9.0.0"}, isPercent, "a size, as \"8GiB\""},
	{"storage.block-cache.capacity", minVersions{"v9.0.0"}, isPercent, "a size, as \"8GiB\""},
}

func isPercent(v string) bool { return strings.HasSuffix(strings.TrimSpace(v), "%") }

// checkSettings predicts which settings keep the TiKV release v from starting on the store s, or
// make it convert the raft store. A setting can fail in three ways: v cannot parse it, it does not
// fit the data of the store, or it must not differ from the last run (last_tikv.toml).
//
// config is the configuration file for the next start. The Values of a file are nil if the file is
// not known.
func checkSettings(v Version, s Store, config Settings) []problem.Problem {
	c := settingsCheck{v: v, s: s, config: config}
	// Some settings have changed their type, and an older release cannot parse the newer form. TiKV
	// reads both last_tikv.toml (s.Last) and the configuration file.
	for _, file := range []Settings{s.Last, config} {
		for _, r := range retypedSettings {
			value, there := file.Values[r.name]
			if !there || r.since.includes(v) || !r.newer(value) {
				continue
			}
			change := hint.Say("set it to %s", r.old)
			if file.Path == s.Last.Path {
				change = hint.Say("move the file away: `clean %D`", s.Dir)
			}
			c.add(&problem.RefusedSetting{Path: file.Path, Setting: r.name, Value: value,
				Reason: "it cannot parse this value", Change: problem.NextStep(change)})
		}
	}
	c.checkDefaults()
	c.checkOldOption()
	// MovedFrom is the data directory in last_tikv.toml, if the store is elsewhere now.
	if s.MovedFrom != "" && config.Values["storage.data-dir"] == "" {
		c.add(&problem.RefusedSetting{Path: s.Last.Path, Setting: "storage.data-dir", Value: s.Dir,
			Reason: changedReason + ", " + s.MovedFrom, MayStart: true,
			Change: problem.NextStep(hint.Say("if TiKV is to start here: `clean %D`", s.Dir))})
	}
	switch {
	case config.Values == nil:
	case s.Last.Values != nil:
		c.checkAgainstLastConfig()
	default:
		c.checkAgainstShown()
	}
	return c.out
}

const defaultEnableTTL = "false" // of storage.enable-ttl

const changedReason = "it does not start (\"critical config check failed\"): " +
	"last_tikv.toml has another value"

// settingsCheck is the state of checkSettings: the release v is to start on the store s with the
// configuration file config.
type settingsCheck struct {
	v      Version
	s      Store
	config Settings
	// out has the problems that add has collected so far.
	out []problem.Problem
}

func (c *settingsCheck) add(p *problem.RefusedSetting) {
	p.Store, p.Release = c.s.ID, c.v.String()
	c.out = append(c.out, p)
}

// These say what TiKV does if a setting has the wrong value.
const startsAnyway, failsToStart = true, false

// require adds a problem if a setting would not have the wanted value in the release.
// byDefault counts if the configuration file lacks the setting, or is not known. starts says that
// TiKV starts in spite of the wrong value.
func (c *settingsCheck) require(name, want, byDefault, reason string, starts bool) {
	value, there := c.config.Values[name]
	if !there {
		value = byDefault
	}
	if value == want {
		return
	}
	c.add(&problem.RefusedSetting{Path: c.config.Path, Setting: name, Value: value, Reason: reason,
		Change:  problem.NextStep(hint.Say("set %s = %s in the configuration file", name, want)),
		Default: c.config.Values == nil, MayStart: starts})
}

// checkDefaults checks that the settings fit the data of the store: Titan, the kind of raft store,
// and the API version. Some defaults depend on the release: since{X}.includes(v) is true from
// release X on.
//
// Source: tikv/tikv src/config/mod.rs TikvConfig::validate, optional_default_cfg_adjust_with,
// RaftEngineConfig.
func (c *settingsCheck) checkDefaults() {
	if c.s.Blobs {
		byDefault := strconv.FormatBool(minVersions{"v7.6.0"}.includes(c.v))
		c.require("rocksdb.titan.enabled", "true", byDefault,
			"it does not start without Titan while titandb has blob files", failsToStart)
	}
	engineByDefault := strconv.FormatBool(minVersions{"v6.1.0"}.includes(c.v))
	c.require("raft-engine.enable", strconv.FormatBool(c.s.RaftEngine), engineByDefault,
		"it moves the entire raft log into the other kind of raft store, "+
			"and undo cannot revert that",
		startsAnyway)
	if c.config.Values == nil {
		return
	}
	const defaultAPI = "1"
	storedAPI := defaultAPI
	if c.s.APIV2 {
		storedAPI = "2"
	}
	// TiKV switches the API version of a store only if all keys are TiDB's, and to V2 only since
	// 6.1. Otherwise the setting must match the store (src/server/raft_server.rs
	// check_api_version).
	tooOldForV2 := c.isAPIV2() && !minVersions{"v6.1.0"}.includes(c.v)
	if !c.s.OnlyTiDB || tooOldForV2 {
		c.require("storage.api-version", storedAPI, defaultAPI,
			"it does not start if the store has other data than TiDB's", failsToStart)
	}
	if c.isAPIV2() && (c.s.APIV2 || c.s.OnlyTiDB) { // src/storage/config.rs validate
		c.require("storage.enable-ttl", "true", defaultEnableTTL,
			"it does not start: API V2 needs TTL",
			failsToStart)
	}
}

// checkOldOption finds an option that the first releases with RocksDB 8.10 have forgotten. RocksDB
// skips unknown options only in the file of a newer version (tikv/tikv issue 18196).
//
// From its branch tikv-5.0 on, tikv/rocksdb has dropped only one other option:
// enable_pipelined_commit. TiKV 8.4.0 has got that one back (tikv/tikv pull request 17732).
func (c *settingsCheck) checkOldOption() {
	panics := minVersions{"v8.4.0"}.includes(c.v) && !minVersions{"v8.5.2"}.includes(c.v)
	if panics && c.s.MultiThreadWrite != "" {
		c.add(&problem.RefusedSetting{Path: c.s.OptionsPath, Setting: "enable_multi_thread_write",
			Value: c.s.MultiThreadWrite, Reason: `it panics ("failed to load_latest_options")`,
			Change: problem.NextStep(hint.Say("take TiKV 8.5.2 or later; or first start a release " +
				"from 6.5 to 8.1, which writes this file again"))})
	}
}

// isAPIV2 tells whether the release will start with API V2.
func (c *settingsCheck) isAPIV2() bool { return c.config.Values["storage.api-version"] == "2" }

// checkAgainstShown checks the settings that TiKV would compare with last_tikv.toml, if that file
// is gone. TiKV then starts with any value, and misreads or loses data. So these are errors.
func (c *settingsCheck) checkAgainstShown() {
	const harmless = false
	if ttl := c.s.Shown["storage.enable-ttl"]; ttl != "" && !c.s.APIV2 && !c.isAPIV2() {
		reason := "the store last ran without TTL. It would start, refuse transactions, and take " +
			"the last 8 bytes of each raw value for an expiry time"
		if ttl == "true" {
			reason = "the store has TTL. It would start, and return the expiry time as a part of " +
				"each value"
		}
		c.require("storage.enable-ttl", ttl, defaultEnableTTL, reason, harmless)
	}
	// Another path may be the same directory, as TiKV sees it. Only a missing one is surely wrong.
	for _, name := range []string{"rocksdb.wal-dir", "raftdb.wal-dir"} {
		if dir := c.s.Shown[name]; dir != "" && c.config.Values[name] == "" {
			c.require(name, strconv.Quote(dir), "",
				"it would start without the newest writes, which are in "+dir, harmless)
		}
	}
}

// checkAgainstLastConfig checks the settings that TiKV compares with last_tikv.toml (tikv/tikv
// src/config/mod.rs check_critical_cfg_with).
func (c *settingsCheck) checkAgainstLastConfig() {
	last := c.s.Last.Values
	oldDataDir := last["storage.data-dir"]
	// dirOf returns the directory of a setting, or else its default below the old data directory.
	// So a changed data directory is one problem, and not one more for each default.
	dirOf := func(m map[string]string, name, otherwise string) string {
		if dir := m[name]; dir != "" {
			return path.Clean(dir)
		}
		return path.Join(oldDataDir, otherwise)
	}
	requireSameDir := func(name, was, next string) {
		// A relative path depends on the directory in which TiKV starts. But TiKV compares a
		// wal-dir as it is written.
		relative := next != "" && !path.IsAbs(next) && !strings.HasSuffix(name, "wal-dir")
		if was == next || relative {
			return
		}
		c.add(&problem.RefusedSetting{Path: c.config.Path, Setting: name, Value: next,
			Reason: changedReason, Change: problem.NextStep(hint.Say("set %s = \"%s\" in the "+
				"configuration file; if the directory has moved: `clean %D`", name, was, c.s.Dir))})
	}
	m := c.config.Values
	// The start scripts of tiup give the data directory as a flag.
	if dir, ok := m["storage.data-dir"]; ok {
		requireSameDir("storage.data-dir", path.Clean(oldDataDir), path.Clean(dir))
	}
	requireSameDir("rocksdb.wal-dir", last["rocksdb.wal-dir"], m["rocksdb.wal-dir"])
	requireSameDir("raftdb.wal-dir", last["raftdb.wal-dir"], m["raftdb.wal-dir"])
	requireSameDir("raftstore.raftdb-path", dirOf(last, "raftstore.raftdb-path", "raft"),
		dirOf(m, "raftstore.raftdb-path", "raft"))
	if c.s.RaftEngine {
		next := dirOf(m, "raft-engine.dir", "raft-engine")
		// Since 7.6, the default directory of raft-engine is inside raftdb-path, if that is set.
		if raftdb := m["raftstore.raftdb-path"]; raftdb != "" && m["raft-engine.dir"] == "" &&
			(minVersions{"v7.6.0"}).includes(c.v) {
			next = path.Join(raftdb, "raft-engine")
		}
		requireSameDir("raft-engine.dir", dirOf(last, "raft-engine.dir", "raft-engine"), next)
	}
	if !c.s.APIV2 && !c.isAPIV2() {
		ttl := last["storage.enable-ttl"]
		ttl = cmp.Or(ttl, defaultEnableTTL)
		c.require("storage.enable-ttl", ttl, defaultEnableTTL, changedReason, failsToStart)
	}
}
