package collect

import (
	"errors"
	"slices"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan/recoverypoint"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// LogCache lets the reports of one store read the applied entries of a long raft log only once.
// Without it, each report reads them twice. Their summary depends on nothing but the log and the
// records of the replica. Unapplied entries are read for each report.
type LogCache struct {
	// room is the free memory, in bytes. A log that does not fit is not kept.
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

// holdsFor tells whether a, which may be nil, is the summary of this log and this replica.
func (a *appliedLog) holdsFor(log *scan.IntactLog, p *report.PeerReport) bool {
	return a != nil && a.log == log && a.indexes == indexesOf(p) && a.region.Equal(*p.Region)
}

// bytes is about the memory that the summary takes.
func (a *appliedLog) bytes() int64 {
	const perGroup, perTable, other = 320, 512, 1024
	return a.txns.Bytes() + int64(len(a.groups)*perGroup+len(a.activity.tables)*perTable+other)
}

// Fill summarizes the long logs of a store that the cache lacks. In the same pass, the store learns
// their maxima and that they are intact, and some other readers are served. c may be nil.
func (c *LogCache) Fill(s *scan.Store, others ...raftlog.Lane) error {
	var all []*summary
	if c != nil && c.room.Load() > 0 {
		reader := &collector{store: s}
		// The report meets each error again.
		_ = s.EachRegion(func(r scan.Region) error {
			if sum := c.beginSummary(reader, r); sum != nil {
				all, others = append(all, sum), append(others, raftlog.Lane{&sum.reader})
			}
			return nil
		})
	}
	if err := s.ReadLogs(others...); err != nil {
		return err
	}
	for _, sum := range all {
		if log := s.KnownLog(sum.reader.Region); sum.reader.Err == nil && log != nil &&
			sum.charge(c) == nil {
			sum.log, c.regions[sum.reader.Region] = log, sum.appliedLog
		}
	}
	return nil
}

// summary is an appliedLog in the making.
type summary struct {
	*appliedLog
	reader  raftlog.Reader
	grouper *grouper
	charged int64 // bytes of LogCache.room
}

// beginSummary returns nil if the cache has the summary, or has no room for it, if the log is
// short, or if the raft state cannot be read. It frees an outdated summary.
func (c *LogCache) beginSummary(reader *collector, r scan.Region) *summary {
	if whyNoData(r) != "" || !reader.store.HasLongLog(r.ID) {
		return nil
	}
	p := &report.PeerReport{PeerRecords: &report.PeerRecords{Region: &r.State.Region}}
	raft, _, err := reader.raftState(r.ID)
	if err != nil {
		return nil
	}
	d := raftstate.Derive(raft, r.Apply)
	p.Truncated, p.Applied, p.Commit, p.Last = d.Truncated, d.Applied, d.Commit, d.Last
	if a := c.regions[r.ID]; a.holdsFor(reader.store.KnownLog(r.ID), p) {
		return nil
	} else if a != nil {
		c.room.Add(a.bytes())
		delete(c.regions, r.ID)
	}
	s := &summary{appliedLog: &appliedLog{region: r.State.Region, indexes: indexesOf(p)}}
	atOnce := func(step func() error) { _ = step() } // the steps change only s.txns
	s.grouper = &grouper{collector: reader, region: r, peer: p, then: atOnce, txns: &s.txns,
		next: p.Truncated.Index + 1}
	s.reader = raftlog.Reader{Region: r.ID, From: s.grouper.next,
		To: raftlog.After(min(p.Applied, p.Last)), Visit: func(e raftstate.Entry) error {
			const entriesPerCharge = 64
			if err := s.grouper.addNext(e); err != nil || e.Index%entriesPerCharge != 0 {
				return err
			}
			return s.charge(c)
		}}
	if s.charge(c) != nil {
		return nil
	}
	return s
}

var errNoRoom = errors.New("the cache is full")

// charge takes the growth of a summary from the room of the cache. If there is none, it frees the
// summary, so that the others can be finished.
func (s *summary) charge(c *LogCache) error {
	s.next, s.groups, s.activity = s.grouper.next, s.grouper.out, s.grouper.activity
	size := s.bytes()
	left := c.room.Add(s.charged - size)
	s.charged = size
	if left >= 0 {
		return nil
	}
	c.room.Add(size)
	s.appliedLog, s.grouper = nil, nil
	return errNoRoom
}

// skipCached moves a new grouper past the applied entries, if the cache has their summary.
func (g *grouper) skipCached() {
	c := g.collector
	if c.options.Logs == nil {
		return
	}
	a := c.options.Logs.regions[g.region.ID]
	if !a.holdsFor(c.store.KnownLog(g.region.ID), g.peer) {
		return
	}
	// No later entry joins one of these groups: a group ends at the applied index.
	g.next, g.out, g.activity = a.next, slices.Clone(a.groups), a.activity.clone()
	g.then.Do(func() { a.txns.Replay(&c.logged) })
}
