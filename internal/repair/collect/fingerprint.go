package collect

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// LongFingerprint returns a hash of the state of a store: its identity, CURRENT, live files, WAL
// files, and the raft state of every region. It does not depend on the path of the store.
func LongFingerprint(s *scan.Store) (string, error) {
	h := sha256.New()
	st := s.DB.State
	id := s.Ident
	if s.IdentLost { // a repair may have filled it
		id = raftstate.StoreIdent{}
	}
	fmt.Fprintf(h, "%d %d %s %d %d %d\n", id.ClusterID, id.StoreID,
		s.FS.PathBase(st.Path), st.Number, st.NextFile, st.LastSeq)
	for _, name := range s.DB.Names() {
		for _, f := range s.DB.CF(name).Files() {
			fmt.Fprintf(h, "%s %d %d %d\n", name, f.Level, f.Number, f.Size)
		}
	}
	for _, l := range s.DB.Log.Logs {
		fmt.Fprintf(h, "log %d %d\n", l.Number, l.Size)
	}
	err := s.ForRegions(func(r scan.Region, then fsys.Then) error {
		// Hash the region records as they are on disk, although a healing may have changed them in
		// the view. s.Superseded has the stored bytes of each replaced record, or nil if none was
		// stored. s.Restored lists further regions whose records exist only in the view.
		if stored, ok := s.Superseded[r.ID]; ok {
			r.Raw = stored
		}
		onlyInView := r.Raw == nil && s.Superseded != nil
		if onlyInView || slices.Contains(s.Restored, r.ID) {
			return nil
		}
		raw, _, err := s.Raft.RaftState(r.ID)
		line := fmt.Appendf(nil, "region %d %X %X\n", r.ID, r.Raw, raw)
		// Regions may be read in parallel. then.Do runs the writes in the order of the regions.
		then.Do(func() { h.Write(line) })
		if errs.Unreadable(err) {
			return nil // the raft state stays unreadable, so the hash of this store stays the same
		}
		return err
	})
	if err != nil {
		return "", err
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// Fingerprint returns the first 16 bytes of the hash of LongFingerprint, as reports store it.
func Fingerprint(s *scan.Store) (replicastate.Fingerprint, error) {
	var f replicastate.Fingerprint
	text, err := LongFingerprint(s)
	b, hexErr := hex.DecodeString(text)
	copy(f[:], b)
	return f, cmp.Or(err, hexErr)
}

// PeerFingerprint returns the fingerprint of one region on this store. raft is its encoded raft
// state, first and last are the bounds of its log.
func PeerFingerprint(r scan.Region, raft []byte, first, last uint64) replicastate.Fingerprint {
	var apply []byte
	if r.Apply != nil {
		apply = r.Apply.Raw
	}
	return replicastate.RegionFingerprint(r.Raw, raft, apply, first, last)
}
