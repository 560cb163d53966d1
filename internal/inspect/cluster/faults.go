package cluster

import (
	"context"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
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
}

// FileFault is damage in the files of a store.
type FileFault struct {
	// Problem and Where are the name and the place of a problem.Problem.
	Problem, Where string
	// InRows: only the records of known rows are unreadable. Another replica may have them.
	InRows bool
}

// Faults returns the faults that the stores have met so far, for a read of some spans. Unreadable
// rows do not count if other stores serve all affected keys of the spans.
func (c *Cluster) Faults(ctx context.Context, spans ...Span) ([]Faults, error) {
	served, all := c.chunks(bestLayer, spans...), make([]Faults, len(c.Members))
	err := c.Each(ctx, func(ctx context.Context, i int, m *Member) error {
		f, err := askFaults.Of(ctx, m, rpc.Empty{})
		own, _ := spansOn(m, served)
		damaged := keyrange.NonEmptyUnion(f.Damaged)
		isDamaged := func(s Span) bool { return Overlap(damaged, s) }
		if len(c.Members) > 1 && !slices.ContainsFunc(own, isDamaged) {
			f.Files = slices.DeleteFunc(f.Files, func(f FileFault) bool { return f.InRows })
		}
		f.On = m
		all[i] = f
		return err
	})
	return all, err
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
		if own, _ := spansOn(m, served); len(own) == 0 || t >= m.Newest && !m.NewestHidden {
			return nil
		}
		found, err := askGCTrace.Of(ctx, m, t)
		if found {
			traced[i] = m
		}
		return err
	})
	return slices.DeleteFunc(traced, func(m *Member) bool { return m == nil }), err
}

// findGCTrace judges the traces as a rewind does, for which a mere restart since t is none.
func (l *Local) findGCTrace(_ context.Context, t mvcc.TS) (bool, error) {
	c, err := l.store.Collected(t)
	found := c.Trace != problem.GCNone && c.Trace != problem.GCRestarted
	for _, d := range c.Destroyed {
		found = found || !d.Early
	}
	return found, err
}
