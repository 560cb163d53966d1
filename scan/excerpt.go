package scan

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/titan"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Excerpt is a key-value database that consists of some files of a store, such as its undo files.
type Excerpt struct {
	// DB has the version, and the places of its files. Dir is a directory that exists.
	DB  rocks.Options
	Dir string
	// Ident and Live replace the records of the store. Live has the ranges of its regions.
	Ident raftstate.StoreIdent
	Live  []keyrange.Span
	// Titan has the blob files, and may be nil.
	Titan *titan.Store
}

// OpenExcerpt opens an excerpt as a store without raft logs. It takes no lock, and reads no other
// file of the store, so TiKV may run. The caller must call Close.
func OpenExcerpt(fs fsys.FS, l *engine.Layout, e Excerpt, o Options) (_ *Store, err error) {
	s := &Store{FS: fs, Layout: l, Ident: e.Ident, Titan: e.Titan, options: o}
	e.DB.Spill, e.DB.HeadProps, e.DB.Bound, e.DB.Stop = s.Spill(), boundProps, boundOf, o.Stop
	if s.DB, err = rocks.Open(fs, e.Dir, e.DB); err != nil {
		return nil, err
	}
	for i, keys := range e.Live {
		r := raftstate.Region{ID: uint64(i + 1), StartKey: keys.Start, EndKey: keys.End,
			Peers: []raftstate.Peer{{StoreID: e.Ident.StoreID}}}
		s.Regions = append(s.Regions,
			Region{ID: r.ID, State: raftstate.RegionLocalState{Region: r}})
	}
	return s, s.checkFamilies()
}
