package repair

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/repair/clean"
)

// PD rejects every region whose epoch is older than the one in its region-meta. So a repair also
// sets region-meta of the given PD directories aside, and undo gives it back. It is a cache: if
// that fails, PD and the stores still work, and resume finds out whether it is in the way.

// LocalPD returns the data directories of PD members on this machine.
func LocalPD(fs base.FS, dirs []string) (out []PD) {
	for _, dir := range dirs {
		out = append(out, localPD{fs, dir})
	}
	return out
}

type localPD struct {
	fs  base.FS
	dir string
}

func (p localPD) Dir() string  { return p.dir }
func (p localPD) Host() string { return "" }

func (p localPD) HasRegionMeta(context.Context) (bool, error) {
	return clean.HasRegionMeta(p.fs, p.dir), nil
}

func (p localPD) SetAside(_ context.Context, r SetAsideRequest) error {
	return clean.RegionMetaOf(p.fs, p.dir, r.PlanID, r.Version, r.Now)
}

// findMetas finds the directories of PD that have a region-meta, and returns their names.
func (c *conductor) findMetas(ctx context.Context) (dirs []string, err error) {
	has := make([]bool, len(c.o.PDDirs))
	err = each(ctx, c.o.PDDirs, inTurn, func(ctx context.Context, i int, p PD) (err error) {
		has[i], err = p.HasRegionMeta(ctx)
		return err
	})
	c.metas = nil
	for i, p := range c.o.PDDirs {
		if has[i] {
			c.metas, dirs = append(c.metas, p), append(dirs, p.Dir())
		}
	}
	return dirs, err
}

func (c *conductor) setMetaAside(ctx context.Context) error {
	for _, p := range c.metas {
		c.o.Say("setting region-meta of PD aside: %s", p.Dir())
		err := p.SetAside(ctx, SetAsideRequest{c.plan.PlanID, c.o.Version, c.o.Now})
		if errors.Is(err, base.ErrInterrupted) || remote.Unreachable(err) || ctx.Err() != nil {
			return err
		}
		if err != nil {
			c.o.Say("warning: region-meta stays: %v. Before you start PD: %s", err,
				advice.Say("`clean %D`", p.Dir()))
		}
	}
	return nil
}

const metaIsBack = "region-meta of PD is back: "

// pdDirsOf returns the directories of PD whose region-meta a repair has set aside. For a copy of
// the repaired store it only adds a note: these directories belong to the original.
func pdDirsOf(t *edit.Tx, notes *[]string) []string {
	r := new(Result)
	if t.Result(r) != nil { // region-meta is set aside after all results are written
		return nil
	}
	if is, _ := t.IsCopy(); is && len(r.PDDirs) > 0 {
		*notes = append(*notes, fmt.Sprintf("the store is a copy of %s: PD in %s stays as it is",
			t.J.Dir, strings.Join(r.PDDirs, ", ")))
		return nil
	}
	return r.PDDirs
}

// metaBack gives region-meta back to the PD directories of a repair, and says so in b.
func metaBack(fs base.FS, t *edit.Tx, b *[]string) error {
	for _, dir := range pdDirsOf(t, b) {
		if tx, err := edit.Open(fs, dir, t.J.PlanID); err != nil || tx.J.State == edit.Undone {
			continue // it was undone with another store, or discarded
		}
		_, err := Undo(fs, dir, BackupOptions{RepairID: t.J.PlanID})
		switch {
		case errors.Is(err, base.ErrInterrupted):
			return err
		case err != nil:
			*b = append(*b, metaStays(false, dir, err))
		default:
			*b = append(*b, metaIsBack+dir)
		}
	}
	return nil
}

// discardMeta deletes the backups of region-meta that belong to a repair.
func discardMeta(fs base.FS, t *edit.Tx) (notes []string) {
	for _, dir := range pdDirsOf(t, &notes) {
		if _, err := edit.Open(fs, dir, t.J.PlanID); err != nil {
			continue
		}
		if _, err := Discard(fs, dir, BackupOptions{RepairID: t.J.PlanID}); err != nil {
			notes = append(notes, metaStays(true, dir, err))
		}
	}
	return notes
}

// metaStays says that undo, or discard, has failed for the region-meta of a directory.
func metaStays(discard bool, dir string, err error) string {
	if discard {
		return advice.Say("the backup of region-meta is still there: %v. When PD is stopped: "+
			"`discard %D`", err, dir).String()
	}
	return fmt.Sprintf("PD works without its old region-meta, which stays in the backup: %v", err)
}
