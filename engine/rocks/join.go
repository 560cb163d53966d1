package rocks

import (
	"bytes"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// A store of partitioned-raft-kv has one RocksDB, a tablet, for each region. Join lets readers
// treat them as one database. It copies no data: it builds a MANIFEST state in memory that lists
// the SSTs of all tablets under new file numbers.

// Piece is one input of Join. The joined view shows the user keys of DB in [Lower, Upper), and
// hides its other keys.
type Piece struct {
	DB           *DB
	Lower, Upper []byte
}

// Join opens one read view of several databases. The pieces must not overlap and must have no
// records in write-ahead logs. families are the names of the column families by id. dir has no
// files of a database.
//
// The view has the tables of all pieces, each cut to the range of its piece. Sequences of different
// databases are never compared, because no key is in two pieces. Close the view before the pieces.
func Join(fs fsys.FS, dir string, families []string, pieces []Piece, o Options) (*DB, error) {
	edits := []*manifest.Edit{}
	for id, name := range families[1:] { // a new state already has family 0
		edits = append(edits, &manifest.Edit{CF: uint32(id + 1), AddCF: &name})
	}
	var paths []string // paths[n-1] is the SST with the new number n
	var lastSeq uint64
	for id, name := range families {
		e := &manifest.Edit{CF: uint32(id)}
		for _, p := range pieces {
			cf := p.DB.CF(name)
			if cf == nil {
				continue
			}
			if !cf.log.Empty() {
				return nil, errs.Unsupportedf(p.DB.WALDir, "the write-ahead log has records")
			}
			lastSeq = max(lastSeq, p.DB.LastSeq)
			depth := 0 // number of sorted runs of the piece so far
			for level, files := range cf.Meta.Levels {
				for i, f := range files {
					// Each file of L0 is a sorted run, and so is each deeper level.
					if level == 0 || i == 0 {
						depth++
					}
					if cut := p.cut(f); cut != nil {
						paths = append(paths, p.DB.TablePath(f.Number))
						cut.Number = uint64(len(paths))
						e.NewFiles = append(e.NewFiles, manifest.NewFile{Level: runLevel(depth),
							File: cut})
					}
				}
			}
		}
		edits = append(edits, e)
	}
	st := manifest.NewState()
	st.Path, st.LastSeq, st.NextFile = dir, lastSeq, uint64(len(paths))
	if err := st.Apply(edits...); err != nil {
		return nil, err
	}
	o.State, o.joinedPaths = st, paths
	return Open(fs, dir, o)
}

// runLevel returns the level of a sorted run in a joined view. Runs of different pieces do not
// overlap, so they can share a level, and a reader opens one table of it at a time. Readers order
// the records of a key by sequence, not by level. Runs beyond the last level go to L0.
func runLevel(depth int) int {
	if depth >= manifest.NumLevels {
		return 0
	}
	return depth
}

// cut returns the description of the part of a table inside the piece, nil if there is none.
func (p Piece) cut(f *manifest.FileMeta) *manifest.FileMeta {
	if !overlaps(f, p.Lower, p.Upper) {
		return nil
	}
	c := *f
	// This internal key sorts before all records of user. As Largest, it is an exclusive bound.
	border := func(user []byte) ikey.Key {
		return ikey.Key{User: slices.Clone(user), Seq: ikey.MaxSeq, Kind: ikey.KindRangeDelete}
	}
	if bytes.Compare(f.Smallest.User, p.Lower) < 0 {
		c.Smallest = border(p.Lower)
	}
	if bytes.Compare(f.Largest.User, p.Upper) >= 0 {
		c.Largest = border(p.Upper)
	}
	return &c
}

// clipBounds returns the bounds of the records that a joined view shows of a table.
func clipBounds(f *manifest.FileMeta) (lower, upper []byte) {
	upper = f.Largest.User
	exclusive := f.Largest.Seq == ikey.MaxSeq && f.Largest.Kind == ikey.KindRangeDelete
	if !exclusive {
		upper = append(bytes.Clone(upper), 0) // the next possible key
	}
	return f.Smallest.User, upper
}
