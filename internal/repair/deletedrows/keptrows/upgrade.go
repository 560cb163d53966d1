package keptrows

import (
	"bytes"
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows/newer"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// hashedNotes are the notes of format 1 (release 0.10.0): the sorted xxh3 hashes of their rows.
// That format also has copies of all long values, which are read like those of a small rewind.
type hashedNotes struct {
	HiddenByDamage []uint64 `json:"hidden_rows,omitempty"`
	AbsentAtT      []uint64 `json:"absent_rows,omitempty"`
}

// upgrade adds these notes to the opened undo files as records, in memory.
func (h hashedNotes) upgrade(db *rocks.DB) error {
	if len(h.HiddenByDamage)+len(h.AbsentAtT) == 0 {
		return nil
	}
	notes := db.NewOverlay()
	defer notes.Close()
	for _, cf := range []string{scan.CFWrite, scan.CFLock} {
		in, err := db.CF(cf).NewStream(nil, nil, nil)
		if err != nil {
			return err
		}
		for ok := in.First(); ok && err == nil; ok = in.Next() {
			row := in.User()
			if cf == scan.CFWrite {
				row, _, _ = mvcc.SplitKey(row)
			}
			if _, is := slices.BinarySearch(h.HiddenByDamage, xxh3.Hash(row)); is {
				err = notes.Add(cfNotes, ikey.KindPut, row, []byte(newer.HiddenByDamage))
			} else if _, is := slices.BinarySearch(h.AbsentAtT, xxh3.Hash(row)); is {
				err = notes.Add(cfNotes, ikey.KindPut, row, []byte(newer.AbsentAtT))
			}
		}
		if err := errors.Join(err, in.Close()); err != nil {
			return err
		}
	}
	return nil
}

// unkeptVersions are the fields of a large rewind in the formats 1 and 2 (up to release 0.11.0).
// It has left most previous versions in the store. Newest has the newest timestamp of the SSTs that
// it has not saved, by their numbers. Complete has the rows whose previous versions are in Tables.
type unkeptVersions struct {
	Newest   map[uint64]mvcc.TS `json:"newest,omitempty"`
	Complete []cluster.Span     `json:"complete,omitempty"`
}

// lacksPrevious tells whether the undo files are of such a rewind, or bare.
func (x *index) lacksPrevious() bool { return x.IsLinked && x.Format < 3 }

// noteUnkept notes the SSTs of a level of the write column family that the undo files lack.
func (r *reader) noteUnkept(level int, files []*manifest.FileMeta) {
	var unkept []newer.UnkeptSST
	for _, f := range files {
		newest, isKnown := r.Newest[f.Number]
		if !isKnown {
			newest = mvcc.MaxTS
		}
		if r.paths[f.Number] == "" {
			unkept = append(unkept, newer.UnkeptSST{Newest: newest,
				Start: f.Smallest.User, End: append(bytes.Clone(f.Largest.User), 0)})
		}
	}
	if level == 0 { // its SSTs overlap
		r.kept.Unkept = slices.AppendSeq(r.kept.Unkept, slices.Chunk(unkept, 1))
	} else if unkept != nil {
		r.kept.Unkept = append(r.kept.Unkept, unkept)
	}
}

// storedNote is the Note of any release. Paths is the older form of Files.
type storedNote struct {
	Note
	Paths []string `json:"files"`
}

func (n storedNote) upgrade() Note {
	for _, path := range n.Paths {
		n.Files = append(n.Files, plan.RowsFile{Path: path})
	}
	return n.Note
}
