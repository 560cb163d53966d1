package backup

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/remote"
)

// A repair moves region-meta, PD's stored copy of the regions, into a backup in PD's directory.
// undo must put it back, and discard must delete it, even if the operator names only the stores. So
// the backup of a store lists these directories of PD, in Result.PDDirs.
//
// Each store handles the listed directories on its own host. This file handles those on other
// hosts. A group is one run of undo or discard, and g.dirs are the directories that it was given.

// recordedPD is a directory of PD that the backup of a store lists.
type recordedPD struct {
	// store is that store. Messages about the directory are added to the store's notes.
	store *groupDir
	// places are the one or two addresses, DIR or HOST:DIR, at which to look. The first is the
	// listed one. If it has no host, the repair may have run on this machine or on the host of the
	// store, so both are tried.
	places []string
}

// recordedPDs returns the directories of PD that the stores' backups list, and that the operator
// has not given.
func (g *group) recordedPDs() (all []recordedPD) {
	seen, givenPDs := map[string]bool{}, 0
	for _, d := range g.dirs {
		seen[d.Dir()] = true
		if d.onlyPDCache { // a directory of PD in which the repair has only moved region-meta
			givenPDs++
		}
	}
	for _, d := range g.dirs {
		if d.Backup.Result == nil || givenPDs >= len(d.Backup.Result.PDDirs) {
			continue // all are given, perhaps by other names
		}
		for _, dir := range d.Backup.Result.PDDirs {
			if seen[dir] {
				continue
			}
			pd := recordedPD{d, []string{dir}}
			seen[dir] = true
			// A path without a host may also be on the host of the store.
			if d.Host() != "" && !remote.Parse(dir).Remote() {
				pd.places = append(pd.places, remote.Parse(d.Dir()).Path(dir))
			}
			all = append(all, pd)
		}
	}
	return all
}

// runInRecordedPDs runs the command in the recorded directories, and notes the outcomes. It fails
// only if it is interrupted: PD works without its region-meta.
func (g *group) runInRecordedPDs(ctx context.Context) error {
	var toReach []recordedPD
	var places []string
	for _, pd := range g.recordedPDs() {
		local := pd.store.Host() == "" && !remote.Parse(pd.places[0]).Remote()
		switch {
		// With LeavePD, the operator has named directories of PD, and only those are changed.
		// Without Reach, there is no way to connect to another host.
		case pd.store.request.LeavePD, g.options.Reach == nil && !local:
			g.noteSkippedPD(pd, pd.places[0], "it was not given")
		// A local directory needs no case: the store handles it itself.
		case !local:
			toReach, places = append(toReach, pd), append(places, pd.places...)
		}
	}
	if len(toReach) == 0 {
		return nil
	}
	// Connect to all places at once. dirs and status are in the order of places.
	dirs := g.options.Reach(places)
	status := StatusAll(ctx, dirs)
	for _, pd := range toReach {
		n := len(pd.places)
		if err := g.runInRecordedPD(ctx, pd, dirs[:n], status[:n]); err != nil {
			return err
		}
		dirs, status = dirs[n:], status[n:]
	}
	return nil
}

// runInRecordedPD undoes or discards the repair in the first place of pd that has its backup. dirs
// and status belong to pd.places. A failure becomes a note, unless it is an interruption.
func (g *group) runInRecordedPD(ctx context.Context, pd recordedPD, dirs []ask.Store,
	status []*DirStatus) (err error) {
	o, dir := Options{RepairID: pd.store.Backup.RepairID}, pd.places[0]
	i, backup := findBackup(status, o.RepairID)
	switch {
	case i < 0 && slices.ContainsFunc(status, func(s *DirStatus) bool { return s.PD }):
		return nil // PD is there, but the backup was discarded, or never made
	case i < 0 && status[0].Err == nil:
		g.noteSkippedPD(pd, dir, "PD is not there")
		return nil
	case i < 0:
		err = status[0].Err
	case g.discard:
		dir = dirs[i].Dir()
		_, err = DiscardAll(ctx, dirs[i:i+1], o)
	case !backup.Undone():
		dir = dirs[i].Dir()
		if _, err = UndoAll(ctx, dirs[i:i+1], o); err == nil {
			pd.store.notes = append(pd.store.notes, metaIsBack+dir)
		}
	}
	if err != nil && !base.IsInterrupted(err) {
		g.noteSkippedPD(pd, dir, err.Error())
		return nil
	}
	return err
}

// findBackup returns the index of the first directory with a backup of a repair, and that backup.
// The index is -1 if no directory has one.
func findBackup(dirs []*DirStatus, repairID string) (int, *Backup) {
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
	next := g.rerunCommand(pd.store.Backup.RepairID, dir)
	if g.options.Spell != nil {
		next = g.options.Spell(next)
	}
	pd.store.notes = append(pd.store.notes,
		advice.Say("%s keeps its old region-meta in the backup "+
			"(%s). When it can be reached, and PD is stopped: %s", dir, reason, next).String())
}
