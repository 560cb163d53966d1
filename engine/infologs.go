package engine

// findInfoLogs finds the info logs of the two RocksDBs: in info-log-dir, else in the data
// directory.
func (d *discovery) findInfoLogs() error {
	kv, raft := d.l.Dir, d.l.Dir
	// The file of --config (d.given) comes last, so it overrides last_tikv.toml.
	for _, c := range []*Config{d.l.Config, d.given} {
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
	if c := d.given; c != nil {
		for _, dir := range []string{c.KV.InfoLogDir, c.Raft.InfoLogDir} {
			if dir != "" && !isDir(d.fs, d.resolve(dir)) {
				d.warnUnusedf("info-log-dir of %s is %s, which is not there", c.Path, dir)
			}
		}
	}
	d.l.InfoLog = InfoLog{d.join(kv, "rocksdb.info"), !d.isInside(kv)}
	d.l.RaftInfoLog = InfoLog{d.join(raft, "raftdb.info"), !d.isInside(raft)}
	return nil
}

// InfoLog is the place of a RocksDB's info log. The file may not exist.
type InfoLog struct {
	Path string
	// Outside: the file is not in the data directory, so it may be the log of another store.
	Outside bool
}
