package engine

import (
	"errors"
	"fmt"
	"path/filepath"

	"github.com/pelletier/go-toml/v2"

	"github.com/tikv-repair/tikv-repair/engine/base"
)

// MaxConfig is the largest configuration file in bytes. TiKV's template has about 60 KiB.
const MaxConfig = 1 << 20

// ReadConfig reads a configuration file of TiKV that the operator has named.
func ReadConfig(fs base.FS, path string) (*Config, error) {
	b, err := base.ReadText(fs, path, MaxConfig)
	if err != nil {
		return nil, err
	}
	c, err := ParseConfig(path, b)
	if err == nil {
		return c, nil
	}
	reason := base.Reason(err)
	if bad := new(toml.DecodeError); errors.As(err, &bad) {
		line, _ := bad.Position()
		reason = fmt.Sprintf("line %d: %v", line, bad)
	}
	return nil, &base.Error{Class: base.ErrUsage, Op: "read the configuration file", Path: path,
		Reason: reason, Next: "give the file with which you start TiKV"}
}

// givenConfig reads Overrides.Config.
func (d *discovery) givenConfig() (err error) {
	if d.o.Config != "" {
		d.given, err = ReadConfig(d.fs, d.o.Config)
	}
	return err
}

// givenPaths names the directories of Overrides.Config that are not used. One file serves all
// stores of a command, and a copy has the file of its original: only a flag can say that such a
// directory belongs to this store. If it has files that the store lacks, that flag is required.
func (d *discovery) givenPaths() error {
	c, l := d.given, d.l
	if c == nil {
		return nil
	}
	type part struct{ setting, path, flag, override, used, suffix string }
	parts := []part{
		{"rocksdb.wal-dir", c.KV.WALDir, "--wal-dir", d.o.WALDir, l.KVWALDir, ".log"},
		{"rocksdb.titan.dirname", c.TitanDir, "--titan-dir", d.o.TitanDir, l.TitanDir, ".blob"},
	}
	if l.Raft == RaftRocks {
		parts = append(parts,
			part{"raftstore.raftdb-path", c.RaftDBPath, "--raft-dir", d.o.RaftDir, l.RaftDir,
				"CURRENT"},
			part{"raftdb.wal-dir", c.Raft.WALDir, "--raft-wal-dir", d.o.RaftWALDir, l.RaftWALDir,
				".log"})
	} else {
		parts = append(parts,
			part{"raft-engine.dir", c.RaftEngine.Dir, "--raft-dir", d.o.RaftDir, l.RaftDir,
				".raftlog"})
	}
	for _, p := range parts {
		path := d.resolve(p.path)
		if rel, err := filepath.Rel(c.DataDir, p.path); err == nil && c.DataDir != "" &&
			below(c.DataDir, p.path) {
			path = d.join(l.Dir, rel)
		}
		if p.path == "" || p.override != "" || base.SameDir(d.fs, path, p.used) {
			continue
		}
		there, _ := hasFile(d.fs, path, p.suffix) // a directory that cannot be read is only named
		here, _ := hasFile(d.fs, p.used, p.suffix)
		names := fmt.Sprintf("%s of %s is %s", p.setting, c.Path, path)
		if there && !here {
			return &base.Error{Class: base.ErrUsage, Op: "open store", Path: l.Dir,
				Reason: names + ", which has files that the store lacks",
				Next: "if that directory belongs to this store, name it with " + p.flag +
					"; if not, leave --config out"}
		}
		d.warnf("%s, which is not used; to use it, name it with %s", names, p.flag)
	}
	return nil
}
