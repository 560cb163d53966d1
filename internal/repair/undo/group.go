// Package undo is about the undo files that repairs leave in the directories of stores and of PD.
// It says in which state each repair is, takes it back, releases its fence, and deletes its undo
// files.
//
// state.go has the states. Package recommend decides the action that follows each.
package undo

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// DirStatus has the repairs of one directory, the oldest first.
type DirStatus struct {
	Dir      string `json:"-"`
	Repairs  []*Repair
	Journals []Journal // of Repairs
	// Mark is a message about a panic_mark_file that belongs to none of the Repairs. TiKV has
	// written that file, or a repair whose undo files are lost.
	Mark string
	PD   bool
	// Closed are the losses of repairs whose record discard has deleted, too.
	Closed []ClosedRepair
	// Busy: a run of tikv-repair has locked the store. Empty: the directory has no store.
	Busy, Empty bool
	// Absent: there is no such directory.
	Absent bool
	// Err says why StatusAll could not read the directory.
	Err error `json:"-"`

	// addedBySurvey is true if the operator has not named the directory, but Survey has added it.
	addedBySurvey bool
}

// Locate implements rpc.Located.
func (s *DirStatus) Locate(h rpc.Host) {
	for _, b := range s.Repairs {
		b.Locate(h)
	}
}

// choice is the argument of askChoose. RepairID and Plan choose the repair, as in Options.
type choice struct {
	Discard  bool // else undo
	RepairID string
	Plan     agent.PlanFile
	// Optional: it is no error if the directory has no undo files of RepairID.
	Optional bool
	// LeavePD is set if the operator has given directories of PD, so the caller handles them.
	// Otherwise each store also handles the directories of PD that are on its own host.
	LeavePD bool
	Detail  Detail
}

// Chosen is the answer of askChoose.
type Chosen struct {
	// Repair is the chosen repair. Repair.Unchanged is set if the directory has nothing to undo or
	// to discard.
	Repair *Repair
	// Before has the fingerprints of all stores that the plan of the repair changes, by store id.
	Before    map[uint64]replicastate.Fingerprint
	ClusterID uint64
	// Places are the names by which the repair has reached its stores. SameHost: the directory is
	// still on the machine on which it was then.
	Places   []string
	SameHost bool
	// IsCopy: the directory in which the repair ran is another one, and still has the repair.
	IsCopy bool
}

// Locate implements rpc.Located.
func (c *Chosen) Locate(h rpc.Host) { c.Repair.Locate(h) }

// StatusAll returns the Brief status of each directory. One that fails does not stop the others.
func StatusAll[S rpc.Client](ctx context.Context, dirs []S) []*DirStatus {
	return askAll(ctx, dirs, Brief)
}

func askAll[S rpc.Client](ctx context.Context, dirs []S, detail Detail) []*DirStatus {
	all := make([]*DirStatus, len(dirs))
	_ = rpc.Each(ctx, dirs, rpc.InTurn, func(ctx context.Context, i int, d S) (err error) {
		if all[i], err = askStatus.Of(ctx, d, detail); err != nil {
			all[i] = &DirStatus{Err: errs.InStore(d.Dir(), err)}
		}
		return nil
	})
	for i, d := range dirs {
		all[i] = cmp.Or(all[i], &DirStatus{Err: ctx.Err()})
		all[i].Dir = d.Dir()
	}
	return all
}

// UndoStep names a step after which UndoAll can stop. If the stores need separate undo
// commands, the operator takes all stores through one step before the next.
type UndoStep string

// The steps, in their order. The release follows.
const (
	UndoCheck   UndoStep = "check"
	UndoFence   UndoStep = "fence"
	UndoRestore UndoStep = "restore"
)

// UndoAll takes back one repair, and returns a result for each directory. An undone store and a
// repaired one must never both be able to start. So UndoAll first checks and fences dirs, and the
// other stores of the repair that it can reach. Then there are two cases:
//   - None of these other stores has changes to take back, for example because dirs are all stores.
//     UndoAll undoes the repair everywhere, and then removes the fences.
//   - One of them still has the changes. UndoAll undoes only dirs. All fences stay until a later
//     call has undone the last store.
//
// After a crash or a cut link, the same call continues.
func UndoAll(ctx context.Context, dirs []rpc.Client, o Options) ([]*Repair, error) {
	const discard = false
	g := newGroup(dirs, o, discard)
	defer g.close()
	if o.Until != UndoCheck {
		removeLeftovers(ctx, dirs)
	}
	if err := g.choose(ctx); err != nil {
		return nil, err
	}
	if err := g.findOthers(ctx); err != nil {
		return nil, err
	}
	if err := g.checkAllCanBeFenced(); err != nil {
		return nil, err
	}
	if o.Until == UndoCheck {
		return g.results(), nil
	}
	if err := g.confirm(); err != nil {
		return nil, err
	}
	voided := g.voidRows()
	if err := g.runUndoSteps(ctx); err != nil {
		return nil, g.explainStop(err)
	}
	for _, d := range g.dirs {
		d.Repair.VoidedRows = voided
		if d.IsCopy { // the files are about the original, which is still without the rows
			d.Repair.RowsFiles = nil
		}
	}
	return g.results(), nil
}

// runUndoSteps fences, restores and releases the directories. Options.Until can end it earlier.
func (g *group) runUndoSteps(ctx context.Context) error {
	// No store may start while a store that was not given still has the changes of the repair.
	stayFenced := g.hasOthersToUndo()
	if err := g.each(ctx, func(ctx context.Context, d *groupDir) error {
		return askFence.Do(ctx, d, rpc.Empty{})
	}); err != nil {
		return err
	}
	if g.options.Until == UndoFence {
		return nil
	}
	if err := g.restoreFiles(ctx, stayFenced); err != nil {
		return err
	}
	if g.options.Until != "" { // each step that Until can name is done
		return nil
	}
	// The repair may also have moved PD's region cache (region-meta) into undo files. The undo
	// files of the stores record these directories of PD. Undo the repair there, too.
	if err := g.runInRecordedPDs(ctx); err != nil {
		return err
	}
	return g.each(ctx, func(ctx context.Context, d *groupDir) error {
		return d.setRepair(askRelease.Of(ctx, d, stayFenced))
	})
}

// restoreFiles undoes the repair in the given directories. Without onlyGiven, it includes the other
// stores. These have no files to take back then, so the step only concludes their undo.
func (g *group) restoreFiles(ctx context.Context, onlyGiven bool) error {
	return g.each(ctx, func(ctx context.Context, d *groupDir) error {
		if d.other && onlyGiven {
			return nil
		}
		return askUndo.Do(ctx, d, rpc.Empty{})
	})
}

// DiscardAll deletes the undo files of one repair, if it is finished or undone in all directories.
// It returns a result for each directory. discard.go says what it keeps.
func DiscardAll(ctx context.Context, dirs []rpc.Client, o Options) ([]*Repair, error) {
	const discard = true
	g := newGroup(dirs, o, discard)
	defer g.close()
	if err := g.choose(ctx); err != nil {
		return nil, err
	}
	if err := g.refuseUnsavedRows(); err != nil {
		return nil, err
	}
	if err := g.confirm(); err != nil {
		return nil, err
	}
	// The directories of PD come first, because only the undo files of the stores name them.
	if err := g.runInRecordedPDs(ctx); err != nil {
		return nil, g.explainStop(err)
	}
	err := g.each(ctx, func(ctx context.Context, d *groupDir) error {
		b, err := askDiscard.Of(ctx, d, rpc.Empty{})
		if err == nil { // only the control host has seen the files
			b.RowsUnsaved, b.RowsSavedIn = d.Repair.RowsUnsaved, d.Repair.RowsSavedIn
		}
		return d.setRepair(b, err)
	})
	if err != nil {
		return nil, g.explainStop(err)
	}
	return g.results(), nil
}

// group is one run of UndoAll or DiscardAll. It takes all directories through each step before the
// next. A step is a question, such as askFence, and runs on the host of its directory. The first
// step, askChoose, locks the directory and selects the repair on which the later steps act.
type group struct {
	options Options
	discard bool
	// dirs are the directories that the operator has given.
	dirs     []*groupDir
	repairID string // "" until it is known
	// others are the stores of the repair that were not given, but that findOthers has reached.
	// missing are the ids of the stores that it has not reached. Only an undo sets them.
	others  []*groupDir
	missing []uint64
	// unfenceableDir is the directory of a store that the repair has not changed, and that has lost
	// its undo files. Such a store cannot be fenced. findOthers sets it.
	unfenceableDir string
}

// groupDir is one directory of a group. request is the argument of its askChoose, and Chosen the
// answer.
type groupDir struct {
	rpc.Client
	Chosen
	request choice
	// onlyPDCache is true for a directory of PD in which the repair has only moved region-meta. PD
	// works without it, so a failure here stops nothing. agreeOnRepair sets the field.
	onlyPDCache bool
	other       bool // it is one of group.others
	// notes tell the operator the outcome of runInRecordedPDs.
	notes []string
}

// setRepair stores the answer of a step, unless the step has failed. It returns err.
func (d *groupDir) setRepair(b *Repair, err error) error {
	if err == nil {
		d.Repair = b
	}
	return err
}

func newGroup(dirs []rpc.Client, o Options, discard bool) *group {
	g := &group{options: o, discard: discard, repairID: o.RepairID}
	for _, d := range dirs {
		g.dirs = append(g.dirs, &groupDir{Client: d,
			request: choice{Discard: discard, RepairID: o.RepairID, Detail: o.Detail,
				Plan: agent.PlanFile{Plan: o.Plan}}})
	}
	if o.Plan != nil {
		g.repairID = o.Plan.PlanID
	}
	return g
}

func (g *group) command() string {
	if g.discard {
		return "discard"
	}
	return "undo"
}

// close unlocks all directories. It ignores errors: a host that loses its link frees the lock
// itself.
func (g *group) close() {
	for _, d := range slices.Concat(g.dirs, g.others) {
		_ = askUnlock.Do(context.Background(), d, rpc.Empty{})
	}
}

// each runs a step in all directories that have something to do: first in g.others, then in those
// that the operator has given. So the given ones lose their fences last. After an interruption, the
// same command finds such a fence, and continues.
func (g *group) each(ctx context.Context, step func(context.Context, *groupDir) error) error {
	one := func(ctx context.Context, _ int, d *groupDir) error {
		if d.Repair != nil && d.Repair.Unchanged {
			return nil
		}
		err := step(ctx, d)
		if err == nil || !d.onlyPDCache || transport.Unreachable(err) || errs.IsInterrupted(err) {
			return err
		}
		// PD works without its region cache. Turn the error into a note, and skip this directory in
		// the later steps.
		d.Repair = &Repair{RepairID: g.repairID, PlanID: g.repairID, Unchanged: true,
			Notes: []string{metaFailureNote(g.discard, d.Dir(), err)}}
		return nil
	}
	if err := rpc.Each(ctx, g.others, rpc.InTurn, one); err != nil {
		return err
	}
	return rpc.Each(ctx, g.dirs, rpc.InTurn, one)
}

// choose locks all directories, and finds the repair in each.
func (g *group) choose(ctx context.Context) error {
	if len(g.dirs) > 1 {
		statuses := StatusAll(ctx, g.dirs)
		for _, s := range statuses {
			if s.Err != nil {
				return s.Err
			}
		}
		g.agreeOnRepair(statuses)
	}
	return g.each(ctx, func(ctx context.Context, d *groupDir) error {
		c, err := askChoose.Of(ctx, d, d.request)
		if err == nil {
			d.Chosen = *c
		}
		return err
	})
}

// agreeOnRepair chooses one repair for all directories, and puts its id into their requests.
// statuses[i] is the status of g.dirs[i].
//
// A directory must not choose by itself. For example, an interrupted undo has taken repair B back
// on store 1 only. Store 2 would choose B again, but store 1 would choose the older repair A.
func (g *group) agreeOnRepair(statuses []*DirStatus) {
	if g.repairID == "" {
		statuses = withoutRecords(statuses)
	}
	target := g.target(statuses)
	if target == nil {
		return // askChoose says what is missing
	}
	g.repairID = target.RepairID
	withPD := slices.ContainsFunc(statuses, func(s *DirStatus) bool { return s.PD })
	for i, d := range g.dirs {
		r := &d.request
		r.RepairID, r.Optional, r.LeavePD = g.repairID, true, withPD
		// In a directory of PD, a repair of the cluster has only moved the cache region-meta.
		d.onlyPDCache = statuses[i].PD && target.hasClusterWideID()
		if d.onlyPDCache {
			r.Plan.Plan = nil
		}
		// A command that repairs directories one by one, such as clean, gives each an id of its
		// own. Unless the operator has named an id, such repairs count as one if they have the same
		// command, and are both fenced or both not.
		own := g.defaultRepair(statuses[i])
		if own == nil || g.options.RepairID != "" {
			continue
		}
		idPerDir := !target.hasClusterWideID() && !own.hasClusterWideID()
		if idPerDir && own.Command == target.Command && own.Fenced == target.Fenced {
			r.RepairID = own.RepairID
		}
	}
}

// target returns the repair that the command is about; nil if there is none. If the operator has
// named a repair, only that one counts. Otherwise the first choice is a repair with a fence. The
// second is the newest repair that a directory would choose by itself. The last is the newest
// undone one.
//
// The clocks of hosts can differ, so the order within a directory counts first: see isCovered. The
// start time decides only between the repairs that are left.
func (g *group) target(statuses []*DirStatus) (newest *Repair) {
	var undone *Repair
	later := func(a, b *Repair) *Repair {
		if a == nil || b.Started > a.Started {
			return b
		}
		return a
	}
	for _, s := range statuses {
		for _, b := range s.Repairs {
			switch {
			case g.repairID == b.RepairID, g.repairID == "" && b.Fenced:
				return b
			case g.repairID != "": // the operator has named another repair
			// A repair is covered if some directory has a newer one on top of it.
			case b == g.defaultRepair(s) && !g.isCovered(b, statuses):
				newest = later(newest, b)
			case b.Undone() && !g.isCovered(b, statuses):
				undone = later(undone, b)
			}
		}
	}
	return cmp.Or(newest, undone)
}

// defaultRepair returns the repair that the command would choose in one directory; nil if there is
// none. discard chooses the newest repair. undo chooses the newest one that is in place: begun, and
// not yet completely undone.
func (g *group) defaultRepair(s *DirStatus) *Repair {
	for _, b := range slices.Backward(s.Repairs) {
		if g.discard || b.isInPlace() {
			return b
		}
	}
	return nil
}

// isCovered tells whether some directory has b, and a newer repair that the command must prefer.
// For discard, that is any newer repair. For undo, a repair in place is covered by a newer one in
// place, and an undone repair by a newer undone one.
func (g *group) isCovered(b *Repair, statuses []*DirStatus) bool {
	return slices.ContainsFunc(statuses, func(s *DirStatus) bool {
		i := slices.IndexFunc(s.Repairs, func(r *Repair) bool { return r.RepairID == b.RepairID })
		switch {
		case i < 0:
			return false
		case b.Undone() && !g.discard:
			return slices.ContainsFunc(s.Repairs[i+1:], (*Repair).Undone)
		}
		return (g.discard || s.Repairs[i].isInPlace()) && s.Repairs[i] != g.defaultRepair(s)
	})
}

// confirm asks the operator once for all given directories that will change.
func (g *group) confirm() error {
	var chosen []*Repair
	for _, d := range g.dirs {
		if !d.Repair.Unchanged {
			chosen = append(chosen, d.Repair)
		}
	}
	if g.options.Confirm == nil || len(chosen) == 0 {
		return nil
	}
	return commit.Ask("change the store", chosen[0].Path,
		func() (bool, error) { return g.options.Confirm(chosen) })
}

// results returns the repair of each given directory. The first changed one gets the notes about
// the stores that were not given.
func (g *group) results() (all []*Repair) {
	for _, d := range g.dirs {
		d.Repair.Notes = append(d.Repair.Notes, d.notes...)
		all = append(all, d.Repair)
	}
	if i := slices.IndexFunc(all, func(b *Repair) bool { return !b.Unchanged }); i >= 0 {
		all[i].Notes = append(all[i].Notes, g.otherNotes()...)
	}
	return all
}

// explainStop adds the next step to an error after the first write.
func (g *group) explainStop(err error) error {
	if len(g.dirs)+len(g.others) == 1 && !transport.Unreachable(err) {
		return err
	}
	var dirs []string
	for _, d := range g.dirs {
		dirs = append(dirs, d.Dir())
		g.repairID = cmp.Or(g.repairID, d.Repair.RepairID)
	}
	e := &errs.Error{Class: errs.ErrPartial, Op: g.command() + " stopped part way", Err: err}
	if errors.Is(err, context.Canceled) && !transport.Unreachable(err) {
		e.Class = errs.ErrInterrupted
	} else if !g.discard {
		e.Class = errs.ErrFenced
	}
	e.Advice = hint.Say("remove the cause, then: %s", g.rerunCommand(g.repairID, dirs...))
	if !g.discard {
		e.Advice = hint.Say("do not start TiKV; %s", e.Advice)
	}
	return e
}

// rerunCommand returns the undo or discard command line for the repair id. %D prints the
// directories as arguments of the command.
func (g *group) rerunCommand(id string, dirs ...string) hint.Message {
	if g.discard {
		return hint.Say("`discard --plan-id %s %D`", id, dirs)
	}
	return hint.Say("`undo --plan-id %s %D`", id, dirs)
}
