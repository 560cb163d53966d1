package engine

import "github.com/tikv-repair/tikv-repair/engine/base"

// infoLogs finds the info logs of the two RocksDBs: in info-log-dir, else in the data directory.
func (d *discovery) infoLogs() error {
	configs := []*Config{d.l.Config}
	if path := d.o.Config; path != "" {
		b, err := base.ReadFile(d.fs, path)
		if err != nil {
			return err
		}
		c, err := ParseConfig(path, b)
		if err != nil {
			return &base.Error{Class: base.ErrUsage, Op: "read the configuration file", Err: err,
				Next: "give the file with which you start TiKV"}
		}
		configs = append(configs, c)
	}
	kv, raft := d.l.Dir, d.l.Dir
	for _, c := range configs {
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
	d.l.InfoLog = InfoLog{d.join(kv, "rocksdb.info"), !d.inside(kv)}
	d.l.RaftInfoLog = InfoLog{d.join(raft, "raftdb.info"), !d.inside(raft)}
	return nil
}

// InfoLog is the place of a RocksDB's info log. The file may not exist.
type InfoLog struct {
	Path string
	// Outside: the file is not in the data directory, so it may be the log of another store.
	Outside bool
}
