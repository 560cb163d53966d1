package repair

import (
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/report"
	"github.com/tikv-repair/tikv-repair/repair/rows"
	"github.com/tikv-repair/tikv-repair/scan"
)

// BackupOptions of Undo and Discard.
type BackupOptions struct {
	Overrides engine.Overrides
	// RepairID chooses the repair. If it is empty, the repair that the fence names is chosen, else
	// the newest possible one.
	RepairID string
	// Plan chooses the repair instead. Then it is no error if the plan has changed nothing on the
	// store, so that a script can treat all stores alike.
	Plan *plan.Plan
	// Memory is the most that may be used to compare the undone store with its state before the
	// repair; 0: no limit.
	Memory int64
	// TempDir is for data that fits neither into Memory nor on the disk of the store.
	TempDir string
	// Confirm is called with the chosen repair; false declines. Nil accepts.
	Confirm func(b *Backup) (bool, error)
}

const commandMend = "mend"

// Undo takes back the newest repair that is in place, whatever its state. Before it removes the
// fence, it compares the store with the fingerprint from before the repair. It refuses if TiKV has
// been started since. If every repair is undone already, it returns no error.
func Undo(fs base.FS, dir string, o BackupOptions) (*Backup, error) {
	begun := false
	b, err := undo(fs, dir, o, &begun)
	return b, commit.Stopped(fs, dir, "undo", begun, err)
}

func undo(fs base.FS, dir string, o BackupOptions, begun *bool) (*Backup, error) {
	o.Overrides.RaftLost = true // mend may have been interrupted before it made a raft store
	l, locks, err := commit.LockDir(fs, dir, o.Overrides)
	if err != nil {
		return nil, err
	}
	defer locks.Close()
	if ok, err := o.begun(fs, dir); err != nil {
		return nil, err
	} else if !ok {
		return o.unchanged(fs, dir), verifyUntouched(fs, l, o)
	}
	undone := func(t *edit.Tx) bool { return t.J.State == edit.Undone }
	t, err := chooseRepair(fs, dir, o.RepairID, (*edit.Tx).InPlace, undone)
	if err != nil {
		return nil, err
	}
	if f, err := engine.ReadFence(fs, dir); err != nil {
		return nil, err
	} else if t.J.State == edit.Undone && (f == nil || f.PlanID != t.J.PlanID) {
		b := describeBackup(t, f, "", dir)
		b.Unchanged = true
		return b, nil
	}
	if err := confirm(fs, o, t, dir); err != nil {
		return nil, err
	}
	*begun = true
	var notes []string
	if err := t.Undo(func() error {
		if err := verifyUndone(fs, l, t, o); err != nil {
			return err
		}
		return metaBack(fs, t, &notes)
	}); err != nil {
		return nil, err
	}
	all, err := Status(fs, dir)
	if err != nil {
		return nil, err
	}
	own := all[slices.IndexFunc(all, func(b *Backup) bool { return b.RepairID == t.J.PlanID })]
	own.Notes = notes
	for _, b := range all {
		if b.CanUndo {
			own.Earlier = b.RepairID
		}
	}
	return own, nil
}

// begun is false if o names a plan that has no backup on the store. Else it turns the plan into its
// id.
func (o *BackupOptions) begun(fs base.FS, dir string) (bool, error) {
	if o.Plan == nil {
		return true, nil
	}
	o.RepairID = o.Plan.PlanID
	// An apply that was stopped before it wrote the journal has changed nothing.
	ok, err := base.Exists(fs, fs.PathJoin(edit.BackupDir(fs, dir, o.RepairID), "journal.json"))
	return ok, base.IO("open", dir, err)
}

func (o *BackupOptions) unchanged(fs base.FS, dir string) *Backup {
	return &Backup{
		RepairID:  o.RepairID,
		PlanID:    o.RepairID,
		Path:      edit.BackupDir(fs, dir, o.RepairID),
		Unchanged: true,
	}
}

// verifyUntouched returns an error if a store without a backup of the plan is not as it was before
// the plan: the backup may have been discarded.
func verifyUntouched(fs base.FS, l *engine.Layout, o BackupOptions) error {
	s, err := commit.OpenDamaged(scan.Options{Overrides: o.Overrides, Mode: base.LockExclusive,
		Memory: o.Memory}, func(so scan.Options) (*scan.Store, error) {
		return scan.OpenLocked(fs, l, so)
	})
	if err != nil {
		return err
	}
	defer s.Close()
	refuse := func(reason string) error {
		return &base.Error{Class: base.ErrPlanMismatch, Op: "undo plan " + o.RepairID, Path: l.Dir,
			Reason: reason, Advice: advice.Say("`status %D`", l.Dir)}
	}
	part := o.Plan.Store(s.Ident.StoreID)
	if part == nil || o.Plan.ClusterID != s.Ident.ClusterID {
		return refuse(fmt.Sprintf("the plan has no part for store %d of cluster %d",
			s.Ident.StoreID, s.Ident.ClusterID))
	}
	if part.Idle() {
		return nil
	}
	if now, err := report.Fingerprint(s); err != nil {
		return err
	} else if now != part.Fingerprint {
		return refuse("the store has no backup of this plan, and differs from its report")
	}
	return nil
}

// verifyUndone compares the store with the fingerprint that was taken before the repair wrote
// anything.
func verifyUndone(fs base.FS, l *engine.Layout, t *edit.Tx, o BackupOptions) error {
	var p commit.Record
	if err := t.Plan(&p); err != nil {
		return err
	}
	differs := &base.Error{Class: base.ErrPartial, Op: "undo", Path: l.Dir,
		Reason: fmt.Sprintf("the store can be read, but differs from the store before repair "+
			"%s; it is still fenced", t.J.PlanID),
		Advice: advice.Say("`inspect %D`", l.Dir)}
	if p.Listing != "" {
		if got, err := commit.Listing(fs, l); err != nil || got == p.Listing {
			return err
		}
		return differs
	}
	so := scan.Options{Overrides: o.Overrides, Mode: base.LockExclusive, Memory: o.Memory}
	open := func() (*scan.Store, error) {
		if p.Command != commandMend && !p.Damaged {
			return scan.OpenLocked(fs, l, so)
		}
		// The store has its damage again.
		return commit.OpenDamaged(so, func(so scan.Options) (*scan.Store, error) {
			so.Search = false // the repair has found nothing
			return scan.OpenLocked(fs, l, so)
		})
	}
	s, err := open()
	if errors.Is(err, syscall.ENOSPC) && o.TempDir != "" {
		so.Mode, so.TempDir = base.LockShared, o.TempDir // as a command that only reads
		s, err = open()
	}
	if err != nil {
		return err
	}
	defer s.Close()
	if got, err := report.LongFingerprint(s); err != nil {
		return err
	} else if got != p.Fingerprint {
		return differs
	}
	return nil
}

// Discard deletes the backup of a finished or undone repair.
func Discard(fs base.FS, dir string, o BackupOptions) (*Backup, error) {
	b, err := discard(fs, dir, o)
	return b, commit.Stopped(fs, dir, "discard", false, err)
}

func discard(fs base.FS, dir string, o BackupOptions) (*Backup, error) {
	_, locks, err := commit.LockDir(fs, dir, o.Overrides)
	if err != nil {
		return nil, err
	}
	defer locks.Close()
	if ok, err := o.begun(fs, dir); err != nil {
		return nil, err
	} else if !ok {
		return o.unchanged(fs, dir), nil
	}
	t, err := chooseRepair(fs, dir, o.RepairID, func(*edit.Tx) bool { return true })
	if errors.Is(err, base.ErrCorrupt) {
		t, err = unreadableBackup(fs, dir, o.RepairID, err)
	}
	if err != nil {
		return nil, err
	}
	if err := confirm(fs, o, t, dir); err != nil {
		return nil, err
	}
	b := describeBackup(t, nil, "", dir)
	b.Notes = discardMeta(fs, t)
	if err := t.Discard(func() error { return rows.MarkRewind(fs, dir, t) }); err != nil {
		return nil, err
	}
	return b, nil
}

// chooseRepair returns the repair with the given id. Without an id, it returns the repair that the
// fence names, else the newest one of the first kind, else the newest one of the next kind.
func chooseRepair(fs base.FS, dir, id string, kinds ...func(*edit.Tx) bool) (*edit.Tx, error) {
	if f, err := engine.ReadFence(fs, dir); err != nil {
		return nil, err
	} else if id == "" && f != nil && f.Ours {
		id = f.PlanID
	}
	if id != "" {
		return edit.Open(fs, dir, id)
	}
	txs, err := edit.List(fs, dir)
	if err != nil {
		return nil, err
	}
	slices.Reverse(txs)
	for _, fits := range kinds {
		if i := slices.IndexFunc(txs, fits); i >= 0 {
			return txs[i], nil
		}
	}
	return nil, &base.Error{Class: base.ErrPlanMismatch, Op: "find a backup",
		Path:   fs.PathJoin(dir, edit.BackupRoot),
		Reason: "this directory has no backup of a repair", Advice: advice.Say("`status %D`", dir)}
}

// unreadableBackup returns a repair whose journal cannot be read, or the given error.
func unreadableBackup(fs base.FS, dir, id string, cause error) (*edit.Tx, error) {
	txs, err := edit.List(fs, dir)
	i := slices.IndexFunc(txs, func(t *edit.Tx) bool {
		return t.J.PlanID == id && t.J.State == edit.Unreadable
	})
	if err != nil || i < 0 {
		return nil, cause
	}
	return txs[i], nil
}

func confirm(fs base.FS, o BackupOptions, t *edit.Tx, dir string) error {
	if o.Confirm == nil {
		return nil
	}
	f, err := engine.ReadFence(fs, dir)
	if err != nil {
		return err
	}
	return commit.Ask("change the store", t.Backup(), func() (bool, error) {
		return o.Confirm(describeBackup(t, f, "", dir))
	})
}
