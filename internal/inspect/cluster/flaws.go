package cluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Flaw is a range whose rows may not be those that clients had.
type Flaw struct {
	Span
	Kind FlawKind
	// Store is the store from which the rows are read; 0 if the flaw is not that of one store.
	Store uint64
	// Reason belongs to Gaps and Lagging.
	Reason string
	// Reached belongs to Unreached and Unproven: writes after this time may be missing. If it is
	// 0, they may have any age.
	Reached mvcc.TS
}

// FlawKind is the kind of a Flaw.
type FlawKind uint8

// The kinds, the worst one first.
const (
	// Absent: no store has a replica.
	Absent FlawKind = iota
	// Gaps: the best replica may lack records of any age.
	Gaps
	// Stray: the region record is lost, so the store may have given the rows away long ago.
	Stray
	// Unreadable: the rows are in damaged blocks, and no other replica has them.
	Unreadable
	// Destroyed: the store has deleted entire SSTs or rows, maybe after the time of the read.
	Destroyed
	// Lagging: log entries exist that the best replica cannot apply.
	Lagging
	// Unreached: the replicas may have stopped receiving writes before the time of the read. See
	// Options.Lags.
	Unreached
	// Spare: the best replica is damaged, and the rows are from another one, which may be older.
	Spare
	// Unproven: the replicas show no sign of lag, but only missing ones could rule it out. See
	// Options.Unproven.
	Unproven
	// Unconfirmed: the replicas have different values, and the raft logs do not confirm the one
	// that is read.
	Unconfirmed
)

// Flaws returns the flaws of the spans, by key within each kind. Unreadable and Spare are known
// only after the rows have been read.
func (s *Snapshot) Flaws(spans ...Span) []Flaw {
	s.mu.Lock()
	met := slices.Concat(s.foundFlaws, s.unconfirmed)
	s.mu.Unlock()
	var all []Flaw
	for _, span := range keyrange.NonEmptyUnion(spans) {
		for _, r := range keyrange.Overlapping(s.ranges, span) {
			if f, ok := s.knownFlaw(r); ok {
				f.Span = r.Within(span)
				all = append(all, f)
			} else {
				all = append(all, s.lagFlaws(r, r.Within(span))...)
			}
		}
		for _, keys := range keyrange.Overlapping(s.unread, span) {
			all = append(all, Flaw{Span: keys.Within(span), Kind: Unproven})
		}
		for _, f := range met {
			f.Span = f.Within(span)
			if !f.Empty() {
				all = append(all, f)
			}
		}
	}
	slices.SortFunc(all, func(a, b Flaw) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), bytes.Compare(a.Start, b.Start),
			bytes.Compare(a.End, b.End), cmp.Compare(a.Store, b.Store))
	})
	var out []Flaw
	for _, f := range all {
		if len(out) > 0 && out[len(out)-1].isContinuedBy(f) {
			last := &out[len(out)-1]
			last.Span = last.Hull(f.Span)
			last.Reached = min(last.Reached, f.Reached)
		} else {
			out = append(out, f)
		}
	}
	return out
}

// MayHideRows tells whether damage may have hidden rows from a finished read of some spans. Unlike
// Flaws, it ignores the gaps that a replica has at other keys.
func (s *Snapshot) MayHideRows(spans ...Span) bool {
	for _, f := range s.Flaws(spans...) {
		switch f.Kind {
		case Absent, Stray, Unreadable:
			return true
		case Gaps:
			for _, r := range keyrange.Overlapping(s.ranges, f.Span) {
				if gaps := r.replicas[0].GapSpans; gaps == nil || Overlap(gaps, f.Span) {
					return true
				}
			}
		}
	}
	return false
}

// isContinuedBy tells whether next has the same cause as f, and overlaps or touches it. next must
// not begin before f.
func (f Flaw) isContinuedBy(next Flaw) bool {
	return f.Kind == next.Kind && f.Store == next.Store && f.Reason == next.Reason &&
		bytes.Compare(next.Start, f.End) <= 0
}

// knownFlaw returns the worst flaw of a range that the descriptions of its replicas show, without a
// read of rows. It returns false if there is none, or only one of lagFlaws. The caller sets the
// Span.
func (c *Cluster) knownFlaw(r RankedRange) (Flaw, bool) {
	if len(r.replicas) == 0 {
		return Flaw{Kind: Absent}, true
	}
	best := r.replicas[0]
	f := Flaw{Kind: Gaps, Store: best.On.StoreID}
	// index is the last log entry that any replica of the region proves; other is that replica.
	other, index := furthestReplica(best, c.regions()[best.Region.ID])
	switch {
	case best.Region.ID == 0:
		// The id 0 marks rows that were found without a region record.
		f.Kind = Stray
	case best.State == raftstate.Applying:
		f.Reason = "it was applying a snapshot"
	case best.NoApplyState:
		f.Reason = "its apply state is lost"
	case best.Gaps != "":
		// Replica.Gaps is a text. It says why applied records may be missing.
		f.Reason = best.Gaps
	case best.Stopped != "":
		// Replica.Stopped says why the next entry of the replica's own log cannot be applied.
		f.Kind, f.Reason = Lagging, fmt.Sprintf("log entry %d of region %d cannot be applied: %s",
			best.Index+1, best.Region.ID, best.Stopped)
	case index > best.Index:
		f.Kind, f.Reason = Lagging, fmt.Sprintf("it has region %d up to log entry %d, and store %d "+
			"knows of entry %d", best.Region.ID, best.Index, other.On.StoreID, index)
	default:
		return Flaw{}, false
	}
	return f, true
}

// lagLists has the fields of Options about lags.
type lagLists struct {
	suspected, unproven   []Flaw
	isPlanned, wantsProof bool
}

// flawsOfLags converts a list of Options, which may be nil.
func flawsOfLags(lags *plan.Losses, kind FlawKind) (flaws []Flaw) {
	if lags == nil {
		return nil
	}
	for _, r := range lags.Ranges {
		flaws = append(flaws, Flaw{Span: scan.SpanOf(r.Start, r.End), Kind: kind, Reached: r.Since})
	}
	return flaws
}

// lagFlaws returns the flaws Unreached and Unproven in a part of the range r. A key has only one.
func (s *Snapshot) lagFlaws(r RankedRange, part Span) (flaws []Flaw) {
	suspected, unproven := s.lags.suspected, s.lags.unproven
	if !s.lags.isPlanned && r.lacksMajority() {
		if s.T != mvcc.MaxTS {
			suspected = []Flaw{r.guessLag()}
		}
		if s.lags.wantsProof {
			unproven = []Flaw{{Span: r.Span, Kind: Unproven}}
		}
	}
	if !s.Raw.Versioned() { // raw data of API V1 have no timestamps, and so no signs of lag
		suspected = nil
	}
	for _, candidates := range [][]Flaw{suspected, unproven} {
		worse := flaws
		for _, f := range keyrange.Overlapping(candidates, part) {
			f.Span, f.Reached = f.Within(part), max(f.Reached, r.lastRewind())
			if f.Reached < s.T && len(keyrange.Overlapping(worse, f.Span)) == 0 {
				flaws = append(flaws, f)
			}
		}
	}
	return flaws
}

// lastRewind returns the latest T to which a store of the range was rewound; 0 if none was. The
// cluster has continued with the rows that the store had then, so nothing is missing up to T.
func (r RankedRange) lastRewind() (t mvcc.TS) {
	for _, p := range r.replicas {
		for _, rewind := range p.On.Rewinds {
			t = max(t, rewind.T)
		}
	}
	return t
}

// guessLag stands in for Options.Lags. If a majority of the voters is missing, they may have
// committed more than the newest commit on the stores that have the range.
//
// The newest commit of the entire store counts, and not that of the region. A region without recent
// writes would otherwise always seem to lag.
func (r RankedRange) guessLag() Flaw {
	f := Flaw{Span: r.Span, Kind: Unreached}
	for _, p := range r.replicas {
		f.Reached = max(f.Reached, p.On.Newest)
	}
	return f
}

// lacksMajority tells whether the voters without a replica here could have committed a write.
func (r RankedRange) lacksMajority() bool {
	return replicastate.Quorum(&r.replicas[0].Region, func(peer raftstate.Peer) bool {
		return !slices.ContainsFunc(r.replicas, func(p StoreReplica) bool {
			return p.On.StoreID == peer.StoreID
		})
	})
}

// findDestroyed notes the flaw Destroyed for keys that a store may have deleted with all their
// versions after s.T. GC does that after a DROP TABLE. served says which store is read for which
// keys; only the deletions of that store count.
//
// A store without a commit after s.T is not asked, because it has seen no later DROP. If that is
// because the store lags, lagFlaws deals with its ranges.
func (s *Snapshot) findDestroyed(ctx context.Context, served []Chunk) error {
	return s.Each(ctx, func(ctx context.Context, _ int, m *Member) error {
		if s.T >= m.Newest || !s.Raw.Versioned() {
			return nil
		}
		spans, _ := spansOn(m, served)
		found, err := askDestroyed.Of(ctx, m, gcQuery{s.T, spans})
		for _, d := range found {
			for _, span := range keyrange.Overlapping(spans, d) {
				s.noteFlaw(Flaw{Span: d.Within(span), Kind: Destroyed, Store: m.StoreID})
			}
		}
		return err
	})
}

// findDestroyed returns the spans whose records the store may have deleted after T, as GC does for
// a dropped table. Those outside of the query may be wrong.
func (l *Local) findDestroyed(_ context.Context, q gcQuery) ([]Span, error) {
	c, err := l.findCollected(q, func(c replicastate.Collected) bool {
		return slices.ContainsFunc(listDestroyed(c),
			func(s Span) bool { return keyrange.Touches(q.Spans, s) })
	})
	return listDestroyed(c), err
}

func listDestroyed(c replicastate.Collected) (out []Span) {
	for _, d := range c.Destroyed {
		// Early deletions precede the store's first record after T. They count as older than T.
		if !d.Early {
			out = append(out, scan.SpanOf(d.Start, d.End))
		}
	}
	return out
}

// noteFlaw notes a flaw that a read has found.
func (s *Snapshot) noteFlaw(f Flaw) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.foundFlaws = append(s.foundFlaws, f)
}
