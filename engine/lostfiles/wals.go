package lostfiles

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// This file looks for missing write-ahead logs among the candidates, the stray files that the
// search has listed. A log has no id, and fsck loses its name, so it is recognised by its sequence
// numbers. If log 7 ends at 100 and log 12 begins at 301, candidates with 101-200 and 201-300 fill
// the hole.

// walCandidate is a candidate that reads as a write-ahead log.
type walCandidate struct {
	*candidate
	wal.Span
	number uint64 // the log's file number; 0 if unknown
}

// guessWALs returns one guess for each hole that candidates can fill, at least in part. It chains
// candidates forward from the log before the hole, and backward from the log after it.
//
// A guess is a list of candidates, each with the path that it would get. The caller tries the store
// with these files, and accepts all of them or none.
func (s *search) guessWALs(view *fsys.View, db database, st *manifest.State) (out []guess,
	err error) {
	rep, witness, err := s.replay(view, db, st)
	if err != nil || witness == nil {
		return nil, err
	}
	for _, h := range findHoles(rep, st) {
		candidates, err := s.readWALCandidates(view, db, st, h)
		if err != nil {
			return nil, err
		}
		forward, backward := h.buildChains(candidates, witness, st)
		forward, backward = h.trimObsolete(forward, st), h.trimObsolete(backward, st)
		g := guess{condition: h.condition()}
		for _, p := range h.assignNumbers(st, forward, backward) {
			g.files = append(g.files, s.placeAt(p.candidate, WAL,
				s.fs.PathJoin(db.walDir, wal.FileName(p.number)), db.raft))
		}
		if len(g.files) > 0 {
			out = append(out, g)
		}
	}
	return out, nil
}

// condition returns the test for the candidates that fill h. It is about the contradictions between
// the key-value database and the raft store. Normally the candidates must not add any. If they link
// up with no intact log, the evidence is weaker, so no contradiction may remain.
func (h *hole) condition() condition {
	if h.left == nil && h.right == nil {
		return mustFit
	}
	return mustNotHarm
}

// buildChains returns the candidates that fill h from its start, and those that fill it from its
// end.
func (h *hole) buildChains(candidates []walCandidate, w *wal.Witness,
	st *manifest.State) (forward, backward []walCandidate) {
	switch {
	case h.left == nil && h.right == nil:
		return longestChain(candidates, w, st), nil
	case h.left == nil:
		return nil, chainBefore(candidates, w, h.right.FirstSeq)
	case h.right == nil:
		return chainAfter(candidates, w, h.left.LastSeq), nil
	}
	forward = chainAfter(candidates, w, h.left.LastSeq)
	if len(forward) == 0 {
		return nil, chainBefore(candidates, w, h.right.FirstSeq)
	}
	reached := forward[len(forward)-1].Last
	if w.Follows(reached, h.right.FirstSeq) { // the hole is closed
		return forward, nil
	}
	later := slices.DeleteFunc(slices.Clone(candidates),
		func(c walCandidate) bool { return c.First <= reached })
	return forward, chainBefore(later, w, h.right.FirstSeq)
}

// trimObsolete drops the candidates that precede the first log of h. With no log before the hole, a
// chain can reach back into obsolete logs. The first log is recognised by its size in the MANIFEST.
func (h *hole) trimObsolete(chain []walCandidate, st *manifest.State) []walCandidate {
	if h.left != nil || len(h.numbers) == 0 {
		return chain
	}
	firstLogSize := st.WALs[h.numbers[0]]
	for i, c := range chain {
		if uint64(c.info.Size()) == firstLogSize {
			return chain[i:]
		}
	}
	return chain
}

// readWALCandidates reads the candidates that may lie in a hole.
func (s *search) readWALCandidates(view *fsys.View, db database, st *manifest.State,
	h *hole) (out []walCandidate,
	err error) {
	for _, c := range s.candidates {
		// Choose the log numbers under which to read c:
		//   - If c still has its name, the name has the number.
		//   - In an encrypted store, each path has its own key. A rekeyed candidate is decrypted
		//     with the key of the path at which it is tried, so try each number of the hole.
		//   - Otherwise use 0, for unknown.
		numbers := []uint64{0}
		if name := c.name(s.fs); name != "" {
			kind, n, _ := manifest.ParseFileName(name)
			if kind != manifest.FileLog || !h.has(n) || n < st.OldestLog() {
				continue
			}
			numbers[0] = n
		} else if c.rekeyed {
			numbers = h.numbers
		}
		for _, n := range numbers {
			path := s.fs.PathJoin(db.walDir, wal.FileName(n))
			span, ok, err := wal.ReadSpan(view.With(path, s.placeAt(c, WAL, path, db.raft).source),
				path)
			if err != nil && !isWrongFile(err) {
				return nil, err
			}
			afterLeft := h.left == nil || span.First > h.left.LastSeq
			beforeRight := h.right == nil || span.Last < h.right.FirstSeq
			if ok && afterLeft && beforeRight {
				out = append(out, walCandidate{c, span, n})
			}
		}
	}
	return out, nil
}

// chainAfter returns a run of candidates that begins right after the sequence number seq. w.Follows
// allows small jumps, because an ingested SST takes a number without a log record.
func chainAfter(candidates []walCandidate, w *wal.Witness, seq uint64) (chain []walCandidate) {
	for {
		next := longestLog(candidates, func(c walCandidate) bool { return w.Follows(seq, c.First) })
		if next == nil {
			return chain
		}
		chain, seq = append(chain, *next), next.Last
	}
}

// chainBefore returns a run of candidates that ends right before seq, oldest first.
func chainBefore(candidates []walCandidate, w *wal.Witness, seq uint64) (chain []walCandidate) {
	for {
		prev := longestLog(candidates, func(c walCandidate) bool { return w.Follows(c.Last, seq) })
		if prev == nil {
			return chain
		}
		chain, seq = slices.Insert(chain, 0, *prev), prev.First
	}
}

// longestLog chooses among several copies of a log. It returns nil if no candidate fits.
func longestLog(candidates []walCandidate, fits func(walCandidate) bool) (best *walCandidate) {
	for i, c := range candidates {
		if fits(c) && (best == nil || c.Last-c.First > best.Last-best.First) {
			best = &candidates[i]
		}
	}
	return best
}

// longestChain chooses the logs for a store that has no intact log to link them to. It builds a
// chain from each candidate, and returns the longest that is plausible. One of two signs makes a
// chain plausible:
//   - It covers the MANIFEST's last sequence number, so it is from the right time.
//   - The file number of its first log is known. readWALCandidates has checked that number.
//
// If the MANIFEST's last sequence number is 0, the first log of any store would fit. Then
// candidates from a lost+found above the store (shared) do not count.
func longestChain(candidates []walCandidate, w *wal.Witness,
	st *manifest.State) (best []walCandidate) {
	const inFlight = 256 // records that are in a log before the MANIFEST counts them
	last, mustReach := st.LastSeq, st.LastSeq
	// If the MANIFEST shows no log, a recovery or a repair has flushed all records up to LastSeq. A
	// chain that ends there is obsolete, so it must reach further.
	if len(w.Logs) == 0 {
		mustReach++
	}
	candidates = slices.DeleteFunc(slices.Clone(candidates), func(p walCandidate) bool {
		return p.shared && last == 0
	})
	length := func(c []walCandidate) uint64 { return c[len(c)-1].Last - c[0].First }
	for _, p := range candidates {
		c := append([]walCandidate{p}, chainAfter(candidates, w, p.Last)...)
		coversLastSeq := p.First <= last+inFlight && c[len(c)-1].Last >= mustReach
		plausible := coversLastSeq || p.number != 0
		if plausible && (best == nil || length(c) > length(best)) {
			best = c
		}
	}
	return best
}

// assignNumbers gives the candidates of both chains their log numbers, and returns them up to the
// first that does not fit. A candidate keeps a number that is known. Otherwise it gets the number
// of a log for which the MANIFEST records the same size, or else the next free one.
//
// A column family ignores the logs below its LogNumber. So a number that is too low loses records,
// and a number that is too high is the safer mistake.
func (h *hole) assignNumbers(st *manifest.State, forward,
	backward []walCandidate) (out []walCandidate) {
	prev := max(st.OldestLog(), 1) - 1
	if h.left != nil {
		prev = h.left.Number
	}
	for i, p := range slices.Concat(forward, backward) {
		free := slices.DeleteFunc(slices.Clone(h.numbers), func(n uint64) bool { return n <= prev })
		if i == len(forward) {
			// The backward chain begins. It ends where the hole ends, so it gets the last numbers.
			free = free[max(0, len(free)-len(backward)):]
		}
		size := uint64(p.info.Size())
		if p.number == 0 {
			sameSize := slices.IndexFunc(h.numbers, func(n uint64) bool {
				return n > prev && st.WALs[n] == size
			})
			switch {
			case sameSize >= 0:
				p.number = h.numbers[sameSize]
			case len(free) > 0:
				p.number = free[0]
			default:
				p.number = prev + 1
			}
		}
		// The numbers must ascend within the hole. The candidate must be at least as long as the
		// synced size in the MANIFEST, and as the damaged log that it replaces.
		tracked := st.WALs[p.number]
		belowSynced := tracked != wal.NoSyncedSize && size < tracked
		belowDamaged := p.info.Size() < h.damagedSizes[p.number]
		if p.number <= prev || !h.has(p.number) || belowSynced || belowDamaged {
			break
		}
		out, prev = append(out, p), p.number
	}
	return out
}
