package lostfiles

import (
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
)

// This file links candidates to the append queue of raft-engine. A candidate fits next to a file
// if the raft entries of one continue those of the other. raft.go has an example.

// queue has the usable files of the append queue, by number. A file may have a damaged end only if
// the next number is absent.
type queue map[uint64]*raftlog.Outline

// readAppendQueue outlines the store's append files, and leaves out those that are not usable.
func (s *search) readAppendQueue(paths map[uint64]string) (queue, error) {
	usable := queue{}
	for seq, path := range paths {
		outline, err := raftlog.ReadOutline(s.fs, path, seq)
		if err != nil {
			return nil, err
		}
		_, hasNext := paths[seq+1]
		if outline != nil && (outline.IsIntact || !hasNext) {
			usable[seq] = outline
		}
	}
	return usable, nil
}

// extendQueue adds to q each candidate that fits directly before or after one of its files, until
// no more fits. It uses a candidate only once, and returns the added files by number.
func (s *search) extendQueue(view *fsys.View, q queue, files []raftFile) (map[uint64]placement,
	error) {
	added := map[uint64]placement{}
	for {
		var unused []raftFile
		for _, f := range files {
			slot, err := s.findSlot(view, q, f)
			if err != nil {
				return added, err
			}
			if slot == nil {
				unused = append(unused, f)
				continue
			}
			q[slot.seq], added[slot.seq] = slot.outline, slot.placed
		}
		if len(unused) == len(files) {
			break
		}
		files = unused // they may fit next to the files that were just added
	}
	// A file that another one continues has all its entries.
	for seq, placed := range added {
		if q[seq+1] != nil {
			placed.Unproven = false
			added[seq] = placed
		}
	}
	return added, nil
}

// queueSlot is a candidate under a number at which it fits into the append queue.
type queueSlot struct {
	seq     uint64
	outline *raftlog.Outline
	placed  placement
}

// findSlot returns the first free number of q at which f fits; nil if there is none.
func (s *search) findSlot(view *fsys.View, q queue, f raftFile) (*queueSlot, error) {
	for _, seq := range q.numbersToTry(f) {
		left, right := q[seq-1], q[seq+1]
		free := seq != 0 && q[seq] == nil
		hasNeighbour := left != nil || right != nil
		if !free || !hasNeighbour {
			continue
		}
		// view.With shows the candidate at the path that it would have.
		placed := s.placeRaftFile(f, raftlog.Append, seq)
		outline, err := raftlog.ReadOutline(view.With(placed.Path, placed.source), placed.Path, seq)
		if err != nil {
			return nil, err
		}
		if outline != nil && fitsBetween(left, outline, right) {
			// A file from the operator's folders may be an old copy that lacks the last entries.
			placed.Unproven = f.maybeUndoFile
			return &queueSlot{seq, outline, placed}, nil
		}
	}
	return nil, nil
}

// numbersToTry returns the number of f. If f has none, it returns those next to each file of q.
func (q queue) numbersToTry(f raftFile) (numbers []uint64) {
	if f.seq != 0 {
		return []uint64{f.seq}
	}
	for _, seq := range slices.Sorted(maps.Keys(q)) {
		numbers = append(numbers, seq-1, seq+1)
	}
	return numbers
}

// fitsBetween tells whether the entries of o link up with each neighbour that is not nil. A file
// that another one follows must also decode to its end.
func fitsBetween(left, o, right *raftlog.Outline) bool {
	if left != nil && !o.Continues(left) {
		return false
	}
	if right == nil {
		return true
	}
	return o.IsIntact && right.Continues(o)
}
