package undo

import (
	"encoding/json"
	"errors"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/clean"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Repair describes one repair of a data directory, for status, undo and discard.
//
// A directory keeps undo files for each repair, and undo reverts the repairs from the newest to the
// oldest. A repair is "in place" from its beginning until it is completely undone.
type Repair struct {
	RepairID string `json:"repair_id"`
	PlanID   string `json:"plan_id"` // always equal to RepairID
	Command  string `json:"verb,omitempty"`
	StoreID  uint64 `json:"store_id,omitempty"`
	State    string `json:"state"` // a journal.State; "" if the repair never began
	Started  string `json:"started,omitempty"`
	// Ended is when the result was written, RFC 3339. It is the modification time of the result
	// file.
	Ended  string  `json:"ended,omitempty"`
	ToTS   mvcc.TS `json:"to_ts,omitempty"`
	ToTime string  `json:"to_time,omitempty"`
	Path   string  `json:"path"`
	// DeletedRows is the deleted-rows file of the rewind, on the control host. An undo voids it.
	DeletedRows string `json:"deleted_rows_file,omitempty"`
	// LaterRows are those that the command deleted-rows has written.
	LaterRows []string `json:"later_deleted_rows_files,omitempty"`
	// RowsFiles describes all these files as they were written.
	RowsFiles []plan.RowsFile `json:"deleted_rows_files,omitempty"`
	// RowsUnsaved: the deleted rows were not declined, and only the undo files are known to have
	// them. A store cannot see the files, so this is true until LookAtRows has set RowsSavedIn.
	RowsUnsaved bool   `json:"deleted_rows_unsaved,omitempty"`
	RowsSavedIn string `json:"deleted_rows_saved_in,omitempty"`
	// RawUnsaved counts the deleted entries of RawKV, unless they were declined.
	RawUnsaved int64 `json:"raw_entries_unsaved,omitempty"`
	// VoidedRows are the new names of these files after an undo.
	VoidedRows []string `json:"voided_deleted_rows_files,omitempty"`
	// SavedFiles and SavedBytes count the undo files. They are hard links: they take space only
	// after TiKV has deleted its own files.
	SavedFiles int   `json:"saved_files"`
	SavedBytes int64 `json:"saved_bytes"`
	// HeldBytes is the part of SavedBytes that only the deleted rows need.
	HeldBytes int64  `json:"held_bytes,omitempty"`
	Fenced    bool   `json:"fenced"`
	Next      string `json:"next,omitempty"`
	// Next is the operator's next step as plain text. Advice is the same step in structured form,
	// so that hosts and flags can still be added to its commands. The command sets both.
	Advice hint.Message `json:"advice,omitempty"`
	// Error is why the last run of an unfinished repair stopped, if that run could still write it
	// down.
	Error string `json:"error,omitempty"`
	// WrittenAgain are the undo files that were written again after the repair had moved them away.
	// For example, a start of TiKV that the fence stops writes last_tikv.toml.
	WrittenAgain []string `json:"written_again,omitempty"`
	// OtherStores have parts in the same plan. An undo must undo them, too.
	OtherStores []uint64 `json:"other_stores,omitempty"`
	// CanUndo: the next undo takes back this repair. It is false after a start of TiKV, and while a
	// newer repair is in place.
	CanUndo bool `json:"can_undo"`
	// Discarded: the undo files are deleted, and Path is the record of the repair.
	Discarded bool `json:"discarded,omitempty"`
	// Earlier is the repair that the next undo takes back, after this one was undone.
	Earlier string `json:"earlier_repair,omitempty"`
	// Unchanged: undo found that this repair was already undone.
	Unchanged bool `json:"unchanged,omitempty"`
	// Notes tell what undo and discard did to PD, and to the stores that were not given.
	Notes []string `json:"notes,omitempty"`
	// Operations are the parts of the repair. All have the same state and times, because a repair
	// is published at once.
	Operations []Operation `json:"operations"`
	// Result exists once the repair is done; clean has none.
	Result *agent.Result `json:"result,omitempty"`
	// Cluster is the state of the entire cluster. Only the command status sets it.
	Cluster *State `json:"cluster_state,omitempty"`

	// journal has the facts for StateOf. describeRepair sets it.
	journal Journal
	// before is the fingerprint with which the record of the repair has begun, in hex.
	before string
	// loss is the summary of this repair alone. hasServed: TiKV has run since, which Status sets.
	loss      *loss.Summary
	hasServed bool
}

// Spell completes the suggested commands in b with their hosts and flags.
func (b *Repair) Spell(spell hint.Speller) {
	spell.Respell(&b.Advice, &b.Next)
	if b.Result != nil {
		b.Result.Spell(spell)
	}
}

// Operation is one thing that a repair does to a store.
type Operation struct {
	ID     int    `json:"id"`                  // within the plan, from 1
	Region uint64 `json:"region_id,omitempty"` // 0: the entire store
	// such as rewrite, tombstone, create, rewind, cut-tail
	Kind    string `json:"kind"`
	Store   uint64 `json:"store_id,omitempty"`
	State   string `json:"state"`
	Started string `json:"started,omitempty"`
	Ended   string `json:"ended,omitempty"`
	Error   string `json:"error,omitempty"`
}

// anyRecord decodes plan.json of undo files, in which the command has recorded its change. The form
// of that file depends on the command, so anyRecord has the fields of several forms.
type anyRecord struct {
	commit.Record
	// Preview is set if the repair is the store's part of a plan, finished or not.
	Preview *struct {
		Regions []agent.RegionResult `json:"regions"`
		Rewind  json.RawMessage      `json:"rewind"`
		Dirs    []string             `json:"repair_dirs"`
		PDDirs  []string             `json:"pd_dirs"`
	} `json:"preview"`
	// PreviewRegions follow the header. In a file without one, they are in Preview.
	PreviewRegions []agent.RegionResult `json:"preview_regions"`
	// Lines are set by the commands that edit single regions, such as cut-tail.
	Lines []agent.RegionResult `json:"lines"`
}

// describeRepair describes the repair t of a data directory, mostly from its journal t.J. mark is
// the panic_mark_file there, ours or TiKV's; nil if there is none. newer is the id of a later
// repair that is in place, or "".
//
// It reads only the headers of the plan and the result: see addLists.
//
// It never fails. If an undo file is missing or unreadable, the fields from that file stay empty.
func describeRepair(fs fsys.FS, t *journal.Tx, mark *engine.Fence, newer string) *Repair {
	b := &Repair{
		RepairID:   t.J.PlanID,
		PlanID:     t.J.PlanID,
		Command:    t.J.Command,
		State:      string(t.J.State),
		Started:    commit.ToSecond(t.J.Started),
		Path:       t.UndoDir(),
		Discarded:  t.IsOnlyRecord(),
		Operations: []Operation{},
		SavedFiles: len(t.J.Saved),
		SavedBytes: t.Bytes(),
		HeldBytes:  t.HeldBytes(),
		Fenced:     mark != nil && mark.Ours && mark.PlanID == t.J.PlanID,
	}
	var record anyRecord
	if err := t.Plan(&record); err == nil {
		b.StoreID, b.ToTS, b.ToTime = record.StoreID, record.T, record.ToTime
		b.before = record.Fingerprint
	}
	if t.J.State != "" {
		b.Result = resultOf(t, t.Result)
		b.Ended = t.Ended()
	}
	switch t.J.State {
	case journal.Begun, journal.Staged, journal.Published, journal.Undoing: // unfinished
		b.Error = t.Stopped()
	}
	if again, err := t.Again(); err == nil {
		b.WrittenAgain = again
	}
	var undoErr error
	if t.InPlace() {
		undoErr = t.CheckUndo()
	}
	// Undo takes back only the newest repair that is in place. If that is finished, the store must
	// not have changed since.
	b.CanUndo = t.InPlace() && newer == "" && !t.LacksUndoFiles() &&
		(t.J.State != journal.Done || undoErr == nil)
	// Collect the facts from which StateOf derives the state of the cluster.
	j := &b.journal
	*j = Journal{RepairID: b.RepairID, Command: b.Command, Started: t.J.Started, State: t.J.State,
		StoreID: b.StoreID, ToTS: b.ToTS, Fenced: b.Fenced, Rejected: t.J.Rejected,
		Changed: errors.Is(undoErr, errs.ErrPlanMismatch),
		Kept:    b.Result != nil && b.Result.Kept, LookedIn: record.Listing != "",
		Discarded: t.LacksUndoFiles(), RaftLost: record.RaftLost, Typed: record.Typed}
	if record.Preview != nil {
		j.Places, j.PDs = record.Preview.Dirs, record.Preview.PDDirs
	}
	clusterPlan := planOf(t)
	if t.InPlace() {
		b.loss = summarizeRepair(t, clusterPlan, b.Result, record.Force)
		j.LossSummary = b.loss
	}
	b.describeRows(fs, t, clusterPlan)
	if clusterPlan != nil {
		j.Plan = decisionsOf(clusterPlan)
		j.Plan.Forced = slices.Compact(slices.Sorted(slices.Values(slices.Concat(clusterPlan.Forced,
			record.Force))))
		j.Idle = !slices.Contains(j.Plan.Changes, b.StoreID)
		// Idle stores are sure to have undo files only if one command has reached all stores
		// (Places). A journal without a Sequence does not promise that, either.
		withIdle := t.J.Sequence > 0 && len(j.Places) > 0
		b.OtherStores = otherStores(clusterPlan, b.StoreID, withIdle)
	}
	return b
}

// resultOf returns the result of a repair; nil if it has none that can be read. read is a method of
// t.
func resultOf(t *journal.Tx, read func(any) error) *agent.Result {
	if t.J.Command == clean.Command {
		return nil
	}
	res := new(agent.Result)
	if err := read(res); err != nil {
		return nil
	}
	res.RepairID, res.PlanID = t.J.PlanID, t.J.PlanID
	if isCopy, _ := t.IsCopy(); isCopy {
		res.PDDirs = nil // they belong to the original store
	}
	return res
}

// SetNext replaces the next step.
func (b *Repair) SetNext(next hint.Message) { b.Advice, b.Next = next, next.String() }

// planOf returns the header of the plan that a repair belongs to; nil if there is none.
func planOf(t *journal.Tx) *plan.Plan {
	if p, err := agent.HeaderOf(t); err == nil {
		return p
	}
	return nil
}

// otherStores returns the stores that have undo files of a plan, without this one.
func otherStores(p *plan.Plan, own uint64, withIdle bool) []uint64 {
	var out []uint64
	for _, s := range p.Stores {
		if (withIdle || !s.Idle()) && s.StoreID != own {
			out = append(out, s.StoreID)
		}
	}
	return out
}

// Detail says how much a Repair tells.
type Detail bool

const (
	// Brief leaves out what grows with the number of regions: Operations, and the lists in Result.
	Brief Detail = false
	// WithLists also reads the lists of this store.
	WithLists Detail = true
)

// addLists fills b.Operations, and completes b.Result. Like describeRepair, it never fails.
func (b *Repair) addLists(t *journal.Tx) {
	if b.Result != nil {
		b.Result = resultOf(t, t.ResultWithLists)
	}
	var p anyRecord
	if t.PlanWithLists(&p) != nil {
		p = anyRecord{}
	}
	const entireStore = 0 // in place of a region
	add := func(region uint64, kind string) {
		b.Operations = append(b.Operations, Operation{ID: len(b.Operations) + 1, Region: region,
			Kind: kind, Store: b.StoreID, State: b.State, Started: b.Started, Ended: b.Ended,
			Error: b.Error})
	}
	for _, l := range p.Lines {
		add(l.Region, l.Action)
	}
	if v := p.Preview; v != nil {
		for _, r := range slices.Concat(v.Regions, p.PreviewRegions) {
			if r.Kind != "" {
				add(r.Region, string(r.Kind))
			}
		}
		if b.Command == agent.CommandReset || len(v.Rewind) > 0 {
			add(entireStore, "rewind")
		}
	}
	if b.Command == clean.Command {
		add(entireStore, "set aside")
	}
}

// Done tells whether the repair is complete on this store. The fence may still be there.
func (b *Repair) Done() bool { return b.State == string(journal.Done) }

// isInPlace tells whether a directory with a journal in state s holds the repair, or a part of it,
// so that undo has work to do.
func isInPlace(s journal.State) bool {
	return (&journal.Tx{J: journal.Journal{State: s}}).InPlace()
}

func (b *Repair) isInPlace() bool { return isInPlace(journal.State(b.State)) }

// hasClusterWideID tells whether the repair has the same id in all directories of a cluster.
func (b *Repair) hasClusterWideID() bool {
	return agent.OneCommand(b.RepairID) || b.Command == agent.CommandApply
}

// Undone tells whether the old files are back.
func (b *Repair) Undone() bool { return b.State == string(journal.Undone) }

// markText says whose panic_mark_file is in a data directory without repairs; "" if there is none.
func markText(fs fsys.FS, dir string) (string, error) {
	f, err := engine.ReadFence(fs, dir)
	switch {
	case err != nil || f == nil:
		return "", err
	case f.Ours:
		return engine.PanicMark + " is the fence of " + f.PlanID +
			", but its undo files are lost", nil
	}
	return engine.PanicMark + " is TiKV's: TiKV has found damage, and does not start while the " +
		"file exists", nil
}

// Status lists the repairs of a data directory, the oldest first. It takes no locks, so that it
// works while a repair runs.
func Status(fs fsys.FS, dir string, detail Detail) ([]*Repair, error) {
	txs, err := journal.List(fs, dir)
	if err != nil {
		return nil, err
	}
	f, err := engine.ReadFence(fs, dir)
	if err != nil {
		return nil, err
	}
	out := make([]*Repair, len(txs))
	newer := ""
	for i, t := range slices.Backward(txs) {
		out[i] = describeRepair(fs, t, f, newer)
		if detail == WithLists {
			out[i].addLists(t)
		}
		if newer == "" && t.InPlace() {
			newer = t.J.PlanID
		}
	}
	forgetOldLosses(out)
	return out, nil
}

// Locate adds the host h to the paths in a Repair that a far end has sent. It
// implements rpc.Located.
func (b *Repair) Locate(h rpc.Host) {
	if b == nil {
		return
	}
	b.Path = h.Locate(b.Path)
	for i, s := range b.WrittenAgain {
		b.WrittenAgain[i] = h.Text(s)
	}
	if b.Result != nil {
		b.Result.Locate(h)
	}
}
