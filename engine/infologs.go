package engine

import (
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
)

// findInfoLogs sets the paths of the info logs in the layout of the store that is being
// discovered. An info log is RocksDB's text log of its flushes and compactions. The key-value
// database and the raft database each have one. It is in the configured info-log-dir if that
// exists, and otherwise in the data directory.
//
// The error is always nil: all steps of the discovery have this signature.
func (d *discovery) findInfoLogs() error {
	kv, raft := d.layout.Dir, d.layout.Dir
	// Config is last_tikv.toml, and Given is the file of --config, which overrides it.
	// resolve adjusts a configured path if the data directory has moved since.
	for _, c := range []*Config{d.layout.Config, d.layout.Given} {
		if c == nil {
			continue
		}
		if dir := d.resolve(c.KV.InfoLogDir); dir != "" && isDir(d.fs, dir) {
			kv = dir
		}
		if dir := d.resolve(c.Raft.InfoLogDir); dir != "" && isDir(d.fs, dir) {
			raft = dir
		}
	}
	// Warn of a missing directory only if the operator's own file names it.
	if c := d.layout.Given; c != nil {
		for _, dir := range []string{c.KV.InfoLogDir, c.Raft.InfoLogDir} {
			if dir != "" && !isDir(d.fs, d.resolve(dir)) {
				d.warnUnusedf("info-log-dir of %s is %s, which is not there", c.Path, dir)
			}
		}
	}
	d.layout.InfoLog = infolog.Place{Path: d.join(kv, "rocksdb.info"), Outside: !d.isInside(kv)}
	d.layout.RaftInfoLog = infolog.Place{Path: d.join(raft, "raftdb.info"),
		Outside: !d.isInside(raft)}
	return nil
}
