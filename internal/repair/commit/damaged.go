package commit

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/repair/logrestore"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// OpenDamaged opens a store whose files may be damaged. It calls open once or twice, with options
// that skip damage. Its main decision is how to read a damaged write-ahead log.
//
// The better way is to cut the log at the damage (LogsCut). The database is then older, but
// consistent, and the raft logs bring the later writes back. That works only if every region can
// continue from its older state. TiKV applies the entries again, or the healing does if they are
// compacted.
//
// The other way is to keep all readable records, also after the damage (LogsIntact). Writes in the
// middle are then missing, so any replica may have gaps.
func OpenDamaged(so scan.Options, open func(scan.Options) (*scan.Store, error)) (*scan.Store,
	error) {
	so.SkipDamage, so.Manifest, so.Logs = true, rocks.ManifestMended, rocks.LogsCut
	so.Search, so.Memo = true, cmp.Or(so.Memo, new(scan.Memo))
	s, err := open(so)
	// There is no choice if the write-ahead logs are intact, or if they could not be cut. In that
	// case the database is Salvaged: it has all readable records already.
	if err != nil || len(s.DB.Log.Problems) == 0 || s.DB.Salvaged {
		return s, err
	}
	if canAllContinue(s) {
		return s, nil
	}
	catchesUp, err := canCatchUp(s)
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	if catchesUp && logsHaveAppliedEntries(s) {
		return s, nil
	}
	if err := s.Close(); err != nil {
		return nil, err
	}
	so.Logs = rocks.LogsIntact
	return open(so)
}

// canAllContinue tells whether TiKV would start every live region, and could apply its log. The
// result is false after an error, and if there is no region record.
func canAllContinue(s *scan.Store) bool {
	all, recorded := true, false
	err := s.EachRegion(func(r scan.Region) error {
		all, recorded = all && !isStuck(s, r), true
		return nil
	})
	return err == nil && all && recorded // without region records TiKV deletes all rows
}

// isStuck tells whether TiKV cannot go on with a live region, or whether that is unknown.
func isStuck(s *scan.Store, r scan.Region) bool {
	if !r.Live() {
		return false
	}
	why, err := CannotGoOn(s, r, s.Met)
	return err != nil || why != ""
}

// canCatchUp tells whether all regions could continue after a catch-up. A catch-up applies entries
// that TiKV has compacted, but that are still in the files of the raft store.
func canCatchUp(s *scan.Store) (bool, error) {
	c, err := (&logrestore.Logs{Store: s}).PlanCatchUp()
	if c == nil {
		return false, err
	}
	regions, _, err := c.Regions()
	if err != nil {
		return false, err
	}
	stuck := func(r scan.Region) bool { return isStuck(s, r) }
	return len(regions) > 0 && !slices.ContainsFunc(regions, stuck), nil
}

// logsHaveAppliedEntries tells whether each raft log reaches as far as its region had applied. If a
// log does not, cutting the write-ahead log would delete writes that nothing brings back.
//
// So the apply states after the damage count, too; AppliedBehindDamage has them. The result is also
// false after an error, and if damage may have taken the end of any raft log (LogCut).
func logsHaveAppliedEntries(s *scan.Store) bool {
	applied := map[uint64]uint64{}
	regionsErr := s.EachRegion(func(r scan.Region) error {
		if r.Apply != nil {
			applied[r.ID] = r.Apply.AppliedIndex
		}
		return nil
	})
	behind, walErr := s.AppliedBehindDamage()
	maps.Copy(applied, behind)
	for id, index := range applied {
		raft, err := s.RaftStateOf(id)
		if err != nil {
			return false
		}
		if raft != nil && index > raft.LastIndex {
			return false
		}
	}
	return regionsErr == nil && walErr == nil && !s.LogCut()
}

// Forgotten is the reason that CannotGoOn gives if the database has lost its newest writes, and the
// raft log no longer has their entries.
const Forgotten = "the newest writes are lost"

// CannotGoOn returns why TiKV would not start a region, or would stop when it applies the log; ""
// if the region is in order. Damage in the raft store is such a reason, and no error.
//
// CannotGoOn calls met with the error of an unreadable entry, so that the store can record the
// damage.
func CannotGoOn(s *scan.Store, r scan.Region, met func(error)) (string, error) {
	why, err := findObstacle(s, r, met)
	if errs.Unreadable(err) {
		return err.Error(), nil
	}
	return why, err
}

// findObstacle is CannotGoOn, but returns damage as an error.
func findObstacle(s *scan.Store, r scan.Region, met func(error)) (string, error) {
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return "", err
	}
	// A violation counts even if the check has failed after finding it.
	violations, checkErr := s.StartCheck(r, raft)
	for _, v := range violations {
		if v.Rule == raftstate.RuleMissingRaft {
			return "the raft state is lost", nil
		}
		// Name the cause of the violation, if the log begins after the next entry to apply.
		first, _, has, err := s.Raft.Bounds(r.ID)
		if err == nil && has && r.Apply != nil && first > r.Apply.AppliedIndex+1 {
			return Forgotten, nil
		}
		// A rule that only older releases of TiKV enforce does not count.
		if v.Consequence != raftstate.StopsOldLines {
			return "TiKV would not start the region: " + v.Message, nil
		}
	}
	if checkErr != nil {
		return "", checkErr
	}
	if raft == nil || r.Apply == nil {
		return "", nil
	}
	// TiKV would start the region. Check that its log has no hole.
	d := raftstate.Derive(raft, r.Apply)
	next := d.Truncated.Index + 1 // followers may need the applied entries, too
	if s.HasLongIntactLog(r.ID, next, d.Last) {
		return "", nil
	}
	err = s.Raft.Entries(r.ID, next, raftlog.After(d.Last), func(e raftstate.Entry) error {
		if e.Index == next {
			next++
		}
		return nil
	})
	if errs.Unreadable(err) {
		met(err)
	}
	if err != nil {
		return "", err
	}
	if next <= d.Last {
		return fmt.Sprintf("the raft log is missing entry %d", next), nil
	}
	return "", nil
}
