package undo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/collect"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A repair keeps the old files of a store in undo files. Undo puts them back, and discard deletes
// them. This file does both for one directory; UndoAll and DiscardAll coordinate several. A
// journal.Tx is one repair of a directory, and its field J is the journal.

// Options of Undo and Discard. Overrides, Memory and TempDir belong to the host of the
// directory: UndoAll and DiscardAll ignore them, and use those that Attach got on that host.
type Options struct {
	Overrides engine.Overrides
	// RepairID chooses the repair. If it is empty, the repair that the fence names is chosen, else
	// the newest possible one.
	RepairID string
	// Plan chooses the repair instead. Then it is no error if the plan has changed nothing on the
	// store, so that a script can treat all stores alike.
	Plan *plan.Plan
	// Force has the problems that a discard accepts.
	Force map[string]bool
	// ControlFS has the deleted-rows files, which discard examines, and undo makes void. If it is
	// nil, no file counts as saved.
	ControlFS fsys.FS
	// Detail applies to the results.
	Detail Detail
	// Until is the last step of an undo; empty: all steps.
	Until UndoStep
	// Memory is the most that may be used to compare the undone store with its state before the
	// repair; 0: no limit.
	Memory int64
	// TempDir is for data that fits neither into Memory nor on the disk of the store.
	TempDir string
	// Confirm is called once, with the chosen repair of each directory that will change; false
	// declines. Nil accepts.
	Confirm func([]*Repair) (bool, error)
	// Reach returns the directories of PD that a repair has recorded, on any hosts. Spell adapts a
	// suggested command to the way in which they are reached. Both may be nil.
	Reach func(places []string) []rpc.Client
	Spell func(hint.Message) hint.Message
	// Others connects to the other stores of a repair, and returns those whose hosts answer. It
	// gets the places that the repair has recorded, if any. Nil reaches none.
	Others func(recorded []string) []rpc.Client
}

// Undo takes back the newest repair that is in place, whatever its state. Before it removes the
// fence, it compares the store with the fingerprint from before the repair. It refuses if TiKV has
// been started since. If every repair is undone already, it returns no error.
func Undo(fs fsys.FS, dir string, o Options) (*Repair, error) {
	return runLocally(UndoAll, fs, dir, o)
}

// Discard deletes the undo files of a finished or undone repair.
func Discard(fs fsys.FS, dir string, o Options) (*Repair, error) {
	return runLocally(DiscardAll, fs, dir, o)
}

func runLocally(run func(context.Context, []rpc.Client, Options) ([]*Repair, error), fs fsys.FS,
	dir string, o Options) (*Repair, error) {
	at := rpc.NewLocal(dir)
	Attach(at, fs, o)
	all, err := run(context.Background(), []rpc.Client{at}, o)
	if err != nil {
		return nil, err
	}
	return all[0], nil
}

// Attach makes a directory answer StatusAll, UndoAll and DiscardAll.
func Attach(at *rpc.Local, fs fsys.FS, o Options) {
	l := &directory{fs: fs, dir: at.Dir(), o: o, restoreMeta: restoreMeta, discardMeta: discardMeta}
	at.Attach(l)
	at.Defer(func() error { l.free(); return nil })
}

// directory is the side of status, undo and discard that runs beside the data of one store or PD.
// An undo asks askChoose, askFence, askUndo and askRelease, in this order. A discard asks askChoose
// and askDiscard.
type directory struct {
	fs  fsys.FS
	dir string
	o   Options
	// request, layout, locks and tx are set by askChoose. free releases the locks, and forgets tx.
	request choice
	layout  *engine.Layout // nil for PD
	locks   io.Closer
	// tx is the chosen repair; nil: there is nothing to do.
	tx *journal.Tx
	// chosen describes tx for askDiscard.
	chosen *Repair
	// notes say what askUndo has done in the directories of PD. askRelease returns them.
	notes []string
	// A repair may also set PD's region-meta aside. restoreMeta undoes that, and discardMeta
	// deletes its undo files. They are fields because they use the questions of this file: a direct
	// call would be an initialization cycle.
	restoreMeta func(fsys.FS, *journal.Tx, *[]string) error
	discardMeta func(fsys.FS, *journal.Tx) []string
}

// These tell commit.Stopped how far a run had come when it failed.
const writingBegun, writingNotBegun = true, false

// askStatus lists the repairs of a directory. It takes no lock.
var askStatus = rpc.New("undo/status", (*directory).status).Checked(rpc.NotNil)

func (l *directory) status(_ context.Context, detail Detail) (s *DirStatus, err error) {
	_, statErr := l.fs.Stat(l.fs.PathJoin(l.dir, "db"))
	s = &DirStatus{PD: pd.Is(l.fs, l.dir), Busy: isBusy(l.fs, l.dir), Empty: statErr != nil}
	there, err := fsys.Exists(l.fs, l.dir)
	s.Absent = err == nil && !there
	s.Closed = readClosed(l.fs, l.dir)
	s.Repairs, err = Status(l.fs, l.dir, detail)
	for _, b := range s.Repairs {
		s.Journals = append(s.Journals, b.journal)
	}
	if err == nil && !slices.ContainsFunc(s.Repairs, func(b *Repair) bool { return b.Fenced }) {
		s.Mark, err = markText(l.fs, l.dir)
	}
	return s, err
}

var askUnlock = rpc.New("undo/close", (*directory).unlock)

func (l *directory) unlock(context.Context, rpc.Empty) (rpc.Empty, error) {
	l.free()
	return rpc.Empty{}, nil
}

func (l *directory) free() {
	if l.locks != nil {
		l.locks.Close()
	}
	l.locks, l.tx = nil, nil
}

// askChoose locks the directory until askUnlock, and chooses the repair for the questions below. It
// writes nothing, and fails if the command would be refused.
var askChoose = rpc.New("undo/choose", (*directory).choose).Checked(
	func(_ choice, c *Chosen) bool { return c != nil && c.Repair != nil })

func (l *directory) choose(_ context.Context, r choice) (*Chosen, error) {
	command := "discard"
	// Accept the directory of TiFlash's proxy, which may have a repair to undo.
	l.o.Overrides.TiFlash = true
	l.request = r
	if !r.Discard {
		// mend may have been interrupted before it made a raft store.
		command, l.o.Overrides.RaftLost = "undo", true
	}
	c, err := l.lockAndChoose()
	return c, commit.Stopped(l.fs, l.dir, command, writingNotBegun, err)
}

// lockAndChoose locks the directory, and finds the repair that l.request means. It fails if that
// repair cannot be undone or discarded. Some discards work without the lock: see needsNoLock.
func (l *directory) lockAndChoose() (*Chosen, error) {
	layout, locks, err := commit.LockDir(l.fs, l.dir, l.o.Overrides, fsys.LockExclusive)
	r := l.request
	var inUse error // held back until it is known whether the discard needs the lock
	if r.Discard && errors.Is(err, errs.ErrInUse) {
		inUse, locks = err, nil
	} else if err != nil {
		return nil, err
	}
	l.layout, l.locks = layout, locks
	if r.Plan.Plan != nil {
		r.RepairID = r.Plan.PlanID
	}
	// For these requests, a directory without undo files of the repair need not be an error.
	if r.Plan.Plan != nil || r.Optional {
		if c, err := l.withoutUndoFiles(r); c != nil || err != nil {
			return c, err
		}
	}
	t, err := l.find(r.RepairID)
	if inUse != nil && (err != nil || !l.needsNoLock(t)) {
		err = inUse
	}
	if err != nil {
		return nil, err
	}
	l.tx = t
	if r.Discard {
		return l.chooseToDiscard()
	}
	f, err := engine.ReadFence(l.fs, l.dir)
	if err != nil {
		return nil, err
	}
	c := &Chosen{Repair: describeRepair(l.fs, t, f, ""),
		Before: map[uint64]replicastate.Fingerprint{}}
	l.addDetail(c.Repair)
	// Nothing is left to do if the repair is undone, and its fence is gone.
	c.Repair.Unchanged = t.J.State == journal.Undone && (f == nil || f.PlanID != t.J.PlanID)
	c.IsCopy, _ = t.IsCopy()
	// The caller needs these facts to find and check the other stores of the repair.
	if p := planOf(t); p != nil {
		for _, s := range p.Stores {
			if !s.Idle() {
				c.Before[s.StoreID] = s.Fingerprint
			}
		}
		c.ClusterID, c.Places, c.SameHost = p.ClusterID, recordedStores(t), t.OnSameHost()
	}
	return c, t.MayUndo()
}

// addDetail completes b, the description of l.tx, as the caller has requested.
func (l *directory) addDetail(b *Repair) {
	if l.request.Detail == WithLists {
		b.addLists(l.tx)
	}
}

// withoutUndoFiles returns the answer "nothing to do" if the directory has no undo files of the
// repair. It returns nil if there are some. For an undo with a plan, it also verifies that the plan
// has not changed the store.
func (l *directory) withoutUndoFiles(r choice) (*Chosen, error) {
	path := journal.UndoDir(l.fs, l.dir, r.RepairID)
	// A repair that has stopped before writing its journal has changed nothing. But a discard by id
	// also deletes an undo directory without a journal.
	exists, hasJournal, err := journal.Find(l.fs, l.dir, r.RepairID)
	if hasJournal || exists && r.Discard && r.Plan.Plan == nil || err != nil {
		return nil, errs.IO("open", l.dir, err)
	}
	if r.Plan.Plan != nil && !r.Discard && l.layout != nil {
		err = l.verifyUntouched(r.Plan.Plan)
	}
	return &Chosen{Repair: &Repair{RepairID: r.RepairID, PlanID: r.RepairID, Path: path,
		Unchanged: true}}, err
}

// find returns the repair with an id, or the default one if id is empty. A discard also takes undo
// files whose journal is missing or unreadable.
func (l *directory) find(id string) (*journal.Tx, error) {
	if !l.request.Discard {
		return chooseRepair(l.fs, l.dir, id,
			func(t *journal.Tx) bool { return t.InPlace() && !t.LacksUndoFiles() },
			func(t *journal.Tx) bool { return t.J.State == journal.Undone }, (*journal.Tx).InPlace)
	}
	t, err := chooseRepair(l.fs, l.dir, id, func(t *journal.Tx) bool { return !t.IsOnlyRecord() },
		func(*journal.Tx) bool { return true })
	if errors.Is(err, errs.ErrCorrupt) || err != nil && l.request.Optional {
		return withoutJournal(l.fs, l.dir, id, err)
	}
	return t, err
}

// askFence begins the undo. From then on TiKV does not start, and the repair cannot be finished.
var askFence = rpc.New("undo/fence", (*directory).fence)

func (l *directory) fence(context.Context, rpc.Empty) (rpc.Empty, error) {
	return rpc.Empty{}, commit.Stopped(l.fs, l.dir, "undo", writingBegun, l.tx.BeginUndo())
}

// askUndo puts the old files back, and verifies them. The store stays fenced.
var askUndo = rpc.New("undo/undo", (*directory).undo)

func (l *directory) undo(context.Context, rpc.Empty) (rpc.Empty, error) {
	err := l.restoreFiles()
	return rpc.Empty{}, commit.Stopped(l.fs, l.dir, "undo", writingBegun, err)
}

func (l *directory) restoreFiles() error {
	// A repair that was killed leaves its temporary files.
	if err := l.fs.RemoveAll(l.spillDir()); err != nil {
		return errs.IO("remove", l.spillDir(), err)
	}
	return l.tx.Restore(func() error {
		if err := l.verifyUndone(); err != nil {
			return err
		}
		if l.request.LeavePD { // the caller undoes PD's directories itself
			return nil
		}
		return l.restoreMeta(l.fs, l.tx, &l.notes)
	})
}

// askRelease ends the undo, unless the store has to stay fenced.
var askRelease = rpc.New("undo/release", (*directory).release).Checked(rpc.NotNil)

func (l *directory) release(_ context.Context, stayFenced bool) (*Repair, error) {
	if !stayFenced {
		// The undo has put old files back, which a linked copy may share.
		err := engine.Unshare(l.fs, l.dir, l.layout)
		if err == nil {
			err = l.tx.EndUndo()
		}
		if err != nil {
			return nil, commit.Stopped(l.fs, l.dir, "undo", writingBegun, err)
		}
	}
	all, err := Status(l.fs, l.dir, Brief)
	if err != nil {
		return nil, commit.Stopped(l.fs, l.dir, "undo", writingBegun, err)
	}
	own := all[slices.IndexFunc(all, func(b *Repair) bool { return b.RepairID == l.tx.J.PlanID })]
	own.Notes = l.notes
	l.addDetail(own)
	// Name the repair that the next undo would take back.
	for _, b := range all {
		if b.CanUndo {
			own.Earlier = b.RepairID
		}
	}
	return own, nil
}

// open opens the locked store, also a damaged one.
func (l *directory) open() (*scan.Store, error) {
	return commit.OpenDamaged(scan.Options{Overrides: l.o.Overrides, Mode: fsys.LockExclusive,
		Memory: l.o.Memory}, func(so scan.Options) (*scan.Store, error) {
		return scan.OpenLocked(l.fs, l.layout, so)
	})
}

// storeIdentity has the ids and the present fingerprint of a store.
type storeIdentity struct {
	ClusterID, StoreID uint64
	Fingerprint        replicastate.Fingerprint
}

// askFingerprint is agent.Fingerprint for a locked directory.
var askFingerprint = rpc.New("undo/fingerprint", (*directory).fingerprint)

func (l *directory) fingerprint(context.Context, rpc.Empty) (f storeIdentity, err error) {
	if l.layout == nil { // PD
		return f, nil
	}
	s, err := l.open()
	if err != nil {
		return f, commit.Stopped(l.fs, l.dir, "undo", writingNotBegun, err)
	}
	defer s.Close()
	f.ClusterID, f.StoreID = s.Ident.ClusterID, s.Ident.StoreID
	f.Fingerprint, err = collect.Fingerprint(s)
	return f, commit.Stopped(l.fs, l.dir, "undo", writingNotBegun, err)
}

// verifyUntouched returns an error if a store without undo files of the plan is not as it was
// before the plan: the undo files may have been discarded.
func (l *directory) verifyUntouched(p *plan.Plan) error {
	s, err := l.open()
	if err != nil {
		return err
	}
	defer s.Close()
	refuse := func(reason string) error {
		return &errs.Error{Class: errs.ErrPlanMismatch, Op: "undo plan " + p.PlanID, Path: l.dir,
			Reason: reason, Advice: hint.Say("`status %D`", l.dir)}
	}
	part := p.Store(s.Ident.StoreID)
	if part == nil || p.ClusterID != s.Ident.ClusterID {
		return refuse(fmt.Sprintf("the plan has no part for store %d of cluster %d",
			s.Ident.StoreID, s.Ident.ClusterID))
	}
	if part.Idle() {
		return nil
	}
	if now, err := collect.Fingerprint(s); err != nil {
		return err
	} else if now != part.Fingerprint {
		return refuse("the store has no undo files of this plan, and differs from its report")
	}
	return nil
}

// verifyUndone compares the store with the fingerprint that was taken before the repair wrote
// anything.
func verifyUndone(fs fsys.FS, l *engine.Layout, t *journal.Tx, o Options) error {
	var p commit.Record
	if err := t.Plan(&p); err != nil {
		return err
	}
	differs := &errs.Error{Class: errs.ErrPartial, Op: "undo", Path: l.Dir,
		Reason: fmt.Sprintf("the store can be read, but differs from the store before repair "+
			"%s; it is still fenced", t.J.PlanID),
		Advice: hint.Say("`inspect %D`", l.Dir)}
	// A repair that has used files from elsewhere records a Listing: a hash of the names and sizes
	// of the logs and MANIFESTs. Its fingerprint depends on those files, which may be gone now.
	if p.Listing != "" {
		if got, err := commit.Listing(fs, l); err != nil || got == p.Listing {
			return err
		}
		return differs
	}
	so := scan.Options{Overrides: o.Overrides, Mode: fsys.LockExclusive, Memory: o.Memory}
	open := func() (*scan.Store, error) {
		if p.Command != agent.CommandMend && !p.Damaged {
			return scan.OpenLocked(fs, l, so)
		}
		// The store has its damage again.
		return commit.OpenDamaged(so, func(so scan.Options) (*scan.Store, error) {
			so.Search = false // the repair has used no files from elsewhere
			return scan.OpenLocked(fs, l, so)
		})
	}
	s, err := open()
	if errors.Is(err, syscall.ENOSPC) && o.TempDir != "" {
		so.Mode, so.TempDir = fsys.LockShared, o.TempDir // as a command that only reads
		s, err = open()
	}
	if err != nil {
		return err
	}
	defer s.Close()
	if got, err := collect.LongFingerprint(s); err != nil {
		return err
	} else if got != p.Fingerprint {
		return differs
	}
	return nil
}

// chooseRepair returns the repair with the given id. Without an id, it returns the repair that the
// fence names. Without a fence, it tries the predicates in kinds in their order, and returns the
// newest repair that fits.
func chooseRepair(fs fsys.FS, dir, id string, kinds ...func(*journal.Tx) bool) (*journal.Tx,
	error) {
	if f, err := engine.ReadFence(fs, dir); err != nil {
		return nil, err
	} else if id == "" && f != nil && f.Ours {
		id = f.PlanID
	}
	if id != "" {
		return journal.Open(fs, dir, id)
	}
	txs, err := journal.List(fs, dir)
	if err != nil {
		return nil, err
	}
	slices.Reverse(txs)
	for _, fits := range kinds {
		if i := slices.IndexFunc(txs, fits); i >= 0 {
			return txs[i], nil
		}
	}
	return nil, &errs.Error{Class: errs.ErrPlanMismatch, Op: "find undo files",
		Path:   fs.PathJoin(dir, journal.UndoRoot),
		Reason: "this directory has no undo files of a repair",
		Advice: hint.Say("`status %D`", dir)}
}

// withoutJournal returns a repair whose journal is missing or unreadable, or the given error.
func withoutJournal(fs fsys.FS, dir, id string, cause error) (*journal.Tx, error) {
	txs, err := journal.List(fs, dir)
	if err != nil {
		return nil, cause
	}
	i := slices.IndexFunc(txs, func(t *journal.Tx) bool {
		return t.J.PlanID == id && (t.J.State == journal.Unreadable || t.J.State == "")
	})
	if i < 0 {
		return nil, cause
	}
	return txs[i], nil
}
