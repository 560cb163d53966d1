package raftlog

import (
	"bytes"
	"cmp"
	"maps"
	"slices"
	"sync"

	"github.com/tikv-repair/tikv-repair/core/limits"
)

// Some entries cannot be handled in the order of the files: a catch-up takes one region after the
// other, and goes through its unapplied entries several times. A sweep copies such entries into
// memory beforehand, and Engine.Entries then needs no block for them.

// Range names the entries of a region in [From, To).
type Range struct{ Region, From, To uint64 }

// keptEntries are the copies.
type keptEntries struct {
	// most is Options.Keep.
	most int64

	mu    sync.RWMutex
	raw   map[pos][]byte
	bytes int64
}

// memoryOf is about the memory that the copy of an entry takes.
func memoryOf(p pos) int64 {
	const overhead = 80
	return int64(p.len) + overhead
}

// Keep returns the lane with which a Sweep copies some ranges: those that fit into Options.Keep,
// the first ones first. Earlier copies make room for them. A raft RocksDB needs no copies.
func Keep(s Store, ranges []Range) Lane {
	e, ok := s.(*Engine)
	if !ok {
		return nil
	}
	k := &e.kept
	k.mu.Lock()
	defer k.mu.Unlock()
	wanted, isAll := k.choose(e.groups, ranges)
	if !isAll && len(k.raw) > 0 {
		k.raw, k.bytes = nil, 0
		wanted, _ = k.choose(e.groups, ranges)
	}
	slices.SortFunc(wanted, func(a, b pos) int { return cmp.Compare(a.block, b.block) })
	return Lane{{keeps: true, left: wanted}}
}

// choose returns the entries without a copy, of the ranges for which there is room.
func (k *keptEntries) choose(groups memtables, ranges []Range) (wanted []pos, isAll bool) {
	room, isAll := int64(limits.Of(int(k.most)))-k.bytes, true
	for _, r := range ranges {
		n, size := len(wanted), int64(0)
		_, positions := groups[r.Region].within(r.From, r.To)
		for _, p := range positions {
			if k.raw[p] == nil {
				wanted, size = append(wanted, p), size+memoryOf(p)
			}
		}
		if size > room {
			wanted, isAll = wanted[:n], false
		} else {
			room -= size
		}
	}
	return wanted, isAll
}

// put copies an entry out of its decoded block.
func (k *keptEntries) put(p pos, block []byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.raw[p] != nil || !p.isWithin(block) {
		return
	}
	if k.raw == nil {
		k.raw = map[pos][]byte{}
	}
	k.raw[p] = bytes.Clone(block[p.off:][:p.len])
	k.bytes += memoryOf(p)
}

// get returns nil if an entry has no copy.
func (k *keptEntries) get(p pos) []byte {
	k.mu.RLock()
	defer k.mu.RUnlock()
	return k.raw[p]
}

// inherit takes over the copies of an engine whose blocks are the first ones of k's engine.
func (k *keptEntries) inherit(before *keptEntries) {
	before.mu.RLock()
	defer before.mu.RUnlock()
	k.raw, k.bytes = maps.Clone(before.raw), before.bytes
}
