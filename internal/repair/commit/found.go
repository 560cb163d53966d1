package commit

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// Found files are files that a damaged store lacks, and that were found elsewhere, as with
// --look-in. The store reads them from there until the repair puts them back.

// stageFoundFiles stages the SSTs and blob files that were found elsewhere. Found files of other
// kinds are not put back: the repair writes their content into new files.
func (c *Change) stageFoundFiles(tx *journal.Tx) error {
	for _, f := range c.Store.Found.Files {
		if isSSTOrBlob := f.Kept(); isSSTOrBlob {
			if err := tx.PutBack(f.Path); err != nil {
				return err
			}
		}
	}
	return nil
}

// publish puts all staged files in place, and ends the redirection to found files. Until then,
// the file system Found.View shows each found file at the path where it belongs.
func (c *Change) publish(tx *journal.Tx) error {
	if err := tx.Publish(); err != nil {
		return err
	}
	if c.Store.Found.View != nil {
		c.Store.Found.View.End()
	}
	return nil
}

// Listing returns a hash of the names and sizes of a store's logs and MANIFESTs.
//
// A repair that uses found files records this hash, and undo compares it to verify that the old
// state is back. The usual fingerprint cannot serve: it depends on the found files, which may be
// gone by then.
func Listing(fs fsys.FS, l *engine.Layout) (string, error) {
	h := sha256.New()
	for i, dir := range []string{l.KVDir, l.KVWALDir, l.TitanDir, l.RaftDir, l.RaftWALDir,
		l.SpillDir} {
		if dir == "" {
			continue
		}
		names, err := fs.List(dir)
		if err != nil && !errs.Unreadable(err) {
			return "", errs.IO("list", dir, err)
		}
		slices.Sort(names)
		for _, name := range names {
			kind, _, _ := manifest.ParseFileName(name)
			_, _, isRaftLog := raftlog.ParseFileName(name)
			if !isRaftLog && kind != manifest.FileLog && kind != manifest.FileManifest {
				continue
			}
			st, err := fs.Stat(fs.PathJoin(dir, name))
			if err != nil {
				return "", errs.IO("stat", fs.PathJoin(dir, name), err)
			}
			fmt.Fprintln(h, i, name, st.Size())
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
