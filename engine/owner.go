package engine

import (
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Closed describes the files of a store for which TiKV's user lacks permissions. For example, a
// tool that ran as root has left a file that only root can read. Owner is the user that TiKV is
// assumed to run as.
type Closed struct {
	Owner fsys.Owner
	// Unsure is set if root owns the key-value database, and Owner owns only the data directory.
	// TiKV may then run as root, and be able to open the files after all.
	Unsure bool
	Files  []string
	// Roots are the parts of the store that have these files.
	Roots []string
	// Modes is set if chown alone does not help: the mode of some file denies a needed permission
	// even to the file's owner.
	Modes bool
}

// FindClosed returns the files that TiKV's user cannot open; nil if there are none. It takes the
// owner of the key-value database's directory for that user, because TiKV creates the directory. It
// does not read access control lists.
func FindClosed(fs fsys.FS, l *Layout) *Closed {
	f := &closedFinder{fs: fs}
	// Find TiKV's user and groups. If root owns the key-value database, the owner of the data
	// directory counts. That is unsure, because TiKV may run as root.
	for _, dir := range []string{l.Dir, l.KVDir} {
		st, err := fs.Stat(dir)
		if err != nil {
			return nil
		}
		o, _ := fsys.OwnerOf(st)
		if o.GID != 0 {
			f.groups = append(f.groups, strconv.Itoa(o.GID))
		}
		f.Unsure = o.UID == 0 // the last directory, KVDir, decides
		if o.UID != 0 {
			f.Owner = o
		}
	}
	if f.Owner.UID == 0 {
		return nil // root can open every file
	}
	if u, err := user.LookupId(strconv.Itoa(f.Owner.UID)); err == nil {
		groups, _ := u.GroupIds() // without them, too many files are named
		f.groups = append(f.groups, groups...)
	}
	// Collect the files and directories that TiKV opens, and test all that is below them.
	var roots []string
	names, _ := list(fs, l.Dir) // opening the store reports this error
	for _, n := range names {
		if n == "LOCK" || n == LastConfig || strings.HasSuffix(n, ".info") ||
			strings.HasSuffix(n, ".dict") {
			roots = append(roots, fs.PathJoin(l.Dir, n))
		}
	}
	roots = append(roots, l.KVDir, l.KVWALDir, l.TitanDir, l.RaftDir, l.RaftWALDir, l.SpillDir,
		l.SnapDir, l.ImportDir)
	f.seen = map[string]bool{"": true} // "" is a part that the store does not have
	dirClosed := f.addIfClosed(l.Dir)
	if dirClosed {
		f.Roots = append(f.Roots, l.Dir)
	}
	for _, root := range roots {
		before := len(f.Files)
		f.walk(root)
		if len(f.Files) > before {
			f.Roots = append(f.Roots, root)
		}
	}
	if len(f.Files) == 0 {
		return nil
	}
	return &f.Closed
}

// closedFinder walks a store, and collects in Closed the files for which its owner lacks
// permissions.
type closedFinder struct {
	Closed
	fs     fsys.FS
	groups []string        // ids of the groups that TiKV is assumed to be in
	seen   map[string]bool // paths that walk has visited; the parts of a store can overlap
}

// notOpened are directories in which other programs keep files that TiKV never opens.
var notOpened = []string{"lost+found", "lost"}

func (f *closedFinder) walk(path string) {
	if f.seen[path] {
		return
	}
	f.seen[path] = true
	f.addIfClosed(path)
	if !isDir(f.fs, path) {
		return
	}
	names, _ := list(f.fs, path) // a directory that cannot be listed is closed
	for _, n := range names {
		if !slices.Contains(notOpened, n) {
			f.walk(f.fs.PathJoin(path, n))
		}
	}
}

// addIfClosed adds path to Files and returns true if the owner of the store lacks a permission for
// it.
func (f *closedFinder) addIfClosed(path string) bool {
	st, err := f.fs.Stat(path)
	if err != nil {
		return false
	}
	o, _ := fsys.OwnerOf(st)
	mode, need := st.Mode().Perm(), permissionsFor(f.fs.PathBase(path), st.IsDir())
	ownerBits, groupBits, otherBits := mode>>6, (mode>>3)&0o7, mode&0o7
	have := otherBits
	switch {
	case o.UID == f.Owner.UID:
		have = ownerBits
	case slices.Contains(f.groups, strconv.Itoa(o.GID)):
		have = groupBits
	}
	if have&need == need {
		return false
	}
	f.Files = append(f.Files, path)
	if ownerBits&need != need {
		f.Modes = true
	}
	return true
}

// permissionsFor returns the permissions that TiKV needs. It writes locks and logs in place, and
// replaces other files.
func permissionsFor(name string, dir bool) os.FileMode {
	const read, write, enter = 4, 2, 1
	switch _, suffix, _ := strings.Cut(name, "."); {
	case dir:
		return read | write | enter
	case name == "LOCK" || name == "file.dict" || suffix == "info" || suffix == "rewrite" ||
		strings.HasPrefix(suffix, "raftlog"):
		return read | write
	}
	return read
}
