package plan

import (
	"cmp"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Options are the planner's input besides the reports: the operator's decisions, and the results of
// earlier steps of the repair.
type Options struct {
	PlanID string // names the plan, its fence and its undo files
	Tool   string // version of this tool
	Made   string // RFC 3339

	// FailedStores are lost for good: their replicas do not count, and they must never start again.
	FailedStores []uint64
	// LostNodes are the nodes of a deployment that the operator has left out, for later commands.
	LostNodes []string
	// LivingNodes are the stores among them that have answered, so that a later answer is no news.
	LivingNodes []string
	// TiFlashStores cannot report. Regions that the plan rewrites lose their learners there.
	TiFlashStores []uint64
	ToTS          mvcc.TS // the timestamp to rewind to; 0: no rewind
	// Consistent is --to-ts consistent: rewind to the newest time at which no replica shows a lag,
	// if any commit is later. That takes two plans. The first finds the time, and the second
	// rewinds to it.
	Consistent bool
	// FindsT marks a first plan, which only finds the time and does not rewind.
	FindsT bool
	// MayOutline is for a caller that answers all questions, and plans again. A plan with
	// questions, or with FindsT, is then an outline: only its questions, its problems and its
	// Consistency count. With many regions, the rest would take most of the memory.
	MayOutline bool
	// NoCounters skips the check of TiDB's counters, which reads the edges of all tables.
	NoCounters bool
	// OnlyLists: no plan is made, so the stores may have an engine or records that a plan refuses.
	OnlyLists bool
	// Found gives the second plan the verdict of the first. At sets it together with ToTS.
	Found *report.Consistency
	// Outage is that of a first plan without a rewind, if there was one. A plan with a rewind does
	// not examine the transactions after its T.
	Outage *report.Outage
	// Running: TiKV runs, so the stores were read at different moments. The plan then trusts each
	// region with a quorum. Only its verdict and its loss statement may be used.
	Running    bool
	SafePoint  mvcc.TS // as stated by the operator; 0: not stated
	GCNeverRan bool    // as stated by the operator
	// AllocID is the highest id that PD may have allocated, as stated by the operator; 0: not
	// stated.
	AllocID uint64

	// Winners maps a region id to the store whose replica is kept, even if another one has a better
	// log.
	Winners    map[uint64]uint64
	Tombstones []report.RegionStore // peers to destroy
	Recreate   []uint64             // regions whose peers are all destroyed
	// Unreadable are peers that lack the values of rows at ToTS, while another replica has them.
	Unreadable []report.RegionStore
	// Stuck are peers that cannot apply the log entries that an earlier plan has given them.
	Stuck []report.RegionStore
	// Mend is nil if the plan may write all stores.
	Mend *Mend
	// Examination is empty if nobody has compared the stores.
	Examination Examination
	// Unexamined: nobody can compare the stores, because only their reports are here.
	Unexamined bool
	Forced     []string // names of problems that the operator accepts
}

// At returns the options for the second plan of --to-ts consistent. found is the verdict of the
// first plan, and T is normally found.TS.
//
// If a DDL job, an import or a restore is open at that time, T is the earlier time found.Step.To.
// At then puts this time into a copy of found, and drops the deleted commits, which were counted
// for found.TS.
func (o Options) At(found *report.Consistency) Options {
	if s := found.Step; s != nil {
		found = new(*found)
		found.TS, found.DeletedCommits = s.To, nil
	}
	o.ToTS, o.Found, o.Outage = found.TS, found, found.Outage
	return o
}

// ByHand is one decision of the operator about one region: --winner, --tombstone or --recreate.
type ByHand struct {
	Region uint64 `json:"region_id"`
	Store  uint64 `json:"store_id,omitempty"` // 0: all stores
	What   string `json:"what"`               // winner, tombstone, recreate
}

// ByHand returns the operator's decisions about single regions, sorted; nil if there are none.
func (o Options) ByHand() []ByHand {
	var out []ByHand
	for region, store := range o.Winners {
		out = append(out, ByHand{region, store, "winner"})
	}
	for _, t := range o.Tombstones {
		out = append(out, ByHand{t.Region, t.Store, "tombstone"})
	}
	for _, region := range o.Recreate {
		out = append(out, ByHand{Region: region, What: "recreate"})
	}
	slices.SortFunc(out, func(a, b ByHand) int {
		return cmp.Or(cmp.Compare(a.Region, b.Region), cmp.Compare(a.Store, b.Store),
			cmp.Compare(a.What, b.What))
	})
	return slices.Compact(out)
}
