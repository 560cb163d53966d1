package engine

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// ErrTablets is the reason why a store of partitioned-raft-kv is refused.
var ErrTablets = errors.New("this is a store of partitioned-raft-kv (tablets/), which can be read, " +
	"but not changed")

// checkStore returns nil if dir is a TiKV data directory. Otherwise the error says what the
// operator has probably named instead. A store of partitioned-raft-kv needs acceptTablets.
func checkStore(fs fsys.FS, dir string, acceptTablets bool) error {
	st, err := fs.Stat(dir)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return notStore(dir, "there is no such directory", "")
	case err != nil:
		return errs.IO("open store", dir, err)
	case !st.IsDir():
		return notStore(dir, "this is a file, not a directory",
			"specify the TiKV data directory (storage.data-dir). If a pattern such as store* has "+
				"matched the file, write store*/")
	}
	names, err := list(fs, dir)
	if err != nil {
		return err
	}
	has := func(name string) bool { return slices.Contains(names, name) }
	switch {
	case has("tablets") && has("db"):
		return unsupportedError(dir,
			"db/ and tablets/ are both there: TiKV does not start on such a directory",
			"find out which of the two belongs here and move the other one away")
	case has("tablets") && acceptTablets:
		return nil
	case has("tablets"):
		return &errs.Error{Class: errs.ErrUnsupported, Op: "open store", Path: dir, Err: ErrTablets,
			Advice: hint.Say("to see what it holds: `inspect %D`", dir)}
	case has("db"):
		return checkKV(fs, dir)
	case len(names) == 0 || slices.Equal(names, []string{"lost+found"}):
		return noData(dir, errEmpty, "if a file system belongs there, mount it")
	case isDir(fs, fs.PathJoin(dir, "member", "snap")) ||
		isDir(fs, fs.PathJoin(dir, "member", "wal")):
		return withAdvice(notStore(dir, "this is a PD data directory, not a TiKV one", ""),
			hint.Say("a repair takes it with `--pd %D`; to look into it: `inspect %D`", dir, dir))
	}
	return suggestDataDir(fs, dir, names)
}

// suggestDataDir returns the error for dir, which is no store and has the entries names. It looks
// for the data directory that the operator meant: above dir, in a deployment of tiup, or below dir.
func suggestDataDir(fs fsys.FS, dir string, names []string) error {
	if part := describeStorePart(names); part != "" {
		// db/titandb and raft/raft-engine are two levels deep.
		for _, up := range []string{parentDir(dir), parentDir(parentDir(dir))} {
			if isDir(fs, fs.PathJoin(up, "db")) {
				return notStore(dir, fmt.Sprintf("this is %s; the data directory is %s", part, up),
					"name "+hint.Quote(up)+" instead")
			}
		}
		return notStore(dir, fmt.Sprintf("this is %s, not a data directory", part),
			"specify the data directory (storage.data-dir) instead")
	}
	if data := cmp.Or(DeployedData(fs, dir, "tikv"), DeployedData(fs, dir, "pd")); data != "" {
		return notStore(dir, "this is a TiUP deploy directory; the data directory is "+data,
			"name "+hint.Quote(data)+" instead")
	}
	if found := findDataDirs(fs, dir, names); len(found) > 1 {
		return withAdvice(notStore(dir, "there is no db/ in it, but it has data directories", ""),
			hint.Say("name these instead: `check %D`", found))
	}
	for _, n := range names {
		child := fs.PathJoin(dir, n)
		if data := DeployedData(fs, child, "tikv"); data != "" {
			return notStore(dir, "this directory has TiUP deploy directories; "+
				"the data directory of "+n+" is "+data, "name "+hint.Quote(data)+" instead")
		}
		if ok, err := fsys.Exists(fs, fs.PathJoin(child, "db", "CURRENT")); err == nil && ok {
			return notStore(dir, "there is no db/ in it; "+child+" looks like a data directory",
				"name "+hint.Quote(child)+" instead")
		}
	}
	return noData(dir, errNoDB, "specify the TiKV data directory (storage.data-dir)")
}

// findDataDirs returns the data directories of PD and of TiKV below a directory.
func findDataDirs(fs fsys.FS, dir string, names []string) (found []string) {
	for _, name := range names {
		// tiup playground has them in tikv-0/data and pd-0/data.
		for _, child := range []string{fs.PathJoin(dir, name), fs.PathJoin(dir, name, "data")} {
			if isDir(fs, fs.PathJoin(child, "member")) || isDir(fs, fs.PathJoin(child, "db")) {
				found = append(found, child)
			}
		}
	}
	return found
}

// The reasons why a directory has no data. Nothing in it points to another directory.
var (
	errEmpty   = errors.New("the directory is empty")
	errNoDB    = errors.New("there is no db/ in it")
	errEmptyDB = errors.New("db/ holds no files of a RocksDB: they are lost, or TiKV has never " +
		"started on this directory")
)

// FoundNoData tells whether an error says that a directory exists, and has no data of a store.
func FoundNoData(err error) bool {
	return errors.Is(err, errEmpty) || errors.Is(err, errNoDB) || errors.Is(err, errEmptyDB)
}

func noData(dir string, why error, next string) error {
	e := notStore(dir, "", next)
	e.Err = why
	return e
}

var (
	// dataDirFlag finds the data directory in a start script, with or without quotes.
	dataDirFlag = regexp.MustCompile(`--data-dir[\s=\\]+(?:"([^"]*)"|'([^']*)'|([^\s\\]+))`)
	// dataDirSetting finds an absolute one in a configuration file.
	dataDirSetting = regexp.MustCompile(`(?m)^\s*data-dir\s*=\s*["'](/[^"']*)`)
	shellComment   = regexp.MustCompile(`(?m)(^|\s)#.*`)
	// shellConstant is a line that only assigns a plain path. An indented one may be conditional.
	shellConstant = regexp.MustCompile(`(?m)^(?:export )?(\w+)="?([\w/.+-]+)"?\s*$`)
)

// DataDirsIn returns the absolute data directories that a script, a command line or a configuration
// names. A path without quotes comes first as one word, and then with the rest of its line: in the
// arguments of a process, it can have spaces.
func DataDirsIn(text string) (dirs []string) {
	const bare = 2 * 3 // where the indexes of a match have the group without quotes
	for _, m := range dataDirFlag.FindAllStringSubmatchIndex(text, -1) {
		line := strings.TrimLeft(text[m[0]+len("--data-dir"):], "=\\ \t\r\n\f\"'")
		line = line[:strings.IndexAny(line+"\n", "\"'\n")]
		if line = strings.TrimRight(line, "\\ \t\r\f"); !strings.HasPrefix(line, "/") {
			continue
		}
		if end := strings.IndexAny(line, " \t"); end > 0 && m[bare] >= 0 {
			dirs = append(dirs, line[:end])
		}
		dirs = append(dirs, line)
	}
	for _, m := range dataDirSetting.FindAllStringSubmatch(text, -1) {
		dirs = append(dirs, m[1])
	}
	return dirs
}

// DeployedData returns the data directory that belongs to a deploy directory of tiup. It returns ""
// if dir is none, or if only a shell could tell the directory. server is tikv or pd.
func DeployedData(fs fsys.FS, dir, server string) string {
	script, _ := fsys.ReadText(fs, fs.PathJoin(dir, "scripts", "run_"+server+".sh"), MaxConfig)
	script = shellComment.ReplaceAll(script, nil)
	var data string
	for _, m := range dataDirFlag.FindAllSubmatch(script, -1) {
		value := string(bytes.Join(m[1:], nil)) // only one of the three groups has matched
		if isSingleQuoted := m[2] != nil; !isSingleQuoted {
			value = os.Expand(value, func(name string) string { return constantOf(script, name) })
		}
		if data != "" && value != data {
			return ""
		}
		data = value
	}
	switch {
	case data == "" || data[0] == '~' || strings.ContainsAny(data, "$`\"'"):
		return ""
	case !filepath.IsAbs(data): // the script starts in the deploy directory
		return fs.PathJoin(dir, data)
	}
	return data
}

// constantOf returns the value of a variable that a script assigns once, and to a plain path. For
// any other variable it returns "$", which stays unclear.
func constantOf(script []byte, name string) string {
	for _, m := range shellConstant.FindAllSubmatch(script, -1) {
		if string(m[1]) == name && bytes.Count(script, []byte(name+"=")) == 1 {
			return string(m[2])
		}
	}
	return "$"
}

// checkKV returns nil if dir/db is a RocksDB database.
func checkKV(fs fsys.FS, dir string) error {
	kv := fs.PathJoin(dir, "db")
	if st, err := fs.Stat(kv); err != nil && !errors.Is(err, os.ErrNotExist) {
		return errs.IO("stat", kv, err)
	} else if err != nil || !st.IsDir() {
		return notStore(dir, "db is not a directory", "")
	}
	// Check the common case first: listing the directory can be slow.
	if ok, err := fsys.Exists(fs, fs.PathJoin(kv, "CURRENT")); err == nil && ok {
		return nil
	}
	names, err := list(fs, kv)
	if err != nil {
		return err
	}
	for _, n := range names { // a missing CURRENT is damage, which manifest.Load reports
		if n == "CURRENT" || strings.HasPrefix(n, "MANIFEST-") || strings.HasSuffix(n, ".sst") ||
			strings.HasSuffix(n, ".log") {
			return nil
		}
	}
	return noData(dir, errEmptyDB, "")
}

// describeStorePart says which part of a data directory has files with these names. It returns ""
// for any other directory.
func describeStorePart(names []string) string {
	ends := func(suffix string) bool {
		return slices.ContainsFunc(names, func(n string) bool {
			return strings.HasSuffix(n, suffix)
		})
	}
	switch {
	case ends(".raftlog") || ends(".rewrite"):
		return "a raft-engine directory"
	case ends(".blob"):
		return "a Titan directory"
	case slices.Contains(names, "CURRENT"):
		return "a RocksDB inside a store"
	}
	return ""
}

func notStore(dir, reason, next string) *errs.Error {
	return &errs.Error{Class: errs.ErrNotStore, Op: "open store", Path: dir, Reason: reason,
		Advice: hint.Words(next)}
}

// parentDir returns the parent of dir. dir can be relative.
func parentDir(dir string) string {
	dir = filepath.Clean(dir)
	if base := filepath.Base(dir); base == "." || base == ".." {
		return filepath.Join(dir, "..")
	}
	return filepath.Dir(dir)
}

// withAdvice gives an error a next step with commands.
func withAdvice(e *errs.Error, next hint.Message) error {
	e.Advice = next
	return e
}
