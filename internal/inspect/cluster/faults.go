package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds the faults of entire stores that can change the result of a read. flaws.go has
// those of ranges.

var (
	askFaults  = rpc.New("read/faults", (*Local).findFaults)
	askGCTrace = rpc.New("read/gc-trace", (*Local).findGCTrace)
)

// Faults are the faults of one store.
type Faults struct {
	On *Member `json:"-"`
	// Files has the first damage of each name.
	Files []FileFault
	// NoRaftLog: the raft log is lost or unreadable, so unapplied writes are missing.
	NoRaftLog bool
	// UnreadValues counts the values that Changes has taken for empty, because they are unreadable.
	UnreadValues int64
	// Damaged has the rows that the faults with InRows affect.
	Damaged []Span
	// InDoubt has the rows that NoRaftLog and the other Files can affect, sorted and disjoint.
	InDoubt []Span `json:"-"`
}

// FileFault is damage in the files of a store.
type FileFault struct {
	// Problem and Where are the name and the place of a problem.Problem.
	Problem, Where string
	// InRows: only the records of known rows are unreadable. Another replica may have them.
	InRows bool
}

// isOfEntireStore tells whether a fault can affect any row of the store.
func (f Faults) isOfEntireStore() bool {
	return f.NoRaftLog || slices.ContainsFunc(f.Files, func(f FileFault) bool { return !f.InRows })
}

// askAllFaults returns the faults that each member has met so far, and the damaged members: those
// with a fault of the entire store.
func (c *Cluster) askAllFaults(ctx context.Context) (all []Faults, damaged []*Member, err error) {
	all = make([]Faults, len(c.Members))
	err = c.Each(ctx, func(ctx context.Context, i int, m *Member) (err error) {
		all[i], err = askFaults.Of(ctx, m, rpc.Empty{})
		all[i].On = m
		return err
	})
	for _, f := range all {
		if f.isOfEntireStore() {
			damaged = append(damaged, f.On)
		}
	}
	return all, damaged, err
}

// Faults returns the faults that the stores have met so far, for a read of some spans. Unreadable
// rows do not count if other stores serve all affected keys of the spans.
func (s *Snapshot) Faults(ctx context.Context, spans ...Span) ([]Faults, error) {
	all, damaged, err := s.askAllFaults(ctx)
	served := s.chunks(bestLayer, spans...)
	for i, m := range s.Members {
		f := &all[i]
		own, _ := spansOn(m, served)
		unreadable := keyrange.NonEmptyUnion(f.Damaged)
		isUnreadable := func(s Span) bool { return Overlap(unreadable, s) }
		if len(s.Members) > 1 && !slices.ContainsFunc(own, isUnreadable) {
			f.Files = slices.DeleteFunc(f.Files, func(f FileFault) bool { return f.InRows })
		}
		if f.isOfEntireStore() {
			f.InDoubt = s.findDependentKeys(m, damaged)
		}
	}
	return all, err
}

// findDependentKeys returns Faults.InDoubt for m, which is one of the damaged stores.
func (s *Snapshot) findDependentKeys(m *Member, damaged []*Member) (keys []Span) {
	for _, r := range s.ranges {
		if r.mayBeOn(m) && !r.isIndependentOf(damaged) {
			keys = keyrange.Append(keys, r.Span)
		}
	}
	if keys == nil {
		return nil
	}
	// The commit record of a lock can be at any of these keys.
	return keyrange.NonEmptyUnion(slices.Concat(keys, s.uncommitted))
}

// mayBeOn tells whether a store has a replica of the range, or may have lost the records of one.
func (r RankedRange) mayBeOn(m *Member) bool {
	if len(r.replicas) == 0 || m.StoreID == 0 {
		return true
	}
	_, isPeer := r.replicas[0].Region.PeerOn(m.StoreID)
	return isPeer || slices.ContainsFunc(r.Holders, func(p StoreReplica) bool { return p.On == m })
}

// isIndependentOf tells whether the range needs none of some stores: it is not read from them, and
// each quorum has a voter on another given store. These voters then have each committed write.
func (r RankedRange) isIndependentOf(stores []*Member) bool {
	others := r.without(stores)
	return len(others.replicas) > 0 && others.replicas[0] == r.replicas[0] &&
		!others.lacksMajority()
}

// without returns the range as it would be if some stores were not given. It has no Holders.
func (r RankedRange) without(stores []*Member) RankedRange {
	return RankedRange{Span: r.Span, replicas: slices.DeleteFunc(slices.Clone(r.replicas),
		func(p StoreReplica) bool { return slices.Contains(stores, p.On) })}
}

// preferIntactStore takes a range away from a damaged store, if the other stores can prove its
// rows. Otherwise the ranking stays, because the damaged store may have the newest rows.
func (c *Cluster) preferIntactStore(r RankedRange) {
	if len(r.replicas) == 0 || !slices.Contains(c.damaged, r.replicas[0].On) {
		return
	}
	others := r.without(c.damaged)
	if len(others.replicas) == 0 || others.lacksMajority() {
		return
	}
	best, next := r.replicas[0], others.replicas[0]
	if _, isFlawed := c.knownFlaw(others); isFlawed || next.Region.ID != best.Region.ID ||
		next.Region.Epoch != best.Region.Epoch {
		return
	}
	copy(r.replicas[1:], r.replicas[:slices.Index(r.replicas, next)])
	r.replicas[0] = next
}

func (l *Local) findFaults(context.Context, rpc.Empty) (Faults, error) {
	// An unreadable SST outside of the MANIFEST is the output of an unfinished flush or compaction.
	if err := errs.IgnoreUnreadable(l.store.FindUnlisted()); err != nil {
		return Faults{}, err
	}
	all := Faults{NoRaftLog: l.store.Raft == nil, UnreadValues: l.unreadValues.Load(),
		Damaged: l.Damaged(dataFamilies...)}
	for _, p := range l.store.Damage() {
		keys, isKeys := p.(*problem.UnreadableKeys)
		f := FileFault{Problem: p.Name(), Where: p.Where(),
			InRows: isKeys && keys.CF != scan.CFRaft}
		if !slices.ContainsFunc(all.Files, func(o FileFault) bool {
			return o.Problem == f.Problem && o.InRows == f.InRows
		}) {
			all.Files = append(all.Files, f)
		}
	}
	return all, nil
}

// FindGCTraces returns the stores that serve keys of the spans, and whose files do not rule out
// that GC has deleted versions of the time t.
func (c *Cluster) FindGCTraces(ctx context.Context, t mvcc.TS, spans ...Span) ([]*Member, error) {
	// The upper half of a cluster id is the second in which PD has made it. No GC ran earlier.
	created := mvcc.FromTime(time.Unix(int64(c.ID>>32), 0), false)
	if newest, _ := c.Newest(); created < newest {
		t = max(t, created)
	}
	served, traced := c.chunks(bestLayer, spans...), make([]*Member, len(c.Members))
	err := c.Each(ctx, func(ctx context.Context, i int, m *Member) error {
		// GC deletes only the versions that a later commit has replaced.
		own, _ := spansOn(m, served)
		if len(own) == 0 || t >= m.Newest && !m.NewestHidden {
			return nil
		}
		found, err := askGCTrace.Of(ctx, m, gcQuery{t, own})
		if found {
			traced[i] = m
		}
		return err
	})
	return slices.DeleteFunc(traced, func(m *Member) bool { return m == nil }), err
}

// gcQuery asks for the work of GC in some sorted spans since T.
type gcQuery struct {
	T     mvcc.TS
	Spans []Span
}

// findGCTrace judges the traces as a rewind does, for which a mere restart since T is none.
func (l *Local) findGCTrace(_ context.Context, q gcQuery) (bool, error) {
	hasTrace := func(c replicastate.Collected) bool {
		return c.Trace != problem.GCNone && c.Trace != problem.GCRestarted ||
			len(listDestroyed(c)) > 0
	}
	c, err := l.findCollected(q, func(c replicastate.Collected) bool {
		return hasTrace(c) && c.Trace != problem.GCCompaction // no other SST can refute that one
	})
	return hasTrace(c), err
}

// findCollected reads the records of other keys only if they may refute a suspicion.
func (l *Local) findCollected(q gcQuery,
	suspects func(replicastate.Collected) bool) (replicastate.Collected, error) {
	c, err := l.store.CollectedIn(q.T, q.Spans)
	if err != nil || !suspects(c) {
		return c, err
	}
	return l.store.Collected(q.T)
}
