package collect

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// LogCache lets the reports of one store read the applied entries of a long raft log only once.
// Without it, each report reads them twice. Their summary depends on nothing but the log and the
// records of the replica. Unapplied entries are read for each report.
type LogCache struct {
	// room is the free memory, in bytes. If it has run out, no further log is kept.
	room    atomic.Int64
	regions map[uint64]*appliedLog
}

// NewLogCache returns a cache that takes about an eighth of a store's memory.
func NewLogCache(memory int64) *LogCache {
	c := &LogCache{regions: map[uint64]*appliedLog{}}
	c.room.Store(memory / 8)
	return c
}

// appliedLog is the state of a grouper after the last applied entry.
type appliedLog struct {
	// It holds for this log, and for a replica with this descriptor and these indexes.
	log     *scan.IntactLog
	region  raftstate.Region
	indexes [4]uint64

	next     uint64
	groups   []report.LogGroup
	activity activity
	txns     recoverypoint.Trace
}

func indexesOf(p *report.PeerReport) [4]uint64 {
	return [...]uint64{p.Truncated.Index, p.Applied, p.Commit, p.Last}
}

// bytes is about the memory that the summary takes.
func (a *appliedLog) bytes() int64 {
	const perGroup, perTable, other = 320, 512, 1024
	return a.txns.Bytes() + int64(len(a.groups)*perGroup+len(a.activity.tables)*perTable+other)
}

// Fill summarizes the long logs of a store that the cache lacks. In the same pass, the store learns
// their maxima, and that they are intact. c may be nil.
func (c *LogCache) Fill(ctx context.Context, s *scan.Store) error {
	if c == nil || c.room.Load() <= 0 {
		return nil
	}
	ph := progress.Begin(s.FS, "reading the raft logs").Items(len(s.Regions), "regions")
	defer ph.End()
	reader, added := &collector{store: s}, map[uint64]*appliedLog{}
	defer maps.Copy(c.regions, added)
	return s.ForRegions(func(r scan.Region, then fsys.Then) error {
		if c.regions[r.ID] == nil && c.room.Load() > 0 && whyNoData(r) == "" {
			if a := reader.summarizeApplied(r); a != nil && c.room.Add(-a.bytes()) >= 0 {
				then.Do(func() { added[r.ID] = a })
			}
		}
		return step(ctx, ph)
	})
}

// summarizeApplied returns nil for a short log, and after any error: the report will meet it again.
func (c *collector) summarizeApplied(r scan.Region) *appliedLog {
	p := &report.PeerReport{PeerRecords: &report.PeerRecords{Region: &r.State.Region}}
	raft, _, err := c.raftState(r.ID)
	if err != nil {
		return nil
	}
	d := raftstate.Derive(raft, r.Apply)
	p.Truncated, p.Applied, p.Commit, p.Last = d.Truncated, d.Applied, d.Commit, d.Last
	a := &appliedLog{region: r.State.Region, indexes: indexesOf(p)}
	atOnce := func(step func() error) { _ = step() } // the steps change only a.txns
	g := grouper{collector: c, region: r, peer: p, then: atOnce, txns: &a.txns,
		next: p.Truncated.Index + 1}
	a.log = c.store.ReadLongLog(r.ID, func(e raftstate.Entry) error {
		if e.Index < g.next || e.Index > min(p.Applied, p.Last) {
			return nil
		}
		return g.addNext(e)
	})
	if a.log == nil {
		return nil
	}
	a.next, a.groups, a.activity = g.next, g.out, g.activity
	return a
}

// skipCached moves a new grouper past the applied entries, if the cache has their summary.
func (g *grouper) skipCached() {
	c := g.collector
	if c.options.Logs == nil {
		return
	}
	a := c.options.Logs.regions[g.region.ID]
	if a == nil || a.log != c.store.KnownLog(g.region.ID) || a.indexes != indexesOf(g.peer) ||
		!a.region.Equal(*g.peer.Region) {
		return
	}
	// No later entry joins one of these groups: a group ends at the applied index.
	g.next, g.out, g.activity = a.next, slices.Clone(a.groups), a.activity.clone()
	g.then.Do(func() { a.txns.Replay(&c.logged) })
}
