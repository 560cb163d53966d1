package keptrows

import (
	"errors"
	"slices"

	"github.com/zeebo/xxh3"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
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
