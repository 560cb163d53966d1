package found

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// database is a RocksDB of the store.
type database struct {
	dir, walDir string
	families    []string
	raft        bool
}

// database adds the MANIFEST and the SSTs of a database. It returns the write-ahead logs that may
// belong to it.
func (s *search) database(r *Result, db database) ([]guess, error) {
	st, err := manifest.Load(s.fs, db.dir)
	if err != nil && !other(err) {
		return nil, err
	}
	if err != nil { // CURRENT alone may be damaged
		if st, err = manifest.LoadNewest(s.fs, db.dir, db.families); err != nil && !other(err) {
			return nil, err
		}
	}
	if st != nil && !st.Repaired() {
		next := *r
		if err := s.tables(&next, db, st); err != nil {
			return nil, err
		}
		if err := st.Complete(next.View, db.dir, db.families); err == nil {
			*r = next
			return s.wals(r.View, db, st)
		} else if !other(err) {
			return nil, err
		}
	}
	all, err := s.manifests(r, db)
	if err != nil {
		return nil, err
	}
	for _, m := range all {
		next := r.with(m.placed)
		if err := s.tables(&next, db, m.State); err != nil {
			return nil, err
		}
		wals, err := s.wals(next.View, db, m.State)
		if err != nil {
			return nil, err
		}
		if ok, err := s.current(&next, db, m.State, wals); err != nil {
			return nil, err
		} else if ok {
			*r = next
			return wals, nil
		}
	}
	if st == nil {
		return nil, nil
	}
	return nil, s.tables(r, db, st)
}

// version is a candidate that reads as a MANIFEST.
type version struct {
	placed
	*manifest.State
}

// manifests returns the candidates that read as a MANIFEST of such a database, the newest first.
func (s *search) manifests(r *Result, db database) (all []version, err error) {
	path, number, err := manifest.Current(s.fs, db.dir)
	if err != nil && !other(err) {
		return nil, err
	}
	for _, c := range s.candidates {
		kind, n, named := manifest.ParseFileName(c.name(s.fs))
		if c.name(s.fs) != "" && kind != manifest.FileManifest {
			continue
		}
		at := path
		if at == "" { // without CURRENT, the MANIFEST with the highest number counts
			number = max(n, 1<<32)
			at = s.fs.PathJoin(db.dir, manifest.ManifestName(number))
		}
		p := s.at(c, Manifest, at, db.raft)
		if named { // an encrypted file has the key of its own name
			p.source = s.at(c, Manifest, s.fs.PathJoin(db.dir, c.name(s.fs)), db.raft).source
		}
		st, err := manifest.LoadFile(r.View.With(at, p.source), at, number)
		if err != nil && !other(err) {
			return nil, err
		}
		if err == nil && !st.Repaired() && len(st.CFs) == len(db.families) {
			all = append(all, version{p, st})
		}
	}
	slices.SortStableFunc(all, func(a, b version) int {
		return cmp.Or(cmp.Compare(b.NextFile, a.NextFile),
			cmp.Compare(len(b.Records), len(a.Records)))
	})
	return all, nil
}

// current tells whether a MANIFEST is the last one of this database. It notes the SSTs that ldb
// repair has added since.
//
// The store's SSTs must be those that the MANIFEST names. An SST that it cannot know yet shows
// that it is of an earlier time. There are two exceptions: ldb repair has made the SST, or the same
// process has, and the write-ahead logs still have all that was written since.
func (s *search) current(r *Result, db database, st *manifest.State, wals []guess) (bool, error) {
	names, err := s.fs.List(db.dir)
	if err != nil {
		return false, base.IO("list", db.dir, err)
	}
	for _, f := range r.Files {
		if f.Kind != SST {
			continue
		}
		if o, err := rocks.ReadOrigin(r.View, f.Path); err != nil || !s.ours(o) {
			return false, err
		}
	}
	sessions := map[string]bool{}
	var newer []rocks.Origin
	var surplus []string
	own, unnamed := 0, 0
	for _, name := range names {
		kind, n, ok := manifest.ParseFileName(name)
		if !ok || kind != manifest.FileTable {
			continue
		}
		path := s.fs.PathJoin(db.dir, name)
		cf, _, f, live := st.File(n)
		var o rocks.Origin
		if live { // the store's own file, even if the view has another one
			o, ok, err = s.belongs(s.fs, path, manifest.Filed{CF: cf.ID, FileMeta: f})
		} else {
			o, err = rocks.ReadOrigin(s.fs, path)
		}
		switch {
		case other(err): // damaged, or still being written
		case err != nil || !ok:
			return false, err
		case live:
			own++
			sessions[o.Session] = true
		case o.ByRepair():
			surplus = append(surplus, path)
		case n >= st.NextFile:
			newer = append(newer, o)
			fallthrough
		default:
			unnamed++
		}
	}
	if unnamed > 0 && own == 0 || slices.ContainsFunc(newer, func(o rocks.Origin) bool {
		return o.Session == "" || !sessions[o.Session]
	}) {
		return false, nil
	}
	whole := *r
	for _, g := range wals {
		whole = whole.with(g.files...)
	}
	rep, _, err := s.replay(whole.View, db, st)
	if err != nil {
		return false, err
	}
	if rep.Err() != nil && (len(newer) > 0 || own == 0) {
		return false, nil
	}
	r.Surplus = append(r.Surplus, surplus...)
	if err := st.Complete(r.View, db.dir, db.families); unnamed > 0 && err != nil {
		if other(err) {
			err = nil
		}
		return false, err
	}
	return true, nil
}
