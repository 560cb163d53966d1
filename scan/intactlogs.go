package scan

import (
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The raft logs of a store are read together, in one pass over the files. The store remembers the
// long ones that are intact, so that no later step reads them for damage or for their maxima. Of
// the entries, it keeps those that later steps take region by region.

// longLog is the number of entries above which a summary takes less memory than the log.
// A store that was opened with NoRegions must save memory: it copies no entry, and has few
// summaries.
const longLog, longLogWithNoRegions = 8, 64

// IntactLog is a long raft log whose entries were all read and decoded. As long as they stay the
// same, a store returns the same pointer for it.
type IntactLog struct {
	first, last uint64
	top         logMaxima
}

// intactLogs is what is known of the logs of one opened raft store.
type intactLogs struct {
	// engine is nil for a raft RocksDB.
	engine   *raftlog.Engine
	byRegion sync.Map // *IntactLog
	// isRead is set by ReadLogs. Otherwise findIntactLog reads the logs, once.
	isRead atomic.Bool
	once   sync.Once
}

// inherit takes over the logs that have not changed. l.engine was opened with before.engine as
// raftlog.Options.Before.
func (l *intactLogs) inherit(before *intactLogs) {
	for region, log := range before.byRegion.Range {
		if l.engine.HasSameLog(before.engine, region.(uint64)) {
			l.byRegion.Store(region, log)
		}
	}
}

// KnownLog returns the raft log of a region if ReadLogs has found it intact; otherwise nil.
func (s *Store) KnownLog(id uint64) *IntactLog {
	known, _ := s.intactLogs.byRegion.Load(id)
	log, _ := known.(*IntactLog)
	return log
}

// HasLongLog tells whether ReadLogs tries to make an IntactLog of the raft log of a region.
func (s *Store) HasLongLog(id uint64) bool {
	first, last, has, err := s.Raft.Bounds(id)
	least := longLog
	if s.options.NoRegions {
		least = longLogWithNoRegions
	}
	return err == nil && has && last-first >= uint64(limits.Of(least))
}

// KeepEntries reads some entries in one pass, for a caller that then takes them region by region.
func (s *Store) KeepEntries(ranges []raftlog.Range) error {
	return raftlog.Sweep(s.FS, s.Raft, 1, []raftlog.Lane{raftlog.Keep(s.Raft, ranges)})
}

// endsOfLogs returns the entries that no summary replaces: the short logs, and the others from
// their last applied entry on. Replicas with unapplied entries come first.
func (s *Store) endsOfLogs() ([]raftlog.Range, error) {
	var lagging, others []raftlog.Range
	err := s.EachRegion(func(r Region) error {
		first, last, has, err := s.Raft.Bounds(r.ID)
		if err != nil || !has {
			return err
		}
		applied := raftstate.Derive(nil, r.Apply).Applied
		end := raftlog.Range{Region: r.ID, From: first, To: raftlog.After(last)}
		if s.HasLongLog(r.ID) {
			end.From = min(applied, last)
		}
		if applied < last {
			lagging = append(lagging, end)
		} else {
			others = append(others, end)
		}
		return nil
	})
	return append(lagging, others...), errs.IgnoreUnreadable(err)
}

// ReadLogs reads the raft logs that are not known yet, and serves some other readers in the same
// pass. It passes over a log that it cannot read: its users then meet that error.
func (s *Store) ReadLogs(others ...raftlog.Lane) error {
	if s.intactLogs.isRead.Load() {
		return raftlog.Sweep(s.FS, s.Raft, s.regionThreads(), others)
	}
	ids, err := s.Raft.Regions()
	if err != nil && !errs.Unreadable(err) {
		return err
	}
	var lanes []raftlog.Lane
	if s.intactLogs.engine != nil && !s.options.NoRegions {
		ranges, err := s.endsOfLogs()
		if err != nil {
			return err
		}
		lanes = append(lanes, raftlog.Keep(s.Raft, ranges))
	}
	var ends []func()
	for _, id := range ids {
		if !s.HasLongLog(id) || s.KnownLog(id) != nil {
			continue
		}
		first, last, _, _ := s.Raft.Bounds(id)
		log, entries := &IntactLog{first: first, last: last}, uint64(0)
		r := &raftlog.Reader{Region: id, From: first, To: raftlog.After(last),
			Visit: func(e raftstate.Entry) error {
				entries++
				return log.top.add(e)
			}}
		lanes = append(lanes, raftlog.Lane{r})
		ends = append(ends, func() {
			if r.Err == nil && entries == last-first+1 {
				s.intactLogs.byRegion.LoadOrStore(id, log)
			}
		})
	}
	if err := raftlog.Sweep(s.FS, s.Raft, s.regionThreads(), append(lanes, others...)); err != nil {
		return err
	}
	for _, end := range ends {
		end()
	}
	s.intactLogs.isRead.Store(true)
	return nil
}

// findIntactLog returns nil for a short or damaged log. The caller then reads it in its own way.
func (s *Store) findIntactLog(id uint64) *IntactLog {
	if logs := s.intactLogs; !logs.isRead.Load() {
		logs.once.Do(func() { _ = s.ReadLogs() }) // the caller meets the same error
	}
	return s.KnownLog(id)
}

// HasLongIntactLog tells whether a region has a long raft log without damage, which includes the
// entries from first to last.
func (s *Store) HasLongIntactLog(id, first, last uint64) bool {
	log := s.findIntactLog(id)
	return log != nil && log.first <= first && last <= log.last
}
