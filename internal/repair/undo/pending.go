package undo

import (
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// Pending has the facts about the work that a repair has left. Package recommend decides the next
// action from them.
type Pending struct {
	// Command has made the repair. IsOfOneStore: it has no plan for the cluster.
	Command      string
	IsOfOneStore bool
	// StoreDirs are the stores that a command must name: those that have answered, and those whose
	// places the undo files have recorded. HasUnknownPlaces: the repair has still others.
	StoreDirs        []string
	HasUnknownPlaces bool
	// PDDirs are GivenPDDirs, or else the recorded directories, unless the stores have moved since.
	GivenPDDirs, PDDirs []string
	// PDURL is the recorded address of PD; "" if it is unknown, or may be that of an original.
	PDURL    string
	Location relocation.Status
	// HasUnreadDir: a directory that the operator has named has not answered.
	HasUnreadDir bool
	// LostJournal is the damaged or missing journal of a fenced directory.
	LostJournal string
	// HasOpenJournal: a directory has begun the repair, and has not undone it.
	HasOpenJournal bool
	// HasKeptGaps: mend has kept replicas with gaps, which only recover can fill.
	HasKeptGaps bool
	CanUndo     bool
	// Undo is the command that reverts the repair on all stores. Finish is the one that continues
	// an unfinished repair; nil if the journals do not tell one. IsLeftToClean: that is clean.
	Undo, Finish  hint.Message
	IsLeftToClean bool
}

func (r *clusterRepair) findPending(s State, place relocation.Status) Pending {
	p := Pending{Command: r.Command, IsOfOneStore: r.Plan == nil || r.Plan.Mend, Location: place,
		HasUnknownPlaces: s.NotGiven > len(r.placesNotAsked()), Undo: r.undoCommand(),
		HasUnreadDir: slices.ContainsFunc(r.dirs,
			func(d *DirStatus) bool { return d.Err != nil && !d.addedBySurvey }),
		HasOpenJournal: r.hasJournal(dirJournal.isBegunAndNotUndone),
		HasKeptGaps:    r.hasJournal(func(j dirJournal) bool { return j.Kept }),
		CanUndo:        r.canUndo()}
	p.StoreDirs, p.GivenPDDirs = r.dirNames()
	if p.PDDirs = p.GivenPDDirs; len(p.PDDirs) == 0 && r.isAtRecordedPlaces() {
		p.PDDirs = r.PDs
	}
	if r.Plan != nil {
		p.PDURL = place.TrustedURL(r.Plan.PDURL)
	}
	for _, j := range slices.Backward(r.journals) {
		if j.Fenced && (j.State == journal.Unreadable || j.State == "") {
			p.LostJournal = fmt.Sprintf("%s/%s/%s/journal.json", j.dir.Dir, journal.UndoRoot,
				r.RepairID)
		}
	}
	if s.Phase == Unfinished && s.Rejected == "" && p.LostJournal == "" {
		p.Finish, p.IsLeftToClean = r.finishCommand(p.HasUnknownPlaces), r.isLeftToClean()
	}
	return p
}

func (r *clusterRepair) canUndo() bool {
	return !r.hasJournal(func(j dirJournal) bool { return j.Discarded || j.isStore() && j.Changed })
}

// isSettled tells whether the repair has this phase, and nothing else needs attention first.
func (s State) isSettled(phase Phase) bool {
	return s.Phase == phase && len(s.Busy)+len(s.Marked) == 0 && !s.HasUnreadDir
}

// AwaitsResume tells whether a repair of the cluster is done, and only resume is left.
func (s State) AwaitsResume() bool {
	return s.isSettled(Done) && !s.HasKeptGaps && slices.Contains(
		[]string{agent.CommandApply, agent.CommandReset, agent.CommandRecover}, s.Command)
}

// AwaitsRecover tells whether a finished mend has left work to recover.
func (s State) AwaitsRecover() bool { return s.isSettled(Done) && s.HasKeptGaps }

// MayStart tells whether the repair is undone on all stores. A check of AllDirs tells the rest.
func (s State) MayStart() bool { return s.isSettled(Undone) && s.NotGiven == 0 }

// AllDirs returns the directories of the stores and of PD.
func (p Pending) AllDirs() []string { return slices.Concat(p.StoreDirs, p.PDDirs) }

// RecoverCommand returns a plain recover of the directories.
func (p Pending) RecoverCommand() hint.Message {
	return hint.Say("`recover %s %D`", hint.PDFlags(p.GivenPDDirs), p.StoreDirs)
}

func (j dirJournal) isBegunAndNotUndone() bool { return isInPlace(j.State) }

// dirNames returns the directories that a suggested command must name. It leaves out a directory
// that the operator has not given and that has not answered: that store may be lost.
func (r *clusterRepair) dirNames() (stores, pds []string) {
	for _, d := range r.dirs {
		switch {
		case d.addedBySurvey && d.Err != nil:
		case d.PD:
			pds = append(pds, d.Dir)
		default:
			stores = append(stores, d.Dir)
		}
	}
	return append(stores, r.placesNotAsked()...), pds
}

// undoCommand returns the command that takes the repair back on all stores. The command names the
// repair if undo could choose another one.
func (r *clusterRepair) undoCommand() hint.Message {
	couldBeChosen := func(other *clusterRepair) bool {
		return other.RepairID != r.RepairID && other.compare(r) >= 0 &&
			other.hasJournal(dirJournal.isBegunAndNotUndone)
	}
	dirs := slices.Concat(r.dirNames())
	if slices.ContainsFunc(repairsOf(r.dirs), couldBeChosen) {
		return hint.Say("`undo --plan-id %s %D`", r.RepairID, dirs)
	}
	return hint.Say("`undo %D`", dirs)
}
