package found

import (
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/titan"
)

// bySize returns the candidates by their size in bytes.
func (s *search) bySize() map[uint64][]*candidate {
	out := map[uint64][]*candidate{}
	for _, c := range s.candidates {
		out[uint64(c.info.Size())] = append(out[uint64(c.info.Size())], c)
	}
	return out
}

// replace adds the first candidate that is whole at path, unless the store's own file is.
func (s *search) replace(r *Result, like File, candidates []*candidate,
	whole func(fs base.FS, own bool) (bool, error)) error {
	if len(candidates) == 0 {
		return nil
	}
	if ok, err := whole(r.View, true); ok || err != nil && !other(err) {
		return err
	}
	for _, c := range candidates {
		next := r.with(s.at(c, like.Kind, like.Path, like.Raft))
		if ok, err := whole(next.View, false); err != nil && !other(err) {
			return err
		} else if ok {
			*r = next
			return nil
		}
	}
	return nil
}

// tables adds the live SSTs of a version that are missing or damaged.
func (s *search) tables(r *Result, db database, st *manifest.State) error {
	sized := s.bySize()
	for f := range st.Files() {
		path := s.fs.PathJoin(db.dir, manifest.TableName(f.Number))
		err := s.replace(r, File{Kind: SST, Path: path, Raft: db.raft}, sized[f.Size],
			func(fs base.FS, own bool) (bool, error) {
				if !own {
					if _, ok, err := s.belongs(fs, path, f); !ok {
						return false, err
					}
				}
				return rocks.Whole(fs, path, f.FileMeta)
			})
		if err != nil {
			return err
		}
	}
	return nil
}

// belongs tells whether the SST at path is the one that a MANIFEST of this store describes.
func (s *search) belongs(fs base.FS, path string, f manifest.Filed) (rocks.Origin, bool, error) {
	o, err := rocks.ReadOrigin(fs, path)
	if err != nil {
		return o, false, err
	}
	fits, proven := o.Fits(f)
	return o, proven || fits && s.ours(o), nil
}

// ours is false if an SST shows that another database has written it.
func (s *search) ours(o rocks.Origin) bool {
	return o.DB == "" || o.Ingested || o.ByRepair() || s.identities[o.DB]
}

// blobs adds the live blob files that are missing or damaged.
func (s *search) blobs(r *Result) error {
	dir := s.l.TitanDir
	if dir == "" {
		return nil
	}
	m, err := titan.LoadManifest(r.View, dir)
	if m == nil {
		if other(err) {
			return nil
		}
		return err
	}
	sized := s.bySize()
	for _, f := range m.Sorted() {
		err := s.replace(r, File{Kind: Blob, Path: s.fs.PathJoin(dir, f.Name())}, sized[f.Size],
			func(fs base.FS, _ bool) (bool, error) { return m.Whole(fs, dir, f) })
		if err != nil {
			return err
		}
	}
	return nil
}
