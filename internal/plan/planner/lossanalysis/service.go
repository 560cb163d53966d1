package lossanalysis

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/planner/decide"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// service finds out whether the regions with a quorum kept serving after the others had stopped.
//
// It goes by the commits that a rewind would delete, which the stores count for its price. The
// activity lines of the reports cannot tell: a region has none if its raft log is compacted, and
// its last write is ten minutes old.
type service struct{ *Analysis }

// findLastWrites returns the last write to a region without a quorum, and the last commit of user
// data in a region with one.
func (s service) findLastWrites() (stopped, served mvcc.TS) {
	latest := s.newRegionLookup()
	for _, a := range s.Reports.Activity {
		if a.Mark <= stopped {
			continue // this saves unpacking regions
		}
		if r := latest(a.RegionID); r != nil && !s.HasQuorum(r) {
			stopped = a.Mark
		}
	}
	// All counts end with the same commits, so it does not matter at which time each one begins.
	for answer, newer := range report.AskNewer.Values(s.Reports.Answers) {
		for _, c := range newer.Last {
			if c.TS <= min(stopped, served) {
				continue
			}
			switch r := latest(c.RegionID); {
			case r == nil:
			case s.HasQuorum(r):
				if c.TS > served && s.isUserData(c.Table, r) {
					served = c.TS
				}
			case s.Reports.ActivityOf(c.RegionID, answer.StoreID).Mark == 0:
				stopped = max(stopped, c.TS) // a mark is better: it ignores uncommitted entries
			}
		}
	}
	return stopped, served
}

// newRegionLookup returns a function that finds the newest descriptor of a region, or nil if the
// region has no live replica. Each result is valid until the next call.
func (s service) newRegionLookup() func(id uint64) *raftstate.Region {
	peersOf := s.Reports.PeersOf()
	var live []*report.PeerReport // reused, to save an allocation for each region
	return func(id uint64) *raftstate.Region {
		live = slices.DeleteFunc(append(live[:0], peersOf(id)...),
			func(p *report.PeerReport) bool { return !p.Live() })
		if len(live) == 0 {
			return nil
		}
		return s.Latest(live)
	}
}

// isUserData tells whether applications write the keys of a table in a region. Table 0 has the keys
// outside of all tables.
func (s service) isUserData(table int64, r *raftstate.Region) bool {
	if table == 0 {
		return !s.SchemaIn(r.StartKey, r.EndKey)
	}
	return !loss.OwnerOf(s.Reports.Tables, table).IsTiDB()
}

// awaitsCount returns report.Outage.Uncounted, and asks the stores for the count if it is missing.
func (s service) awaitsCount(verdict *report.Consistency) bool {
	o := verdict.Outage
	if o.Unsynced || !o.LagIsProven || o.ConsistentTS == 0 || !s.hasRegionWithQuorum() {
		return false // the count decides nothing
	}
	from := o.ConsistentTS
	switch {
	case o.IsTooLate(from) && o.Stopped != 0:
		from = o.Stopped // only a rewind to before the outage could repair it
	case o.IsRecent(from):
		return false
	case s.isCounted(cmp.Or(verdict.TS, from)): // a job has moved the recovery point by seconds
		return false
	}
	if !verdict.Unanswered { // other answers can still move the time
		s.askPrice(from, decide.AnswerOptional)
	}
	return !s.isCounted(from)
}

// hasRegionWithQuorum tells whether some region can have kept serving. Without a count, any region
// may have user data.
func (s service) hasRegionWithQuorum() bool {
	for i := range s.Ranges {
		x := &s.Ranges[i]
		if x.Packed || x.HasReplica() && s.HasQuorum(x.Replica.Region) {
			return true
		}
	}
	return false
}

// isCounted tells whether all stores have named their last commits after a time.
func (s service) isCounted(from mvcc.TS) bool {
	q := s.priceQuestion(from)
	isOfOlderRelease := func(a *report.Answer) bool { return report.AskNewer.Value(a).Last == nil }
	return s.IsAnswered(q) && !slices.ContainsFunc(s.Answers(q.ID), isOfOlderRelease)
}
