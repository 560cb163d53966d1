package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/repair/clean"
)

// PD rejects every region whose epoch is older than the one in its region-meta. So a repair also
// sets region-meta of the given PD directories aside, and undo gives it back. It is a cache: if
// that fails, PD and the stores still work, and resume finds out whether it is in the way.

// metaDirs returns the given directories of PD that have a region-meta.
func (t *together) metaDirs() []string {
	var out []string
	for _, p := range t.o.PD {
		if p.Left == nil {
			continue
		}
		for _, dir := range p.Left.Dirs {
			if clean.HasRegionMeta(t.fs, dir) {
				out = append(out, dir)
			}
		}
	}
	return out
}

// verified runs when all stores are verified, and before TiKV can start on any.
func (t *together) verified(ctx context.Context) error {
	if err := t.compare(ctx); err != nil {
		return err
	}
	if slices.ContainsFunc(t.parts, func(a *planned) bool {
		return a.Result.DoneBefore && !a.Result.Fenced
	}) {
		return nil // PD may have been started since
	}
	for _, dir := range t.metaDirs() {
		t.o.Say("setting region-meta of PD aside: %s", dir)
		err := clean.RegionMetaOf(t.fs, dir, t.plan.PlanID, t.o.Version, t.o.Now)
		if errors.Is(err, base.ErrInterrupted) || ctx.Err() != nil {
			return err
		}
		if err != nil {
			t.o.Say("warning: region-meta stays: %v. Before you start PD: %s", err,
				advice.Say("`clean %D`", dir))
		}
	}
	return nil
}

// metaBack gives region-meta back to the PD directories of a repair, and says so in b.
func metaBack(fs base.FS, t *edit.Tx, b *[]string) error {
	r := new(Result)
	if t.Result(r) != nil {
		return nil // region-meta is set aside after all results are written
	}
	for _, dir := range r.PDDirs {
		if tx, err := edit.Open(fs, dir, t.J.PlanID); err != nil || tx.J.State == edit.Undone {
			continue // it was undone with another store, or discarded
		}
		_, err := Undo(fs, dir, BackupOptions{RepairID: t.J.PlanID})
		switch {
		case errors.Is(err, base.ErrInterrupted):
			return err
		case err != nil:
			*b = append(*b, fmt.Sprintf("PD works without its old region-meta, which stays in "+
				"the backup: %v", err))
		default:
			*b = append(*b, "region-meta of PD is back: "+dir)
		}
	}
	return nil
}

// discardMeta deletes the backups of region-meta that belong to a repair.
func discardMeta(fs base.FS, t *edit.Tx) []string {
	r, notes := new(Result), []string(nil)
	if t.Result(r) != nil {
		return nil
	}
	for _, dir := range r.PDDirs {
		if _, err := edit.Open(fs, dir, t.J.PlanID); err != nil {
			continue
		}
		if _, err := Discard(fs, dir, BackupOptions{RepairID: t.J.PlanID}); err != nil {
			notes = append(notes, advice.Say("the backup of region-meta is still there: %v. "+
				"When PD is stopped: `discard %D`", err, dir).String())
		}
	}
	return notes
}
