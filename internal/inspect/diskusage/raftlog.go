package diskusage

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// maxLogRegions is how many regions a RaftLog names.
const maxLogRegions = 5

// RaftLog says which regions fill the raft log. Sizes are those of the entries without compression.
type RaftLog struct {
	// Bytes and Regions count the logs of all live regions.
	Bytes   uint64 `json:"bytes"`
	Regions int    `json:"regions"`
	// Largest are the regions with the most bytes.
	Largest []RegionLog `json:"largest"`
}

// RegionLog measures the entries of a region after its truncated index.
type RegionLog struct {
	Region    uint64 `json:"region_id"`
	Entries   uint64 `json:"entries"`
	Bytes     uint64 `json:"bytes"`
	Unapplied uint64 `json:"unapplied_bytes"`
}

// BeforeGap describes the files of raft-engine before a gap in the numbers, if they must stay.
type BeforeGap struct {
	Files int    `json:"files"`
	Bytes int64  `json:"bytes"`
	Why   string `json:"why"`
}

// addReserved lists the files that raft-engine keeps for reuse. It reads none of them.
func (f *finder) addReserved() error {
	if f.l.Raft != engine.RaftEngine {
		return nil
	}
	isReserved := func(name string) bool { return strings.HasSuffix(name, ".raftlog.reserved") }
	return f.addFiles(Reserved, isReserved, f.raftEngineDirs()...)
}

func (f *finder) raftEngineDirs() []string {
	if f.l.SpillDir == "" {
		return []string{f.l.RaftDir}
	}
	return []string{f.l.RaftDir, f.l.SpillDir}
}

// openStore opens the store with its raft log, if that is of use and can be read, and else without.
func (f *finder) openStore(o Options) (*scan.Store, error) {
	if !f.l.NoRaft && (o.Estimate || f.l.Raft == engine.RaftEngine) {
		o.Open.NoRaft = false
		if s, err := scan.OpenLocked(f.fs, f.l, o.Open); err == nil || errs.IsInterrupted(err) {
			return s, err
		}
	}
	o.Open.NoRaft = true
	return scan.OpenLocked(f.fs, f.l, o.Open)
}

// measureRaftLog returns nil if the raft log is not open, or cannot be read.
func measureRaftLog(s *scan.Store) (*RaftLog, error) {
	if s.Raft == nil {
		return nil, nil
	}
	log := &RaftLog{Largest: []RegionLog{}}
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		one, err := measureRegionLog(s, r)
		if err != nil {
			return nil, errs.IgnoreUnreadable(err)
		}
		if one.Entries > 0 {
			log.Bytes, log.Regions = log.Bytes+one.Bytes, log.Regions+1
			log.Largest = append(log.Largest, one)
		}
	}
	slices.SortStableFunc(log.Largest,
		func(a, b RegionLog) int { return cmp.Compare(b.Bytes, a.Bytes) })
	log.Largest = log.Largest[:min(len(log.Largest), maxLogRegions)]
	return log, nil
}

func measureRegionLog(s *scan.Store, r scan.Region) (RegionLog, error) {
	state, err := s.RaftStateOf(r.ID)
	if err != nil {
		return RegionLog{}, err
	}
	d := raftstate.Derive(state, r.Apply)
	first, next, end := raftlog.After(d.Truncated.Index), raftlog.After(d.Applied),
		raftlog.After(d.Last)
	applied, appliedErr := raftlog.SizeOf(s.Raft, r.ID, first, min(next, end))
	unapplied, err := raftlog.SizeOf(s.Raft, r.ID, max(first, next), end)
	return RegionLog{Region: r.ID, Entries: applied.Entries + unapplied.Entries,
		Bytes: applied.Bytes + unapplied.Bytes, Unapplied: unapplied.Bytes}, cmp.Or(appliedErr, err)
}

// addPurged lists the files of raft-engine before a gap in the numbers. A large purge leaves such
// files, and raft-engine never reads or deletes them. But a lost file leaves a gap, too. So the
// files stay, unless the later ones are proven to have all that the replicas need.
func (f *finder) addPurged(s *scan.Store) error {
	e, ok := s.Raft.(*raftlog.Engine)
	if !ok || len(s.RaftReport.Ignored) == 0 {
		return nil
	}
	ignored := s.RaftReport.Ignored
	err := errors.New("the raft log is incomplete")
	if !s.LogCut() {
		err = e.EachBeforeGap(func(old raftlog.Store) error { return checkIsOlder(s, old) })
	}
	if errs.IsInterrupted(err) {
		return err
	}
	if err != nil {
		f.r.BeforeGap = &BeforeGap{Files: len(ignored), Why: errs.Reason(err)}
		for _, path := range ignored {
			if st, err := f.fs.Stat(path); err == nil {
				f.r.BeforeGap.Bytes += st.Size()
			}
		}
		return nil
	}
	for _, dir := range f.raftEngineDirs() {
		err = errors.Join(err, f.addGroup(Purged, dir,
			func(name string) bool { return slices.Contains(ignored, f.fs.PathJoin(dir, name)) }))
	}
	return err
}

// checkIsOlder returns an error if old has a later raft state than the store, for a replica that is
// not deleted. The start rules cannot show that, if the replica has not applied the later entries.
func checkIsOlder(s *scan.Store, old raftlog.Store) error {
	isDeleted := map[uint64]bool{}
	for _, r := range s.Regions {
		isDeleted[r.ID] = r.State.State == raftstate.Tombstone
	}
	ids, err := old.Regions()
	if err != nil {
		return err
	}
	for _, id := range ids {
		raw, ok, err := old.RaftState(id)
		if err != nil {
			return err
		}
		if !ok || isDeleted[id] {
			continue
		}
		was, err := raftstate.ParseRaftLocalState(raw)
		if err != nil {
			return err
		}
		now, err := s.RaftStateOf(id)
		if err != nil {
			return err
		}
		if now == nil || isAhead(was, *now) {
			return fmt.Errorf("they have the newest raft state of region %d", id)
		}
	}
	return nil
}

// isAhead tells whether a has a term, a vote, a commit or an entry that b lacks. Only a later term
// can shorten a log.
func isAhead(a, b raftstate.RaftLocalState) bool {
	x, y := a.HardState, b.HardState
	return x.Term > y.Term || x.Commit > y.Commit ||
		x.Term == y.Term && (a.LastIndex > b.LastIndex || x.Vote != 0 && y.Vote == 0)
}
