package raftlog

import "github.com/tikv-repair/tikv-repair/raftstate"

// Size measures some entries of a log. Bytes is their size without compression.
type Size struct{ Entries, Bytes uint64 }

// SizeOf measures the entries of a region that exist in [from, to). It reads no file of
// raft-engine, whose index has the lengths. Of a raft RocksDB it reads these entries.
func SizeOf(s Store, region, from, to uint64) (size Size, _ error) {
	e, ok := s.(*Engine)
	if !ok {
		err := s.Entries(region, from, to, func(entry raftstate.Entry) error {
			size.Entries++
			size.Bytes += uint64(len(entry.Raw))
			return nil
		})
		return size, err
	}
	_, positions := e.groups[region].within(from, to)
	for _, p := range positions {
		if p.span != badSpan {
			size.Entries++
			size.Bytes += uint64(p.len)
		}
	}
	return size, nil
}
