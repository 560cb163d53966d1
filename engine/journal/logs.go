package journal

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"hash"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// This file handles the two changes that log files need: a Cut truncates a file in place, and a Log
// adds or replaces a file that an engine appends to. For each, it has the staging, the check that
// nobody has changed the file since, and the undo. The "tail" is the bytes that a Cut removes.
//
// A repair normally backs a file up by a hard link, and lists it in Saved of the journal t.J. That
// does not work for a Cut, which would truncate the link, too. So the undo files get a copy of the
// tail. The journal has paths relative to the data directory where possible: t.rel and t.abs
// convert to and from that form.

// Cut is one file that is truncated in place. The undo files keep the bytes that are cut off.
//
// Invariant: New ≤ Old. In states begun and staged the file has Old or New bytes. In states
// published and done it has New bytes, in state undone Old bytes. In state undoing any length
// between the two is possible.
type Cut struct {
	Path string `json:"path"`
	Old  int64  `json:"old_bytes"`
	New  int64  `json:"new_bytes"`
	Tail string `json:"tail"` // file with the bytes [New, Old)
}

// Log is a file that the repair creates, and that RocksDB or raft-engine may append to once TiKV
// runs. If its size or hash differs, or if the file Next exists, the store has changed since the
// repair.
type Log struct {
	Path   string `json:"path"`
	Bytes  int64  `json:"bytes"`
	SHA256 string `json:"sha256"`
	// Next is the file that an engine would create after this one; "" for an SST or a blob file.
	Next string `json:"next"`
	// Old is true if the file replaces another one, which Journal.Saved then lists.
	Old bool `json:"old,omitempty"`
}

// Cut registers a file that publishing truncates to its first size bytes. It copies the other bytes
// to the undo files and does not change the file yet.
func (t *Tx) Cut(path string, size int64) error {
	st, err := t.fs.Stat(path)
	if err != nil {
		return errs.IO("stat", path, err)
	}
	r, err := t.rel(path)
	if err != nil {
		return err
	}
	if size < 0 || size > st.Size() {
		return fmt.Errorf("cannot cut %s to %d bytes: it has %d", path, size, st.Size())
	}
	if t.findSaved(r) != nil {
		return fmt.Errorf("%s is saved by a hard link, which would be cut too", path)
	}
	if t.cutIndex(path) >= 0 {
		return fmt.Errorf("%s is cut twice", path)
	}
	tail := t.fs.PathJoin(t.journalDir, "tails", strings.TrimPrefix(r, "/"))
	if err := t.copyTail(path, size, st.Size(), tail); err != nil {
		return err
	}
	kept, err := t.rel(tail)
	if err != nil {
		return err
	}
	t.J.Cuts = append(t.J.Cuts, Cut{Path: r, Old: st.Size(), New: size, Tail: kept})
	return nil
}

// cutIndex returns the index of a path in Cuts, or -1.
func (t *Tx) cutIndex(path string) int {
	return slices.IndexFunc(t.J.Cuts, func(c Cut) bool { return t.abs(c.Path) == path })
}

func (t *Tx) copyTail(path string, from, to int64, tail string) error {
	if err := fsys.MakeDir(t.fs, t.fs.PathDir(tail)); err != nil {
		return err
	}
	in, err := t.fs.Open(path)
	if err != nil {
		return errs.IO("open", path, err)
	}
	defer in.Close()
	out, err := t.fs.Create(tail, fsys.DiskWriteCategory)
	if err != nil {
		return errs.IO("create", tail, err)
	}
	// The wrapper hides any ReadFrom method, so that io.Copy uses plain writes.
	n, err := io.Copy(struct{ io.Writer }{out}, io.NewSectionReader(in, from, to-from))
	if err == nil && n != to-from {
		err = io.ErrUnexpectedEOF
	}
	if err := fsys.Finish(out, err); err != nil {
		return errs.IO("copy to", tail, err)
	}
	return t.fs.CopyAttrs(tail, path)
}

// Log registers a staged file, after Add, as one that an engine would append to. next is the file
// that the engine would create after it. If there is a file at the final path, it is replaced and
// must be in Saved.
func (t *Tx) Log(final, next string) error {
	var l Log
	var err error
	if l.Path, err = t.rel(final); err != nil {
		return err
	}
	if next != "" {
		if l.Next, err = t.rel(next); err != nil {
			return err
		}
	}
	if l.Bytes, l.SHA256, err = t.digest(final + StagedSuffix); err != nil {
		return err
	}
	if l.Old, err = fsys.Exists(t.fs, final); err != nil {
		return err
	}
	if l.Old && t.findSaved(l.Path) == nil {
		return fmt.Errorf("cannot replace %s: it is not saved", final)
	}
	t.J.Logs = append(t.J.Logs, l)
	return nil
}

// findSaved returns the entry of Journal.Saved for a path in the journal's form, or nil.
func (t *Tx) findSaved(path string) *Saved {
	for i := range t.J.Saved {
		if t.J.Saved[i].Path == path {
			return &t.J.Saved[i]
		}
	}
	return nil
}

// digest returns the size and the SHA-256 of a file.
func (t *Tx) digest(path string) (size int64, sum string, err error) {
	f, err := t.fs.Open(path)
	if err != nil {
		return 0, "", errs.IO("open", path, err)
	}
	defer f.Close()
	h := sha256.New()
	size, err = io.Copy(struct{ hash.Hash }{h}, struct{ io.Reader }{f})
	return size, hex.EncodeToString(h.Sum(nil)), errs.IO("read", path, err)
}

// changedError returns the error for a file that no longer matches the journal.
func (t *Tx) changedError(path, format string, args ...any) error {
	return &errs.Error{Class: errs.ErrPlanMismatch, Op: "compare with journal", Path: path,
		Reason: fmt.Sprintf(format, args...) + ": TiKV or another tool has changed the store since",
		Advice: hint.Words("the saved files are in " + t.journalDir)}
}

// isPublished tells whether publishing has finished, so that every file of Cuts must have its new
// length.
func (t *Tx) isPublished() bool { return t.J.State == Published || t.J.State == Done }

// checkCuts compares the length and the tail of each file in Cuts with the journal.
func (t *Tx) checkCuts() error {
	for _, c := range t.J.Cuts {
		p := t.abs(c.Path)
		st, err := t.fs.Stat(p)
		if isNotExist(err) {
			return t.changedError(p, "the file is missing")
		}
		if err != nil {
			return errs.IO("stat", p, err)
		}
		switch size := st.Size(); {
		case size == c.New:
		case t.J.State == Undoing && size > c.New && size <= c.Old:
			// An interrupted undo has written back a part of the tail.
		case size == c.Old && !t.isPublished():
			same, err := t.hasSameTail(p, c)
			if err != nil {
				return err
			}
			if !same {
				return t.changedError(p,
					"the bytes from offset %d on have changed since the repair began", c.New)
			}
		default:
			return t.changedError(p, "it has %d bytes; before the repair it had %d, after it %d", size,
				c.Old, c.New)
		}
	}
	return nil
}

// hasSameTail compares the bytes [New, Old) of a file with their copy in the undo files.
func (t *Tx) hasSameTail(path string, c Cut) (bool, error) {
	a, err := t.fs.Open(path)
	if err != nil {
		return false, errs.IO("open", path, err)
	}
	defer a.Close()
	tail := t.abs(c.Tail)
	b, err := t.fs.Open(tail)
	if err != nil {
		return false, errs.IO("open", tail, err)
	}
	defer b.Close()
	x, y := make([]byte, 64<<10), make([]byte, 64<<10)
	for off := c.New; off < c.Old; off += int64(len(x)) {
		n := min(int64(len(x)), c.Old-off)
		if err := fsys.ReadFullAt(a, path, x[:n], off); err != nil {
			return false, err
		}
		if err := fsys.ReadFullAt(b, tail, y[:n], off-c.New); err != nil {
			return false, err
		}
		if !bytes.Equal(x[:n], y[:n]) {
			return false, nil
		}
	}
	return true, nil
}

// checkLogs compares the new log files with the journal. It also refuses if an engine has created
// the file after them.
func (t *Tx) checkLogs() error {
	for _, l := range t.J.Logs {
		next := t.abs(l.Next)
		if there, err := fsys.Exists(t.fs, next); err != nil {
			return err
		} else if there && l.Next != "" {
			return t.changedError(next, "there is a newer raft log file than those of the repair")
		}
		final := t.abs(l.Path)
		staged, err := fsys.Exists(t.fs, final+StagedSuffix)
		if err != nil {
			return err
		}
		there, err := fsys.Exists(t.fs, final)
		if err != nil {
			return err
		}
		var size int64
		var sum string
		if there {
			if size, sum, err = t.digest(final); err != nil {
				return err
			}
		}
		isNew := there && size == l.Bytes && sum == l.SHA256
		// The new file need not be in place while it is still staged, or during an undo.
		mayBeUnpublished := staged || t.J.State == Undoing
		// asBefore: the path has the replaced file, or no file if the log replaces none.
		asBefore := !l.Old && !there
		if l.Old && there {
			asBefore, err = t.matchesSaved(l, size, sum)
			if err != nil {
				return err
			}
		}
		switch {
		case isNew, asBefore && mayBeUnpublished: // as expected
		case l.Old:
			return t.changedError(final, "it is neither the old file nor the new one")
		default:
			return t.changedError(final, "the new log file differs from what was written")
		}
	}
	return nil
}

// checkStagedLogs makes sure that the staged log files are still those that were verified after
// staging.
func (t *Tx) checkStagedLogs() error {
	for _, l := range t.J.Logs {
		p := t.abs(l.Path) + StagedSuffix
		if staged, err := fsys.Exists(t.fs, p); err != nil {
			return err
		} else if !staged {
			continue
		}
		if n, sum, err := t.digest(p); err != nil {
			return err
		} else if n != l.Bytes || sum != l.SHA256 {
			return t.changedError(p, "the staged log file differs from what was written")
		}
	}
	return nil
}

// matchesSaved tells whether size and sum are those of the file that l replaces, whose copy is in
// the undo files.
func (t *Tx) matchesSaved(l Log, size int64, sum string) (bool, error) {
	s := t.findSaved(l.Path)
	if s == nil {
		return false, nil
	}
	oldSize, oldSum, err := t.digest(t.abs(s.UndoPath))
	if err != nil {
		return false, err
	}
	return oldSize == size && oldSum == sum, nil
}

// applyCuts truncates the files of Cuts. It skips those that an earlier run has truncated.
func (t *Tx) applyCuts() error {
	for _, c := range t.J.Cuts {
		p := t.abs(c.Path)
		st, err := t.fs.Stat(p)
		if err != nil {
			return errs.IO("stat", p, err)
		}
		if st.Size() == c.New {
			continue
		}
		if err := t.fs.Truncate(p, c.New); err != nil {
			return err
		}
	}
	return nil
}

// restoreLogs puts back the old files that new logs have replaced. At no moment is there no file at
// the path.
func (t *Tx) restoreLogs() error {
	for _, l := range t.J.Logs {
		if !l.Old {
			continue
		}
		p := t.abs(l.Path)
		size, sum, err := t.digest(p)
		if err != nil {
			return err
		}
		if isOld, err := t.matchesSaved(l, size, sum); err != nil {
			return err
		} else if isOld {
			continue
		}
		// Keep the repair's file in the undo files, too, before the old file replaces it.
		kept, _, err := t.saveFile(p, undonePart)
		if err != nil {
			return err
		}
		if err := fsys.SyncDir(t.fs, t.fs.PathDir(kept)); err != nil {
			return err
		}
		// An engine will append to this file, and so to its link in the undo files. Nobody needs
		// the link then: an undone repair can only be discarded.
		old := t.abs(t.findSaved(l.Path).UndoPath)
		if linkErr := t.link(old, p+StagedSuffix); linkErr != nil {
			if err := t.copyFile(old, p+StagedSuffix); err != nil {
				return err
			}
		}
		if err := fsys.RenameSync(t.fs, p+StagedSuffix, p); err != nil {
			return err
		}
	}
	return nil
}

// restoreTails writes back the bytes that were cut off, so that each file is the old one byte for
// byte.
func (t *Tx) restoreTails() error {
	for _, c := range t.J.Cuts {
		p := t.abs(c.Path)
		st, err := t.fs.Stat(p)
		if err != nil {
			return errs.IO("stat", p, err)
		}
		tail, err := t.fs.Stat(t.abs(c.Tail))
		if err != nil {
			return errs.IO("stat", t.abs(c.Tail), err)
		}
		if st.Size() == c.Old && tail.Size() == c.Old-c.New {
			same, err := t.hasSameTail(p, c)
			if err != nil {
				return err
			}
			if same {
				continue
			}
		}
		// A copy of the store may share the file through a hard link. Truncate gives this store a
		// file of its own, even if the size stays the same.
		if err := t.fs.Truncate(p, st.Size()); err != nil {
			return err
		}
		if err := t.writeTail(p, c, tail.Size()); err != nil {
			return err
		}
	}
	return nil
}

// tailPart is how many bytes of a tail are in the file and in the undo files at the same time.
const tailPart = 256 << 10

// writeTail moves the tail from the undo files back into its file. left is the number of bytes that
// the undo files still have. It moves the last part first, and cuts each part off the undo files
// when that part is durable in the file. So an undo needs almost no free space.
//
// After a crash, the undo files have the first parts, and the file has the others. The next run
// moves the rest.
func (t *Tx) writeTail(path string, c Cut, left int64) error {
	tail := t.abs(c.Tail)
	b := make([]byte, tailPart)
	for left > 0 {
		off := (left - 1) / tailPart * tailPart
		part := b[:left-off]
		if err := t.copyPart(path, tail, part, c.New, off); err != nil {
			return err
		}
		if err := t.fs.Truncate(tail, off); err != nil {
			return err
		}
		left = off
	}
	return nil
}

// copyPart copies len(part) bytes from offset off of the file tail to offset start+off of the file
// path. part is the buffer.
func (t *Tx) copyPart(path, tail string, part []byte, start, off int64) error {
	in, err := t.fs.Open(tail)
	if err != nil {
		return errs.IO("open", tail, err)
	}
	defer in.Close()
	if err := fsys.ReadFullAt(in, tail, part, off); err != nil {
		return err
	}
	out, err := t.fs.OpenReadWrite(path, fsys.DiskWriteCategory)
	if err != nil {
		return errs.IO("open", path, err)
	}
	_, err = out.WriteAt(part, start+off)
	return errs.IO("write back the tail of", path, fsys.Finish(out, err))
}
