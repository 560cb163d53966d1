package scan

import (
	"encoding/binary"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// TimeBounds gives the range of timestamps of each SST of one column family, as the SST
// properties state it. See mvcc.PropTS.
type TimeBounds struct {
	heads *rocks.Heads
	// Newest is the SST with the highest number, nil if there is no SST. It shows which
	// properties this TiKV writes.
	Newest *manifest.FileMeta
}

// TimeBound is the range of timestamps of one SST. If Trust is set, every point entry of the
// SST lies within [Min, Max].
type TimeBound struct {
	Min, Max mvcc.TS
	Trust    bool
	// Created is when RocksDB wrote the SST, in seconds since 1970 by the clock of TiKV's
	// machine. It is 0 for SSTs that come from elsewhere, such as received and restored ones.
	Created uint64
	// Rows estimates how many rows of the SST exist. A row can be in several SSTs.
	Rows int64
}

// Of returns the bound of the SST with this file number.
func (b *TimeBounds) Of(number uint64) TimeBound {
	h := b.heads.Of(number)
	return TimeBound{mvcc.TS(h.Min), mvcc.TS(h.Max), h.Trust, h.Created, int64(h.Rows)}
}

// LastFlush estimates when the store last got a write, without reading an SST. It is the time at
// which the newest SST of the write column family was written. It is 0 with RocksDB 6.4.
func (s *Store) LastFlush() (last mvcc.TS) {
	for _, f := range s.DB.CF(CFWrite).Files() {
		last = max(last, mvcc.FromTime(f.Created(), false))
	}
	return last
}

// boundProps are the SST properties that boundOf decodes.
var boundProps = slices.Concat(mvcc.PropTSNames[:],
	[]string{"rocksdb.file.creation.time", mvcc.PropNumRows, mvcc.PropNumPuts,
		mvcc.PropNumDeletes})

// boundOf decodes the values of boundProps. Range tombstones have no timestamp. They are stored and
// applied separately, so the bound does not depend on them.
func boundOf(values [][]byte) rocks.Bound {
	n := len(mvcc.PropTSNames)
	tsProps := values[:n]
	creationTime, numRows, numPuts, numDeletes := values[n], values[n+1], values[n+2], values[n+3]
	const noRangeTombstones = 0
	lo, hi, trust := mvcc.PropTSValues(tsProps, noRangeTombstones)
	b := rocks.Bound{Min: uint64(lo), Max: uint64(hi), Trust: trust}
	if created, used := binary.Uvarint(creationTime); used > 0 {
		b.Created = created
	}
	// A row exists if its newest version is a Put. Assume that Puts have the same share among the
	// newest versions as among all versions.
	rows, puts, deletes := decodeCount(numRows), decodeCount(numPuts), decodeCount(numDeletes)
	if puts > 0 {
		b.Rows = uint64(rows * puts / (puts + deletes))
	}
	return b
}

// decodeCount decodes a property of TiKV's collectors; 0 if the SST does not have it.
func decodeCount(value []byte) float64 {
	if len(value) != 8 {
		return 0
	}
	return float64(binary.BigEndian.Uint64(value))
}

// TimeBounds reads the properties of all SSTs of a column family, once for each opened store. If
// SSTs are lost, it returns the bounds of the others and an error, as rocks.CF.Heads does.
func (s *Store) TimeBounds(name string) (*TimeBounds, error) {
	s.boundsMu.Lock()
	defer s.boundsMu.Unlock()
	cf := s.DB.CF(name)
	heads, lostErr := cf.Heads()
	if heads == nil {
		return nil, lostErr
	}
	// After healing, lost SSTs count as empty, and are no error.
	if s.Healed {
		lostErr = nil
	}
	if b := s.bounds[name]; b != nil {
		return b, lostErr
	}
	b := &TimeBounds{heads: heads}
	for _, f := range cf.Files() {
		if b.Newest == nil || f.Number > b.Newest.Number {
			b.Newest = f.FileMeta
		}
	}
	if s.bounds == nil {
		s.bounds = map[string]*TimeBounds{}
	}
	s.bounds[name] = b
	return b, lostErr
}
