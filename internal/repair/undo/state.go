package undo

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
)

// A repair has a journal in each of its directories. This file combines the journals into one state
// of the cluster.
//
// A journal goes through the states Begun, Staged (the new files are complete), Published (they are
// in place) and Done (they are verified). An undo takes it to Undoing and Undone.

// Phase is how far the repair of a cluster has come.
type Phase string

// The phases. In Unfinished and PartlyUndone the stores do not fit together.
const (
	Untouched    Phase = "untouched"
	Unfinished   Phase = "unfinished"
	Done         Phase = "done"
	PartlyUndone Phase = "partly undone"
	Undone       Phase = "undone"
	InService    Phase = "in service" // TiKV has run since the repair, so undo is impossible
)

// State is the state of the repair of a cluster. StateOf makes it.
type State struct {
	Phase    Phase  `json:"state"`
	RepairID string `json:"repair_id,omitempty"`
	// UndoneLater is the id of a later repair that is undone; "": there is none.
	UndoneLater string `json:"-"`
	// Stores counts the stores that have answered. PD is no store.
	Stores int `json:"stores"`
	// GivenFenced: a store that the operator has named has the fence of the repair.
	GivenFenced bool `json:"-"`
	// Discarded: a store has deleted its undo files, so the repair cannot be undone.
	Discarded bool `json:"discarded,omitempty"`
	// NotGiven counts the stores of the repair whose status was not requested, and Absent has their
	// possible ids. Absent can be longer: see storesNotGiven.
	NotGiven int      `json:"not_given,omitempty"`
	Absent   []uint64 `json:"not_given_among,omitempty"`
	// NotReached are directories that have not answered.
	NotReached []string `json:"not_reached,omitempty"`
	// Busy are the directories that another run of tikv-repair has locked.
	Busy []string `json:"busy,omitempty"`
	// Marked are the stores with a panic_mark_file that belongs to no repair.
	Marked []string `json:"marked,omitempty"`
	// Rejected says why an unfinished repair has failed its examination, or the check of its files.
	Rejected string `json:"failed_examination,omitempty"`
	// LossSummary sums up this repair, and the others after which TiKV has not run.
	LossSummary *loss.Summary `json:"loss_summary,omitempty"`
	// HasClusterRepair: this repair, or another one after which TiKV has not run, is a finished
	// repair of the cluster. The operator has then chosen whether to rewind.
	HasClusterRepair bool `json:"-"`
	// OldPD: the repair is done, and has found the directory of PD older than a store.
	OldPD bool `json:"-"`
	// Resuming: resume has begun, and has not ended. Only the command status sets it.
	Resuming bool `json:"resume_unfinished,omitempty"`
	// NoSQL: TiKV has started, but no TiDB of the deployment runs. Only status sets it, too.
	NoSQL bool `json:"sql_unavailable,omitempty"`
	// Stopped: TiKV has run since the repair, but no store of the deployment runs now.
	Stopped bool `json:"stores_stopped,omitempty"`
	// Unread is about a repair with --quick. OpenReads are the commands that have yet to read its
	// old data. Only status sets them.
	Unread    Unread   `json:"-"`
	OpenReads []string `json:"open_reads,omitempty"`
	Pending   `json:"-"`
	// Coverage is about the newest finished repair of the cluster. Holders has the stores that have
	// finished a repair, by its id.
	Coverage Coverage            `json:"-"`
	Holders  map[string][]string `json:"-"`
	// Unsaved are the rewinds whose rows only the undo files are known to have.
	Unsaved []restart.Rewind `json:"-"`
	// HoldsLinks: a repair has Repair.HeldBytes.
	HoldsLinks bool `json:"-"`
	// Surveyed are the stores of the repair that have answered, although they were not given.
	Surveyed []string `json:"-"`

	// undoable is for FindReplaced.
	undoable *Replaced
}

// Mixed tells whether the stores do not fit together, so that no TiKV may start.
func (s State) Mixed() bool { return s.Phase == Unfinished || s.Phase == PartlyUndone }

// String returns the state as a part of a sentence.
func (s State) String() string {
	if s.Phase == Untouched {
		return "no repair was done here, or its undo files have been discarded"
	}
	if s.Rejected != "" {
		return fmt.Sprintf("the repair %s has failed a check: %s", s.RepairID, s.Rejected)
	}
	if s.Discarded {
		return fmt.Sprintf("the repair %s is %s, and has no undo files", s.RepairID, s.Phase)
	}
	return fmt.Sprintf("the repair %s is %s", s.RepairID, s.Phase)
}

// Missing names the stores that were not given. If their ids are uncertain, it says how many of the
// possible ones they are: see storesNotGiven.
func (s State) Missing() string {
	if s.NotGiven < len(s.Absent) {
		return fmt.Sprintf("%d of %s", s.NotGiven, humanize.Stores(s.Absent))
	}
	return humanize.Stores(s.Absent)
}

// StateOf returns the state of the cluster that has these directories of stores and of PD. It is
// about the repair that needs attention first, and else about the newest one.
func StateOf(dirs []*DirStatus) State { return StateAt(dirs, relocation.Status{}) }

// StateAt is StateOf for directories whose location is known.
func StateAt(dirs []*DirStatus, place relocation.Status) State {
	all, r := repairsOf(dirs), &clusterRepair{dirs: dirs, phase: Untouched}
	for i, other := range all {
		if i == 0 || other.outranks(r) {
			r = other
		}
	}
	s := State{Phase: r.phase, RepairID: r.RepairID}
	for _, other := range all {
		if other.phase == Undone && other.compare(r) > 0 {
			s.UndoneLater = other.RepairID
		}
	}
	for _, d := range dirs {
		switch {
		case d.Err != nil:
			s.NotReached = append(s.NotReached, d.Dir)
		case !d.PD:
			s.Stores++
		}
		if d.Busy {
			s.Busy = append(s.Busy, d.Dir)
		}
		if d.Mark != "" {
			s.Marked = append(s.Marked, d.Dir)
		}
	}
	for _, j := range r.journals {
		if r.phase == Unfinished {
			s.Rejected = cmp.Or(s.Rejected, j.Rejected)
		}
	}
	s.GivenFenced = r.hasJournal(func(j dirJournal) bool {
		return j.Fenced && !j.dir.addedBySurvey
	})
	s.Discarded = r.hasJournal(func(j dirJournal) bool { return j.Discarded })
	s.OldPD = r.phase == Done && r.Plan != nil && r.Plan.OldPD
	s.NotGiven, s.Absent = r.storesNotGiven()
	s.LossSummary = mergeLosses(dirs, r.RepairID)
	s.HasClusterRepair = r.phase == Done && slices.ContainsFunc(dirs, hasFreshClusterRepair)
	s.Unread, s.Unsaved = findUnread(dirs), listUnsaved(dirs, r.RepairID)
	s.HoldsLinks = slices.ContainsFunc(dirs, func(d *DirStatus) bool {
		return slices.ContainsFunc(d.Repairs, func(b *Repair) bool { return b.HeldBytes > 0 })
	})
	s.undoable = r.describeUndoable(s.Stores)
	s.Pending = r.findPending(s, place)
	s.Coverage, s.Holders, s.Surveyed = findCoverage(all), findHolders(dirs), listSurveyed(dirs)
	return s
}

// listUnsaved leaves out an earlier rewind that has written its file at once: the operator may have
// archived that long ago.
func listUnsaved(dirs []*DirStatus, current string) (all []restart.Rewind) {
	for _, d := range dirs {
		for _, b := range d.Repairs {
			r := restart.Rewind{RepairID: b.RepairID, T: b.ToTS,
				File: cmp.Or(b.DeletedRows, plan.DefaultRowsFile(b.ToTS))}
			if b.RowsUnsaved && !b.mayBeUnreadable() &&
				(b.DeletedRows == "" || b.RepairID == current) &&
				!slices.ContainsFunc(all, r.Is) {
				all = append(all, r)
			}
		}
	}
	return all
}

// StateOfRepair returns the state of a cluster that has only this directory, and only one repair.
func (d *DirStatus) StateOfRepair(id string) State {
	alone := &DirStatus{Dir: d.Dir, PD: d.PD, Mark: d.Mark, Journals: slices.DeleteFunc(
		slices.Clone(d.Journals), func(j Journal) bool { return j.RepairID != id })}
	return StateOf([]*DirStatus{alone})
}

// clusterRepair is one repair in all its directories. Its Journal is that of a store, if any.
type clusterRepair struct {
	Journal
	dirs []*DirStatus // all of the cluster
	// journals has the journal of each directory that knows the repair, and phase follows from
	// them. repairsOf sets both.
	journals []dirJournal
	phase    Phase
}

// dirJournal is the journal of a repair in one directory.
type dirJournal struct {
	Journal
	dir   *DirStatus
	index int // in dir.Journals
}

// repairsOf groups the journals of all directories by repair.
func repairsOf(dirs []*DirStatus) (all []*clusterRepair) {
	byID := map[string]*clusterRepair{}
	for _, d := range dirs {
		for i, j := range d.Journals {
			r := byID[j.RepairID]
			if r == nil {
				r = &clusterRepair{Journal: j, dirs: dirs}
				all, byID[j.RepairID] = append(all, r), r
			}
			r.journals = append(r.journals, dirJournal{j, d, i})
			if !d.PD && r.Plan == nil {
				r.Journal = j
			}
		}
	}
	for _, r := range all {
		r.phase = r.derivePhase()
	}
	return all
}

func (r *clusterRepair) hasJournal(matches func(dirJournal) bool) bool {
	return slices.ContainsFunc(r.journals, matches)
}

func (j dirJournal) isFenced() bool { return j.Fenced }
func (j dirJournal) isStore() bool  { return !j.dir.PD }

// isHalfWay tells whether a repair or an undo may have begun to replace the files of a directory,
// and has not finished. Staged counts, because publishing begins in that state.
//
// Begun does not count: no file is replaced yet. Nor does a staged clean of a store. Without a
// fence, these runs have changed nothing, and the caller checks the fence itself.
func (j dirJournal) isHalfWay() bool {
	if j.State == journal.Staged {
		return j.dir.PD || j.Command != clean.Command
	}
	return j.State == journal.Published || j.State == journal.Undoing
}

// derivePhase returns the phase that follows from the journals of the repair.
//
// An unchanged store may have no journal, and an undo may not have fenced the other stores. So one
// undone and one repaired store mean PartlyUndone, even without a fence.
func (r *clusterRepair) derivePhase() Phase {
	// In a directory of PD, a repair of stores only moves a cache. So such a directory counts only
	// while that move is unfinished, or if the repair has no store at all.
	onlyPD := !r.hasJournal(dirJournal.isStore)
	// Count the directories by their state. open: fenced, or half written. changed: a server or
	// another repair has written to it since. idle: done, and the plan changes nothing there.
	// undone overlaps with the other counts.
	var done, changed, undone, open, idle int
	for _, j := range r.journals {
		switch {
		case j.Fenced, j.isHalfWay() && !j.Changed:
			open++
		case j.dir.PD && !onlyPD:
			continue
		case j.Changed:
			changed++
		case j.State == journal.Done && j.Idle:
			idle++
		case j.State == journal.Done:
			done++
		}
		if j.State == journal.Undoing || j.State == journal.Undone {
			undone++
		}
	}
	// The first case that fits wins. The phases in which the stores do not fit together come first.
	switch {
	case undone > 0 && open > 0: // an undo is under way
		return PartlyUndone
	case undone > 0 && done > 0 && changed == 0: // an undo has left out some stores
		return PartlyUndone
	case open > 0:
		return Unfinished
	case changed > 0 && (done == 0 || undone > 0):
		return InService
	case undone > 0:
		return Undone
	case done+idle > 0:
		return Done
	}
	return Untouched
}

// outranks tells whether r is more urgent than other, or equally urgent and newer.
func (r *clusterRepair) outranks(other *clusterRepair) bool {
	if r.urgency() != other.urgency() {
		return r.urgency() > other.urgency()
	}
	return r.compare(other) > 0
}

// urgency ranks the repairs of a cluster: StateOf describes the one with the highest rank. Highest
// are repairs that leave the stores in a mixed state. Then follow those that are done, and those
// that are undone or in service. A finished clean ranks below them, so that it hides none of them.
func (r *clusterRepair) urgency() int {
	switch {
	case r.phase == Untouched:
		return 0
	case r.phase == Unfinished || r.phase == PartlyUndone:
		// A fence keeps every other repair of its stores from going on.
		if r.hasJournal(dirJournal.isFenced) {
			return 5
		}
		return 4
	case r.Command == clean.Command:
		return 1
	case r.phase == Done:
		return 3
	}
	return 2
}

// compare is positive if r is newer. The order in a directory counts more than the clocks of hosts.
func (r *clusterRepair) compare(other *clusterRepair) int {
	for _, j := range r.journals {
		for _, otherJournal := range other.journals {
			if j.dir == otherJournal.dir {
				return j.index - otherJournal.index
			}
		}
	}
	return cmp.Compare(r.Started, other.Started)
}

// storesNotGiven returns how many stores of the plan are in none of the directories, and their
// possible ids. For example, the plan has the stores 1, 2 and 3. Store 1 is given, and so is a
// store without a journal. Then one store is not given, and it is among 2 and 3.
func (r *clusterRepair) storesNotGiven() (n int, among []uint64) {
	if r.Plan == nil {
		return 0, nil
	}
	among = slices.DeleteFunc(slices.Clone(r.Plan.Stores), func(id uint64) bool {
		return r.hasJournal(func(j dirJournal) bool { return j.StoreID == id })
	})
	// A given store without a journal of the repair does not tell its id. It may be any of these.
	n = len(among)
	for _, d := range r.dirs {
		if !d.PD && !r.hasJournal(func(j dirJournal) bool { return j.dir == d }) {
			n--
		}
	}
	if n <= 0 {
		return 0, nil
	}
	return n, among
}

// placesNotAsked returns the stores that the repair has recorded, and whose status was not
// requested. It returns none if a store has another name now: that may be a copy.
func (r *clusterRepair) placesNotAsked() []string {
	if !r.isAtRecordedPlaces() {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.Places), func(place string) bool {
		return slices.Contains(r.PDs, place) ||
			slices.ContainsFunc(r.dirs, func(d *DirStatus) bool { return d.Dir == place })
	})
}

// isAtRecordedPlaces tells whether the stores are where the repair has reached them.
func (r *clusterRepair) isAtRecordedPlaces() bool {
	return !r.hasJournal(func(j dirJournal) bool {
		return j.isStore() && !slices.Contains(r.Places, j.dir.Dir)
	})
}
