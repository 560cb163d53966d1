// Package engine describes a stopped TiKV data directory: where its parts are, which
// processes use it, and how a fence keeps TiKV from starting during a repair.
package engine

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/infolog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/options"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Overrides are directories that the operator names. Discover looks for the unnamed ones.
type Overrides struct {
	WALDir     string // kv WAL
	RaftDir    string // raft-engine's directory or the raft RocksDB's
	RaftWALDir string // WAL of the raft RocksDB
	TitanDir   string
	// Config is the path of TiKV's configuration file (--config). Its directories are used only if
	// they have files that the store lacks.
	Config string
	// WorkDir is the directory in which TiKV starts, and below which it looks for relative paths;
	// "": unknown.
	WorkDir string `json:",omitempty"`
	// Warn gets a sentence for each directory of Config that is not used; it may be nil.
	Warn func(string) `json:"-"`
	// RaftLost accepts a store without raft data, for a repair that writes a new raft log.
	// Layout.RaftDir is then the place for that log, and may not exist.
	RaftLost bool
	// NoRaft is for callers that only read rows: raft data that is missing, or not where it should
	// be, is a warning.
	NoRaft bool
	// Tablets accepts a store of partitioned-raft-kv.
	Tablets bool
	// TiFlash accepts the directory of TiFlash's proxy, which looks like a store. That allows
	// the undo of any repair that it has.
	TiFlash bool
}

// RaftKind is the engine that holds the raft log.
type RaftKind string

// Kinds of raft store.
const (
	RaftEngine RaftKind = "raft-engine"
	RaftRocks  RaftKind = "raft-rocksdb"
)

// Layout says where the parts of a data directory are. Discover finds them by the files and by
// last_tikv.toml. All paths exist unless a field says otherwise.
type Layout struct {
	Dir      string // the data directory, as it was given
	KVDir    string // <Dir>/db, or <Dir>/tablets
	KVWALDir string // KVDir unless wal-dir is set
	TitanDir string // "" when there is no such directory
	// HasTitan: titandb's MANIFEST has live blob files, or there are *.blob files.
	HasTitan bool
	// Tablets: the store is one of partitioned-raft-kv. KVDir has a database for each region.
	Tablets bool

	Raft       RaftKind
	RaftDir    string
	RaftWALDir string // RaftDir unless raftdb.wal-dir is set; raft RocksDB only
	SpillDir   string // raft-engine's second directory; "" when there is none
	NoRaft     bool   // raft data is missing, and Overrides.NoRaft accepts it

	SnapDir   string // may not exist
	ImportDir string // may not exist

	InfoLog, RaftInfoLog infolog.Place

	// the data directory according to last_tikv.toml; "" if it is still the same
	MovedFrom string
	Config    *Config          // nil without a readable last_tikv.toml
	Given     *Config          // the file of Overrides.Config, or nil
	Options   *options.Options // the newest intact OPTIONS file of the kv database, or nil
	// BadOptions are reasons why TiKV does not start, in the kv database and the raft RocksDB.
	BadOptions []*options.Damage
	// BadConfig is why TiKV stops at last_tikv.toml; nil if it does not.
	BadConfig error
	// BadKeys is why TiKV cannot read all encrypted files, see crypt.Dict.Damage; nil if it can.
	BadKeys error
	// KeysFrom is the former data directory of an encrypted store that was moved; "" otherwise. The
	// file dictionary still has the old paths, so TiKV does not start on the store.
	KeysFrom string

	Encrypted    bool   // some files are encrypted at rest
	PanicMark    []byte // content of panic_mark_file
	HasPanicMark bool

	// Migrating is the text of MIGRATING-RAFT. TiKV was moving the raft log between raft-engine and
	// raft RocksDB, or had just finished. RaftDir is the complete side. The next start of TiKV
	// continues the move, so each command that writes must refuse, except clean.
	Migrating string
	// Move describes that move. It is nil without the marker, or without raft data.
	Move *RaftMove

	// Foreign are directories outside Dir that the layout uses, but that may belong to another
	// store. For example, last_tikv.toml of a copy still names the raft directory of the original.
	// A command that writes needs the operator to confirm them with flags.
	Foreign []string
	// Shared are links to directories of another store. Lock refuses a command that writes.
	Shared []SharedLink

	// Warnings are sentences for the operator.
	Warnings []string
}

// migratingMarker is TiKV's marker of an unfinished change between raft-engine and raft RocksDB.
const migratingMarker = "MIGRATING-RAFT"

// Discover finds the parts of the data directory dir. The class of its error says why it failed:
//   - ErrNotStore: dir is no TiKV data directory. It may be one of TiFlash, see errTiFlash.
//   - ErrUnsupported: this tool does not support such a store (tablets, two raft data sets), or the
//     master key of an encrypted store is not known.
//   - ErrCorrupt: a needed part is missing.
//   - ErrUsage: an override does not fit.
func Discover(fs fsys.FS, dir string, o Overrides) (*Layout, error) {
	if err := checkStore(fs, dir, o.Tablets); errors.Is(err, errs.ErrNotStore) {
		return nil, cmp.Or(refuseTiFlashParent(fs, dir), err)
	} else if err != nil {
		return nil, err
	}
	l := &Layout{
		Dir: dir, KVDir: fs.PathJoin(dir, "db"),
		SnapDir: fs.PathJoin(dir, "snap"), ImportDir: fs.PathJoin(dir, "import"),
	}
	tablets := fs.PathJoin(dir, "tablets")
	if o.Tablets && isDir(fs, tablets) {
		l.Tablets, l.KVDir = true, tablets
	}
	var err error
	if l.Config, l.Warnings, l.BadConfig, err = loadConfig(fs, dir); err != nil {
		return nil, err
	}
	if sign := proxySign(fs, dir, l.Config); sign != "" && !o.TiFlash {
		return nil, TiFlashError(dir, sign)
	}
	d := &discovery{fs: fs, layout: l, overrides: o}
	d.detectMove()
	steps := []func() error{d.applyGivenConfig, d.unlockEncryption, d.readMarkers, d.findTitanDir,
		d.findRaftStore,
		d.loadKVOptions, d.findWALDirs, d.checkUnusedGivenDirs, d.detectBlobs, d.findInfoLogs,
		d.findSharedLinks, d.describeRaftMove}
	for _, step := range steps {
		if err := step(); errors.Is(err, errs.ErrCorrupt) {
			// A part seems to be missing. If --config names a directory with files that the store
			// lacks, that is the more helpful error.
			return nil, cmp.Or(d.refuseUnusedNeededDir(), err)
		} else if err != nil {
			return nil, err
		}
	}
	return l, nil
}

// discovery is the state of one Discover. Each step fills in a part of the layout.
type discovery struct {
	fs        fsys.FS
	layout    *Layout
	overrides Overrides

	// spillDir is raft-engine.spill-dir of layout.Given, if that replaces the one of
	// last_tikv.toml. applyGivenConfig sets both.
	spillDir    string
	recordedDir string // storage.data-dir of last_tikv.toml; "" if unknown
	moved       bool   // last_tikv.toml was written for another directory, or for an unknown one
}

func (d *discovery) warnf(format string, args ...any) {
	d.layout.Warnings = append(d.layout.Warnings, fmt.Sprintf(format, args...))
}

func (d *discovery) join(elem ...string) string { return d.fs.PathJoin(elem...) }

// isDir tells whether name is a directory. It is false if name cannot be read.
func isDir(fs fsys.FS, name string) bool {
	st, err := fs.Stat(name)
	return err == nil && st.IsDir()
}

// SameDisk tells whether two paths are on the same file system. It is true if that is unknown.
func SameDisk(fs fsys.FS, a, b string) bool {
	sa, errA := fs.Stat(a)
	sb, errB := fs.Stat(b)
	return errA != nil || errB != nil || sa.DeviceID() == sb.DeviceID()
}

// list returns the names in dir, sorted. It returns none if dir does not exist.
func list(fs fsys.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	slices.Sort(names)
	return names, nil
}

// hasFile tells whether dir has a regular file, or a symbolic link to one, whose name ends with
// suffix.
func hasFile(fs fsys.FS, dir, suffix string) (bool, error) {
	names, err := list(fs, dir)
	if err != nil {
		return false, err
	}
	for _, n := range names {
		if !strings.HasSuffix(n, suffix) {
			continue
		}
		if st, err := fs.Stat(fs.PathJoin(dir, n)); err == nil && st.Mode().IsRegular() {
			return true, nil
		}
	}
	return false, nil
}

// detectMove compares the data directory that last_tikv.toml names with the present one, and sets
// recordedDir and moved. In a moved or copied store, recorded paths may belong to another store.
func (d *discovery) detectMove() {
	c := d.layout.Config
	if c == nil || c.DataDir == "" || !filepath.IsAbs(c.DataDir) {
		d.moved = true
		return
	}
	d.recordedDir = filepath.Clean(c.DataDir)
	d.moved = !fsys.SameDir(d.fs, d.recordedDir, d.layout.Dir)
	if d.moved {
		d.layout.MovedFrom = d.recordedDir
		d.warnf("%s", d.layout.MovedWarning())
	}
}

// MovedWarning is the element of Warnings that every restored copy has; "" if there is none.
func (l *Layout) MovedWarning() string {
	if l.MovedFrom == "" || l.Config == nil {
		return ""
	}
	return fmt.Sprintf("%s was written for data directory %s: its paths may be wrong", l.Config.Path,
		l.MovedFrom)
}

// StaleConfig tells whether the store has a last_tikv.toml that names another data directory. TiKV
// does not start then.
//
// MovedFrom alone does not show that. After the command clean has moved the file into undo files,
// Config and MovedFrom come from the undo files, which TiKV does not read.
func (l *Layout) StaleConfig() bool {
	return l.MovedFrom != "" && l.Config.Path == filepath.Join(l.Dir, LastConfig)
}

// LastAPI returns the API version of TiKV's last start, which says whether raw values end with an
// expiry time. known is false if neither last_tikv.toml nor an OPTIONS file of TiKV is left.
//
// TTL counts if either file has it, because a wrong configuration can replace one of them: TiKV
// writes last_tikv.toml before it opens the database, and tikv-ctl writes only OPTIONS.
func (l *Layout) LastAPI() (api raftstate.APIVersion, known bool) {
	c, o := cmp.Or(l.Config, &Config{}), cmp.Or(l.Options, &options.Options{})
	switch {
	case c.APIVersion == 2:
		return raftstate.APIV2, true
	case c.EnableTTL || o.API == "V1TTL":
		return raftstate.APIV1TTL, true
	case o.API == "V2":
		return raftstate.APIV2, true
	}
	return raftstate.APIV1, l.Config != nil || o.API != ""
}

// isInside tells whether path is the data directory or below it.
func (d *discovery) isInside(path string) bool { return containsPath(d.layout.Dir, path) }

// resolve converts a recorded path into a present one. A path below the recorded data directory has
// moved with it. A relative path is below TiKV's working directory, for which the data directory
// is only a guess. Any other path is unchanged.
func (d *discovery) resolve(recorded string) string {
	if recorded == "" {
		return ""
	}
	if !filepath.IsAbs(recorded) {
		return d.join(cmp.Or(d.overrides.WorkDir, d.layout.Dir), filepath.Clean(recorded))
	}
	recorded = filepath.Clean(recorded)
	if d.recordedDir == "" {
		return recorded
	}
	if recorded == d.recordedDir {
		return d.layout.Dir
	}
	if rest, ok := strings.CutPrefix(recorded, strings.TrimSuffix(d.recordedDir, "/")+"/"); ok {
		return d.join(d.layout.Dir, rest)
	}
	return recorded
}

// useOutside is called for a directory that the layout takes from a recorded setting. If the store
// was moved and the directory lies outside of it, the directory may belong to the original store.
// Then useOutside adds it to Layout.Foreign, and warns.
func (d *discovery) useOutside(path, setting string) {
	if !d.moved || d.isInside(path) {
		return
	}
	d.layout.Foreign = append(d.layout.Foreign, path)
	d.warnf("%s is used because %s names it, but the store was moved: make sure that it belongs "+
		"to this store", path, setting)
}

// readMarkers reads the marker files in the data directory itself.
func (d *discovery) readMarkers() error {
	names, err := list(d.fs, d.layout.Dir)
	if err != nil {
		return err
	}
	for _, n := range names {
		path := d.join(d.layout.Dir, n)
		switch {
		case strings.HasSuffix(n, ".REMOVE"):
			d.warnf("TiKV was deleting %s when it stopped; the tool ignores it", path)
		case n == PanicMark:
			if d.layout.PanicMark, err = fsys.ReadFile(d.fs, path, fsys.SmallFile); err != nil {
				return err
			}
			d.layout.HasPanicMark = true
		case n == migratingMarker:
			b, err := fsys.ReadFile(d.fs, path, fsys.SmallFile)
			if err != nil {
				return err
			}
			d.layout.Migrating = string(b)
			if len(b) == 0 {
				// An empty file, too, means that a migration was about to start.
				d.layout.Migrating = " "
			}
		}
	}
	return nil
}

// findTitanDir sets Layout.TitanDir: from --titan-dir, else from last_tikv.toml, else to db/titandb
// if that exists. A missing configured directory is an error. Only a moved store may fall back to
// db/titandb, because its recorded paths can be outdated.
func (d *discovery) findTitanDir() error {
	if d.overrides.TitanDir != "" {
		if !isDir(d.fs, d.overrides.TitanDir) {
			return notADir("--titan-dir", d.overrides.TitanDir)
		}
		d.layout.TitanDir = d.overrides.TitanDir
		return nil
	}
	local := d.join(d.layout.KVDir, "titandb")
	if c := d.layout.Config; c != nil && c.TitanDir != "" {
		const setting = "rocksdb.titan.dirname of last_tikv.toml"
		path := d.resolve(c.TitanDir)
		switch {
		case isDir(d.fs, path):
			d.layout.TitanDir = path
			d.useOutside(path, setting)
			return nil
		case !d.moved || !isDir(d.fs, local):
			return missingPartError(d.layout.Dir,
				fmt.Sprintf("%s is %s, which is not there", setting, path),
				"specify the directory with --titan-dir")
		}
		d.warnf("%s is %s, which is not there; %s is used", setting, path, local)
	}
	if isDir(d.fs, local) {
		d.layout.TitanDir = local
	}
	return nil
}

// detectBlobs sets HasTitan if the store has blob files, or may have had some.
func (d *discovery) detectBlobs() error {
	if d.layout.TitanDir == "" {
		return nil
	}
	blobs, err := hasFile(d.fs, d.layout.TitanDir, ".blob")
	if err != nil {
		return err
	}
	d.layout.HasTitan = blobs
	m, err := titan.LoadManifest(d.fs, d.layout.TitanDir)
	switch {
	case errors.Is(err, errs.ErrCorrupt) || errors.Is(err, os.ErrNotExist):
		// Lost values look the same as values that were never there. So assume that there are blob
		// files.
		d.layout.HasTitan = true
		d.warnf("the blob store is not readable: %v", err)
	case err != nil:
		return err
	case m != nil && len(m.Files) > 0:
		d.layout.HasTitan = true
	}
	return nil
}

// loadKVOptions reads the newest OPTIONS file of the kv database, or that of any tablet: all have
// the same options.
func (d *discovery) loadKVOptions() (err error) {
	dir := d.layout.KVDir
	if d.layout.Tablets {
		names, err := list(d.fs, dir)
		if err != nil {
			return err
		}
		i := slices.IndexFunc(names, func(n string) bool {
			name, err := options.Newest(d.fs, d.join(d.layout.KVDir, n))
			return err == nil && name != ""
		})
		if i < 0 {
			return nil
		}
		dir = d.join(dir, names[i])
	}
	d.layout.Options, err = d.loadOptions(dir)
	if l := d.layout; err == nil && cmp.Or(l.Config, l.Given) == nil && l.Options == nil {
		d.warnf("%s has neither %s nor an intact OPTIONS file: the tool assumes TiKV's defaults "+
			"of wal-dir and dynamic-level-bytes. If you have changed them, pass --config", l.Dir,
			LastConfig)
	}
	return err
}

// loadOptions reads the newest intact OPTIONS file of a database, and notes the damage of a newer
// one.
func (d *discovery) loadOptions(dir string) (*options.Options, error) {
	o, damage, err := options.Load(d.fs, dir)
	if damage != nil {
		d.layout.BadOptions = append(d.layout.BadOptions, damage)
	}
	return o, err
}

func missingPartError(path, reason, next string) *errs.Error {
	return &errs.Error{Class: errs.ErrCorrupt, Op: "open store", Path: path, Reason: reason,
		Advice: hint.Words(next)}
}

func unsupportedError(path, reason, next string) error {
	return &errs.Error{Class: errs.ErrUnsupported, Op: "open store", Path: path, Reason: reason,
		Advice: hint.Words(next)}
}

func notADir(flag, path string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "open store", Path: path, Reason: flag +
		" does not name a directory"}
}
