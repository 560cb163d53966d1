package found

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/engine/rocks/wal"
)

// This file looks for missing write-ahead logs among the candidates, the stray files that the
// search has listed. A log has no id, and fsck loses its name, so it is recognised by its sequence
// numbers. If log 7 ends at 100 and log 12 begins at 301, candidates with 101-200 and 201-300 fill
// the hole.

// replay reads the write-ahead logs that st needs, also after damage, and keeps no records. It
// returns the report, and the wal.Witness: the MANIFEST's evidence of logs and ingested SSTs. The
// witness is nil if ldb repair has written the MANIFEST.
func (s *search) replay(fs base.FS, db database, st *manifest.State) (*wal.Report, *wal.Witness,
	error) {
	names, err := fs.List(db.dir)
	if err != nil {
		return nil, nil, base.IO("list", db.dir, err)
	}
	in := st.ReplayInput(db.walDir)
	in.Witness, in.Salvage = st.Witness(names), true
	rep, err := wal.Replay(fs, in, func(wal.Record) error { return nil })
	return rep, in.Witness, err
}

// hole is a run of write-ahead logs that are missing or damaged.
type hole struct {
	// left and right are the intact logs around the hole; nil if there is none on that side.
	left, right *wal.LogReport
	// numbers are the log numbers that are known to be in the hole, ascending.
	numbers []uint64
	// damagedSizes has the bytes that are left of each damaged log, by number. A replacement must
	// not be shorter.
	damagedSizes map[uint64]int64
}

// findHoles returns the holes before, between and after the intact logs of a replay.
func findHoles(rep *wal.Report, st *manifest.State) (out []*hole) {
	// Divide the logs into bad and intact ones. The problems also name the missing logs.
	bad := map[uint64]bool{}
	for _, p := range rep.Problems {
		bad[p.Log] = true
	}
	sizes := map[uint64]int64{}
	var intact []*wal.LogReport
	for _, l := range rep.Logs {
		// tracked is the size that the MANIFEST records as synced.
		tracked, ok := st.WALs[l.Number]
		short := ok && tracked != wal.NoSyncedSize && tracked > uint64(l.Size)
		// A torn end is normal after a crash, unless the replay has found a problem in this log.
		damaged := slices.ContainsFunc(l.Damage, func(d *wal.Damage) bool {
			return !d.Torn() || bad[l.Number]
		})
		switch {
		case l.Skipped: // obsolete
		case l.Records == 0 || short || damaged:
			bad[l.Number], sizes[l.Number] = true, l.Size-l.Zeros
		default:
			intact = append(intact, l)
		}
	}
	// There is a hole between two intact logs if a bad log lies between them. There is also one if
	// the left log has a problem, such as missing sequence numbers after it.
	var left *wal.LogReport
	for _, right := range append(intact, nil) {
		h := &hole{left: left, right: right, damagedSizes: sizes}
		for n := range bad {
			if h.has(n) {
				h.numbers = append(h.numbers, n)
			}
		}
		slices.Sort(h.numbers)
		leftHasProblem := left != nil && bad[left.Number]
		if len(h.numbers) > 0 || leftHasProblem {
			out = append(out, h)
		}
		left = right
	}
	return out
}

// has tells whether a log of this number is in the hole.
func (h *hole) has(n uint64) bool {
	return (h.left == nil || n > h.left.Number) && (h.right == nil || n < h.right.Number)
}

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
// with these files, and accepts or rejects them together, by the condition of the guess.
func (s *search) guessWALs(view *base.View, db database, st *manifest.State) (out []guess,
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
		var forward, backward []walCandidate
		// The condition is about contradictions between the key-value database and the raft store.
		// If an intact log anchors the chain, the candidates must only add none (mustNotHarm).
		// Without such a log the evidence is weaker, so no contradiction may remain (mustFit).
		g := guess{condition: mustNotHarm}
		switch {
		case h.left != nil:
			forward = buildChain(candidates, witness, h.left.LastSeq, towardsNewer)
		case h.right == nil:
			forward, g.condition = longestChain(candidates, witness, st), mustFit
		}
		// If the forward chain does not close the hole, chain the later candidates backward.
		if h.right != nil {
			holeEnd := h.right.FirstSeq
			if len(forward) == 0 {
				backward = buildChain(candidates, witness, holeEnd, towardsOlder)
			} else if reached := forward[len(forward)-1].Last; !witness.Follows(reached, holeEnd) {
				later := slices.DeleteFunc(slices.Clone(candidates),
					func(p walCandidate) bool { return p.First <= reached })
				backward = buildChain(later, witness, holeEnd, towardsOlder)
			}
		}
		// With no log before the hole, a chain can reach back into obsolete logs. st.WALs has the
		// synced size of each log that the MANIFEST tracks. If a candidate has the size of the
		// hole's first log, drop the candidates before it.
		if h.left == nil && len(h.numbers) > 0 {
			oldest := func(p walCandidate) bool {
				return uint64(p.info.Size()) == st.WALs[h.numbers[0]]
			}
			if i := slices.IndexFunc(forward, oldest); i >= 0 {
				forward = forward[i:]
			}
			if i := slices.IndexFunc(backward, oldest); i >= 0 {
				backward = backward[i:]
			}
		}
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

// readWALCandidates reads the candidates that may lie in a hole.
func (s *search) readWALCandidates(view *base.View, db database, st *manifest.State,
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

// Values for the parameter forward of buildChain.
const (
	towardsNewer = true
	towardsOlder = false
)

// buildChain returns a run of candidates whose sequence numbers follow each other, oldest first.
// With forward, the run begins right after the sequence number at. Otherwise it ends right before
// at. w.Follows allows small jumps, because an ingested SST takes a number without a log record. Of
// several copies of a log, buildChain takes the longest.
func buildChain(pieces []walCandidate, w *wal.Witness, at uint64,
	forward bool) (out []walCandidate) {
	for {
		var best *walCandidate
		for i, p := range pieces {
			adjacent := (forward && w.Follows(at, p.First)) || (!forward && w.Follows(p.Last, at))
			if adjacent && (best == nil || p.Last-p.First > best.Last-best.First) {
				best = &pieces[i]
			}
		}
		switch {
		case best == nil:
			return out
		case forward:
			out, at = append(out, *best), best.Last
		default:
			out, at = slices.Insert(out, 0, *best), best.First
		}
	}
}

// longestChain chooses the logs for a store that has no intact log to link them to. It builds a
// chain from each candidate, and returns the longest that is plausible. One of two signs makes a
// chain plausible:
//   - It covers the MANIFEST's last sequence number, so it is from the right time.
//   - The file number of its first log is known. readWALCandidates has checked that number.
//
// If the MANIFEST's last sequence number is 0, the first log of any store would fit. Then
// candidates from a lost+found above the store (shared) do not count.
func longestChain(pieces []walCandidate, w *wal.Witness, st *manifest.State) (best []walCandidate) {
	const inFlight = 256 // records that are in a log before the MANIFEST counts them
	last, mustReach := st.LastSeq, st.LastSeq
	// If the MANIFEST shows no log, a recovery or a repair has flushed all records up to LastSeq. A
	// chain that ends there is obsolete, so it must reach further.
	if len(w.Logs) == 0 {
		mustReach++
	}
	pieces = slices.DeleteFunc(slices.Clone(pieces), func(p walCandidate) bool {
		return p.shared && last == 0
	})
	length := func(c []walCandidate) uint64 { return c[len(c)-1].Last - c[0].First }
	for _, p := range pieces {
		c := append([]walCandidate{p}, buildChain(pieces, w, p.Last, towardsNewer)...)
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
