package undo

import (
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Survey returns the status of dirs, followed by that of the other stores of their repairs. The
// operator may name only one store, while its repair is unfinished on another one.
//
// The undo files usually record where the other stores are. If they do not, Survey tries the places
// in known. reach connects to places, each DIR or HOST:DIR.
func Survey(ctx context.Context, dirs []rpc.Client, known []string, detail Detail,
	reach func(places []string) []rpc.Client) []*DirStatus {
	statuses := askAll(ctx, dirs, detail)
	for _, s := range askAll(ctx, reach(placesToSurvey(statuses, known)), detail) {
		s.addedBySurvey = true
		if s.Err == nil && s.Empty {
			s.Err = errors.New("there is no store")
		}
		statuses = append(statuses, s)
	}
	return statuses
}

// placesToSurvey returns where the stores that were not given may be, sorted. It adds the known
// places in three cases, in which the undo files do not tell:
//   - Only directories of PD were given.
//   - The repair was made by apply.
//   - A store has moved since the repair.
func placesToSurvey(given []*DirStatus, known []string) []string {
	var places []string
	recordsUnusable := false
	for _, r := range repairsOf(given) {
		if !r.needsOtherStores() {
			continue
		}
		places = append(places, r.placesNotAsked()...) // recorded in the undo files, but not given
		if !r.isAtRecordedPlaces() {                   // after apply or a move
			recordsUnusable = true
		}
	}
	hasStore := slices.ContainsFunc(given, func(s *DirStatus) bool { return !s.PD })
	if !hasStore || recordsUnusable {
		places = append(places, known...)
	}
	places = slices.DeleteFunc(places, func(place string) bool {
		return slices.ContainsFunc(given, func(s *DirStatus) bool { return s.Dir == place })
	})
	slices.Sort(places)
	return slices.Compact(places)
}

// needsOtherStores tells whether the repair may be unfinished on a store that was not given.
func (r *clusterRepair) needsOtherStores() bool {
	countNotGiven, _ := r.storesNotGiven()
	begun := r.phase != Untouched
	tikvHasRunSince := r.phase == InService
	return countNotGiven > 0 && begun && !tikvHasRunSince
}

// Journal is a summary of the undo files of one repair: of its journal file, its plan and its
// result. A DirStatus has one for each repair. StateOf combines them into the state of the cluster,
// and the next command to suggest.
type Journal struct {
	RepairID, Command, Started string
	State                      journal.State
	StoreID                    uint64
	ToTS                       mvcc.TS
	Fenced                     bool
	// Changed: a server or another repair has changed the directory since, so undo refuses.
	Changed bool
	// Discarded: discard has deleted files that an undo needs.
	Discarded bool
	// Rejected says why the result must not be used; "": nothing speaks against it.
	Rejected string
	// Idle: the plan changes nothing on this store.
	Idle bool
	// Kept means "gaps kept": mend has kept replicas with gaps, which only recover can fill.
	Kept bool
	// LookedIn: the repair uses files from outside the store, or SSTs that the MANIFEST lacks.
	LookedIn bool
	// RaftLost: the command had --raft-lost.
	RaftLost bool
	// Typed are flags of the operator's command line, for suggesting the same command again.
	Typed []hint.Flag
	// Places are the directories of the repair, as it has reached them. PDs are those of PD.
	Places, PDs []string
	// Plan is nil for a command that needs none.
	Plan *Decisions
	// LossSummary is nil unless the repair is in place. If TiKV has run between this repair and a
	// later one, it has only the permanent part.
	LossSummary *loss.Summary
}

// Decisions are the parts of a plan from which its command can be built again.
type Decisions struct {
	Stores  []uint64 // ids of all stores of the plan
	Changes []uint64 // ids of the stores that it changes
	Failed  []uint64 // ids of the stores that it gives up
	// Consistent means that the planner was asked to choose T. Mend stands for the command mend,
	// and Quick for --quick. Outdated means that the plan has an older format, which this version
	// cannot apply.
	Consistent, Mend, Outdated bool
	Quick                      bool
	// CarriesRows: a store gets rows or log entries from another one.
	CarriesRows bool
	// DeletesReplicas: the plan makes a replica a tombstone.
	DeletesReplicas bool
	// OldPD: the plan was made with a directory of PD that is behind a store.
	OldPD  bool
	ByHand []plan.ByHand
	Forced []string
	PDURL  string // a client URL, if the plan has seen PD
}

func decisionsOf(p *plan.Plan) *Decisions {
	d := &Decisions{Failed: p.FailedStores, Consistent: p.Consistent, Mend: p.Mend != nil,
		Outdated: p.Outdated != "", ByHand: p.ByHand, Forced: p.Forced, OldPD: p.HasOldPD()}
	for _, s := range p.Stores {
		d.Stores = append(d.Stores, s.StoreID)
		// Tombstones come first, and even a short plan has the first action.
		d.DeletesReplicas = d.DeletesReplicas ||
			len(s.Actions) > 0 && s.Actions[0].Kind == plan.ActionTombstone
		if !s.Idle() {
			d.Changes = append(d.Changes, s.StoreID)
		}
	}
	d.CarriesRows = p.CarriesRows()
	d.Quick = p.LeavesOldDataUnread()
	if p.PD != nil && len(p.PD.Newest.ClientURLs) > 0 {
		d.PDURL = p.PD.Newest.ClientURLs[0]
	}
	return d
}

// isBusy tells whether a run of tikv-repair has locked a store. It takes no lock itself: that could
// stop a TiKV that starts.
func isBusy(fs fsys.FS, dir string) bool {
	c, err := fs.LockFile(fs.PathJoin(dir, "db", "LOCK"), fsys.Fcntl, fsys.LockProbe)
	if err == nil {
		c.Close()
	}
	return errors.Is(err, errs.ErrInUse)
}
