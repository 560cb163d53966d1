package commit

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/relog"
	"github.com/tikv-repair/tikv-repair/scan"
)

// OpenDamaged opens a store whose files are damaged. It calls open with options for damage.
//
// A damaged write-ahead log is cut at the damage if every region can then continue: TiKV applies
// the rest again from the raft logs, or the healing does if they are compacted, so nothing is lost.
// Otherwise the records after the damage are kept, and some before them are missing.
func OpenDamaged(so scan.Options, open func(scan.Options) (*scan.Store, error)) (*scan.Store,
	error) {
	so.SkipDamage, so.Manifest, so.Logs = true, rocks.ManifestMended, rocks.LogsCut
	so.Search, so.Memo = true, cmp.Or(so.Memo, new(scan.Memo))
	s, err := open(so)
	if err != nil || len(s.DB.Log.Problems) == 0 || s.DB.Salvaged {
		return s, err
	}
	if canAllContinue(s, s.EachRegion) {
		return s, nil
	}
	cut, err := canCatchUp(s)
	if err == nil && cut && logsHaveAppliedEntries(s) {
		return s, nil
	}
	if err = errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	so.Logs = rocks.LogsWhole
	return open(so)
}

// canAllContinue tells whether TiKV would start every live region that each yields, and could apply
// its log. It is false after an error, and if there is no region record.
func canAllContinue(s *scan.Store, each func(func(scan.Region) error) error) bool {
	all, recorded := true, false
	err := each(func(r scan.Region) error {
		recorded = true
		if all && r.Live() {
			why, err := CannotGoOn(s, r, s.Met)
			all = err == nil && why == ""
		}
		return nil
	})
	return err == nil && all && recorded // without region records TiKV deletes all rows
}

// canCatchUp tells whether all regions can continue when they have applied compacted entries.
func canCatchUp(s *scan.Store) (bool, error) {
	c, err := (&relog.Logs{Store: s}).PlanCatchUp()
	if c == nil {
		return false, err
	}
	regions, _, err := c.Regions()
	return err == nil && canAllContinue(s, func(fn func(scan.Region) error) (err error) {
		for _, r := range regions {
			err = cmp.Or(err, fn(r))
		}
		return err
	}), err
}

// logsHaveAppliedEntries tells whether the raft logs have the last entry that each region has
// applied, also after the damage in the write-ahead logs.
func logsHaveAppliedEntries(s *scan.Store) bool {
	applied := map[uint64]uint64{}
	err := s.EachRegion(func(r scan.Region) error {
		if r.Apply != nil {
			applied[r.ID] = r.Apply.AppliedIndex
		}
		return nil
	})
	err = cmp.Or(err, s.DB.CF(scan.CFRaft).BehindDamage(func(k ikey.Key, value []byte) {
		if kind, id, _, _ := raftstate.ParseLocalKey(k.User); kind == raftstate.KeyApplyState {
			a, _ := raftstate.ParseRaftApplyState(value) // a deletion has no value
			applied[id] = a.AppliedIndex
		}
	}))
	for id, index := range applied {
		if raft, err := s.RaftStateOf(id); err != nil || raft != nil && index > raft.LastIndex {
			return false
		}
	}
	return err == nil && !s.LogCut()
}

// Forgotten is the reason that CannotGoOn gives if the database has lost its newest writes, and the
// raft log no longer has their entries.
const Forgotten = "the newest writes are lost"

// CannotGoOn returns why TiKV would not start a region, or would stop when it applies the log; ""
// if the region is in order.
//
// met gets the error of an entry that cannot be read, see scan.Store.Met.
func CannotGoOn(s *scan.Store, r scan.Region, met func(error)) (string, error) {
	raft, err := s.RaftStateOf(r.ID)
	if err == nil {
		var vs []raftstate.Violation
		vs, err = s.StartCheck(r, raft)
		for _, v := range vs {
			if v.Rule == raftstate.RuleMissingRaft {
				return "the raft state is lost", nil
			}
			// Name the cause of the violation, if the log begins after the next entry to apply.
			first, _, has, err := s.Raft.Bounds(r.ID)
			if err == nil && has && r.Apply != nil && first > r.Apply.AppliedIndex+1 {
				return Forgotten, nil
			}
			// A rule that only older releases enforce does not count.
			if v.Consequence != raftstate.StopsOldLines {
				return "TiKV would not start the region: " + v.Message, nil
			}
		}
	}
	// TiKV would start the region. Check that its log has no hole.
	if err == nil && raft != nil && r.Apply != nil {
		d := raftstate.Derive(raft, r.Apply)
		next := d.Truncated.Index + 1 // followers may need the applied entries, too
		err = s.Raft.Entries(r.ID, next, raftlog.After(d.Last),
			func(e raftstate.Entry) error {
				if e.Index == next {
					next++
				}
				return nil
			})
		if base.Unreadable(err) {
			met(err)
		}
		if err == nil && next <= d.Last {
			return fmt.Sprintf("the raft log lacks entry %d", next), nil
		}
	}
	if base.Unreadable(err) {
		return err.Error(), nil
	}
	return "", err
}
