package engine

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// LastConfig is the file that TiKV writes at each start: the configuration in force, defaults
// included.
const LastConfig = "last_tikv.toml"

// Defaults of TiKV's property collectors (tikv/tikv master
// components/engine_rocks/src/properties.rs).
const (
	DefaultPropSizeIndexDistance = 4 << 20
	DefaultPropKeysIndexDistance = 40 << 10
)

// Config holds the settings of last_tikv.toml that this tool needs. Paths are those of the host and
// the directory of the last start. A setting that is absent or cannot be read has TiKV's default if
// the field names one, else the zero value.
type Config struct {
	Path       string // of the file
	DataDir    string // storage.data-dir
	APIVersion int    // storage.api-version: 1 or 2; default 1
	EnableTTL  bool   // storage.enable-ttl

	Capacity     uint64 // raftstore.capacity; 0: the entire disk
	ReserveSpace uint64 // storage.reserve-space; default 5 GiB

	KV   DBConfig // [rocksdb]
	Raft DBConfig // [raftdb]

	RaftDBPath string // raftstore.raftdb-path
	RaftEngine RaftEngineConfig
	TitanDir   string // rocksdb.titan.dirname; empty: <db>/titandb
	Encryption EncryptionConfig
	LogFile    string            // log.file.filename; empty: standard error
	Address    string            // server.advertise-addr, by which PD knows the store
	Engine     string            // server.labels.engine, which TiFlash sets
	Labels     map[string]string // server.labels; nil if there are none

	// Warnings name the settings that could not be read.
	Warnings []string
}

// DBConfig is [rocksdb] or [raftdb].
type DBConfig struct {
	WALDir     string              // wal-dir; empty: the database's directory
	InfoLogDir string              // info-log-dir; empty: the data directory
	CFs        map[string]CFConfig // by column family name: default, lock, write, raft
}

// CFConfig is one column family's part, e.g. [rocksdb.writecf]. Sizes are bytes.
type CFConfig struct {
	PropSizeIndexDistance uint64 // default 4 MiB
	PropKeysIndexDistance uint64 // default 40960
}

// RaftEngineConfig is [raft-engine].
type RaftEngineConfig struct {
	Enable    bool
	HasEnable bool // the file has the key; if not, the version of TiKV that starts decides
	Dir       string
	SpillDir  string
	// RecoveryMode is how raft-engine treats bytes that do not decode, as recorded;
	// raftlog.ParseMode reads it.
	RecoveryMode string
}

// EncryptionConfig is [security.encryption].
type EncryptionConfig struct {
	Method        string // data-encryption-method: "plaintext", "aes256-ctr", ...
	MasterKeyPath string // master-key.path
	// previous-master-key.path: it opens key.dict until TiKV has started with a new master key
	PreviousKeyPath string
}

// LoadConfig reads last_tikv.toml of dir. If a repair has moved the file into its undo files, it
// reads that one. The result is nil if there is no file, or if the file is damaged.
// Both are no errors, because the tool uses the file only for hints.
func LoadConfig(fs fsys.FS, dir string) (*Config, error) {
	c, _, _, err := loadConfig(fs, dir)
	return c, err
}

// loadConfig is LoadConfig with warnings, and with damage: the reason why TiKV would refuse to
// start with this file, or nil.
func loadConfig(fs fsys.FS, dir string) (c *Config, warnings []string, damage, err error) {
	name := fs.PathJoin(dir, LastConfig)
	ok, err := fsys.Exists(fs, name)
	if err != nil {
		return nil, nil, nil, err
	}
	// If the file is missing, a repair may have moved it into its undo files.
	fromUndoFiles := !ok
	if fromUndoFiles {
		name, err = findConfigInUndoFiles(fs, dir)
		if err != nil || name == "" {
			return nil, nil, nil, err
		}
		if ok, err := fsys.Exists(fs, name); err != nil || !ok {
			return nil, nil, nil, err
		}
		warnings = append(warnings, fmt.Sprintf(
			"a repair has moved %s; the paths are read from %s", LastConfig, name))
	}
	b, err := fsys.ReadFile(fs, name, MaxConfig)
	if err != nil {
		return nil, nil, nil, err
	}
	c, damage = ParseConfig(name, b)
	if damage == nil && len(bytes.TrimSpace(b)) == 0 {
		damage = errors.New("the file is empty")
	}
	switch {
	case damage == nil:
		return c, append(warnings, c.Warnings...), nil, nil
	case errors.Is(damage, errs.ErrUsage): // above a limit of ours; TiKV may accept the file
		return nil, nil, nil, damage
	case fromUndoFiles:
		return nil, warnings, nil, nil // the repair moved it because of its damage
	}
	warnings = append(warnings, fmt.Sprintf("%s does not parse and is ignored: %s", name,
		errs.Reason(damage)))
	return nil, warnings, errs.Corruptf(name, 0, "%s. Without this file TiKV does not notice a "+
		"changed enable-ttl: keep that setting in [storage] as it was", errs.Reason(damage)), nil
}

// ParseConfig decodes last_tikv.toml (tikv/tikv master src/config/mod.rs TikvConfig). Settings of
// an unexpected type become warnings. Only text that is not TOML is an error.
func ParseConfig(path string, b []byte) (*Config, error) {
	tree, err := parseTOML(path, b)
	if err != nil {
		return nil, err
	}
	c := &Config{Path: path}
	t := tomlTree{tree: tree, warn: func(s string) { c.Warnings = append(c.Warnings, path+": "+s) }}
	c.DataDir = t.str("storage.data-dir")
	c.APIVersion = int(setting[int64](t, "storage.api-version", 1))
	c.EnableTTL = setting(t, "storage.enable-ttl", false)
	c.Capacity = t.size("raftstore.capacity", 0)
	c.ReserveSpace = t.size("storage.reserve-space", DefaultReserveSpace)
	c.KV = t.db("rocksdb", "default", "lock", "write", "raft")
	c.Raft = t.db("raftdb")
	c.RaftDBPath = t.str("raftstore.raftdb-path")
	c.RaftEngine.Enable = setting(t, "raft-engine.enable", false)
	_, c.RaftEngine.HasEnable = t.get("raft-engine.enable").(bool)
	c.RaftEngine.Dir, c.RaftEngine.SpillDir = t.str("raft-engine.dir"),
		t.str("raft-engine.spill-dir")
	c.RaftEngine.RecoveryMode = t.str("raft-engine.recovery-mode")
	c.TitanDir = t.str("rocksdb.titan.dirname")
	c.LogFile, c.Address = t.str("log.file.filename"), t.str("server.advertise-addr")
	c.Engine = t.str("server.labels.engine")
	if labels, _ := t.get("server.labels").(map[string]any); len(labels) > 0 {
		c.Labels = map[string]string{}
		for key, value := range labels {
			c.Labels[key] = fmt.Sprint(value)
		}
	}
	c.Encryption = EncryptionConfig{
		Method:          t.str("security.encryption.data-encryption-method"),
		MasterKeyPath:   t.str("security.encryption.master-key.path"),
		PreviousKeyPath: t.str("security.encryption.previous-master-key.path"),
	}
	return c, nil
}

// maxNesting bounds the open brackets of a configuration, and the parts of a dotted key.
const maxNesting = 200

// parseTOML decodes a configuration. Its error names the line.
func parseTOML(path string, b []byte) (tree map[string]any, err error) {
	b = bytes.TrimPrefix(b, []byte("\ufeff")) // TiKV's parser skips a byte order mark
	bad := func(line int, cause any) error {
		return &errs.Error{Class: errs.ErrCorrupt, Op: "parse", Path: path,
			Reason: fmt.Sprintf("line %d: %v", line, cause)}
	}
	// Refuse deep nesting before the recursive parser sees it.
	n, open, keys := 0, 0, 0
	for line := range bytes.Lines(b) {
		n++
		if line = bytes.TrimSpace(line); bytes.HasPrefix(line, []byte("#")) {
			continue
		}
		keys += bytes.Count(line, []byte("="))
		if bytes.HasPrefix(line, []byte("[")) {
			keys++
		}
		dots := 0 // since the last value or key began
		for _, c := range line {
			switch c {
			case '[', '{':
				open++
			case ']', '}':
				open = max(0, open-1)
			case '.':
				dots++
			case ',', '=':
				dots = 0
			}
			if max(open, dots) > maxNesting {
				return nil, bad(n, fmt.Sprintf("more than %d levels of nesting", maxNesting))
			}
		}
	}
	if keys > fsys.MaxKeys {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "read", Path: path,
			Reason: fmt.Sprintf("the file has %d keys, but the limit is %d", keys, fsys.MaxKeys),
			Advice: hint.Words("check that this is the right file")}
	}
	err = toml.Unmarshal(b, &tree)
	if at := new(toml.DecodeError); errors.As(err, &at) {
		line, column := at.Position()
		rest := b
		for range line - 1 {
			_, rest, _ = bytes.Cut(rest, []byte("\n"))
		}
		return nil, bad(line, fsys.AtCharacter(rest[min(column-1, len(rest)):], at))
	} else if err != nil {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "parse", Path: path, Err: err}
	}
	return tree, nil
}

// tomlTree reads settings by dotted path. It reads key by key, so that one unexpected value does
// not hide all others.
type tomlTree struct {
	tree map[string]any
	warn func(string)
}

func (t tomlTree) get(path string) any {
	var v any = t.tree
	for key := range strings.SplitSeq(path, ".") {
		m, ok := v.(map[string]any)
		if !ok {
			return nil
		}
		v = m[key]
	}
	return v
}

func (t tomlTree) warnUnreadable(path string, v any) {
	t.warn(fmt.Sprintf("%s = %v cannot be read and is ignored", path, v))
}

// setting returns the value at path, or otherwise if there is none of this type.
func setting[T any](t tomlTree, path string, otherwise T) T {
	switch v := t.get(path).(type) {
	case nil:
	case T:
		return v
	default:
		t.warnUnreadable(path, v)
	}
	return otherwise
}

func (t tomlTree) str(path string) string { return setting(t, path, "") }

func (t tomlTree) size(path string, otherwise uint64) uint64 {
	switch v := t.get(path).(type) {
	case nil:
		return otherwise
	case int64:
		if v >= 0 {
			return uint64(v)
		}
		t.warnUnreadable(path, v)
	case string:
		if n, err := ParseSize(v); err == nil {
			return n
		}
		t.warnUnreadable(path, v)
	default:
		t.warnUnreadable(path, v)
	}
	return otherwise
}

func (t tomlTree) db(name string, cfs ...string) DBConfig {
	d := DBConfig{WALDir: t.str(name + ".wal-dir"), InfoLogDir: t.str(name + ".info-log-dir"),
		CFs: map[string]CFConfig{}}
	for _, cf := range cfs {
		p := name + "." + cf + "cf."
		d.CFs[cf] = CFConfig{
			PropSizeIndexDistance: t.size(p+"prop-size-index-distance",
				DefaultPropSizeIndexDistance),
			PropKeysIndexDistance: t.size(p+"prop-keys-index-distance",
				DefaultPropKeysIndexDistance),
		}
	}
	return d
}

var sizeText = regexp.MustCompile(`^([0-9]+(?:\.[0-9]*)?(?:[eE][+-]?[0-9]+)?) *([A-Za-z]*)$`)

// ParseSize reads TiKV's ReadableSize in bytes: "4MiB", "0.5 GB", "23"; KB and KiB both mean 1024
// (tikv/tikv master components/tikv_util/src/config.rs).
func ParseSize(s string) (uint64, error) {
	m := sizeText.FindStringSubmatch(strings.TrimSpace(s))
	if m == nil {
		return 0, fmt.Errorf("%q is not a size", s)
	}
	number, unitName := m[1], m[2]
	unit := uint64(1)
	if unitName != "" && unitName != "B" {
		i := slices.Index([]string{"K", "M", "G", "T", "P"}, unitName[:1])
		if i < 0 || !slices.Contains([]string{"", "B", "iB"}, unitName[1:]) {
			return 0, fmt.Errorf("%q has an unknown unit", s)
		}
		unit <<= 10 * (i + 1)
	}
	// Parse integers exactly: a float would round the default "9223372036854775807B".
	if n, err := strconv.ParseUint(number, 10, 64); err == nil && n <= math.MaxUint64/unit {
		return n * unit, nil
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil || f*float64(unit) >= 1<<64 {
		return 0, fmt.Errorf("%q is out of range", s)
	}
	return uint64(f * float64(unit)), nil
}
