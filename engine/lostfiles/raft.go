package lostfiles

import (
	"cmp"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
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
// No file is moved here. The results are only guesses, and addLogs tries the store with each. It
// counts the misfits: regions whose raft log contradicts the key-value database. The weaker the
// link between the candidates and the store, the stricter the condition for accepting them:
//
//	the candidates                    condition    misfits with them
//	continue the append queue         mustNotHarm  no more than before
//	only precede the append queue     mustHelp     fewer than before
//	are the entire append queue       mustFit      none
//	are a file of the rewrite queue   mustCure     none, and there were some

// raftFile is a candidate that reads as file seq of raft-engine.
type raftFile struct {
	*candidate
	seq uint64 // 0: a file of version 1, which can have any number
}

// guessRaftLogs returns the candidates that may be files of the store's raft-engine.
func (s *search) guessRaftLogs(r *Result) ([]guess, error) {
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
	usable, err := s.readAppendQueue(own[raftlog.Append])
	if err != nil {
		return nil, err
	}
	if len(usable) == 0 {
		return guessFromEach(files, func(f raftFile) ([]guess, error) {
			return s.guessAppendQueue(r.View, f, files)
		})
	}
	extension, err := s.guessExtension(r.View, usable, own[raftlog.Append], files)
	if err != nil {
		return nil, err
	}
	rewrites, err := guessFromEach(files, func(f raftFile) ([]guess, error) {
		return s.guessRewriteFile(f, own[raftlog.Rewrite])
	})
	if err != nil {
		return nil, err
	}
	return append(extension, rewrites...), nil
}

// guessFromEach collects the guesses that start from a single candidate.
func guessFromEach(files []raftFile, guessFrom func(raftFile) ([]guess, error)) ([]guess, error) {
	var out []guess
	for _, f := range files {
		guesses, err := guessFrom(f)
		if err != nil {
			return nil, err
		}
		out = append(out, guesses...)
	}
	return out, nil
}

// guessExtension returns at most one guess: all candidates that link up with the store's usable
// append files. ownPaths has all append files of the store by number, also the damaged ones.
func (s *search) guessExtension(view *fsys.View, usable queue, ownPaths map[uint64]string,
	files []raftFile) ([]guess, error) {
	firstUsable := slices.Min(slices.Collect(maps.Keys(usable)))
	added, err := s.extendQueue(view, usable, files)
	if err != nil || len(added) == 0 {
		return nil, err
	}
	for seq := range added {
		replacesDamaged := ownPaths[seq] != ""
		if seq > firstUsable || replacesDamaged {
			return []guess{{sortedByNumber(added), mustNotHarm}}, nil
		}
	}
	// All added files precede the store's first one, so they may be obsolete.
	return []guess{{sortedByNumber(added), mustHelp}}, nil
}

func sortedByNumber(files map[uint64]placement) (out []placement) {
	for _, seq := range slices.Sorted(maps.Keys(files)) {
		out = append(out, files[seq])
	}
	return out
}

// guessAppendQueue returns at most one guess: an append queue of f and the files that link up with
// it. It is for a store without a usable append file.
func (s *search) guessAppendQueue(view *fsys.View, f raftFile, files []raftFile) ([]guess, error) {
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
	placed.Unproven = f.maybeUndoFile && !continued
	linked[seq] = placed
	return []guess{{sortedByNumber(linked), mustFit}}, nil
}

// guessRewriteFile returns at most one guess: f is a missing or damaged file of the rewrite queue,
// whose entries are in no order. rewrites has the paths of the store's rewrite files, by number.
func (s *search) guessRewriteFile(f raftFile, rewrites map[uint64]string) ([]guess, error) {
	if q, _, named := raftlog.ParseFileName(f.name(s.fs)); named && q != raftlog.Rewrite {
		return nil, nil
	}
	lacking, err := s.mayLackRewriteFile(f.seq, rewrites)
	if err != nil || !lacking {
		return nil, err
	}
	// Only its number links f to the store, so the strictest condition applies.
	return []guess{{[]placement{s.placeRaftFile(f, raftlog.Rewrite, f.seq)}, mustCure}}, nil
}

// mayLackRewriteFile tells whether the store's rewrite file seq is damaged, or is absent and would
// fit into the queue by its number.
func (s *search) mayLackRewriteFile(seq uint64, rewrites map[uint64]string) (bool, error) {
	if path, exists := rewrites[seq]; exists {
		return s.isRewriteFileDamaged(path, seq)
	}
	_, hasPrevious := rewrites[seq-1]
	_, hasNext := rewrites[seq+1]
	numberKnown := seq != 0
	return numberKnown && (hasPrevious || hasNext || len(rewrites) == 0), nil
}

func (s *search) isRewriteFileDamaged(path string, seq uint64) (bool, error) {
	outline, err := raftlog.ReadOutline(s.fs, path, seq)
	if err != nil {
		return false, err
	}
	info, err := s.fs.Stat(path)
	if err != nil {
		return false, nil // nothing shows that the file is damaged
	}
	if outline == nil {
		// The file has no batch. That alone is normal: most stores have one with only a header.
		return info.Size() <= 0, nil
	}
	return !outline.IsIntact, nil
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
			return own, errs.IO("list", dir, err)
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
func (s *search) readRaftCandidates(view *fsys.View, own [2]map[uint64]string) (out []raftFile,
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
