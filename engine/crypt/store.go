package crypt

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// store manages the two dictionaries of a data directory with encryption at rest. key.dict has the
// data keys. file.dict, "the dictionary", has an entry for each encrypted file: its absolute path,
// the id of its data key, and its IV. The first change of a run rewrites file.dict. Each change of
// an entry then appends one record.
//
// TiKV reads a file without an entry as plaintext, while an entry without a file does no harm. So
// an entry must be durable before its file appears under that name. And the entry stays when the
// file is deleted, because a power failure may bring the file back.
type store struct {
	fs   fsys.FS
	dir  string // data directory
	home string // the same directory in the dictionary: where TiKV last ran
	keys Keys   // gives the master key, which decrypts key.dict

	// outsideDirs are the store's directories that are not below home, such as a separate raft log.
	// newStore takes them from the dictionary. Unlock adds more if the dictionary is damaged.
	outsideDirs map[string]bool
	// keysSearched is set by Unlock after findKeys has run without an error.
	keysSearched bool
	// keysLost is set by findKeys if it could not recover the key of some file.
	keysLost bool
	// dictsUnneeded is set by Unlock if a dictionary is damaged, but no file needs a key. newEntry
	// then removes both dictionaries.
	dictsUnneeded bool

	mu      sync.Mutex
	dict    *Dict
	records vfs.File // the dictionary, open for records; nil before the first change
	// end is the offset in records at which set appends the next record.
	end      int64
	dataKeys *keyring // nil until a file needs one
	wrote    bool     // this run has changed the dictionary
	// renamePending is set if newStore has found a renameIntent, and has decided in memory which
	// key the target has. That decision must be durable before the source of the rename is removed.
	// openForChanges writes it, and clears the flag.
	renamePending bool
}

const (
	renameIntentFile = FileDict + ".tikv-repair-rename"
	rewriteSuffix    = ".tikv-repair"
	undoRoot         = "/tikv-repair/" // below the data directory
)

// newStore reads the dictionary in dir. It returns nil if there is none.
//
// It also recovers, in memory, from a crash during the rename of one file over another. Such a
// rename writes a renameIntent, gives the target the entry of the source, and then renames the
// file. If the last step did not happen, the target needs its old entry back.
func newStore(fs fsys.FS, dir string, keys Keys) (*store, error) {
	d, err := loadDamaged(fs, dir)
	if d == nil || err != nil {
		return nil, err
	}
	s := &store{fs: fs, dir: dir, dict: d, keys: keys}
	s.home = s.findHome()
	s.outsideDirs = s.findOutsideDirs()
	name := fs.PathJoin(dir, renameIntentFile)
	if there, err := fsys.Exists(fs, name); err != nil || !there {
		return s, err
	}
	b, err := fsys.ReadFile(fs, name, fsys.SmallFile)
	if err != nil {
		return nil, err
	}
	var r renameIntent
	if json.Unmarshal(b, &r) != nil {
		return s, nil // a crash has cut it off, so nothing was renamed
	}
	s.renamePending = true
	from, to := s.currentPath(r.From), s.currentPath(r.To)
	if !strings.HasPrefix(r.From, s.home+"/") {
		// The source is outside of the data directory: use the paths that the intent has recorded.
		from, to = r.Paths[0], r.Paths[1]
	}
	renamed, err := s.isRenameDone(from, to)
	if err != nil {
		return s, err
	}
	if !renamed {
		d.put(r.To, r.Old)
	}
	return s, nil
}

// loadDamaged is Load for a dictionary that may be damaged, or missing while key.dict exists.
func loadDamaged(fs fsys.FS, dir string) (*Dict, error) {
	d, err := Load(fs, dir)
	name := fs.PathJoin(dir, FileDict)
	if errors.Is(err, errs.ErrCorrupt) {
		damage := err
		b, err := fsys.ReadFile(fs, name, fsys.LargeFile)
		if err != nil {
			return nil, err
		}
		return salvage(name, b, damage), nil
	}
	if err != nil || d != nil {
		return d, err
	}
	if hasKeys, err := fsys.Exists(fs, fs.PathJoin(dir, KeyDict)); err != nil || !hasKeys {
		return nil, err
	}
	return salvage(name, nil, errs.Corruptf(name, 0, "the file is missing")), nil
}

// findHome returns the path that the data directory has in the dictionary. It differs from s.dir if
// the store was moved. The entries of MANIFESTs show it: /old/db/MANIFEST-000005 gives /old. Among
// several such paths, s.dir wins, or else the shortest. Without any, the result is s.dir.
func (s *store) findHome() string {
	home := ""
	for _, name := range slices.Sorted(maps.Keys(s.dict.files)) {
		if !strings.HasPrefix(path.Base(name), "MANIFEST-") {
			continue
		}
		dir, ok := strings.CutSuffix(path.Dir(name), "/db")
		if !ok { // accept HOME/tablets/REGION_INDEX, too, but not HOME/db/titandb
			dir, ok = strings.CutSuffix(path.Dir(path.Dir(name)), "/tablets")
		}
		switch {
		case !ok:
		case dir == s.dir:
			return dir
		case home == "" || len(dir) < len(home):
			home = dir
		}
	}
	return cmp.Or(home, s.dir)
}

// findOutsideDirs returns the directories of the dictionary that are not in the data directory.
func (s *store) findOutsideDirs() map[string]bool {
	out := map[string]bool{}
	for name := range s.dict.files {
		if !strings.HasPrefix(name, s.home+"/") {
			out[path.Dir(name)] = true
		}
	}
	return out
}

// currentPath returns where a file of the dictionary is now, if it is in the data directory.
func (s *store) currentPath(name string) string {
	if rest, ok := strings.CutPrefix(name, s.home+"/"); ok {
		return s.dir + "/" + rest
	}
	return name
}

// entry returns a copy of the entry of a name, or nil.
func (s *store) entry(name string) *Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, ok := s.dict.files[name]; ok {
		return &e
	}
	return nil
}

// unlock reads the data keys.
func (s *store) unlock() (*keyring, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dataKeys == nil {
		keys, err := loadKeys(s.fs, s.dir, s.keys)
		if err != nil {
			return nil, err
		}
		s.dataKeys = keys
	}
	return s.dataKeys, nil
}

// dataKey returns a key of the key dictionary.
func (s *store) dataKey(id uint64) ([]byte, error) {
	keys, err := s.unlock()
	if err != nil {
		return nil, err
	}
	if k := keys.Keys[id]; k != nil {
		return k.Key, nil
	}
	// This is no damage: mend must not take the files away.
	return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "decrypt",
		Path:   s.fs.PathJoin(s.dir, KeyDict),
		Reason: fmt.Sprintf("it is missing data key %d: it is older than the encrypted files", id),
		Advice: hint.Words(restoreAdvice)}
}

// newEntry returns the entry of a new file, encrypted as TiKV would do it now. It is nil if TiKV
// writes plaintext.
func (s *store) newEntry() (*Entry, error) {
	if s.dictsUnneeded {
		return nil, s.removeDicts()
	}
	keys, err := s.unlock()
	if err != nil {
		return nil, err
	}
	key := keys.Keys[keys.CurrentKeyId]
	if key == nil || !Method(key.Method).Encrypted() {
		return nil, nil
	}
	e := &Entry{KeyID: keys.CurrentKeyId, Method: Method(key.Method), IV: make([]byte, blockSize)}
	_, err = rand.Read(e.IV)
	return e, err
}

// put changes the entry of a name in memory, or removes it if e is nil.
func (d *Dict) put(name string, e *Entry) {
	if e == nil {
		delete(d.files, name)
		return
	}
	e2 := *e
	e2.Path = name
	d.files[name] = e2
}

// set makes the entry of a name durable. It removes the entry if e is nil.
func (s *store) set(name string, e *Entry) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, ok := s.dict.files[name]; !ok && e == nil {
		// There is no entry to remove. Only make the outcome of an interrupted rename durable.
		return s.settleRename()
	}
	if err := s.openForChanges(); err != nil {
		return err
	}
	b, err := encodeRecord(name, e)
	if err != nil {
		return err
	}
	n, err := s.records.WriteAt(b, s.end)
	if err == nil {
		err = s.records.Sync()
	}
	if err != nil {
		// A part of the record may be on the disk. The next change writes the dictionary anew.
		s.close()
		return errs.IO("write", s.dict.Path, err)
	}
	s.end += int64(n)
	s.dict.put(name, e)
	return nil
}

// moveHome changes the data directory in the names of the files, in one durable step.
func (s *store) moveHome(home string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := slices.Collect(maps.Keys(s.dict.files))
	moved := map[string]Entry{}
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, s.home+"/"); ok {
			moved[home+"/"+rest] = s.dict.files[name]
			delete(s.dict.files, name)
		}
	}
	for name, e := range moved {
		s.dict.put(name, &e)
	}
	s.home = home
	// Opening the closed dictionary writes it anew, with the new names.
	s.close()
	err := s.openForChanges()
	s.close()
	return err
}

func (s *store) close() {
	if s.records != nil {
		s.records.Close()
		s.records = nil
	}
}

// openForChanges opens s.records, unless it is open. It first writes the dictionary anew, as TiKV
// does at each start. That drops an incomplete record and the entries of deleted undo files, and
// settles an interrupted rename. The caller holds s.mu.
func (s *store) openForChanges() error {
	if s.records != nil {
		return nil
	}
	if !s.wrote {
		if changed, err := s.hasChangedOnDisk(); err != nil {
			return err
		} else if changed {
			return &errs.Error{Class: errs.ErrPlanMismatch, Op: "write", Path: s.dict.Path,
				Reason: "TiKV has changed the file since this run began",
				Advice: hint.Words("stop TiKV, and run the command again")}
		}
		s.wrote = true
	}
	for name := range s.dict.files {
		if strings.HasPrefix(name, s.home+undoRoot) {
			if there, err := fsys.Exists(s.fs, s.currentPath(name)); err != nil {
				return err
			} else if !there {
				delete(s.dict.files, name)
			}
		}
	}
	b, err := s.dict.encode()
	if err != nil {
		return err
	}
	if err := s.mendKeys(); err != nil {
		return err
	}
	file := s.dict.Path
	like, err := fsys.Like(s.fs, file)
	if err != nil {
		return err
	}
	if err := fsys.ReplaceFile(s.fs, file, rewriteSuffix, b, like); err != nil {
		return err
	}
	if err := s.removeRenameIntent(); err != nil {
		return err
	}
	f, err := s.fs.OpenReadWrite(file, fsys.DiskWriteCategory)
	if err != nil {
		return errs.IO("open", file, err)
	}
	s.records, s.end, s.renamePending = f, int64(len(b)), false
	return nil
}

// mendKeys writes a damaged key dictionary anew.
func (s *store) mendKeys() error {
	if s.dataKeys == nil || s.dataKeys.damage == nil {
		return nil
	}
	name := s.fs.PathJoin(s.dir, KeyDict)
	like, err := fsys.Like(s.fs, name)
	if err != nil {
		return err
	}
	if err := fsys.ReplaceFile(s.fs, name, rewriteSuffix, s.dataKeys.corrected, like); err != nil {
		return err
	}
	s.dataKeys.damage = nil
	return nil
}

// checkKeyDict returns why TiKV cannot read the key dictionary. It is for stores without
// encrypted files.
func (s *store) checkKeyDict() error {
	name := s.fs.PathJoin(s.dir, KeyDict)
	there, err := fsys.Exists(s.fs, name)
	if err != nil {
		return err
	}
	if !there {
		if len(s.dict.files) == 0 { // TiKV removes file.dict
			return nil
		}
		return errs.Corruptf(name, 0, "the file is missing")
	}
	b, err := fsys.ReadFile(s.fs, name, fsys.MediumFile)
	if err != nil {
		return err
	}
	_, _, _, err = parseHeader(name, b)
	return err
}

// removeDicts removes dictionaries that no file needs. TiKV does not start with a damaged one, and
// makes new ones if encryption is on.
func (s *store) removeDicts() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.wrote {
		return nil
	}
	for _, name := range []string{FileDict, KeyDict} {
		name = s.fs.PathJoin(s.dir, name)
		if err := s.fs.Remove(name); err != nil && !errors.Is(err, os.ErrNotExist) {
			return errs.IO("remove", name, err)
		}
	}
	s.wrote, s.dict.Damage, s.dict.files = true, nil, map[string]Entry{}
	return fsys.SyncDir(s.fs, s.dir)
}

// hasChangedOnDisk tells whether somebody else has written the dictionary since it was read.
func (s *store) hasChangedOnDisk() (bool, error) {
	if s.wrote {
		return false, nil
	}
	there, err := fsys.Exists(s.fs, s.dict.Path)
	if err != nil || !there {
		hadContent := s.dict.sum != 0 // sum is the CRC of the file as it was read
		return hadContent, err
	}
	b, err := fsys.ReadFile(s.fs, s.dict.Path, fsys.LargeFile)
	return crc32.ChecksumIEEE(b) != s.dict.sum, err
}
