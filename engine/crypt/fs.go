package crypt

import (
	"cmp"
	"crypto/rand"
	"errors"
	"maps"
	"path/filepath"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// FS shows the encrypted files of stores as plaintext, and encrypts what is written. It finds out
// by itself which directories are encrypted stores, so no other package knows about encryption. All
// files outside of such stores are as in the file system below.
//
// An encrypted store has two dictionaries. The file dictionary (file.dict) has an entry for each
// encrypted file: its absolute path, its IV, and the id of its data key. The key dictionary
// (key.dict) has the data keys, and the master key unlocks it. So each operation first finds the
// store of a file, and the path under which the file dictionary lists the file.
//
// An "outside directory" belongs to a store, but is not below its data directory. An example is a
// raft log on another disk.
type FS struct {
	fsys.FS
	keys Keys

	mu sync.Mutex
	// dirs caches the results of locateDir, by directory.
	dirs map[string]resolvedPath
	// spills has the keys of the spill files that were written since a store was found to be
	// encrypted. A spill file (fsys.SpillSuffix) is temporary, for records that do not fit into
	// memory.
	spills map[string][]byte
}

// resolvedPath is a file or a directory, with the encrypted store that it belongs to; store is nil
// if there is none. path and name differ if the store was moved since TiKV last ran. For example,
// path is /mnt/copy/db/000012.sst, and name is still /data/tikv/db/000012.sst.
type resolvedPath struct {
	*store
	path string // the present path
	name string // the path in the file dictionary
	// inPlainStore matters if store is nil: the directory is in a data directory without a file
	// dictionary. So it cannot be a moved directory of an encrypted store. locateDir sets it.
	inPlainStore bool
}

// New returns the file system. It asks for a master key when the first encrypted file of a store is
// opened.
func New(fs fsys.FS, keys Keys) *FS {
	return &FS{FS: fs, keys: keys, dirs: map[string]resolvedPath{}, spills: map[string][]byte{}}
}

// Unwrap returns the file system below.
func (f *FS) Unwrap() vfs.FS { return f.FS }

// isEncryptable tells whether TiKV encrypts files of that name. It never encrypts CURRENT, LOCK,
// last_tikv.toml and the dictionaries.
func isEncryptable(name string) bool {
	name = filepath.Base(name)
	if i := strings.Index(name, rewriteSuffix); i >= 0 { // a staged file counts by its final name
		name = name[:i]
	}
	switch filepath.Ext(name) {
	case ".sst", ".ldb", ".log", ".blob", ".raftlog", ".rewrite", ".dbtmp":
		return true
	}
	return strings.HasPrefix(name, "MANIFEST-") || strings.HasPrefix(name, "OPTIONS-") ||
		name == "IDENTITY"
}

// locateFile finds the store of a file. It has none if TiKV does not encrypt the file.
func (f *FS) locateFile(file string) (resolvedPath, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// Locate the directory of any file, so that its store becomes known.
	dir, err := f.locateDir(f.PathDir(file))
	if !isEncryptable(file) {
		// such a file needs no dictionary, so err does not matter
		return resolvedPath{path: file}, nil
	}
	if err != nil || dir.store == nil {
		return resolvedPath{path: file}, err
	}
	return resolvedPath{store: dir.store, path: file, name: dir.name + "/" + f.PathBase(file)}, nil
}

// locateDir finds the encrypted store of a directory, and caches the result. It tries, in this
// order: a file dictionary in dir, an outside directory of a known store, the store of the parent,
// and an outside directory that has been moved. The caller holds f.mu.
func (f *FS) locateDir(dir string) (resolvedPath, error) {
	if p, ok := f.dirs[dir]; ok {
		return p, nil
	}
	s, err := newStore(f.FS, dir, f.keys)
	if err != nil {
		return resolvedPath{}, err
	}
	if s != nil {
		// Directories that seemed to be in no store may belong to this one.
		maps.DeleteFunc(f.dirs, func(_ string, p resolvedPath) bool { return p.store == nil })
		f.dirs[dir] = resolvedPath{store: s, path: dir, name: s.home}
		return f.dirs[dir], nil
	}
	// A part of a store, such as its logs, may be in a directory of its own.
	p, err := f.locateOutsideDir(dir, func(name string) bool {
		return fsys.SameDir(f.FS, name, dir)
	})
	if err != nil {
		return resolvedPath{}, err
	}
	if up := f.PathDir(dir); p.store == nil && up != dir {
		above, err := f.locateDir(up)
		if err != nil {
			return resolvedPath{}, err
		}
		if above.store != nil {
			p = resolvedPath{store: above.store, path: dir, name: above.name + "/" +
				f.PathBase(dir)}
		}
		p.inPlainStore = above.inPlainStore
	}
	// A subdirectory db, the key-value database, marks a data directory.
	if !p.inPlainStore {
		p.inPlainStore, err = fsys.Exists(f.FS, f.PathJoin(dir, "db"))
		if err != nil {
			return resolvedPath{}, err
		}
	}
	if p.store == nil && !p.inPlainStore {
		// A moved directory is missing at its old path, and has kept the last element of that path.
		p, err = f.locateOutsideDir(dir, func(name string) bool {
			there, err := fsys.Exists(f.FS, name)
			return err == nil && !there && f.PathBase(name) == f.PathBase(dir)
		})
		if err != nil {
			return resolvedPath{}, err
		}
	}
	f.dirs[dir] = p
	return p, nil
}

// locateOutsideDir finds the known store that keeps files in dir, outside of its data directory.
// matches tells whether a directory that the file dictionary names is dir.
func (f *FS) locateOutsideDir(dir string, matches func(string) bool) (resolvedPath, error) {
	found := resolvedPath{path: dir}
	for _, p := range f.dirs {
		isDataDir := p.store != nil && p.path == p.store.dir
		if !isDataDir {
			continue
		}
		for name := range p.outsideDirs {
			if !matches(name) {
				continue
			}
			if found.store != nil && found.store != p.store {
				return resolvedPath{}, &errs.Error{Class: errs.ErrUnsupported, Op: "open",
					Path:   dir,
					Reason: "it may belong to several encrypted stores",
					Advice: hint.Words("pass these stores one at a time")}
			}
			found = resolvedPath{store: p.store, path: dir, name: name}
		}
	}
	return found, nil
}

// Unlock makes sure that the encrypted files of the store in dir can be read. It returns the file
// dictionary, which is nil if encryption was never on, and whether there are encrypted files.
// outside are directories of the store that are not in dir: a lost dictionary does not name them.
func Unlock(fs fsys.FS, dir string, outside ...string) (dict *Dict, encrypted bool, err error) {
	layer := fsys.Layer[*FS](fs)
	if layer == nil {
		layer = New(fs, func(Seal) ([][]byte, error) {
			return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "open store", Path: dir,
				Reason: "the store is encrypted at rest",
				Advice: hint.Words("name its master key")}
		})
	}
	s, err := layer.loadStore(dir, outside)
	if err != nil || s == nil {
		return nil, false, err
	}
	s.dict.Home = s.home
	if encrypted, err = s.hasEncryptedFile(); err != nil {
		return nil, false, err
	}
	// Check the key dictionary. Its data keys are only needed if a file is encrypted.
	var damage error
	if encrypted {
		keys, err := s.unlock()
		if err != nil {
			return nil, true, err
		}
		damage = keys.damage
	} else if damage = s.checkKeyDict(); damage != nil && !errors.Is(damage, errs.ErrCorrupt) {
		return nil, false, damage
	}
	s.dict.Damage = cmp.Or(s.dict.Damage, damage)
	// If no file needs a key, newEntry may remove the damaged dictionaries.
	if !encrypted && s.dict.Damage != nil && !s.keysLost {
		s.dictsUnneeded = true
	}
	return s.dict, encrypted, nil
}

// loadStore returns the encrypted store of dir, or nil. The first call for a store recovers the
// missing entries of its dictionary. outside is as for Unlock.
func (f *FS) loadStore(dir string, outside []string) (*store, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	// Forget a cached store whose dictionary has changed on the disk: TiKV has run since.
	if cached := f.dirs[dir].store; cached != nil {
		cached.mu.Lock()
		changed, err := cached.hasChangedOnDisk()
		cached.mu.Unlock()
		if changed || err != nil {
			maps.DeleteFunc(f.dirs,
				func(_ string, p resolvedPath) bool { return p.store == cached })
		}
	}
	p, err := f.locateDir(dir)
	if err != nil {
		return nil, err
	}
	s := p.store
	if s == nil || s.keysSearched {
		return s, nil
	}
	if s.dict.Damage != nil {
		f.addOutsideDirs(s, outside)
	}
	if err := s.findKeys(); err != nil {
		return nil, err
	}
	s.keysSearched = true
	return s, nil
}

// Enter rewrites the file dictionary of a moved store, so that it has the present paths. TiKV finds
// the key of a file by its absolute path, without symbolic links.
func Enter(fs fsys.FS, dir string) error {
	layer := fsys.Layer[*FS](fs)
	if layer == nil {
		return nil
	}
	home, err := fsys.RealPath(fs, dir)
	if err != nil {
		return err
	}
	layer.mu.Lock()
	defer layer.mu.Unlock()
	p, err := layer.locateDir(dir)
	if err != nil || p.store == nil {
		return err
	}
	maps.DeleteFunc(layer.dirs, func(_ string, q resolvedPath) bool { return q.store == p.store })
	return p.moveHome(home)
}

// addOutsideDirs enters directories of a store that are not in its data directory.
func (f *FS) addOutsideDirs(s *store, dirs []string) {
	for _, dir := range dirs {
		s.outsideDirs[dir] = true
	}
	maps.DeleteFunc(f.dirs, func(_ string, p resolvedPath) bool { return p.store == nil })
}

// QuickEnd implements fsys.EndReader, a shortcut to the last bytes of a file. The shortcut does not
// decrypt. So ok is false for a file that may be encrypted, and the caller must use Open.
func (f *FS) QuickEnd(name string, size int64, buf []byte) (end []byte, ok bool) {
	quick, ok := f.FS.(fsys.EndReader)
	p, err := f.locateFile(name)
	if !ok || err != nil || p.store != nil || strings.HasSuffix(name, fsys.SpillSuffix) {
		return nil, false
	}
	return quick.QuickEnd(name, size, buf)
}

func (f *FS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	p, err := f.locateFile(name)
	if err != nil {
		return nil, err
	}
	file, err := f.FS.Open(name, opts...)
	if strings.HasSuffix(name, fsys.SpillSuffix) && err == nil {
		return f.wrapSpill(name, file)
	}
	return p.wrapFile(file, err)
}

// createSpillKey makes a random key for a new spill file, if an encrypted store is known. The key
// is only in memory, so nobody can read the spilled records after the process has ended.
func (f *FS) createSpillKey(name string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, p := range f.dirs {
		if p.store != nil {
			key := make([]byte, 32)
			f.spills[name] = key
			_, err := rand.Read(key)
			return err
		}
	}
	return nil
}

// wrapSpill makes an opened spill file encrypt and decrypt, if createSpillKey has given it a key.
func (f *FS) wrapSpill(name string, file vfs.File) (vfs.File, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if key := f.spills[name]; key != nil {
		return newFile(file, Entry{Path: name, Method: AES256CTR, IV: make([]byte, blockSize)}, key)
	}
	return file, nil
}

// wrapFile takes the results of opening p, and returns a file that is read and written as
// plaintext. It closes f if it fails.
func (p resolvedPath) wrapFile(f vfs.File, err error) (vfs.File, error) {
	if err != nil || p.store == nil {
		return f, err
	}
	e := p.entry(p.name)
	if e == nil || !e.Method.Encrypted() {
		return f, nil
	}
	key, err := p.dataKey(e.KeyID)
	if err != nil {
		f.Close()
		return nil, err
	}
	plain, err := newFile(f, *e, key)
	if err != nil {
		f.Close()
		return nil, err
	}
	return plain, nil
}

// Create writes the dictionary entry first, and then creates the file. In the other order, a crash
// could leave a file without an entry, and TiKV would read it as plaintext.
func (f *FS) Create(name string, c vfs.DiskWriteCategory) (vfs.File, error) {
	p, err := f.locateFile(name)
	if err != nil {
		return nil, err
	}
	if p.store != nil {
		e, err := p.newEntry()
		if err != nil {
			return nil, err
		}
		if err := p.set(p.name, e); err != nil {
			return nil, err
		}
	}
	spill := strings.HasSuffix(name, fsys.SpillSuffix)
	if spill {
		if err := f.createSpillKey(name); err != nil {
			return nil, err
		}
	}
	file, err := f.FS.Create(name, c)
	if spill && err == nil {
		return f.wrapSpill(name, file)
	}
	return p.wrapFile(file, err)
}

// OpenReadWrite opens an existing file.
func (f *FS) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File,
	error) {
	p, err := f.locateFile(name)
	if err != nil {
		return nil, err
	}
	file, err := f.FS.OpenReadWrite(name, c, opts...)
	return p.wrapFile(file, err)
}

// ReuseForWrite is for engines that recycle their logs. This tool does not.
func (f *FS) ReuseForWrite(_, name string, _ vfs.DiskWriteCategory) (vfs.File, error) {
	return nil, errs.Unsupportedf(name, "a file cannot be reused")
}

// Remove deletes a file. It keeps the dictionary entry, because a power failure may bring the file
// back.
//
// If a crash has interrupted a rename, a missing source file is the sign that the rename took
// place. Deleting the source would fake that sign. So settleRename first makes the true outcome
// durable.
func (f *FS) Remove(name string) error {
	p, err := f.locateFile(name)
	if err != nil {
		return err
	}
	if p.store != nil {
		p.mu.Lock()
		err := p.settleRename()
		p.mu.Unlock()
		if err != nil {
			return err
		}
	}
	return f.FS.Remove(name)
}

// Link gives the new name the key of the old one.
func (f *FS) Link(oldname, newname string) error {
	from, to, replaces, err := f.locateBoth(oldname, newname)
	if err != nil {
		return err
	}
	// If the new name exists, the link fails, and that file keeps its key.
	if to.store != nil && !replaces {
		if err := to.set(to.name, from.entry(from.name)); err != nil {
			return err
		}
	}
	return f.FS.Link(oldname, newname)
}

// Rename gives the new name the key of the old one.
func (f *FS) Rename(oldname, newname string) error {
	from, to, replaces, err := f.locateBoth(oldname, newname)
	if err != nil {
		return err
	}
	if to.store != nil {
		e, old := from.entry(from.name), to.entry(to.name)
		if replaces && (e != nil || old != nil) {
			return to.replace(from, to, old, e)
		}
		if err := to.set(to.name, e); err != nil {
			return err
		}
	}
	return f.FS.Rename(oldname, newname)
}

// locateBoth locates the two names of a rename or a link, which must be in the same store. replaces
// tells whether an encrypted store already has a file with the new name.
func (f *FS) locateBoth(oldname, newname string) (from, to resolvedPath, replaces bool, err error) {
	if from, err = f.locateFile(oldname); err != nil {
		return from, to, false, err
	}
	if to, err = f.locateFile(newname); err != nil {
		return from, to, false, err
	}
	if from.store == nil && to.store == nil {
		return from, to, false, nil
	}
	if from.store != to.store {
		return from, to, false, &errs.Error{Class: errs.ErrUnsupported, Op: "rename to",
			Path: newname, Reason: "only one of the two directories belongs to the encrypted store",
			Advice: hint.Words("mount both where TiKV has them, and run the command again")}
	}
	replaces, err = fsys.Exists(f.FS, newname)
	return from, to, replaces, err
}
