package raftlog

import (
	"bytes"
	"fmt"
	"iter"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Batch is a list of changes to a raft store, in order. It takes effect atomically and means the
// same for both kinds of raft store.
//
// There is no compact operation. raft-engine forgets a compaction when it purges the file with the
// record, and the deleted entries come back. Only Clean can empty a log or let it begin at a later
// index.
type Batch struct {
	// A repair keeps its batch from the preview to the verification, with two operations for each
	// region. So they are stored without pointers. add and all convert them.
	heads   []opHead          // in the order of the calls
	data    []byte            // the key and the value of each operation, in that order
	entries []raftstate.Entry // the entries of each operation, in that order

	size int64 // estimated bytes on disk
}

// opHead is a batchOp with only the lengths of its key, its value and its entries.
type opHead struct {
	region              uint64
	key, value, entries uint32
	kind                opKind
}

type batchOp struct {
	kind    opKind // opClean, opPut or opEntries
	region  uint64
	key     []byte            // opPut
	value   []byte            // opPut
	entries []raftstate.Entry // opEntries: indexes ascending by one
}

// add appends an operation. It copies the key and the value, but not the bytes of the entries.
func (b *Batch) add(op batchOp) {
	b.heads = append(b.heads, opHead{region: op.region, kind: op.kind, key: uint32(len(op.key)),
		value: uint32(len(op.value)), entries: uint32(len(op.entries))})
	b.data = append(append(b.data, op.key...), op.value...)
	b.entries = append(b.entries, op.entries...)
}

// all yields the operations in order. They share the memory of b.
func (b *Batch) all() iter.Seq[batchOp] {
	return func(yield func(batchOp) bool) {
		data, entries := b.data, b.entries
		for _, h := range b.heads {
			op := batchOp{kind: h.kind, region: h.region}
			op.key, data = data[:h.key], data[h.key:]
			op.value, data = data[:h.value], data[h.value:]
			op.entries, entries = entries[:h.entries], entries[h.entries:]
			if !yield(op) {
				return
			}
		}
	}
}

// internalPrefix begins the keys that some releases of raft-engine keep to themselves (src/lib.rs,
// is_internal_key).
const internalPrefix = "__"

// Empty tells whether there is nothing to do.
func (b *Batch) Empty() bool { return len(b.heads) == 0 }

// Size is about the number of bytes that the batch takes on disk.
func (b *Batch) Size() int64 { return b.size }

// Clean deletes all entries and all keys of a region.
func (b *Batch) Clean(region uint64) {
	b.add(batchOp{kind: opClean, region: region})
	b.size += 16
}

// Put sets a key of a region. A raft RocksDB has one only, that of the raft state.
func (b *Batch) Put(region uint64, key, value []byte) error {
	if len(key) == 0 || bytes.HasPrefix(key, []byte(internalPrefix)) {
		return fmt.Errorf("region %d: key %X is not for raft-engine's users", region, key)
	}
	b.add(batchOp{kind: opPut, region: region, key: key, value: value})
	b.size += int64(len(key) + len(value) + 24)
	return nil
}

// PutState sets the raft state of a region.
func (b *Batch) PutState(region uint64, s raftstate.RaftLocalState) error {
	if len(s.Raw) == 0 {
		return fmt.Errorf("region %d: a raft state without bytes", region)
	}
	return b.Put(region, []byte(stateKey), s.Raw)
}

// Entries writes entries of a region with consecutive indexes. It replaces all entries of the
// region from the first of these indexes on, so the log ends with the last entry of list. The first
// index must not lie beyond the end of the log, unless the log is empty. Entries copies the bytes
// in Raw.
func (b *Batch) Entries(region uint64, list []raftstate.Entry) error {
	if len(list) == 0 {
		return fmt.Errorf("region %d: no entries", region)
	}
	op := batchOp{kind: opEntries, region: region, entries: make([]raftstate.Entry, 0, len(list))}
	for i, e := range list {
		c, err := raftstate.ParseEntry(bytes.Clone(e.Raw))
		if err != nil {
			return fmt.Errorf("region %d: %w", region, err)
		}
		if c.Index != e.Index || c.Index != list[0].Index+uint64(i) || c.Index == ^uint64(0) ||
			len(c.Raw) > maxDecodedBlock {
			return fmt.Errorf("region %d: entry %d of a list that begins at %d has index %d in "+
				"its %d bytes", region, e.Index, list[0].Index, c.Index, len(c.Raw))
		}
		op.entries = append(op.entries, c)
		b.size += int64(len(c.Raw) + 10)
	}
	b.add(op)
	b.size += 24
	return nil
}

// outcome is the state of one region after the batch.
//
// Invariant: the log then has the old entries below keepBelow, followed by added, without a gap.
type outcome struct {
	region uint64
	// cleaned is set if the batch deletes all old entries and keys of the region.
	cleaned bool
	// The old entries [first, keepBelow) stay. keepBelow is 0 if none stays.
	keepBelow uint64
	first     uint64
	// added and put are the entries and the keys that the batch writes after its last Clean.
	added []raftstate.Entry
	put   pairs
}

// bounds returns the first and last index of the log after the batch. ok is false if it is empty.
func (o *outcome) bounds() (first, last uint64, ok bool) {
	keepsOld, n := o.keepBelow > o.first, len(o.added)
	switch {
	case keepsOld && n > 0:
		return o.first, o.added[n-1].Index, true
	case keepsOld:
		return o.first, o.keepBelow - 1, true
	case n > 0:
		return o.added[0].Index, o.added[n-1].Index, true
	}
	return 0, 0, false
}

// appendEntries replaces the log from the first index of list on. It fails if that leaves a hole.
func (o *outcome) appendEntries(list []raftstate.Entry) error {
	i := list[0].Index
	if first, last, ok := o.bounds(); ok && i > last+1 {
		return &errs.Error{Class: errs.ErrUnsupported, Op: "plan raft edit", Region: o.region,
			Reason: fmt.Sprintf(
				"entry %d after a log of %d..%d leaves a hole: the engine would panic", i, first,
				last)}
	}
	if n := len(o.added); n > 0 && i > o.added[0].Index {
		o.added = o.added[:i-o.added[0].Index]
	} else {
		o.added = nil
		if o.keepBelow = min(o.keepBelow, i); o.keepBelow <= o.first {
			o.keepBelow = 0
		}
	}
	o.added = append(slices.Clip(o.added), list...)
	return nil
}

// outcomes computes the state that each region of the batch would have in s, in the order in which
// the regions appear. It changes nothing.
func (b *Batch) outcomes(s Store) ([]*outcome, error) {
	var list []*outcome
	byRegion := map[uint64]*outcome{}
	for op := range b.all() {
		o := byRegion[op.region]
		if o == nil {
			o = &outcome{region: op.region}
			first, last, ok, err := s.Bounds(op.region)
			if err != nil {
				return nil, err
			}
			if ok {
				o.first, o.keepBelow = first, last+1
			}
			byRegion[op.region] = o
			list = append(list, o)
		}
		switch op.kind {
		case opClean:
			*o = outcome{region: op.region, cleaned: true}
		case opPut:
			o.put.put(string(op.key), op.value)
		case opEntries:
			if err := o.appendEntries(op.entries); err != nil {
				return nil, err
			}
		}
	}
	return list, nil
}
