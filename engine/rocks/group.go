package rocks

import (
	"bytes"
	"encoding/binary"

	"github.com/tikv-repair/tikv-repair/engine/rocks/sst"
)

// This file is a fast path of Pass. It moves by groups of records instead of merging them one by
// one. A group has all records whose user keys differ only in their last 8 bytes. In TiKV these
// bytes are the timestamp, so a group is all MVCC versions of one key. A source is one of the
// sorted streams that the pass merges.
//
// For example, an L0 file has k@30, and L6 has k@20 and k@10. The group of k then has two parts,
// which follow each other without a merge.
//
// A source is at the key s.user. If s.mem is set, it reads WAL records ("the logs") from memory.
// Otherwise it reads an SST: s.b is its batch of decoded records, and s.at the index of the current
// record.

// Part is a range of records of one table, or of the logs: records From to To-1 of a batch.
type Part struct {
	*sst.Batch
	From, To int

	// source is the stream that has the records. nextGroup sets it.
	source *passSource
}

// Touch marks the file of the part as having one more record that the caller cares about.
// Pass.Touched reports these files.
func (t *Part) Touch() { t.source.touched++ }

// Hidden tells whether record i is overwritten: the newer record before it has the same user key.
func (t *Part) Hidden(i int) bool { return i > t.From && t.Shares(i, len(t.User(i))) }

// groupSuffix is the number of bytes at the end of a user key in which the keys of a group differ.
const groupSuffix = 8

// Groups moves forward by groups, and returns the number of records that it has passed. A group are
// the records whose user keys differ only in their last 8 bytes. take gets one part for each source
// with such records, in key order. They are valid during the call.
//
// Groups stops in front of a group if take returns false, or if the batches in memory do not show
// the entire group: a batch ends with it, its parts overlap, another key has its prefix, or there
// are range tombstones.
func (p *Pass) Groups(take func([]Part) bool) (records int) {
	if p.dels != nil {
		return 0
	}
	// alone is the only source of the last group. If two groups in a row come from one table,
	// takeGroupsOf continues in that table without comparing the sources each time.
	var alone *passSource
	for p.nextGroup() && take(p.groupParts) {
		for i := range p.groupParts {
			part := &p.groupParts[i]
			records += part.To - part.From
			part.source.skip(part.To - part.From)
		}
		if len(p.groupParts) > 1 {
			alone = nil
		} else if s := p.groupParts[0].source; s != alone || s.mem != nil {
			alone = s
		} else {
			records += p.takeGroupsOf(s, take)
			alone = nil
		}
	}
	// The sources have moved, so restore the order of the heap.
	for i := len(p.heap)/2 - 1; i >= 0 && records > 0; i-- {
		p.siftDown(i)
	}
	return records
}

// nextGroup sets p.groupParts to the parts of the lowest group. It returns false if the fast path
// cannot take that group. It does not need the order of the heap: with few sources, one comparison
// for each is cheaper than keeping that order.
func (p *Pass) nextGroup() bool {
	parts := p.groupParts[:0]
	var first []byte // a key of the group
	// Collect the sources whose current key has the lowest prefix. The prefix is the key without
	// its last groupSuffix bytes.
	for _, s := range p.heap {
		order := -1 // how s compares with the group so far; the first source begins a group
		if len(parts) > 0 {
			n := len(first) - groupSuffix
			order = bytes.Compare(s.user[:min(n, len(s.user))], first[:n])
		}
		switch {
		case order > 0: // s is at a later group
			continue
		case len(s.user) == len(first) && len(parts) > 0: // keys of one length: order decides
		case order == 0 || len(s.user) <= groupSuffix ||
			bytes.HasPrefix(first, s.user[:len(s.user)-groupSuffix]):
			// The key is too short for a group, or two groups with keys of different lengths may
			// interleave.
			return false
		}
		if order < 0 { // s is at an earlier group, so begin anew
			parts, first = parts[:0], s.user
		}
		// Add a part for s, and keep the memory for the next call.
		if len(parts) == cap(parts) {
			parts = append(parts, Part{})[:len(parts)]
			p.groupParts = parts
		}
		parts = parts[:len(parts)+1]
		parts[len(parts)-1].source = s
	}
	p.groupParts = parts
	// Sort the sources by their current keys.
	for i := 1; i < len(parts); i++ {
		for j := i; j > 0 && suffix(parts[j].source.user) < suffix(parts[j-1].source.user); j-- {
			parts[j].source, parts[j-1].source = parts[j-1].source, parts[j].source
		}
	}
	// Each part must be complete, and must end before the next part begins.
	for i := range parts {
		if complete := p.fillPart(&parts[i]); !complete {
			return false
		}
		if i > 0 && suffix(parts[i-1].User(parts[i-1].To-1)) >= suffix(parts[i].source.user) {
			return false
		}
	}
	return true
}

func suffix(user []byte) uint64 { return binary.BigEndian.Uint64(user[len(user)-groupSuffix:]) }

// fillPart sets part to the records that part.source has of its current group. It returns false if
// the group may be incomplete: the source must have a later record in memory, below the upper
// bound.
func (p *Pass) fillPart(part *Part) bool {
	s := part.source
	if s.mem == nil {
		part.Batch, part.From = &s.batch.Batch, s.pos
		return part.extend(p.recordsInBounds(s))
	}
	// Log records in memory are in no batch, so copy them into one.
	s.groupCopy.Reset()
	run, prefix := s.mem.m, s.user[:len(s.user)-groupSuffix]
	for i := s.mem.i; i < run.Len(); i++ {
		if u := run.user(i); !bytes.HasPrefix(u, prefix) {
			part.Batch, part.From, part.To = &s.groupCopy, 0, s.groupCopy.Len()
			return p.upper == nil || bytes.Compare(u, p.upper) < 0
		} else if len(u) != len(s.user) || s.groupCopy.Len() == maxCopied {
			return false
		}
		s.groupCopy.Append(run.key(i), run.value(i))
	}
	return false
}

// maxCopied limits the records of the logs in one group, and so the memory for their copies.
const maxCopied = 256

// recordsInBounds returns how many records of the source's batch are known to be below the upper
// bound.
func (p *Pass) recordsInBounds(s *passSource) int {
	if p.upper == nil {
		return s.batch.Len()
	}
	return s.belowUpper
}

// extend sets To to the first record after the group of record From. It returns false if To reaches
// end, or if a key of another length has the group's prefix.
func (t *Part) extend(end int) bool {
	b, to := t.Batch, t.From+1
	size := len(b.User(t.From))
	for ; to < end && b.Shares(to, size-groupSuffix); to++ {
		if len(b.User(to)) != size {
			return false
		}
	}
	t.To = to
	return to < end
}

// takeGroupsOf is Groups for the records of one table that come before those of all other sources.
// p.groupParts must have one part, that of s.
func (p *Pass) takeGroupsOf(s *passSource, take func([]Part) bool) int {
	end := p.recordsInBounds(s)
	for _, o := range p.heap {
		if o != s && bytes.Compare(s.batch.User(end-1), o.user) >= 0 {
			if end = s.batch.Search(s.pos, o.user); end == s.pos {
				return 0
			}
		}
	}
	part := &p.groupParts[0]
	part.From = s.pos
	for part.extend(end) && take(p.groupParts) {
		part.From = part.To
	}
	n := part.From - s.pos
	s.skip(n)
	return n
}

// skip moves a source forward by n records, to a record that it has in memory.
func (s *passSource) skip(n int) {
	if s.mem != nil {
		s.mem.i += n
		const onRecord = true
		_, _ = s.takeMemRecord(onRecord) // sets s.user, and cannot fail
		return
	}
	s.pos += n
	s.takeRecord()
}
