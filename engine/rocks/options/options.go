// Package options reads the facts that a repair needs from RocksDB's OPTIONS-N files: the version
// of RocksDB that last opened the database, the directory of its write-ahead log, the names of its
// table property collectors, and TiKV's API version.
package options

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Options is one OPTIONS file.
type Options struct {
	Path           string
	RocksDBVersion string // "8.10.2"
	// WALDir is DBOptions.wal_dir as it was when the file was written, often on another host. Empty
	// means the database directory.
	WALDir string
	// API is the API version with which TiKV has opened the kv database: "V1", "V1TTL" or "V2". It
	// is "" if TiKV has not written the file, but ldb or New has.
	API string
	// MultiThreadWrite is the value of enable_multi_thread_write, an option of older releases; "":
	// the file lacks it.
	MultiThreadWrite string
}

// FileNumber returns N of "OPTIONS-N". It returns false for any other name, also for
// "OPTIONS-N.dbtmp".
func FileNumber(name string) (uint64, bool) {
	digits, ok := strings.CutPrefix(name, "OPTIONS-")
	if !ok || digits == "" || strings.Trim(digits, "0123456789") != "" {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, 10, 64)
	return n, err == nil
}

// Newest returns the name of the OPTIONS file with the highest number in dir, "" if there is none.
func Newest(fs fsys.FS, dir string) (string, error) {
	names, err := listNewestFirst(fs, dir)
	if err != nil || len(names) == 0 {
		return "", err
	}
	return names[0], nil
}

// listNewestFirst returns the names of the OPTIONS files, the newest first.
func listNewestFirst(fs fsys.FS, dir string) ([]string, error) {
	names, err := fs.List(dir)
	if err != nil {
		return nil, errs.IO("list", dir, err)
	}
	names = slices.DeleteFunc(names, func(n string) bool { _, ok := FileNumber(n); return !ok })
	slices.SortFunc(names, func(a, b string) int {
		x, _ := FileNumber(a)
		y, _ := FileNumber(b)
		return cmp.Compare(y, x)
	})
	return names, nil
}

// Damage is a fault that keeps TiKV from starting. TiKV reads only the newest OPTIONS file of a
// database.
type Damage struct {
	Path string // the file, or the directory without one
	Err  error
}

// Load reads the newest OPTIONS file in dir. If that is missing or damaged, Load returns the
// damage, and the newest file that is intact; nil if there is none.
func Load(fs fsys.FS, dir string) (*Options, *Damage, error) {
	names, err := listNewestFirst(fs, dir)
	if err != nil {
		return nil, nil, err
	}
	var damage *Damage
	if len(names) == 0 {
		damage = &Damage{dir, errs.Corruptf(dir, 0, "there is no OPTIONS file, and TiKV does not "+
			"start without one")}
	}
	for _, n := range names {
		path := fs.PathJoin(dir, n)
		b, err := fsys.ReadFile(fs, path, fsys.MediumFile)
		if err != nil {
			return nil, nil, err
		}
		o, err := Parse(path, b)
		if err == nil {
			return o, damage, nil
		}
		if damage == nil {
			damage = &Damage{path, err}
		}
	}
	return nil, damage, nil
}

// Parse decodes an OPTIONS file. A line that is neither a section, nor "name=value", nor a comment
// is corruption. Source: tikv/rocksdb 8.10.tikv options/options_parser.cc.
//
//	# comment until the end of the line; a # of a value is written \#
//	[Version]                          rocksdb_version=, options_file_version=
//	[DBOptions]                        name=value ...
//	[CFOptions "<cf>"]                 name=value ...
//	[TableOptions/<factory> "<cf>"]    name=value ...; empty for a factory that prints nothing (Titan's)
func Parse(name string, b []byte) (*Options, error) {
	o := &Options{Path: name}
	section, cf := "", ""
	families := map[string]bool{}
	filters := map[string]string{} // the compaction filter factory of each column family
	complete := false              // the last column family has its table options
	off := int64(0)
	for line := range bytes.Lines(b) {
		text := strings.TrimSpace(uncomment(string(line)))
		key, value, ok := strings.Cut(text, "=")
		key, value = strings.TrimSpace(key), unescape(strings.TrimSpace(value))
		switch {
		case text == "":
		case strings.Contains(text, "\x00"):
			return nil, errs.Corruptf(name, off, "zeros are where text was")
		case text[0] == '[':
			var err error
			if section, cf, err = sectionOf(text); err != nil {
				return nil, errs.Corruptf(name, off, "%v", err)
			}
			complete = section == "TableOptions"
			if complete && !families[cf] {
				return nil, errs.Corruptf(name, off, "there are no other options of %q", clip(cf))
			}
			families[cf] = families[cf] || section == "CFOptions"
		case !ok || section == "":
			return nil, errs.Corruptf(name, off, "%q is not an option of a section", clip(text))
		default:
			if err := checkOption(key, value); err != nil {
				return nil, errs.Corruptf(name, off, "%v", err)
			}
			o.set(section, key, value)
			if section == "CFOptions" && key == "compaction_filter_factory" {
				filters[cf] = value
			}
		}
		off += int64(len(line))
	}
	if o.RocksDBVersion == "" || !complete {
		return nil, errs.Corruptf(name, off, "no [Version] section, or the end is missing: not a "+
			"complete OPTIONS file")
	}
	o.API = apiOf(filters)
	return o, nil
}

// apiOf tells the API version from the compaction filters of the column families; "" if they are
// not TiKV's. The property collectors differ, too, but RocksDB 6.4 does not write their names.
// Titan and partitioned-raft-kv put prefixes before these names.
//
// Source: tikv/tikv v5.4.3 to v8.5.7, build_opt of DefaultCfConfig and WriteCfConfig.
func apiOf(filters map[string]string) string {
	switch {
	case strings.HasSuffix(filters["default"], "ttl_compaction_filter_factory"):
		return "V1TTL"
	case strings.HasSuffix(filters["default"], "apiv2_gc_compaction_filter_factory"):
		return "V2"
	case strings.HasSuffix(filters["write"], "write_compaction_filter_factory"):
		return "V1"
	}
	return ""
}

// set stores an option, if it is one that Options has.
func (o *Options) set(section, key, value string) {
	switch {
	case section == "Version" && key == "rocksdb_version":
		o.RocksDBVersion = value
	case section == "DBOptions" && key == "wal_dir":
		o.WALDir = value
	case section == "DBOptions" && key == "enable_multi_thread_write":
		o.MultiThreadWrite = value
	}
}

// sectionOf returns the kind of a section and its column family.
func sectionOf(text string) (title, cf string, err error) {
	inner, ok := strings.CutSuffix(text[1:], "]")
	if !ok {
		return "", "", fmt.Errorf("section header %q is not closed", clip(text))
	}
	title, cf, _ = strings.Cut(inner, " ")
	title, _, _ = strings.Cut(title, "/")
	switch title {
	case "Version", "DBOptions", "CFOptions", "TableOptions":
		return title, unescape(strings.Trim(cf, ` "`)), nil
	}
	return "", "", fmt.Errorf("unknown section %q", clip(title))
}

// uncomment removes a comment. An escaped \# does not start a comment.
func uncomment(s string) string {
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++
		case '#':
			return s[:i]
		}
	}
	return s
}

func unescape(s string) string {
	if !strings.Contains(s, `\`) {
		return s
	}
	var b strings.Builder
	for i := 0; i < len(s); i++ {
		if s[i] != '\\' || i+1 == len(s) {
			b.WriteByte(s[i])
			continue
		}
		i++
		switch s[i] {
		case 'n':
			b.WriteByte('\n')
		case 'r':
			b.WriteByte('\r')
		default:
			b.WriteByte(s[i])
		}
	}
	return b.String()
}

// clip shortens s for an error message: a damaged file may have very long lines.
func clip(s string) string {
	if len(s) > 80 {
		return s[:80] + "..."
	}
	return s
}
