package release

import (
	"path"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/plan/problem"
)

// values are settings whose type changed: an older release does not parse the newer values, and
// panics at its start, also when the value is in last_tikv.toml (tikv/tikv src/config/mod.rs
// from_file, get_last_config). The types of TiKV's own settings of 5.4.3, 6.1.7, 6.5.12, 7.1.6,
// 7.5.7, 8.1.2, 8.5.7 and 9.0.0-beta.2 were compared.
var values = []struct {
	name  string
	since since
	newer func(value string) bool
	old   string // what older releases accept
}{
	// components/security/src/lib.rs redact_info_log: a bool, later a RedactOption.
	{"security.redact-info-log", since{"v8.3.0"},
		func(v string) bool { return v != "true" && v != "false" }, "true or false"},
	// components/tikv_util/src/config.rs ReadableSizeOrPercent; in no release yet.
	{"memory-usage-limit", since{"v9.0.0"}, percent, "a size, as \"8GiB\""},
	{"storage.block-cache.capacity", since{"v9.0.0"}, percent, "a size, as \"8GiB\""},
}

func percent(v string) bool { return strings.HasSuffix(strings.TrimSpace(v), "%") }

// settings returns the settings with which a release does not start on the store.
func settings(v Version, s Store, config Settings) []problem.Problem {
	c := settingsCase{v: v, s: s, config: config}
	for _, file := range []Settings{s.Last, config} {
		for _, r := range values {
			value, there := file.Values[r.name]
			if !there || r.since.has(v) || !r.newer(value) {
				continue
			}
			change := advice.Say("set it to %s", r.old)
			if file.Path == s.Last.Path {
				change = advice.Say("move the file away: `clean %D`", s.Dir)
			}
			c.add(&problem.RefusedSetting{Path: file.Path, Setting: r.name, Value: value,
				Reason: "it cannot parse this value", Change: problem.Step(change)})
		}
	}
	c.defaults()
	if s.MovedFrom != "" && config.Values["storage.data-dir"] == "" {
		c.add(&problem.RefusedSetting{Path: s.Last.Path, Setting: "storage.data-dir", Value: s.Dir,
			Reason: changed + ", " + s.MovedFrom, MayStart: true,
			Change: problem.Step(advice.Say("if TiKV is to start here: `clean %D`", s.Dir))})
	}
	if config.Values != nil && s.Last.Values != nil {
		c.compared()
	}
	return c.out
}

const changed = "it does not start (\"critical config check failed\"): " +
	"last_tikv.toml has another value"

type settingsCase struct {
	v      Version
	s      Store
	config Settings
	out    []problem.Problem
}

func (c *settingsCase) add(p *problem.RefusedSetting) {
	p.Store, p.Release = c.s.ID, c.v.String()
	c.out = append(c.out, p)
}

// need adds a problem if the release would start with another value than the store needs. Without
// the configuration file only the default is known.
func (c *settingsCase) need(name, want, otherwise, reason string, starts bool) {
	value, there := c.config.Values[name]
	if !there {
		value = otherwise
	}
	if value == want {
		return
	}
	c.add(&problem.RefusedSetting{Path: c.config.Path, Setting: name, Value: value, Reason: reason,
		Change:  problem.Step(advice.Say("set %s = %s in the configuration file", name, want)),
		Default: c.config.Values == nil, MayStart: starts})
}

// defaults checks settings whose default depends on the release (tikv/tikv src/config/mod.rs
// TikvConfig::validate, optional_default_cfg_adjust_with, RaftEngineConfig).
func (c *settingsCase) defaults() {
	if c.s.Blobs {
		otherwise := "true"
		if !(since{"v7.6.0"}).has(c.v) {
			otherwise = "false"
		}
		c.need("rocksdb.titan.enabled", "true", otherwise,
			"it does not start without Titan while titandb has blob files", false)
	}
	enabled := map[bool]string{true: "true", false: "false"}
	c.need("raft-engine.enable", enabled[c.s.RaftEngine], enabled[(since{"v6.1.0"}).has(c.v)],
		"it moves the whole raft log into the other kind of raft store, and undo cannot go back",
		true)
	if c.config.Values == nil {
		return
	}
	api := map[bool]string{true: "2", false: "1"}
	// src/server/raft_server.rs check_api_version.
	if !c.s.OnlyTiDB || c.apiV2() && !(since{"v6.1.0"}).has(c.v) {
		c.need("storage.api-version", api[c.s.APIV2], "1",
			"it does not start if the store has other data than TiDB's", false)
	}
	if c.apiV2() && (c.s.APIV2 || c.s.OnlyTiDB) { // src/storage/config.rs validate
		c.need("storage.enable-ttl", "true", "false", "it does not start: API V2 needs TTL", false)
	}
}

// apiV2 tells whether the release will start with API V2.
func (c *settingsCase) apiV2() bool { return c.config.Values["storage.api-version"] == "2" }

// compared checks the settings that TiKV compares with last_tikv.toml (tikv/tikv src/config/mod.rs
// check_critical_cfg_with).
func (c *settingsCase) compared() {
	last := c.s.Last.Values
	home := last["storage.data-dir"]
	// A default below another data directory is no second problem.
	below := func(m map[string]string, name, otherwise string) string {
		if dir := m[name]; dir != "" {
			return path.Clean(dir)
		}
		return path.Join(home, otherwise)
	}
	check := func(name, was, is string) {
		// A relative path depends on the directory in which TiKV starts.
		if was == is || is != "" && !path.IsAbs(is) {
			return
		}
		c.add(&problem.RefusedSetting{Path: c.config.Path, Setting: name, Value: is,
			Reason: changed, Change: problem.Step(advice.Say("set %s = \"%s\" in the "+
				"configuration file; if the directory has moved: `clean %D`", name, was, c.s.Dir))})
	}
	m := c.config.Values
	// The start scripts of tiup give the data directory as a flag.
	if dir, ok := m["storage.data-dir"]; ok {
		check("storage.data-dir", path.Clean(home), path.Clean(dir))
	}
	check("rocksdb.wal-dir", last["rocksdb.wal-dir"], m["rocksdb.wal-dir"])
	check("raftdb.wal-dir", last["raftdb.wal-dir"], m["raftdb.wal-dir"])
	check("raftstore.raftdb-path", below(last, "raftstore.raftdb-path", "raft"),
		below(m, "raftstore.raftdb-path", "raft"))
	if c.s.RaftEngine {
		is := below(m, "raft-engine.dir", "raft-engine")
		if raftdb := m["raftstore.raftdb-path"]; raftdb != "" && m["raft-engine.dir"] == "" &&
			(since{"v7.6.0"}).has(c.v) {
			is = path.Join(raftdb, "raft-engine")
		}
		check("raft-engine.dir", below(last, "raft-engine.dir", "raft-engine"), is)
	}
	if !c.s.APIV2 && !c.apiV2() {
		ttl := last["storage.enable-ttl"]
		if ttl == "" {
			ttl = "false"
		}
		c.need("storage.enable-ttl", ttl, "false", changed, false)
	}
}
