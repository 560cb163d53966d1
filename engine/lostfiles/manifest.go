package lostfiles

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// This file chooses the MANIFEST of a database, which then says which SSTs and write-ahead logs to
// look for. For example, fsck has moved the MANIFEST to lost+found/#1234. Such a stray file is a
// candidate. It may also be outdated, or belong to another store, so it must be tested.
//
// The search moves no file. It tests a candidate in a copy of the Result, whose View is a file
// system that shows the candidate at the path where it belongs.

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
func (s *search) searchDatabase(r *Result, db database) ([]guess, error) {
	own, err := s.loadOwnManifest(db)
	if err != nil {
		return nil, err
	}
	if own != nil && !own.Repaired() {
		trial := *r
		if err := s.addSSTs(&trial, db, own); err != nil {
			return nil, err
		}
		complete, err := isComplete(own, trial.View, db)
		if err != nil {
			return nil, err
		}
		if complete {
			*r = trial
			return s.guessWALs(r.View, db, own)
		}
	}
	candidates, err := s.readManifestCandidates(r, db)
	if err != nil {
		return nil, err
	}
	for _, candidate := range candidates {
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

// loadOwnManifest returns the MANIFEST in the directory of db. A missing, damaged or unsupported
// file (isWrongFile) is no error: the search goes on without it.
func (s *search) loadOwnManifest(db database) (*manifest.State, error) {
	own, err := manifest.Load(s.fs, db.dir)
	if isWrongFile(err) { // CURRENT alone may be damaged
		own, err = manifest.LoadNewest(s.fs, db.dir, db.families)
	}
	if err != nil && !isWrongFile(err) {
		return nil, err
	}
	return own, nil
}

// isComplete is false if the MANIFEST st seems to have lost its last records.
func isComplete(st *manifest.State, view *fsys.View, db database) (bool, error) {
	err := st.Complete(view, db.dir, db.families)
	if err != nil && !isWrongFile(err) {
		return false, err
	}
	return err == nil, nil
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
	currentPath, currentNumber, err := manifest.Current(s.fs, db.dir)
	if err != nil && !isWrongFile(err) {
		return nil, err
	}
	for _, c := range s.candidates {
		formerName := c.name(s.fs) // "" if it is lost, as after fsck
		kind, formerNumber, _ := manifest.ParseFileName(formerName)
		if formerName != "" && kind != manifest.FileManifest {
			continue
		}
		path, number := currentPath, currentNumber
		if currentPath == "" { // without CURRENT, the MANIFEST with the highest number counts
			const aboveUsualNumbers = 1 << 32
			number = max(formerNumber, aboveUsualNumbers)
			path = s.fs.PathJoin(db.dir, manifest.ManifestName(number))
		}
		p := s.placeManifest(c, db, path)
		st, err := manifest.LoadFile(r.View.With(path, p.source), path, number)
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

// placeManifest pairs c with the path at which a view will show it.
//
// The source of a placement opens and decrypts the file. The encryption key belongs to the file's
// former name. So if that name is known, the source comes from a placement under that name.
func (s *search) placeManifest(c *candidate, db database, path string) placement {
	p := s.placeAt(c, Manifest, path, db.raft)
	formerName := c.name(s.fs)
	if _, _, isKnown := manifest.ParseFileName(formerName); isKnown {
		p.source = s.placeAt(c, Manifest, s.fs.PathJoin(db.dir, formerName), db.raft).source
	}
	return p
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
		return false, errs.IO("list", db.dir, err)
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
	complete, err := isComplete(st, r.View, db)
	if unnamed == 0 {
		return true, nil
	}
	return complete, err
}
