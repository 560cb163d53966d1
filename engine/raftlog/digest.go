package raftlog

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"

	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Digest returns a SHA-256 in hex that changes with every change that a Batch can make. For each
// region it covers the raft state, the bounds of the log and the bytes of the last entry. An entry
// that cannot be read is recorded as unreadable, because it may lie outside the log that TiKV uses.
func Digest(s Store) (string, error) {
	ids, err := s.Regions()
	if err != nil {
		return "", err
	}
	h := sha256.New()
	for _, id := range ids {
		raw, hasState, err := s.RaftState(id)
		if err != nil {
			return "", err
		}
		first, last, hasEntries, err := s.Bounds(id)
		if err != nil {
			return "", err
		}
		fmt.Fprintf(h, "region %d state %t %X entries %t %d..%d\n", id, hasState, raw, hasEntries,
			first, last)
		if !hasEntries || last == ^uint64(0) {
			continue
		}
		err = s.Entries(id, last, last+1, func(e raftstate.Entry) error {
			fmt.Fprintf(h, "%X\n", e.Raw)
			return nil
		})
		if isCorrupt(err) {
			fmt.Fprintln(h, "unreadable")
		} else if err != nil {
			return "", err
		}
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}
