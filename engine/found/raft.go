package found

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
)

// This file looks for missing files of raft-engine among the candidates: files that the search has
// found elsewhere, as in lost+found, often without their names.
//
// raft-engine numbers its files in two queues, append and rewrite. A candidate fits into the append
// queue if its raft entries continue those of the neighbouring files. For example, the log of a
// region ends at index 100 in file 7, and goes on at 151 in file 9. A candidate with the entries
// 101 to 150 fits as file 8. A raftlog.Outline has these indexes for each region of a file.
//
// No file is moved here. To try a candidate, view.With shows it at the path that it would have. The
// results are only guesses: addLogs tests each against the key-value database.

// raftFile is a candidate that reads as file seq of raft-engine.
type raftFile struct {
	*candidate
	seq uint64 // 0: a file of version 1, which can have any number
}

// queue has the usable files of the append queue, by number. A file may have a damaged end only if
// the next number is absent.
type queue map[uint64]*raftlog.Outline

// guessRaftLogs returns the candidates that may be files of the store's raft-engine.
func (s *search) guessRaftLogs(r *Result) (out []guess, err error) {
	if s.layout.Raft != engine.RaftEngine || s.layout.NoRaft {
		return nil, nil
	}
	own, err := s.ownRaftFiles()
	if err != nil {
		return nil, err
	}
	files, err := s.readRaftCandidates(r.View, own)
	if err != nil || len(files) == 0 {
		return nil, err
	}
	// Collect the store's usable append files. A file that does not decode to its end (Whole) is
	// usable only if no file follows it directly.
	usable := queue{}
	for seq, path := range own[raftlog.Append] {
		o, err := raftlog.ReadOutline(s.fs, path, seq)
		if err != nil {
			return nil, err
		}
		if _, hasNext := own[raftlog.Append][seq+1]; o != nil && (o.Whole || !hasNext) {
			usable[seq] = o
		}
	}
	// The first guess has all candidates that link up with these files.
	if len(usable) > 0 {
		first := slices.Min(slices.Collect(maps.Keys(usable)))
		added, err := s.extendQueue(r.View, usable, files)
		if err != nil {
			return nil, err
		}
		// Files before the store's first one may be obsolete, so they must reduce the
		// contradictions with the key-value database (mustHelp). If a file comes later, or replaces
		// a damaged one, the guess only must not add any (mustNotHarm).
		g := guess{condition: mustHelp}
		for _, seq := range slices.Sorted(maps.Keys(added)) {
			g.files = append(g.files, added[seq])
			if seq > first || own[raftlog.Append][seq] != "" {
				g.condition = mustNotHarm
			}
		}
		if len(added) > 0 {
			out = append(out, g)
		}
	}
	// Each further guess starts from one candidate.
	for _, f := range files {
		var g []guess
		if len(usable) == 0 {
			g, err = s.guessAppendQueue(r.View, f, files)
		} else {
			g, err = s.guessRewriteFile(f, own[raftlog.Rewrite])
		}
		if err != nil {
			return nil, err
		}
		out = append(out, g...)
	}
	return out, nil
}

// guessAppendQueue returns at most one guess: an append queue of f and the files that link up with
// it. It is for a store without a usable append file.
func (s *search) guessAppendQueue(view *base.View, f raftFile, files []raftFile) ([]guess, error) {
	if f.shared {
		// f is from a lost+found above the store, so it may be the log of another store.
		return nil, nil
	}
	// A file without a number gets one that leaves room for files before it.
	const arbitrarySeq = 1 << 20
	seq := cmp.Or(f.seq, arbitrarySeq)
	placed := s.placeRaftFile(f, raftlog.Append, seq)
	outline, err := raftlog.ReadOutline(view.With(placed.Path, placed.source), placed.Path, seq)
	if outline == nil {
		return nil, err
	}
	linked, err := s.extendQueue(view, queue{seq: outline}, files)
	if err != nil {
		return nil, err
	}
	// A file from the operator's folders may be an old copy, unless another file continues it.
	_, continued := linked[seq+1]
	placed.Unproven = f.maybeBackup && !continued
	linked[seq] = placed
	g := guess{condition: mustFit} // no contradiction with the key-value database may remain
	for _, seq := range slices.Sorted(maps.Keys(linked)) {
		g.files = append(g.files, linked[seq])
	}
	return []guess{g}, nil
}

// guessRewriteFile returns at most one guess: f is a missing or damaged file of the rewrite queue,
// whose entries are in no order. rewrites has the paths of the store's rewrite files, by number.
func (s *search) guessRewriteFile(f raftFile, rewrites map[uint64]string) ([]guess, error) {
	if q, _, named := raftlog.ParseFileName(f.name(s.fs)); named && q != raftlog.Rewrite {
		return nil, nil
	}
	_, below := rewrites[f.seq-1]
	_, above := rewrites[f.seq+1]
	numberFits := below || above || len(rewrites) == 0
	if path, there := rewrites[f.seq]; there {
		// Keep the store's own file if it decodes to its end. Also keep it if it has bytes but no
		// batch (o is nil): most stores have a rewrite file with only a header.
		o, err := raftlog.ReadOutline(s.fs, path, f.seq)
		if err != nil {
			return nil, err
		}
		st, err := s.fs.Stat(path)
		if err != nil {
			return nil, nil // nothing shows that the store's file is damaged
		}
		intact := o != nil && o.Whole
		noBatch := o == nil && st.Size() > 0
		if intact || noBatch {
			return nil, nil
		}
	} else if !numberFits || f.seq == 0 {
		// The number of f is not next to that of any rewrite file, or is unknown.
		return nil, nil
	}
	// Only its number links f to the store. So the store must have contradictions without f, and
	// none with it (mustCure).
	return []guess{{[]placement{s.placeRaftFile(f, raftlog.Rewrite, f.seq)}, mustCure}}, nil
}

// placeRaftFile pairs f with the path of file seq of the queue q in the store's raft directory.
func (s *search) placeRaftFile(f raftFile, q raftlog.Queue, seq uint64) placement {
	const inRaftStore = true
	path := s.fs.PathJoin(s.layout.RaftDir, raftlog.FileName(q, seq))
	return s.placeAt(f.candidate, RaftLog, path, inRaftStore)
}

// ownRaftFiles returns the paths of the store's files, by queue and number.
func (s *search) ownRaftFiles() (own [2]map[uint64]string, err error) {
	own = [2]map[uint64]string{{}, {}}
	for _, dir := range []string{s.layout.RaftDir, s.layout.SpillDir} {
		if dir == "" {
			continue
		}
		names, err := s.fs.List(dir)
		if err != nil && !isWrongFile(err) {
			return own, base.IO("list", dir, err)
		}
		for _, name := range names {
			if q, seq, ok := raftlog.ParseFileName(name); ok {
				own[q][seq] = s.fs.PathJoin(dir, name)
			}
		}
	}
	return own, nil
}

// readRaftCandidates returns the candidates that read as files of raft-engine.
func (s *search) readRaftCandidates(view *base.View, own [2]map[uint64]string) (out []raftFile,
	err error) {
	near := map[uint64]bool{1: true} // the numbers whose keys an encrypted file may have
	for seq := range own[raftlog.Append] {
		near[seq-1], near[seq], near[seq+1] = true, true, true
	}
	for _, c := range s.candidates {
		// Choose the numbers under which to read c; 0 stands for unknown. A rekeyed candidate is
		// decrypted with the key of the path at which it is tried, so the number matters.
		tries := []uint64{0}
		if _, seq, ok := raftlog.ParseFileName(c.name(s.fs)); ok {
			tries[0] = seq
		} else if c.name(s.fs) != "" {
			continue // its name is that of another kind of file
		} else if c.rekeyed {
			tries = slices.Sorted(maps.Keys(near))
		}
		for _, try := range tries {
			p := s.placeRaftFile(raftFile{c, try}, raftlog.Append, try)
			seq, ok, err := raftlog.NumberOf(view.With(p.Path, p.source), p.Path)
			if err != nil && !isWrongFile(err) {
				return nil, err
			}
			if ok {
				out = append(out, raftFile{c, cmp.Or(seq, try)})
				break
			}
		}
	}
	// Of several copies of a file, try the longest first: it has the most entries.
	slices.SortStableFunc(out, func(a, b raftFile) int {
		return cmp.Compare(b.info.Size(), a.info.Size())
	})
	return out, nil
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
	return o.Whole && right.Continues(o)
}

// extendQueue adds to q each candidate that fits directly before or after one of its files, until
// no more fits. It uses a candidate only once, and returns the added files by number.
func (s *search) extendQueue(view *base.View, q queue, files []raftFile) (map[uint64]placement,
	error) {
	added := map[uint64]placement{}
	files = slices.Clone(files)
	for grown := true; grown; {
		grown = false
		for i, f := range files {
			// A file without a number is tried before and after each file of q.
			tries := []uint64{f.seq}
			if f.seq == 0 {
				tries = nil
				for _, seq := range slices.Sorted(maps.Keys(q)) {
					tries = append(tries, seq-1, seq+1)
				}
			}
			for _, seq := range tries {
				left, right := q[seq-1], q[seq+1]
				used := f.candidate == nil
				free := seq != 0 && q[seq] == nil
				hasNeighbour := left != nil || right != nil
				if used || !free || !hasNeighbour {
					continue
				}
				placed := s.placeRaftFile(f, raftlog.Append, seq)
				outline, err := raftlog.ReadOutline(view.With(placed.Path, placed.source),
					placed.Path, seq)
				if err != nil {
					return added, err
				}
				if outline != nil && fitsBetween(left, outline, right) {
					placed.Unproven = f.maybeBackup
					q[seq], added[seq] = outline, placed
					files[i].candidate = nil // used
					grown = true
					break
				}
			}
		}
	}
	// A file from the operator's folders may be an old copy that lacks the last entries. It stays
	// unproven unless another file continues it.
	for seq, placed := range added {
		placed.Unproven = placed.Unproven && q[seq+1] == nil
		added[seq] = placed
	}
	return added, nil
}
