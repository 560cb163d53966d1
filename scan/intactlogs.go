package scan

import (
	"sync"
	"sync/atomic"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The long raft logs of a store are read together, in one pass over the files. The store remembers
// those that are intact, so that no later step reads them for damage or for their maxima.

// longLog is the number of entries from which that pays.
const longLog = 8

// IntactLog is a raft log whose entries were all read and decoded. As long as its files stay the
// same, a store returns the same pointer for it.
type IntactLog struct {
	first, last uint64
	top         logMaxima
}

type longLogs struct {
	intact sync.Map // *IntactLog by region id
	// isRead is set by ReadLongLogs. Otherwise findIntactLog reads the logs, once.
	isRead atomic.Bool
	once   sync.Once
}

// KnownLog returns the raft log of a region if ReadLongLogs has found it intact; otherwise nil.
func (s *Store) KnownLog(id uint64) *IntactLog {
	known, _ := s.intactLogs.intact.Load(id)
	log, _ := known.(*IntactLog)
	return log
}

// HasLongLog tells whether ReadLongLogs reads the raft log of a region.
func (s *Store) HasLongLog(id uint64) bool {
	first, last, has, err := s.Raft.Bounds(id)
	return err == nil && has && last-first >= uint64(limits.Of(longLog))
}

// ReadLongLogs reads the long raft logs that are not known yet, and serves some other readers in
// the same pass. It passes over a log that it cannot read: its users then meet that error.
func (s *Store) ReadLongLogs(others ...raftlog.Lane) error {
	ids, err := s.Raft.Regions()
	if err != nil && !errs.Unreadable(err) {
		return err
	}
	var lanes []raftlog.Lane
	var ends []func()
	for _, id := range ids {
		if s.intactLogs.isRead.Load() || !s.HasLongLog(id) {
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
				s.intactLogs.intact.LoadOrStore(id, log)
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
	if logs := s.intactLogs; !logs.isRead.Load() && s.HasLongLog(id) {
		logs.once.Do(func() { _ = s.ReadLongLogs() }) // the caller meets the same error
	}
	return s.KnownLog(id)
}

// HasLongIntactLog tells whether a region has a long raft log without damage, which includes the
// entries from first to last.
func (s *Store) HasLongIntactLog(id, first, last uint64) bool {
	log := s.findIntactLog(id)
	return log != nil && log.first <= first && last <= log.last
}
