package undo

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A store can lose a finished repair, for example if its snapshot is restored once more. Its
// directory then has no trace of the repair, and may have no error: a rewind changes no raft index.
// Only the journals of the other stores show that something is missing.

// Coverage says which stores must have a finished repair of the cluster.
type Coverage struct {
	RepairID string
	// Stores are the ids of the stores that the repair has changed.
	Stores []uint64
	// IsInService: TiKV has run on all stores that still have the repair.
	IsInService bool
	// ToTS is the T of its rewind; 0: none. Failed are the stores that it has given up.
	ToTS   mvcc.TS
	Failed []uint64
	// Repeat is the recover that brings all stores to the result of the repair again.
	Repeat hint.Message
	// UndoFirst is the undo that must precede another repair; nil if none must, or can.
	UndoFirst hint.Message
}

// RewindsTo tells whether the repair is a rewind to t.
func (c Coverage) RewindsTo(t mvcc.TS) bool { return t != 0 && c.ToTS == t }

// findCoverage describes the newest repair of the cluster that a store has finished. It returns the
// zero value if there is none.
func findCoverage(all []*clusterRepair) Coverage {
	var r *clusterRepair
	for _, other := range all {
		isFinished := other.phase == Done || other.phase == InService
		if isFinished && other.Plan != nil && !other.Plan.Mend &&
			(r == nil || other.compare(r) > 0) {
			r = other
		}
	}
	if r == nil {
		return Coverage{}
	}
	c := Coverage{RepairID: r.RepairID, Stores: r.Plan.Changes, IsInService: r.phase == InService,
		ToTS: r.ToTS, Failed: r.Plan.Failed, Repeat: r.repeatCommand()}
	// The repair may have moved rows or log entries from the replicas that it has deleted to the
	// store that has lost it. Only an undo brings these back.
	if r.Plan.CarriesRows && r.phase == Done && r.canUndo() && r.isLostOnAStore() {
		c.UndoFirst = r.undoCommand()
	}
	return c
}

// isLostOnAStore tells whether all stores of the repair have answered, and one that it has changed
// has no trace of it.
func (r *clusterRepair) isLostOnAStore() bool {
	notGiven, _ := r.storesNotGiven()
	isUnseen := func(d *DirStatus) bool { return !d.PD && (d.Err != nil || d.Busy || d.Empty) }
	if notGiven > 0 || slices.ContainsFunc(r.dirs, isUnseen) {
		return false
	}
	holders := findHolders(r.dirs)[r.RepairID]
	lacksRepair := func(d *DirStatus) bool {
		return !d.PD && slices.Contains(r.Places, d.Dir) && !slices.Contains(holders, d.Dir)
	}
	lacksJournal := func(id uint64) bool {
		return !r.hasJournal(func(j dirJournal) bool { return j.StoreID == id })
	}
	return slices.ContainsFunc(r.dirs, lacksRepair) &&
		slices.ContainsFunc(r.Plan.Changes, lacksJournal)
}

// repeatCommand returns a recover with the T and the lost stores of a repair. It leaves out the
// decisions about single regions, because most stores have carried these out.
func (r *clusterRepair) repeatCommand() hint.Message {
	again := &clusterRepair{Journal: Journal{RepairID: agent.CommandRecover, ToTS: r.ToTS,
		Plan: &Decisions{Failed: r.Plan.Failed, Forced: r.Plan.Forced}}, journals: r.journals}
	stores, pds := r.dirNames()
	if len(pds) == 0 && r.isAtRecordedPlaces() {
		pds = r.PDs
	}
	flags := clusterFlags
	if r.hasJournal(func(j dirJournal) bool { return j.isStore() && j.Changed }) {
		flags = storeFlags // TiKV may have run, so a typed safe point may be out of date
	}
	return r.withTypedFlags(flags, again.recoverOrResetCommand(pds, stores))
}

// findHolders returns for each repair the stores that have finished it, and have not undone it.
func findHolders(dirs []*DirStatus) map[string][]string {
	holders := map[string][]string{}
	for _, d := range dirs {
		for _, j := range d.Journals {
			if !d.PD && (j.State == journal.Done || j.State == journal.Discarding) {
				holders[j.RepairID] = append(holders[j.RepairID], d.Dir)
			}
		}
		for _, closed := range d.Closed {
			holders[closed.RepairID] = append(holders[closed.RepairID], d.Dir)
		}
	}
	return holders
}

// listSurveyed returns the stores that Survey has added to the given ones, and has reached.
func listSurveyed(dirs []*DirStatus) (stores []string) {
	for _, d := range dirs {
		if d.addedBySurvey && d.Err == nil && !d.PD {
			stores = append(stores, d.Dir)
		}
	}
	return stores
}
