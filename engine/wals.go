package engine

import (
	"fmt"
	"path/filepath"

	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// These steps of Discover find the write-ahead logs (WALs) and the encryption keys of a store. They
// fill in the layout from the operator's flags, from last_tikv.toml, and
// from RocksDB's OPTIONS files.
//
// The paths in these files are outdated if the store was moved or copied. d.moved means that this
// may have happened. d.resolve maps a path below the old data directory to the new one.

// findWALDirs finds the WALs of the kv database and of the raft RocksDB.
func (d *discovery) findWALDirs() (err error) {
	var kvSetting string
	var raftSetting string
	if c := d.layout.Config; c != nil {
		kvSetting, raftSetting = c.KV.WALDir, c.Raft.WALDir
	}
	optionsDir := ""
	if d.layout.Options != nil {
		optionsDir = d.layout.Options.WALDir
	}
	d.layout.KVWALDir, err = d.chooseWALDir(walDirHints{
		db: d.layout.KVDir, override: d.overrides.WALDir, flag: "--wal-dir", setting: kvSetting,
		name: "rocksdb.wal-dir", options: optionsDir,
	})
	if err != nil {
		return err
	}
	if d.layout.NoRaft {
		return nil
	}
	if d.layout.Raft != RaftRocks {
		if d.overrides.RaftWALDir != "" {
			d.warnf("--raft-wal-dir is not needed: the raft log is in raft-engine")
		}
		return nil
	}
	optionsDir = ""
	o, err := d.loadOptions(d.layout.RaftDir)
	if err != nil {
		return err
	}
	if o != nil {
		optionsDir = o.WALDir
	}
	d.layout.RaftWALDir, err = d.chooseWALDir(walDirHints{
		db: d.layout.RaftDir, override: d.overrides.RaftWALDir, flag: "--raft-wal-dir",
		setting: raftSetting,
		name:    "raftdb.wal-dir", options: optionsDir,
	})
	return d.tolerateMissingRaft(err)
}

// walDirHints is what is known about the WAL directory of one database.
type walDirHints struct {
	db             string // directory of the database
	override, flag string // the value of the command-line flag, and its name
	setting, name  string // the value in last_tikv.toml, and its name
	options        string // wal_dir of OPTIONS
}

// chooseWALDir returns the WAL directory of a database. The operator's flag comes first, and then
// last_tikv.toml. Only without that file, OPTIONS decides. If the WALs are in the database's own
// directory, RocksDB 6.4 writes that directory to OPTIONS, and later versions write nothing.
func (d *discovery) chooseWALDir(w walDirHints) (string, error) {
	if w.override != "" {
		if !isDir(d.fs, w.override) {
			return "", notADir(w.flag, w.override)
		}
		return w.override, nil
	}
	recorded, source := w.setting, w.name+" of last_tikv.toml"
	if d.layout.Config == nil {
		recorded, source = w.options, "wal_dir of OPTIONS"
	}
	path := d.resolve(recorded)
	if recorded == "" || fsys.SameDir(d.fs, path, w.db) {
		return w.db, nil
	}
	there := isDir(d.fs, path)
	mayBeForeign := d.moved && !d.isInside(path)
	if there && !mayBeForeign {
		return path, nil
	}
	// The recorded directory is missing, or it lies outside of a moved store and may belong to the
	// original. So look for WALs in the database's own directory.
	hasOwnWALs, err := hasFile(d.fs, w.db, ".log")
	if err != nil {
		return "", err
	}
	optionsNameOldDB := d.layout.Config == nil && filepath.Base(path) == filepath.Base(w.db)
	switch {
	case there && hasOwnWALs:
		return "",
			missingPartError(w.db, fmt.Sprintf("this directory has WALs, but %s names %s", source,
				path), "specify the right directory with "+w.flag)
	case there:
		d.useOutside(path, source) // warns that the directory may be that of the original
		return path, nil
	case d.moved && (hasOwnWALs || optionsNameOldDB):
		// Either the WALs were moved into the database's directory, or OPTIONS seems to name the
		// old path of that directory.
		d.warnf("%s is %s, which is not there; the WALs in %s are used", source, path, w.db)
		return w.db, nil
	case !filepath.IsAbs(recorded) && d.overrides.WorkDir == "":
		return "", missingPartError(w.db, fmt.Sprintf("%s is %q, below the directory in which "+
			"TiKV starts. That directory is not known", source, recorded),
			"use --tiup, or specify the directory with the WALs with "+w.flag)
	}
	return "", missingPartError(w.db, fmt.Sprintf(
		"%s is %s, which is not there: newest writes would be missing", source, path),
		"mount it, or specify the directory with the WALs with "+w.flag)
}

// outsideDirs returns the directories of the store that are not in the data directory.
func (d *discovery) outsideDirs() (out []string) {
	dirs := []string{d.overrides.WALDir, d.overrides.RaftDir, d.overrides.RaftWALDir,
		d.overrides.TitanDir, d.spillDir}
	if c := d.layout.Config; c != nil {
		dirs = append(dirs, c.KV.WALDir, c.Raft.WALDir, c.RaftDBPath, c.RaftEngine.Dir,
			c.RaftEngine.SpillDir, c.TitanDir)
	}
	for _, dir := range dirs {
		if path := d.resolve(dir); path != "" && !d.isInside(path) && isDir(d.fs, path) {
			out = append(out, path)
		}
	}
	return out
}

// unlockEncryption makes sure that the encrypted files of the store can be read.
func (d *discovery) unlockEncryption() error {
	dict, encrypted, err := crypt.Unlock(d.fs, d.layout.Dir, d.outsideDirs()...)
	if err != nil {
		return err
	}
	d.layout.Encrypted = encrypted
	if dict == nil {
		if c := d.layout.Config; c != nil && c.Encryption.Method != "" &&
			c.Encryption.Method != "plaintext" {
			d.warnf(
				"encryption is on (%s) but %s is not there: if it was lost, no file is readable",
				c.Encryption.Method, crypt.FileDict)
		}
		return nil
	}
	d.layout.BadKeys = dict.Damage
	// file.dict lists the files by absolute path, below dict.Home. If that is another directory,
	// the store was moved, and TiKV would not find its keys.
	if encrypted && !fsys.SameDir(d.fs, dict.Home, d.layout.Dir) {
		d.layout.KeysFrom = dict.Home
	}
	if dict.Torn > 0 && dict.Damage == nil {
		d.warnf("%s ends with an incomplete record of %d bytes, which is ignored", dict.Path,
			dict.Torn)
	}
	return nil
}
