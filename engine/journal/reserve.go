package journal

import (
	"encoding/json"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/crypt"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// reserveFile is an undo file that only occupies disk space. Undo and discard delete it before they
// write anything, so that they work on a full disk.
const reserveFile = "reserve"

// undoSlack is enough for what every undo writes: the fence, CURRENT, some directories, and one
// piece of a truncated log that undo writes back.
const undoSlack = 2 * tailPart

// MinSpace is how many bytes an edit writes at least, with its reserve.
const MinSpace = 1 << 20

// UndoBytes estimates how many free bytes an undo needs: for the journal, and for copies of files
// that cannot be linked.
func (t *Tx) UndoBytes() int64 {
	n := int64(undoSlack)
	if st, err := t.fs.Stat(t.fs.PathJoin(t.dir, crypt.FileDict)); err == nil {
		n += st.Size() + st.Size()/4 // an undo writes the dictionary of an encrypted store anew
	}
	if b, err := json.Marshal(&t.J); err == nil {
		n += 4 * int64(len(b)) // the old and the new journal, each doubled for its indentation
	}
	// A new file may have replaced an old one of the same name (Old). If the undo files have the
	// old file as a copy, and not as a hard link, undo needs room to copy it back.
	for _, l := range t.J.Logs {
		if s := t.findSaved(l.Path); l.Old && s != nil && s.Copied {
			n += s.Bytes
		}
	}
	return n
}

// reserveSpace writes the reserve, or enlarges it. Hard links and renames cannot cross file
// systems, so undo files have a part on each further file system of the store (J.Beside). Each part
// gets a reserve of its own.
func (t *Tx) reserveSpace() error {
	need := t.UndoBytes()
	for i, p := range t.reservePaths() {
		if i > 0 {
			need = undoSlack // the further reserves need no room for the journal
		}
		if st, err := t.fs.Stat(p); err == nil && st.Size() >= need {
			continue
		}
		if err := fsys.WriteFileSync(t.fs, p, pseudoRandomBytes(need),
			t.fs.PathDir(p)); err != nil {
			return err
		}
	}
	return nil
}

// pseudoRandomBytes returns n bytes that a file system cannot compress. Zeros might take no space.
func pseudoRandomBytes(n int64) []byte {
	b, x := make([]byte, n), uint64(1)
	for i := range b {
		x = x*6364136223846793005 + 1442695040888963407 // a linear congruential generator
		b[i] = byte(x >> 56)
	}
	return b
}

// reservePaths returns the reserve of the undo files, and then those on other file systems.
func (t *Tx) reservePaths() []string {
	out := []string{t.fs.PathJoin(t.journalDir, reserveFile)}
	for _, b := range t.J.Beside {
		out = append(out, t.fs.PathJoin(t.abs(b), reserveFile))
	}
	return out
}

// freeReserve deletes the reserve. If the run is interrupted after that, the next one needs as much
// free space.
func (t *Tx) freeReserve() error {
	for _, p := range t.reservePaths() {
		there, err := fsys.Exists(t.fs, p)
		if err != nil {
			return err
		}
		if !there {
			continue
		}
		// Some file systems reuse the space only after the directory is synced.
		if err := t.remove(p); err != nil {
			return err
		}
	}
	return nil
}

// prepareBeside makes the part of the undo files into which undo moves new files, for directories
// on other file systems than the data directory.
func (t *Tx) prepareBeside() error {
	for _, r := range t.J.Dirs {
		d := t.abs(r)
		if engine.SameDisk(t.fs, d, t.journalDir) {
			continue
		}
		if _, err := t.makeUndoDirBeside(d, undonePart); err != nil {
			return err
		}
	}
	return nil
}

// Paths returns the paths that the journal names.
func (t *Tx) Paths() []string {
	var out []string
	for _, p := range t.J.paths() {
		out = append(out, t.abs(*p))
	}
	return out
}

// Frees returns how many bytes a discard frees at once. Files that the store still has are hard
// links, and take no space in the undo files.
func (t *Tx) Frees() (int64, error) {
	n := int64(0)
	count := func(_ string, st vfs.FileInfo) {
		if fsys.Links(st) == 1 {
			n += st.Size()
		}
	}
	err := fsys.Walk(t.fs, t.journalDir, count)
	for _, b := range t.J.Beside {
		err = errors.Join(err, fsys.Walk(t.fs, t.abs(b), count))
	}
	return n, err
}
