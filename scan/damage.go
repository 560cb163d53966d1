package scan

import (
	"cmp"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/rebuild"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Damage lists the damage in the files of an opened store: OPTIONS, WAL and raft log, SSTs, blob
// files. The list has the damage that was met while opening the store and reading it since.
//
// All commands use these problems. A command that reads reports the damage and fails. A command
// that writes refuses if data would be lost, unless the user accepts the problem by name. Bytes
// that are not damaged, but unknown to this tool, are a problem.UnsupportedFormat. That always
// refuses.
func (s *Store) Damage() []problem.Problem {
	list := damageList{store: s, problems: s.fileSearchProblems(), reported: map[string]bool{}}
	list.addSettingsFiles()
	if s.Ident.APIVersion < 0 || s.Ident.APIVersion > raftstate.APIV2 {
		list.add(&problem.UnsupportedFormat{Store: s.Ident.StoreID, Path: s.Layout.KVDir,
			Reason: "API version " + s.Ident.APIVersion.String()})
	}
	for _, db := range s.Databases() {
		list.addDatabase(db)
	}
	if len(s.Tablets) > 0 && s.DB != nil {
		// Databases omits the database that joins the tablets. But readers use that one, so it
		// knows which keys they have skipped.
		list.addDatabase(s.DB)
	}
	list.addTitan()
	list.add(s.addedDamage...)
	list.add(s.raftLogDamage()...)
	list.addUnreadableEntries()
	return list.problems
}

// Lacks records a reason why the rows of the store are incomplete. Damage returns it from then on.
func (s *Store) Lacks(p problem.Problem) { s.addedDamage = append(s.addedDamage, p) }

// damageList collects the result of Damage.
type damageList struct {
	store    *Store
	problems []problem.Problem
	reported map[string]bool // paths of the files that are listed as damaged or lost
}

// addSettingsFiles adds the OPTIONS files, the encryption keys and TiKV's configuration.
func (l *damageList) addSettingsFiles() {
	for _, bad := range l.store.Layout.BadOptions {
		l.addFile(bad.Path, noCF, bad.Err)
	}
	l.addFileOfError(l.store.Layout.BadKeys)
	l.addFileOfError(l.store.Layout.BadConfig)
}

func (l *damageList) addDatabase(db *rocks.DB) {
	l.addWALs(db)
	l.addManifest(db)
	l.addLostSSTs(db)
	l.addDamagedBlocks(db)
}

func (l *damageList) addWALs(db *rocks.DB) {
	for _, p := range db.Log.Problems {
		if p.Kind == wal.Unsupported {
			l.add(&problem.UnsupportedFormat{Store: l.store.Ident.StoreID, Path: p.Path,
				Reason: p.Reason})
			continue
		}
		l.add(&problem.WALDamage{Store: l.store.Ident.StoreID, Path: p.Path, Offset: p.Offset,
			Reason: p.Kind.String() + ": " + p.Reason, Undecodable: true})
	}
}

// addManifest adds the damage in CURRENT or the MANIFEST, and its consequences.
func (l *damageList) addManifest(db *rocks.DB) {
	manifestErr := db.Mended
	l.addFileOfError(manifestErr)
	if db.Rebuilt != nil {
		l.addDoubtfulSSTs(db.Rebuilt)
	}
}

// addDoubtfulSSTs adds the doubts that remain if the list of live SSTs was rebuilt from the files.
func (l *damageList) addDoubtfulSSTs(report *rebuild.Report) {
	for _, path := range report.Unreadable {
		l.addFile(path, noCF, errors.New("no table can be read from it, and the MANIFEST that had "+
			"its keys is lost"))
	}
	for _, rangeDeleters := range report.Ranges {
		l.add(l.store.doubtfulSSTsProblem("the SST deletes ranges of keys, and it is left out: rows "+
			"that it deleted may be back", rangeDeleters))
	}
	if len(report.Unfinished) > 0 {
		l.add(l.store.unfinishedCompactionProblem(report.Unfinished))
	}
	for _, unknownOrder := range report.Unsure {
		l.add(l.store.sstOrderProblem(unknownOrder))
	}
}

// addLostSSTs adds each lost SST. If readers skip damage, the problem names the keys they miss.
func (l *damageList) addLostSSTs(db *rocks.DB) {
	for _, cf := range db.Names() {
		for _, sst := range db.CF(cf).Lost() {
			path := db.TablePath(sst.Number)
			if !l.store.options.SkipDamage {
				l.addFile(path, cf, sst.Err)
				continue
			}
			l.addKeys(path, cf, sst.Smallest.User, sst.Largest.User, sst.Err)
			l.reported[path] = true
		}
	}
}

// addDamagedBlocks adds the keys that readers have skipped, unless their entire file is listed.
func (l *damageList) addDamagedBlocks(db *rocks.DB) {
	for _, gap := range db.Gaps() {
		if !l.reported[gap.Path] {
			l.addKeys(gap.Path, gap.CF, gap.First, gap.Last, gap.Err)
		}
	}
}

// addTitan adds the damage in Titan's MANIFEST, and the missing blob files.
func (l *damageList) addTitan() {
	titan, manifestErr := l.store.Titan, l.store.TitanMended
	l.addFileOfError(manifestErr)
	if titan == nil {
		return
	}
	for _, f := range titan.Missing {
		l.addFile(titan.Path(f.Number), noCF, titan.Damage(f.Number))
	}
}

// addUnreadableEntries adds the raft log entries at which readers have failed so far.
func (l *damageList) addUnreadableEntries() {
	l.store.entryDamageMu.Lock()
	defer l.store.entryDamageMu.Unlock()
	for _, p := range l.store.entryDamage {
		l.add(p)
	}
}

// noCF is for a file without a known column family.
const noCF = ""

// addFileOfError adds the file that err names. err may be nil.
func (l *damageList) addFileOfError(err error) {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		l.addFile(e.Path, noCF, e)
	}
}

// addFile adds a damaged file, once for each path.
func (l *damageList) addFile(path, cf string, err error) {
	if l.reported[path] {
		return
	}
	l.reported[path] = true
	if p := AsUnsupported(l.store.Ident.StoreID, path, err); p != nil {
		l.add(p)
		return
	}
	l.add(&problem.DamagedFile{Store: l.store.Ident.StoreID, Path: path, CF: cf,
		Reason: errs.Reason(err), Undecodable: errs.IsUndecodable(err),
		InTablet: l.store.Layout.Tablets})
}

// AsUnsupported returns the problem for an error about a file whose format this tool does not know.
// It returns nil for all other errors, also for those with a next step, such as a missing key.
func AsUnsupported(store uint64, path string, err error) *problem.UnsupportedFormat {
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || !errors.Is(err, errs.ErrUnsupported) || errs.Advice(err) != nil {
		return nil
	}
	return &problem.UnsupportedFormat{Store: store, Path: cmp.Or(path, e.Path), Reason: e.Reason}
}

func (l *damageList) addKeys(path, cf string, first, last []byte, err error) {
	if AsUnsupported(l.store.Ident.StoreID, path, err) != nil {
		l.addFile(path, cf, err)
		return
	}
	l.add(&problem.UnreadableKeys{Store: l.store.Ident.StoreID, Dir: l.store.Layout.Dir, Path: path,
		CF: cf, First: keyText(first), Last: keyText(last), Reason: errs.Reason(err),
		Undecodable: errs.IsUndecodable(err), InTablet: l.store.Layout.Tablets})
}

func (l *damageList) add(problems ...problem.Problem) {
	l.problems = append(l.problems, problems...)
}

// Databases returns the databases of the store that are open: the key-value database or all
// tablets, and a raft RocksDB.
func (s *Store) Databases() []*rocks.DB {
	out := slices.Clone(s.Tablets)
	if len(out) == 0 && s.DB != nil {
		out = append(out, s.DB)
	}
	if s.RaftDB != nil {
		out = append(out, s.RaftDB)
	}
	return out
}

// keyText describes a database key: by table and row if it has them, else in hex. The key may be
// shorter than a real one, as separators of blocks are.
func keyText(key []byte) string {
	switch {
	case len(key) == 0:
		return "the beginning"
	case key[0] == 0xFF:
		return "the end"
	}
	if len(key) < 2 || key[0] != mvcc.DataPrefix {
		return humanize.Hex(key)
	}
	var user []byte
	// A marker follows each group of eight bytes. It is 0xFF, less the number of padding bytes.
	for rest := key[1:]; len(rest) > 0; rest = rest[9:] {
		if len(rest) < 9 {
			user = append(user, rest[:min(len(rest), 8)]...)
			break
		}
		if pad := int(0xFF - rest[8]); pad > 0 {
			user = append(user, rest[:max(8-pad, 0)]...)
			break
		}
		user = append(user, rest[:8]...)
	}
	return mvcc.DescribeUserKey(user).String()
}

// checkFamilies returns an error if the MANIFEST names too few column families: its end is lost.
func (s *Store) checkFamilies() error {
	for _, cf := range families {
		if s.DB.CF(cf) == nil {
			return errs.Corruptf(s.DB.State.Path, 0, "it has no column family %q: its end is lost",
				cf)
		}
	}
	return nil
}
