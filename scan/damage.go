package scan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/found"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Damage lists the damage in the files of an opened store: OPTIONS, WAL and raft log, SSTs, blob
// files. The list has the damage that was met while opening the store and reading it since.
//
// All commands use these problems. A command that reads reports the damage and fails. A command
// that writes refuses if data would be lost, unless the user accepts the problem by name.
func (s *Store) Damage() []problem.Problem {
	id := s.Ident.StoreID
	ps := s.fileSearchProblems()
	reported := map[string]bool{}
	// addFile reports each path once. noCF is for a file without a known column family.
	const noCF = ""
	addFile := func(path, cf string, err error) {
		if !reported[path] {
			reported[path] = true
			ps = append(ps, &problem.DamagedFile{Store: id, Path: path, CF: cf,
				Reason: base.Reason(err)})
		}
	}
	for _, d := range s.Layout.BadOptions {
		addFile(d.Path, noCF, d.Err)
	}
	for _, err := range []error{s.Layout.BadKeys, s.Layout.BadConfig} {
		if e, ok := errors.AsType[*base.Error](err); ok {
			addFile(e.Path, noCF, e)
		}
	}
	dbs := s.Databases()
	if len(s.Tablets) > 0 && s.DB != nil {
		dbs = append(dbs, s.DB) // knows which keys readers have skipped
	}
	for _, db := range dbs {
		for _, p := range db.Log.Problems {
			ps = append(ps, &problem.WALDamage{Store: id, Path: p.Path, Offset: p.Offset,
				Reason: p.Kind.String() + ": " + p.Reason, Unknown: p.Kind == wal.Unsupported})
		}
		// Mended is damage in CURRENT or the MANIFEST. If the list of live SSTs had to be rebuilt
		// from the files, Rebuilt has the SSTs that are in doubt.
		if e, ok := errors.AsType[*base.Error](db.Mended); ok {
			addFile(e.Path, noCF, e)
		}
		if r := db.Rebuilt; r != nil {
			for _, p := range r.Unreadable {
				addFile(p, noCF, errors.New("no table can be read from it, and the MANIFEST that had "+
					"its keys is lost"))
			}
			for _, p := range r.Empty {
				addFile(p, noCF, errors.New("the SST is empty: most likely TiKV had just begun to write "+
					"it; if not, its rows are lost"))
			}
			for _, d := range r.Ranges {
				ps = append(ps, s.doubtfulSSTsProblem("the SST deletes ranges of keys, and it is left out: rows "+
					"that it deleted may be back", d))
			}
			if len(r.Unfinished) > 0 {
				ps = append(ps, s.unfinishedCompactionProblem(r.Unfinished))
			}
			for _, u := range r.Unsure {
				ps = append(ps, s.sstOrderProblem(u))
			}
		}
		// Unnamed counts the SSTs outside of a MANIFEST whose end is cut off.
		if db.Unnamed > 0 {
			addFile(db.State.Path, noCF, base.Corruptf("", 0,
				"the file ends in the middle of a record, and %s not named in it: data that is "+
					"only there is lost, and TiKV deletes such tables when it starts",
				text.Plural(db.Unnamed, "table is", "tables are")))
		}
		// Lost SSTs, and then damaged blocks. If readers skip damage, the problem names the keys
		// that they miss.
		addKeys := func(cf, path string, first, last []byte, err error) {
			ps = append(ps, &problem.UnreadableKeys{Store: id, Dir: s.Layout.Dir, Path: path,
				CF:    cf,
				First: keyText(first), Last: keyText(last), Reason: base.Reason(err)})
		}
		for _, name := range db.Names() {
			for _, t := range db.CF(name).Lost() {
				path := db.TablePath(t.Number)
				if !s.options.SkipDamage {
					addFile(path, name, t.Err)
					continue
				}
				addKeys(name, path, t.Smallest.User, t.Largest.User, t.Err)
				reported[path] = true
			}
		}
		for _, g := range db.Gaps() {
			if !reported[g.Path] {
				addKeys(g.CF, g.Path, g.First, g.Last, g.Err)
			}
		}
	}
	// TitanMended is damage in Titan's MANIFEST.
	if e, ok := errors.AsType[*base.Error](s.TitanMended); ok {
		addFile(e.Path, noCF, e)
	}
	if s.Titan != nil {
		for _, f := range s.Titan.Missing {
			addFile(s.Titan.Path(f.Number), noCF, s.Titan.Damage(f.Number))
		}
	}
	// Last come the problems from Lacks, those of raft-engine's files, and those from Met.
	ps = append(append(ps, s.addedDamage...), s.raftLogDamage()...)
	s.entryDamageMu.Lock()
	defer s.entryDamageMu.Unlock()
	for _, p := range s.entryDamage {
		ps = append(ps, p)
	}
	return ps
}

// HidesRows returns the first damage that may hide rows, or show old ones; nil if there is none. A
// lost OPTIONS, CURRENT or MANIFEST alone need not hide rows, because the SSTs remain.
func (s *Store) HidesRows() problem.Problem {
	// harmless has the paths of the damaged files that only describe the store. These are OPTIONS
	// files, Titan's MANIFEST (TitanMended), last_tikv.toml (BadConfig), and RocksDB's CURRENT or
	// MANIFEST (Mended).
	harmless := map[string]bool{}
	for _, d := range s.Layout.BadOptions {
		harmless[d.Path] = true
	}
	markHarmless := func(err error) {
		if e, ok := errors.AsType[*base.Error](err); ok {
			harmless[e.Path] = true
		}
	}
	markHarmless(s.TitanMended)
	// last_tikv.toml may name the directory of the write-ahead logs. Its damage is harmless only if
	// the logs were found anyway.
	if s.DB != nil && len(s.DB.Log.Logs) > 0 {
		markHarmless(s.Layout.BadConfig)
	}
	for _, db := range s.Databases() {
		// With Unnamed SSTs, the lost end of the MANIFEST may have named files with rows.
		if db.Unnamed == 0 {
			markHarmless(db.Mended)
		}
	}
	for _, p := range s.Damage() {
		switch p := p.(type) {
		case *problem.RaftLogDamage:
			// Applied rows are in the database. Only the last writes can be in the raft log alone.
		case *problem.FoundFile:
			// The missing file was found in another directory, and readers see it.
		case *problem.UnlistedSST:
			// With Search, the view has the records of that SST.
			if !s.options.Search {
				return p
			}
		case *problem.DamagedFile:
			if !harmless[p.Path] {
				return p
			}
		default:
			return p
		}
	}
	return nil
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

// Lacks records a reason why the rows of the store are incomplete. Damage returns it from then on.
func (s *Store) Lacks(p problem.Problem) { s.addedDamage = append(s.addedDamage, p) }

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
		return text.Hex(key)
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

// maxEntryDamage is how many damaged places of the raft log a store remembers.
const maxEntryDamage = 200

// Met adds the error of an unreadable raft log entry to the damage of the store. Each damaged
// place is added once.
func (s *Store) Met(err error) {
	p := s.EntryDamage(err)
	s.entryDamageMu.Lock()
	defer s.entryDamageMu.Unlock()
	known := slices.ContainsFunc(s.entryDamage, func(q *problem.RaftLogDamage) bool {
		return *q == *p
	})
	if !known && len(s.entryDamage) < maxEntryDamage {
		s.entryDamage = append(s.entryDamage, p)
	}
}

// ReadableLog is the raft store without the entries that cannot be read. They become damage of the
// store.
func (s *Store) ReadableLog() raftlog.Store { return readableLog{s.Raft, s.Met} }

// readableLog is a raft store whose Entries skips unreadable entries, and passes their errors to
// noteDamage.
type readableLog struct {
	raftlog.Store
	noteDamage func(error)
}

func (l readableLog) Entries(region, from, to uint64, fn func(raftstate.Entry) error) error {
	first, last, ok, err := l.Bounds(region)
	if err != nil || !ok {
		return err
	}
	return raftlog.Readable(l.Store, region, max(from, first), min(to, raftlog.After(last)),
		l.noteDamage,
		fn)
}

// EntryDamage turns the error of an unreadable raft log entry into a problem.
func (s *Store) EntryDamage(err error) *problem.RaftLogDamage {
	p := &problem.RaftLogDamage{Store: s.Ident.StoreID, Path: s.Layout.RaftDir, Reason: err.Error()}
	if e, ok := errors.AsType[*base.Error](err); ok && e.Path != "" {
		p.Path, p.Reason = e.Path, base.Reason(err)
		if e.Region != 0 {
			p.Reason += fmt.Sprintf(" (entries of region %d)", e.Region)
		}
	}
	return p
}

// LogCut tells whether the raft store has damage that may have cut off the end of any region's log.
// The single unreadable entries that were passed to Met do not count: their region is known.
func (s *Store) LogCut() bool {
	if db := s.RaftDB; db != nil {
		// A raft RocksDB has damage in a write-ahead log, in an SST (Gaps), or in its MANIFEST
		// (Mended).
		return len(db.Log.Problems)+len(db.Gaps()) > 0 || db.Mended != nil
	}
	return len(s.raftLogDamage()) > 0
}

// LogAfterDamage tells whether the entry at index was written after all damage that LogCut reports.
// If so, that damage has cost the region no later entry.
//
// Only raft-engine can show this order. The answer is also false if its newest file was found
// elsewhere, and may be an old copy (Unproven).
func (s *Store) LogAfterDamage(region, index uint64) bool {
	e, ok := s.Raft.(*raftlog.Engine)
	return ok && e.AfterDamage(region, index) &&
		!slices.ContainsFunc(s.Found.Files, func(f found.File) bool { return f.Unproven })
}

// raftLogDamage lists the parts of raft-engine's files that TiKV drops without a message.
func (s *Store) raftLogDamage() []problem.Problem {
	rep := s.RaftReport
	if rep == nil {
		return nil
	}
	var ps []problem.Problem
	add := func(path, reason string) {
		ps = append(ps, &problem.RaftLogDamage{Store: s.Ident.StoreID, Path: path, Reason: reason})
	}
	// raft-engine always has a file to append to. The rewrite queue alone has only old entries.
	appendable := func(f raftlog.FileReport) bool { return f.Queue == raftlog.Append }
	if !slices.ContainsFunc(rep.Files, appendable) {
		add(rep.Dir, "there are no raft log files")
	}
	for _, f := range s.Found.Files {
		if f.Unproven {
			add(f.Path, f.From+" may be an older copy, without the last entries and votes")
		}
	}
	for _, f := range rep.Files {
		switch {
		case f.Skipped:
			add(f.Path, f.SkippedWhat())
		case f.BadHeader != "":
			add(f.Path, "its header does not decode ("+f.BadHeader+"); TiKV empties the file")
		case f.Behind > 0:
			add(f.Path, fmt.Sprintf("the batch at offset %d does not decode (%s), and sound ones "+
				"follow from offset %d on: TiKV drops all of them", f.Valid, f.Stop, f.Behind))
		case f.Torn:
			add(f.Path, "the entries of its last batch are damaged; TiKV drops the batch")
		}
	}
	for _, path := range rep.Ignored {
		add(path, "TiKV ignores the file, because there is a gap in the file numbers")
	}
	if n := rep.DroppedAtomic; n > 0 {
		add(rep.Dir, text.Plural(n, "atomic group of the rewrite queue has no end",
			"atomic groups of the rewrite queue have no end"))
	}
	return ps
}

// DroppedTails describes the incomplete ends of files, one sentence for each. They do not count as
// damage: a killed process leaves such ends, and the engines always drop them. But real damage at
// the end of a file looks the same.
//
// The list is empty if TiKV runs (AsOf is set), because it is still writing the files.
func (s *Store) DroppedTails() []string {
	out := []string{}
	if !s.AsOf.IsZero() {
		return out
	}
	for _, db := range s.Databases() {
		if db.State.TornTail {
			out = append(out, db.State.Path+" ends in the middle of a record, which is dropped")
		}
		if path := db.Log.TornPath(); path != "" {
			out = append(out, path+" ends in the middle of a record, which is dropped")
		}
		for _, l := range db.Log.Logs {
			if l.Zeros > 0 {
				out = append(out, fmt.Sprintf("the last %d bytes of %s are zeros: after a power "+
					"failure that is normal, and after ddrescue its last writes may be lost", l.Zeros,
					l.Path))
			}
		}
	}
	if s.Titan != nil && s.Titan.Manifest().Torn > 0 {
		out = append(out, s.Titan.Manifest().Path+
			" ends in the middle of a record, which is dropped")
	}
	if s.RaftReport != nil {
		for _, f := range s.RaftReport.Files {
			if f.Tail == raftlog.TailOther && f.Behind == 0 { // zeros are preallocated space
				out = append(out, fmt.Sprintf("%s is readable up to offset %d of %d (%s); the "+
					"rest is dropped",
					f.Path, f.Valid, f.Size, f.Stop))
			}
		}
	}
	return out
}

// checkFamilies returns an error if the MANIFEST names too few column families: its end is lost.
func (s *Store) checkFamilies() error {
	for _, cf := range families {
		if s.DB.CF(cf) == nil {
			return base.Corruptf(s.DB.State.Path, 0, "it has no column family %q: its end is lost",
				cf)
		}
	}
	return nil
}
