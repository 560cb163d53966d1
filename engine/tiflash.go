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

// TiFlash contains a changed TiKV, its proxy. The directory of the proxy has the files of a store,
// with region records and raft logs. But TiFlash keeps the rows in files of its own, so a repair
// would take each of these replicas for an empty one.
//
//	deployed by     the proxy          TiFlash's own files
//	tiup            DIR/flash          DIR/metadata, DIR/data, DIR/kvstore
//	TiDB Operator   /data0/proxy       /data0/db/metadata, /data0/db/data, /data0/kvstore
//
// Sources: pingcap/tiflash dbms/src/Server/Server.cpp and StorageConfigParser.cpp;
// pingcap/tidb-engine-ext proxy_components/proxy_server/src/setup.rs and run.rs.

// errTiFlash is the reason why a directory of TiFlash is refused.
var errTiFlash = errors.New("this directory belongs to TiFlash, whose rows tikv-repair cannot read")

// TiFlashError refuses a directory of TiFlash. sign says how it was recognised.
func TiFlashError(dir, sign string) error {
	return &errs.Error{Class: errs.ErrNotStore, Op: "open store", Path: dir,
		Err: fmt.Errorf("%w (%s)", errTiFlash, sign),
		Advice: hint.Say("leave it out: TiFlash copies its rows from TiKV. If TiFlash does not " +
			"start, remove its store from PD, and start it on empty directories")}
}

// Labelled tells whether last_tikv.toml can be trusted about the store's labels, even if it has
// none. TiKV writes the labels before storage.data-dir. So if the file has that setting, a
// truncation has not removed them. c may be nil.
func (c *Config) Labelled() bool { return c != nil && c.DataDir != "" }

// proxySign tells TiFlash's proxy from a TiKV store. If dir is a proxy's, it returns the evidence
// as a phrase for a message; otherwise "". c is last_tikv.toml of dir, and may be nil.
//
// The label "engine" decides. File names count only if the labels are unknown.
func proxySign(fs fsys.FS, dir string, c *Config) string {
	if c != nil && strings.HasPrefix(c.Engine, "tiflash") {
		return fmt.Sprintf("%s has the label engine = %q", LastConfig, c.Engine)
	}
	if c.Labelled() {
		return ""
	}
	// This empty file is there if TiFlash keeps the raft logs in its own files, too.
	const placeholder = "raft-engine/ps_engine.raftlog"
	if ok, _ := fsys.Exists(fs, fs.PathJoin(dir, placeholder)); ok {
		return "it has the file " + placeholder
	}
	if abs, err := filepath.Abs(dir); err == nil &&
		slices.Contains([]string{"flash", "proxy"}, filepath.Base(abs)) &&
		hasTiFlashFiles(fs, parentDir(dir)) {
		return "the other files of TiFlash are beside it"
	}
	return ""
}

// hasTiFlashFiles tells whether TiFlash keeps its own files in a directory, or is deployed there.
func hasTiFlashFiles(fs fsys.FS, dir string) bool {
	has := func(elem ...string) bool { return isDir(fs, fs.PathJoin(dir, fs.PathJoin(elem...))) }
	deployed, _ := fsys.Exists(fs, fs.PathJoin(dir, "scripts", "run_tiflash.sh"))
	hasRowsIn := func(sub string) bool { return has(sub, "metadata") && has(sub, "data") }
	return deployed || hasRowsIn(".") || hasRowsIn("db")
}

// refuseTiFlashParent returns an error if a directory that is no store has the files of TiFlash, or
// the directory of its proxy.
func refuseTiFlashParent(fs fsys.FS, dir string) error {
	if hasTiFlashFiles(fs, dir) {
		return TiFlashError(dir, "it has the files of TiFlash")
	}
	for _, name := range []string{"flash", "proxy"} {
		if proxy := fs.PathJoin(dir, name); isDir(fs, proxy) {
			c, _ := LoadConfig(fs, proxy) // without the file, other signs count
			if sign := proxySign(fs, proxy, c); sign != "" {
				return TiFlashError(proxy, sign)
			}
		}
	}
	return nil
}
