package commit

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
)

// Found files are files that a damaged store lacks, and that were found elsewhere, as with
// --look-in. The store reads them from there until the repair puts them back.

// stageFoundFiles stages the SSTs and blob files that were found elsewhere.
func (c *Change) stageFoundFiles(tx *edit.Tx) error {
	for _, f := range c.Store.Found.Files {
		if f.Kept() {
			if err := tx.PutBack(f.Path); err != nil {
				return err
			}
		}
	}
	return nil
}

// publish puts the staged files in place. The found files are then in the store's own directories,
// so the store stops reading them from elsewhere.
func (c *Change) publish(tx *edit.Tx) error {
	if err := tx.Publish(); err != nil {
		return err
	}
	if c.Store.Found.View != nil {
		c.Store.Found.View.End()
	}
	return nil
}

// Listing returns a hash of the names and sizes of a store's logs and MANIFESTs. Unlike a
// fingerprint, it does not depend on files that were found elsewhere: they may be gone at the time
// of an undo.
func Listing(fs base.FS, l *engine.Layout) (string, error) {
	h := sha256.New()
	for i, dir := range []string{l.KVDir, l.KVWALDir, l.TitanDir, l.RaftDir, l.RaftWALDir,
		l.SpillDir} {
		if dir == "" {
			continue
		}
		names, err := fs.List(dir)
		if err != nil && !base.Unreadable(err) {
			return "", base.IO("list", dir, err)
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
				return "", base.IO("stat", fs.PathJoin(dir, name), err)
			}
			fmt.Fprintln(h, i, name, st.Size())
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
