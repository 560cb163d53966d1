package found

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// This file chooses the MANIFEST of a database, which then says which SSTs and write-ahead logs to
// look for. For example, fsck has moved the MANIFEST to lost+found/#1234. Such a stray file is a
// candidate. It may also be outdated, or belong to another store, so it must be tested.
//
// The search moves no file. A placement pairs a candidate with the path where it belongs, and
// Result.View is a file system that shows the candidate at that path. r.with returns a copy of a
// Result with more placements. A guess is a run of log files that the caller has yet to accept.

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
	own, err := manifest.Load(s.fs, db.dir)
	if isWrongFile(err) { // CURRENT alone may be damaged
		own, err = manifest.LoadNewest(s.fs, db.dir, db.families)
	}
	if err != nil && !isWrongFile(err) {
		return nil, err
	}
	// Try the store's own MANIFEST. Each attempt works on a copy of r, so it can be dropped.
	if own != nil && !own.Repaired() {
		trial := *r
		if err := s.addSSTs(&trial, db, own); err != nil {
			return nil, err
		}
		if err := own.Complete(trial.View, db.dir, db.families); err == nil {
			*r = trial
			return s.guessWALs(r.View, db, own)
		} else if !isWrongFile(err) {
			return nil, err
		}
	}
	all, err := s.readManifestCandidates(r, db)
	if err != nil {
		return nil, err
	}
	for _, candidate := range all {
		trial := r.with(candidate.placement)
		if err := s.addSSTs(&trial, db, candidate.State); err != nil {
			return nil, err
		}
		wals, err := s.guessWALs(trial.View, db, candidate.State)
		if err != nil {
			return nil, err
		}
		if ok, err := s.acceptManifest(&trial, db, candidate.State, wals); err != nil {
			return nil, err
		} else if ok {
			*r = trial
			return wals, nil
		}
	}
	// No candidate fits. The store's own MANIFEST, if it reads, can still identify missing SSTs.
	if own == nil {
		return nil, nil
	}
	return nil, s.addSSTs(r, db, own)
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
		if origin, err := rocks.ReadOrigin(r.View, f.Path); err != nil || !s.mayBeOurs(origin) {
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
		var origin rocks.Origin
		matches := true // only a live SST can contradict st
		if live {
			// Read from s.fs: r.View may show a candidate in place of the store's own file.
			origin, matches, err = s.belongs(s.fs, path, manifest.Filed{CF: cf.ID, FileMeta: f})
		} else {
			origin, err = rocks.ReadOrigin(s.fs, path)
		}
		switch {
		case isWrongFile(err): // damaged, or still being written
		case err != nil || !matches:
			return false, err
		case live:
			confirming++
			sessions[origin.Session] = true
		case origin.ByRepair():
			surplus = append(surplus, path)
		case n >= st.NextFile:
			newer = append(newer, origin)
			unnamed++
		default:
			unnamed++
		}
	}
	namesNone := unnamed > 0 && confirming == 0
	hasUnknownSession := slices.ContainsFunc(newer, func(origin rocks.Origin) bool {
		return origin.Session == "" || !sessions[origin.Session]
	})
	if namesNone || hasUnknownSession {
		return false, nil
	}
	// If there are newer SSTs, or if no SST confirms st, the write-ahead logs must be intact.
	withWALs := *r
	for _, g := range wals {
		withWALs = withWALs.with(g.files...)
	}
	walReport, _, err := s.replay(withWALs.View, db, st)
	if err != nil {
		return false, err
	}
	if walReport.Err() != nil && (len(newer) > 0 || confirming == 0) {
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
