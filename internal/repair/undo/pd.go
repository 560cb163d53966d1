package undo

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// A repair moves region-meta, PD's stored copy of the regions, into undo files in PD's directory.
// undo must put it back, and discard must delete it, even if the operator names only the stores. So
// the undo files of a store list these directories of PD, in Result.PDDirs.
//
// Each store's own undo or discard handles the listed directories on its host. That is enough if
// the store and PD are on the control host. In the other cases, this file connects to the
// directory:
//
//	store   listed   places to try
//	any     k:/pd    k:/pd
//	h:/a    /pd      /pd, then h:/pd: the repair may have been typed on either machine
//
// A group is one run of undo or discard, and g.dirs are the directories that it was given.

// recordedPD is a directory of PD that the undo files of a store list.
type recordedPD struct {
	store  *groupDir // its notes get the messages about the directory
	listed string    // DIR or HOST:DIR
}

// runInRecordedPDs runs the command in the recorded directories, and notes the outcomes. It fails
// only if it is interrupted: PD works without its region-meta.
func (g *group) runInRecordedPDs(ctx context.Context) error {
	var toReach []recordedPD
	for _, pd := range g.recordedPDs() {
		if g.mustSkip(pd) {
			g.noteSkippedPD(pd, pd.listed, "it was not specified")
		} else if pd.needsConnection() {
			toReach = append(toReach, pd)
		}
	}
	if len(toReach) == 0 {
		return nil
	}
	return g.connectAndRun(ctx, toReach)
}

// recordedPDs returns the directories of PD that the undo files of the stores list, and that the
// operator has not given.
func (g *group) recordedPDs() (all []recordedPD) {
	seen, givenPDs := map[string]bool{}, 0
	for _, d := range g.dirs {
		seen[d.Dir()] = true
		if d.onlyPDCache { // a directory of PD in which the repair has only moved region-meta
			givenPDs++
		}
	}
	for _, d := range g.dirs {
		if d.Repair.Result == nil || givenPDs >= len(d.Repair.Result.PDDirs) {
			continue // all are given, perhaps by other names
		}
		for _, dir := range d.Repair.Result.PDDirs {
			if seen[dir] {
				continue
			}
			seen[dir] = true
			all = append(all, recordedPD{store: d, listed: dir})
		}
	}
	return all
}

// mustSkip tells whether the command may not change a directory, or cannot reach it.
func (g *group) mustSkip(pd recordedPD) bool {
	if pd.store.request.LeavePD {
		return true // the operator has named directories of PD, and only those are changed
	}
	canConnect := g.options.Reach != nil
	return pd.needsConnection() && !canConnect
}

// needsConnection tells whether the store or the listed directory is on another host.
func (pd recordedPD) needsConnection() bool {
	return pd.store.Host() != "" || transport.Parse(pd.listed).Remote()
}

// places returns the places to try, the listed one first.
func (pd recordedPD) places() []string {
	if pd.store.Host() == "" || transport.Parse(pd.listed).Remote() {
		return []string{pd.listed}
	}
	onStoreHost := transport.Parse(pd.store.Dir()).Path(pd.listed)
	return []string{pd.listed, onStoreHost}
}

// connectAndRun connects to all places at once, and then runs the command for one PD after another.
func (g *group) connectAndRun(ctx context.Context, pds []recordedPD) error {
	var places []string
	for _, pd := range pds {
		places = append(places, pd.places()...)
	}
	// dirs and status are in the order of places.
	dirs := g.options.Reach(places)
	status := StatusAll(ctx, dirs)
	for _, pd := range pds {
		n := len(pd.places())
		if err := g.runInRecordedPD(ctx, pd, dirs[:n], status[:n]); err != nil {
			return err
		}
		dirs, status = dirs[n:], status[n:]
	}
	return nil
}

// runInRecordedPD runs the command in the first place of pd that has the undo files. dirs and
// status have one element for each place.
func (g *group) runInRecordedPD(ctx context.Context, pd recordedPD, dirs []rpc.Client,
	status []*DirStatus) error {
	if i, found := findUndoFiles(status, pd.store.Repair.RepairID); i >= 0 {
		err := g.undoOrDiscardPD(ctx, pd, dirs[i], found)
		return g.turnFailureIntoNote(pd, dirs[i].Dir(), err)
	}
	if slices.ContainsFunc(status, func(s *DirStatus) bool { return s.PD }) {
		return nil // PD is there, but the undo files were discarded, or never made
	}
	if err := status[0].Err; err != nil {
		return g.turnFailureIntoNote(pd, pd.listed, err)
	}
	g.noteSkippedPD(pd, pd.listed, "PD is not there")
	return nil
}

func (g *group) undoOrDiscardPD(ctx context.Context, pd recordedPD, dir rpc.Client,
	found *Repair) error {
	options := Options{RepairID: pd.store.Repair.RepairID}
	if g.discard {
		_, err := DiscardAll(ctx, []rpc.Client{dir}, options)
		return err
	}
	if found.Undone() {
		return nil
	}
	if _, err := UndoAll(ctx, []rpc.Client{dir}, options); err != nil {
		return err
	}
	pd.store.notes = append(pd.store.notes, metaIsBack+dir.Dir())
	return nil
}

// turnFailureIntoNote returns err only if it is an interruption.
func (g *group) turnFailureIntoNote(pd recordedPD, dir string, err error) error {
	if err == nil || errs.IsInterrupted(err) {
		return err
	}
	g.noteSkippedPD(pd, dir, err.Error())
	return nil
}

// findUndoFiles returns the index of the first directory with undo files of a repair, and the
// repair there. The index is -1 if no directory has one.
func findUndoFiles(dirs []*DirStatus, repairID string) (int, *Repair) {
	for i, d := range dirs {
		for _, b := range d.Repairs {
			if b.RepairID == repairID {
				return i, b
			}
		}
	}
	return -1, nil
}

// noteSkippedPD notes that the command is still to be done in a directory of PD.
func (g *group) noteSkippedPD(pd recordedPD, dir, reason string) {
	next := g.rerunCommand(pd.store.Repair.RepairID, dir)
	if g.options.Spell != nil {
		next = g.options.Spell(next)
	}
	pd.store.notes = append(pd.store.notes,
		hint.Say("%s keeps its old region-meta among the undo files "+
			"(%s). When it can be reached, and PD is stopped: %s", dir, reason, next).String())
}
