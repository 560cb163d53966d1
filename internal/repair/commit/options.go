package commit

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/rocks/options"
	"github.com/tikv-repair/tikv-repair/scan"
)

// At its start, TiKV reads the OPTIONS file with the highest number in each RocksDB. It stops if
// that file is damaged, or if there is none. A repair therefore adds an intact file with the next
// number, and leaves the damaged one alone.

// optionsDir returns the directory of the database whose OPTIONS files are damaged. d.Path names
// either an OPTIONS file, or that directory.
func optionsDir(fs fsys.FS, d *options.Damage) string {
	if _, ok := options.FileNumber(fs.PathBase(d.Path)); ok {
		return fs.PathDir(d.Path)
	}
	return d.Path
}

// stageOptions writes a new OPTIONS file for each database whose newest one is damaged or missing.
// The new file is a copy of the newest intact one. If there is none, newOptions builds it.
func stageOptions(s *scan.Store, tx *journal.Tx) error {
	for _, damage := range s.Layout.BadOptions {
		dir := optionsDir(s.FS, damage)
		intact, _, err := options.Load(s.FS, dir)
		if err != nil {
			return err
		}
		var text []byte
		if intact != nil {
			text, err = fsys.ReadFile(s.FS, intact.Path, fsys.MediumFile)
		} else {
			text, err = newOptions(s, dir)
		}
		if err != nil {
			return err
		}
		// Without any OPTIONS file, the path is that of the directory, and number is 0.
		number, _ := options.FileNumber(s.FS.PathBase(damage.Path))
		final := s.FS.PathJoin(dir, fmt.Sprintf("OPTIONS-%06d", number+1))
		f, err := tx.Create(final)
		if err != nil {
			return err
		}
		_, err = f.Write(text)
		if err = errors.Join(err, f.Sync(), f.Close()); err != nil {
			return errs.IO("write", tx.Staged(final), err)
		}
		// The new file gets the owner and the mode of CURRENT, or of another file if CURRENT is
		// lost.
		like, err := fsys.Like(s.FS, s.FS.PathJoin(dir, "CURRENT"))
		if err != nil {
			return err
		}
		if err := tx.Add(final, like); err != nil {
			return err
		}
	}
	return nil
}

// newOptions returns an OPTIONS file for a database without any. It takes dynamic-level-bytes of
// each column family from the configuration of TiKV's last start, or else from --config.
func newOptions(s *scan.Store, dir string) ([]byte, error) {
	db, section := s.DB, "rocksdb"
	if dir != s.Layout.KVDir {
		db, section = s.RaftDB, "raftdb"
	}
	settings := map[string]string{}
	if c := cmp.Or(s.Layout.Config, s.Layout.Given); c != nil {
		b, err := fsys.ReadFile(s.FS, c.Path, engine.MaxConfig)
		if err != nil {
			return nil, err
		}
		settings, err = engine.Settings(c.Path, b)
		if err != nil {
			return nil, err
		}
	}
	var families []options.Family
	for _, name := range db.Names() {
		set := settings[section+"."+name+"cf.dynamic-level-bytes"]
		families = append(families, options.Family{Name: name, DynamicBytes: set != "false"})
	}
	// Dialect is the version of the store's RocksDB without the patch level, such as "8.10".
	version := ""
	if release := s.Line(); release.Dialect != "unknown" {
		version = release.Dialect + ".0"
	}
	return options.New(version, families), nil
}
