package lostfiles

import (
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/titan"
)

// This file replaces missing or damaged SSTs and blob files by candidates: stray files, for example
// from lost+found. A candidate must have the exact size that the MANIFEST records. It must also
// read without damage and match the MANIFEST's description; the two functions named IsIntact test
// that. The replacement happens only in the view of the Result.

// candidatesBySize returns the candidates by their size in bytes.
func (s *search) candidatesBySize() map[uint64][]*candidate {
	out := map[uint64][]*candidate{}
	for _, c := range s.candidates {
		out[uint64(c.info.Size())] = append(out[uint64(c.info.Size())], c)
	}
	return out
}

// replaceIfDamaged adds to r the first candidate that is intact at like.Path, unless the store's
// own file is intact. isIntact checks the file that fs shows there; own is true for the store's
// file.
func (s *search) replaceIfDamaged(r *Result, like File, candidates []*candidate,
	isIntact func(fs fsys.FS, own bool) (bool, error)) error {
	if len(candidates) == 0 {
		return nil
	}
	const ownFile, foundFile = true, false
	intact, err := isIntact(r.View, ownFile)
	fatal := err != nil && !isWrongFile(err) // a missing or damaged file does not end the search
	if intact || fatal {
		return err
	}
	for _, c := range candidates {
		next := r.with(s.placeAt(c, like.Kind, like.Path, like.Raft))
		if ok, err := isIntact(next.View, foundFile); err != nil && !isWrongFile(err) {
			return err
		} else if ok {
			*r = next
			return nil
		}
	}
	return nil
}

// addSSTs adds replacements for the live SSTs that are missing or damaged.
func (s *search) addSSTs(r *Result, db database, st *manifest.State) error {
	sized := s.candidatesBySize()
	for f := range st.Files() {
		path := s.fs.PathJoin(db.dir, manifest.TableName(f.Number))
		err := s.replaceIfDamaged(r, File{Kind: SST, Path: path, Raft: db.raft}, sized[f.Size],
			func(fs fsys.FS, own bool) (bool, error) {
				if !own {
					if _, ok, err := s.belongs(fs, path, f); !ok {
						return false, err
					}
				}
				return rocks.IsIntact(fs, path, f.FileMeta)
			})
		if err != nil {
			return err
		}
	}
	return nil
}

// belongs tells whether the SST at path is the one that f describes. A matching unique id in the
// MANIFEST proves that. Without such an id, the SST's properties must agree with f (fits), and must
// not name another database.
func (s *search) belongs(fs fsys.FS, path string, f manifest.Filed) (rocks.Origin, bool, error) {
	o, err := rocks.ReadOrigin(fs, path)
	if err != nil {
		return o, false, err
	}
	fits, proven := o.Fits(f)
	return o, proven || (fits && s.mayBeOurs(o)), nil
}

// mayBeOurs is false if an SST has the id of a database that is not one of this store. Three kinds
// of SST do not show their database, and pass: those without an id, ingested ones, and those of ldb
// repair.
func (s *search) mayBeOurs(o rocks.Origin) bool {
	return o.DB == "" || o.Ingested || o.ByRepair() || s.identities[o.DB]
}

// addBlobs adds the live blob files that are missing or damaged.
func (s *search) addBlobs(r *Result) error {
	dir := s.layout.TitanDir
	if dir == "" {
		return nil
	}
	m, err := titan.LoadManifest(r.View, dir)
	if m == nil {
		if isWrongFile(err) {
			return nil
		}
		return err
	}
	sized := s.candidatesBySize()
	for _, f := range m.Sorted() {
		err := s.replaceIfDamaged(r, File{Kind: Blob, Path: s.fs.PathJoin(dir, f.Name())},
			sized[f.Size],
			func(fs fsys.FS, _ bool) (bool, error) { return m.IsIntact(fs, dir, f) })
		if err != nil {
			return err
		}
	}
	return nil
}
