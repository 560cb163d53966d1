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

// Part is a range of records of one source: records From to To-1 of a batch.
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

// Groups moves forward by groups, and returns the number of records that it has passed. take gets
// one part for each source with records of the group, in key order. The parts are valid during the
// call.
//
// Groups stops in front of a group if take returns false, or if the batches in memory do not show
// the entire group: a batch ends with it, its parts overlap, another key has its prefix, or there
// are range tombstones.
func (p *Pass) Groups(take func([]Part) bool) (records int) {
	if p.dels != nil {
		return 0
	}
	var previous *passSource // the table that had all of the previous group, if any
	for p.nextGroup() && take(p.groupParts) {
		records += p.skipGroup()
		table := p.onlyTableOfGroup()
		sameTableTwice := table != nil && table == previous
		if !sameTableTwice {
			previous = table
			continue
		}
		// Continue in this table, without comparing the sources for each group.
		records += p.takeGroupsOf(table, take)
		previous = nil
	}
	if records > 0 { // the sources have moved, so restore the order of the heap
		for i := len(p.heap)/2 - 1; i >= 0; i-- {
			p.siftDown(i)
		}
	}
	return records
}

// skipGroup moves the sources past the current group, and returns the number of its records.
func (p *Pass) skipGroup() (records int) {
	for i := range p.groupParts {
		part := &p.groupParts[i]
		records += part.To - part.From
		part.source.skip(part.To - part.From)
	}
	return records
}

// onlyTableOfGroup returns the source of the current group if a single SST has all its records.
// Otherwise it returns nil.
func (p *Pass) onlyTableOfGroup() *passSource {
	if len(p.groupParts) > 1 || p.groupParts[0].source.mem != nil {
		return nil
	}
	return p.groupParts[0].source
}

// nextGroup sets p.groupParts to the parts of the lowest group. It returns false if the fast path
// cannot take that group.
func (p *Pass) nextGroup() bool {
	parts, ok := lowestGroup(p.heap, p.groupParts)
	p.groupParts = parts // also keeps the memory for the next call
	if !ok {
		return false
	}
	sortSources(parts)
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

// lowestGroup returns an empty part for each source that is at the lowest group. It reuses the
// memory of buffer. ok is false if the keys do not fall into separate groups.
//
// The sources may be in any order. There are few, so one comparison for each is cheaper than
// keeping the order of the heap.
func lowestGroup(sources []*passSource, buffer []Part) (parts []Part, ok bool) {
	parts = buffer[:0]
	var lowest []byte // a key of the lowest group so far
	for _, s := range sources {
		order := -1 // the first source begins a group
		if len(parts) > 0 {
			prefix := groupPrefix(lowest)
			order = bytes.Compare(s.user[:min(len(prefix), len(s.user))], prefix)
		}
		if order > 0 { // s is at a later group
			continue
		}
		if len(s.user) <= groupSuffix { // too short for a group
			return parts, false
		}
		otherLength := len(parts) > 0 && len(s.user) != len(lowest)
		if otherLength && mayInterleave(s.user, lowest) {
			return parts, false
		}
		if order < 0 { // s is at an earlier group, so begin anew
			parts, lowest = parts[:0], s.user
		}
		parts = append(parts, Part{source: s})
	}
	return parts, true
}

// mayInterleave tells whether one of two keys of different lengths begins with the prefix of the
// other. It can then sort between the records of the other's group.
func mayInterleave(a, b []byte) bool {
	return bytes.HasPrefix(a, groupPrefix(b)) || bytes.HasPrefix(b, groupPrefix(a))
}

// sortSources orders the still empty parts of a group by the current keys of their sources.
func sortSources(parts []Part) {
	for i := 1; i < len(parts); i++ {
		for j := i; j > 0 && suffix(parts[j].source.user) < suffix(parts[j-1].source.user); j-- {
			parts[j].source, parts[j-1].source = parts[j-1].source, parts[j].source
		}
	}
}

// groupPrefix returns the bytes that all user keys of a group share.
func groupPrefix(user []byte) []byte { return user[:len(user)-groupSuffix] }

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
	// WAL records in memory are in no batch, so copy them into one.
	s.groupCopy.Reset()
	run, prefix := s.mem.m, groupPrefix(s.user)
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

// maxCopied limits the WAL records in one group, and so the memory for their copies.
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
