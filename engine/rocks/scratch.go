package rocks

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// Scratch returns an empty database for sorting: add records with an Overlay, and read them in key
// order. Records that do not fit into memory go into temporary files, in the subdirectory name of
// db's Spill.Dir. The families share the memory limit. The caller must close it before db.
func (db *DB) Scratch(name string, families ...string) *DB {
	const maxIdleTables = 1 // the database has no tables
	s := &DB{FS: db.FS, State: &manifest.State{}, spill: db.spill, cfs: map[string]*CF{},
		tables: newTableCache(db.FS, maxIdleTables, nil)}
	if s.spill.Dir != "" {
		s.spill.Dir = db.FS.PathJoin(s.spill.Dir, name)
		s.spill.Limit /= int64(len(families))
	}
	for i, family := range families {
		cf := &CF{db: s, Meta: &manifest.CF{ID: uint32(i), Name: family}, log: Log{mem: &Run{}}}
		s.cfs[family], s.State.CFs = cf, append(s.State.CFs, cf.Meta)
	}
	return s
}

// Find goes to the newest record of a user key, forward or back. It returns false if there is none.
func (p *Pass) Find(user []byte) bool {
	p.jump(user)
	return p.Valid() && bytes.Equal(p.User(), user)
}
