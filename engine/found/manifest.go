package found

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// This file chooses the MANIFEST of a database, which then says which SSTs and write-ahead logs to
// look for. A candidate is a stray file, for example in lost+found, that may be one of the store's.

// database is a RocksDB of the store.
type database struct {
	dir, walDir string
	families    []string
	raft        bool
}

// searchDatabase adds the missing MANIFEST and SSTs of a database to r. It returns the write-ahead
// logs that may belong to the database.
//
// It keeps the store's own MANIFEST if that is complete and not the work of ldb repair. Otherwise
// it takes the newest candidate that acceptManifest accepts.
//
// Two methods of manifest.State decide this. Repaired tells that ldb repair has written the
// MANIFEST. Complete returns an error if the MANIFEST seems to have lost its last records.
// isWrongFile(err) means that a file is missing, damaged or of an unsupported format; the search
// goes on after such an error.
func (s *search) searchDatabase(r *Result, db database) ([]guess, error) {
	st, err := manifest.Load(s.fs, db.dir)
	if isWrongFile(err) { // CURRENT alone may be damaged
		st, err = manifest.LoadNewest(s.fs, db.dir, db.families)
	}
	if err != nil && !isWrongFile(err) {
		return nil, err
	}
	// Try the store's own MANIFEST. Each attempt works on a copy of r, so it can be dropped.
	if st != nil && !st.Repaired() {
		next := *r
		if err := s.addSSTs(&next, db, st); err != nil {
			return nil, err
		}
		if err := st.Complete(next.View, db.dir, db.families); err == nil {
			*r = next
			return s.guessWALs(r.View, db, st)
		} else if !isWrongFile(err) {
			return nil, err
		}
	}
	all, err := s.readManifestCandidates(r, db)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		next := r.with(m.placement)
		if err := s.addSSTs(&next, db, m.State); err != nil {
			return nil, err
		}
		wals, err := s.guessWALs(next.View, db, m.State)
		if err != nil {
			return nil, err
		}
		if ok, err := s.acceptManifest(&next, db, m.State, wals); err != nil {
			return nil, err
		} else if ok {
			*r = next
			return wals, nil
		}
	}
	// No candidate fits. The store's own MANIFEST, if it reads, can still identify missing SSTs.
	if st == nil {
		return nil, nil
	}
	return nil, s.addSSTs(r, db, st)
}

// manifestCandidate is a candidate that reads as a MANIFEST.
type manifestCandidate struct {
	placement
	*manifest.State
}

// readManifestCandidates returns the candidates that read as a MANIFEST with as many column
// families as db, the newest first. It leaves out those that ldb repair has written. Each is placed
// at the path that CURRENT names.
func (s *search) readManifestCandidates(r *Result, db database) (all []manifestCandidate,
	err error) {
	path, number, err := manifest.Current(s.fs, db.dir)
	if err != nil && !isWrongFile(err) {
		return nil, err
	}
	for _, c := range s.candidates {
		kind, n, named := manifest.ParseFileName(c.name(s.fs))
		// c.name is the file's former name in a store; "" if that is lost, as after fsck.
		if c.name(s.fs) != "" && kind != manifest.FileManifest {
			continue
		}
		at := path
		if at == "" { // without CURRENT, the MANIFEST with the highest number counts
			const aboveUsualNumbers = 1 << 32
			number = max(n, aboveUsualNumbers)
			at = s.fs.PathJoin(db.dir, manifest.ManifestName(number))
		}
		p := s.placeAt(c, Manifest, at, db.raft)
		if named { // an encrypted file has the key of its own name
			p.source = s.placeAt(c, Manifest, s.fs.PathJoin(db.dir, c.name(s.fs)), db.raft).source
		}
		st, err := manifest.LoadFile(r.View.With(at, p.source), at, number)
		if err != nil && !isWrongFile(err) {
			return nil, err
		}
		if err == nil && !st.Repaired() && len(st.CFs) == len(db.families) {
			all = append(all, manifestCandidate{p, st})
		}
	}
	slices.SortStableFunc(all, func(a, b manifestCandidate) int {
		return cmp.Or(cmp.Compare(b.NextFile, a.NextFile),
			cmp.Compare(len(b.Records), len(a.Records)))
	})
	return all, nil
}

// acceptManifest tells whether the found MANIFEST st is the latest one of this database. An
// outdated MANIFEST would silently drop the SSTs that were written after it. wals are the
// write-ahead logs that were found for st.
//
// The SSTs in the database's directory are the evidence. Those that do not open are ignored.
//   - An SST that st names must match its description in st. It then confirms st.
//   - An SST of ldb repair says nothing about st. It is added to r.Surplus.
//   - An SST with a number that st has not given out yet is newer than st. It may come from a flush
//     or a compaction that a crash has interrupted. So it is tolerated if the same run of RocksDB
//     (session) wrote a confirming SST, and the write-ahead logs are intact.
//
// If the result is false, the caller must discard r.
func (s *search) acceptManifest(r *Result, db database, st *manifest.State, wals []guess) (bool,
	error) {
	names, err := s.fs.List(db.dir)
	if err != nil {
		return false, base.IO("list", db.dir, err)
	}
	// The SSTs that were found must not come from another store.
	for _, f := range r.Files {
		if f.Kind != SST {
			continue
		}
		if o, err := rocks.ReadOrigin(r.View, f.Path); err != nil || !s.mayBeOurs(o) {
			return false, err
		}
	}
	// Compare each SST of the directory with st.
	sessions := map[string]bool{} // RocksDB sessions that wrote the live SSTs
	var newer []rocks.Origin      // SSTs that were written after st
	var surplus []string
	confirming, unnamed := 0, 0 // SSTs in the directory that st names, and that it does not
	for _, name := range names {
		kind, n, ok := manifest.ParseFileName(name)
		if !ok || kind != manifest.FileTable {
			continue
		}
		path := s.fs.PathJoin(db.dir, name)
		cf, _, f, live := st.File(n)
		var o rocks.Origin
		matches := true // only a live SST can contradict st
		if live {       // the store's own file, even if the view has another one
			o, matches, err = s.belongs(s.fs, path, manifest.Filed{CF: cf.ID, FileMeta: f})
		} else {
			o, err = rocks.ReadOrigin(s.fs, path)
		}
		switch {
		case isWrongFile(err): // damaged, or still being written
		case err != nil || !matches:
			return false, err
		case live:
			confirming++
			sessions[o.Session] = true
		case o.ByRepair():
			surplus = append(surplus, path)
		case n >= st.NextFile:
			newer = append(newer, o)
			unnamed++
		default:
			unnamed++
		}
	}
	namesNone := unnamed > 0 && confirming == 0
	hasUnknownSession := slices.ContainsFunc(newer, func(o rocks.Origin) bool {
		return o.Session == "" || !sessions[o.Session]
	})
	if namesNone || hasUnknownSession {
		return false, nil
	}
	// If there are newer SSTs, or if no SST confirms st, the write-ahead logs must be intact.
	withWALs := *r
	for _, g := range wals {
		withWALs = withWALs.with(g.files...)
	}
	rep, _, err := s.replay(withWALs.View, db, st)
	if err != nil {
		return false, err
	}
	if rep.Err() != nil && (len(newer) > 0 || confirming == 0) {
		return false, nil
	}
	r.Surplus = append(r.Surplus, surplus...)
	// With SSTs that st does not name, there must be no sign that st has lost its end.
	err = st.Complete(r.View, db.dir, db.families)
	if err == nil || unnamed == 0 {
		return true, nil
	}
	if isWrongFile(err) {
		return false, nil
	}
	return false, err
}
