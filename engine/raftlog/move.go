package raftlog

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"math"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Move copies a raft RocksDB into one new file of raft-engine, as TiKV does when raft-engine gets
// enabled.
type Move struct {
	renewal *Renewal
	// needed is the old store without the entries that are not copied.
	needed Store
}

// PlanMove prepares the copy of old in dir, and writes nothing. replaced are the present files of
// raft-engine, which the caller removes after publishing. needed is as for PlanRenewal.
func PlanMove(fs fsys.FS, old Store, dir string, replaced []string,
	needed func(region uint64) uint64) (*Move, error) {
	// The wrapper keeps PlanRenewal from rewriting the RocksDB itself.
	trimmed := trimmedStore{old, needed}
	edit, err := PlanRenewal(fs, trimmed, dir, replaced, needed, new(Batch), time.Time{})
	if err != nil {
		return nil, err
	}
	r := edit.(*Renewal)
	for _, path := range replaced {
		if _, seq, ok := ParseFileName(fs.PathBase(path)); ok {
			r.seq = max(r.seq, seq+1)
		}
	}
	r.final = fs.PathJoin(dir, FileName(Append, r.seq))
	r.next = fs.PathJoin(dir, FileName(Append, r.seq+1))
	return &Move{r, trimmed}, nil
}

// Bytes estimates the size of the new file. It reads all entries.
func (m *Move) Bytes() (total uint64, _ error) {
	ids, err := m.needed.Regions()
	if err != nil {
		return 0, err
	}
	for _, id := range ids {
		size, err := SizeOf(m.needed, id, m.renewal.firstNeeded(id), math.MaxUint64)
		if err != nil {
			return 0, err
		}
		total += size.Bytes
	}
	return total, nil
}

// Stage writes the new file into sink, where its name ends with suffix. Then it reads the file
// back, and compares each raft state and each entry with the RocksDB.
func (m *Move) Stage(sink Sink, suffix string) error {
	if err := m.renewal.Stage(sink); err != nil {
		return err
	}
	staged, err := m.renewal.Staged(suffix) // compares the states, and the bounds of the logs
	if err != nil {
		return err
	}
	return errors.Join(m.compareEntries(staged), staged.Close())
}

func (m *Move) compareEntries(staged Store) error {
	ids, err := m.needed.Regions()
	if err != nil {
		return err
	}
	for _, id := range ids {
		want, err := hashEntries(m.needed, id, m.renewal.firstNeeded(id))
		if err != nil {
			return err
		}
		got, err := hashEntries(staged, id, 0)
		if err != nil {
			return err
		}
		if !bytes.Equal(got, want) {
			return readBackError(id, "its entries differ from those of the raft RocksDB")
		}
	}
	return nil
}

// hashEntries returns a hash of a region's entries from an index on.
func hashEntries(s Store, region, from uint64) ([]byte, error) {
	h := sha256.New()
	err := s.Entries(region, from, math.MaxUint64, func(e raftstate.Entry) error {
		h.Write(binary.AppendUvarint(nil, uint64(len(e.Raw))))
		h.Write(e.Raw)
		return nil
	})
	return h.Sum(nil), err
}
