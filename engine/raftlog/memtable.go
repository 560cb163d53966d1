package raftlog

import (
	"bytes"
	"fmt"
	"slices"
)

// This file is the in-memory index that a replay of raft-engine's files builds: for each raft group
// (a region), the positions of its entries and its key-value pairs. raft-engine has two queues of
// files. New writes go to the append queue; a purge moves old live data to the rewrite queue. Each
// queue is replayed into its own memtables, which are joined at the end.

// block is where the entries block of one batch is, checksum included.
type block struct {
	off, len    int64
	file        uint32 // index into Engine.files
	compression byte
}

// pos is where one entry is: 12 bytes for each, so that a store with tens of millions of entries
// can be held.
type pos struct {
	block uint32 // index into Engine.blocks
	span         // offset and length within the decoded block
}

// group is what the engine knows of one raft group.
//
// Invariant: entries[i] is the entry first+i; there are no holes.
type group struct {
	first   uint64
	entries []pos
	kv      pairs
}

// pairs are the key-value pairs of a group. A region of TiKV has only one, its raft state, and a
// map would take ten times the memory.
type pairs []pair

type pair struct {
	key   string
	value []byte
}

func (p pairs) find(key string) int {
	return slices.IndexFunc(p, func(x pair) bool { return x.key == key })
}

func (p pairs) get(key string) ([]byte, bool) {
	if i := p.find(key); i >= 0 {
		return p[i].value, true
	}
	return nil, false
}

func (p *pairs) put(key string, value []byte) {
	if i := p.find(key); i >= 0 {
		(*p)[i].value = value
		return
	}
	*p = append(*p, pair{key, value})
}

func (p *pairs) drop(key string) {
	if i := p.find(key); i >= 0 {
		*p = slices.Delete(*p, i, i+1)
	}
}

func (g *group) last() uint64 { return g.first + uint64(len(g.entries)) - 1 }

// within returns the entries in [from, to) that exist, and the index of the first. g may be nil.
func (g *group) within(from, to uint64) (first uint64, entries []pos) {
	if g == nil || len(g.entries) == 0 || to <= g.first || from > g.last() || from >= to {
		return from, nil
	}
	first, last := max(from, g.first), min(to-1, g.last())
	return first, g.entries[first-g.first : last-g.first+1]
}

// memtables is the result of replaying one queue; the rules are those of tikv/raft-engine 0.4.2
// src/memtable.rs.
type memtables map[uint64]*group

func (t memtables) getOrCreate(id uint64) *group {
	g := t[id]
	if g == nil {
		g = &group{}
		t[id] = g
	}
	return g
}

// Values for the parameter allowHole.
const (
	allowHoles  = true
	refuseHoles = false
)

// prepareAppend deletes the entries from index i on, so that new ones can be appended there
// (MemTable::prepare_append). If i would leave a hole after the last entry, it fails. With
// allowHole it deletes all entries instead, and the log begins at i.
func (g *group) prepareAppend(i uint64, allowHole bool) error {
	switch {
	case len(g.entries) == 0 || i < g.first:
		g.entries, g.first = nil, i
	case i <= g.last():
		g.entries = g.entries[:i-g.first]
		if len(g.entries) == 0 {
			g.first = i
		}
	case i == g.last()+1: // the new entries continue the log
	case allowHole:
		g.entries, g.first = nil, i
	default:
		return fmt.Errorf("memtable has a hole: entry %d after %d", i, g.last())
	}
	return nil
}

// append adds entries that the caller has made room for.
func (g *group) append(block uint32, spans []span) {
	if len(g.entries) == 0 {
		// Allocate once: a group that a purge has rewritten often gets no more entries.
		g.entries = slices.Grow(g.entries, len(spans))
	}
	for _, s := range spans {
		g.entries = append(g.entries, pos{block, s})
	}
}

// compact drops entries below i.
func (g *group) compact(i uint64) {
	if len(g.entries) == 0 || i <= g.first {
		return
	}
	if i > g.last() {
		g.entries = nil
		return
	}
	g.entries, g.first = g.entries[i-g.first:], i
}

// apply replays one operation of a batch. block is the index of the batch's entries block. it.index
// is the index of the first new entry, and it.spans has the place of each entry in the block.
func (t memtables) apply(it *item, block uint32, allowHole bool) error {
	switch it.op {
	case opEntries:
		g := t.getOrCreate(it.group)
		if len(it.spans) == 0 {
			return nil
		}
		if err := g.prepareAppend(it.index, allowHole); err != nil {
			return fmt.Errorf("group %d: %w", it.group, err)
		}
		g.append(block, it.spans)
	case opPut:
		if bytes.Equal(it.key, atomicKey) {
			return nil // the engine's own marker
		}
		t.getOrCreate(it.group).kv.put(string(it.key), bytes.Clone(it.value))
	default:
		t.applyDeletion(it)
	}
	return nil
}

// applyDeletion applies the operations that delete: clean, compact and delete. Those of the append
// queue also apply to the memtables of the rewrite queue, because a purge may have moved the
// records there. As in the engine, compact and delete create an empty group if there is none.
func (t memtables) applyDeletion(it *item) {
	switch it.op {
	case opClean:
		delete(t, it.group)
	case opCompact:
		t.getOrCreate(it.group).compact(it.index)
	case opDelete:
		if !bytes.Equal(it.key, atomicKey) {
			t.getOrCreate(it.group).kv.drop(string(it.key))
		}
	}
}

func (g *group) clone() *group {
	return &group{first: g.first, entries: slices.Clone(g.entries), kv: slices.Clone(g.kv)}
}

// groupByQueue is what each of the two queues holds of one group. appended may be nil.
type groupByQueue struct{ rewritten, appended *group }

// join merges the two parts of a group. The append queue is newer, so its entries and pairs win.
// join changes neither part, but the result may share memory with them.
func (q groupByQueue) join() *group {
	n := q.appended
	if n == nil {
		return q.rewritten
	}
	g := q.rewritten.clone()
	if len(n.entries) > 0 {
		_ = g.prepareAppend(n.first, allowHoles) // with holes allowed it cannot fail
		if len(g.entries) == 0 {
			g.entries = n.entries
		} else {
			g.entries = append(g.entries, n.entries...)
		}
	}
	for _, x := range n.kv {
		g.kv.put(x.key, x.value)
	}
	return g
}

// pendingBatch is a batch of an atomic group that has not ended yet.
type pendingBatch struct {
	section []byte // the encoded items of the batch
	block   uint32 // index into Engine.blocks
}

// atomicGroups holds back the batches of unfinished atomic groups, by the id of the group.
//
// An atomic group is no raft group. It is a series of batches in the rewrite queue that count only
// together. Each batch has a marker, a put of atomicKey, that says Begin, Middle or End. Every
// process counts the ids anew, so a Begin discards an unfinished group with the same id.
type atomicGroups map[uint64][]pendingBatch

// accept takes a marked batch and returns those to apply now. A batch whose group was never begun
// is dropped.
func (a atomicGroups) accept(id uint64, m atomicMark, b pendingBatch) []pendingBatch {
	if m == markBegin {
		a[id] = []pendingBatch{b}
		return nil
	}
	list, begun := a[id]
	if !begun {
		return nil
	}
	list = append(list, b)
	if m == markMiddle {
		a[id] = list
		return nil
	}
	delete(a, id)
	return list
}
