package saverows

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Free deletes the links by which the undo files hold the store of T, for each rewind whose rows
// are declined, or are in a complete and unchanged file on control. It returns their size.
func Free(ctx context.Context, dirs []rpc.Client, control fsys.FS) (freed int64, _ error) {
	statuses := undo.StatusAll(ctx, dirs)
	for _, dir := range statuses {
		if dir.Err != nil {
			return 0, dir.Err
		}
		dir.Repairs = slices.DeleteFunc(dir.Repairs,
			func(b *undo.Repair) bool { return !b.Done() || b.HeldBytes == 0 })
	}
	undo.LookAtRows(control, statuses, undo.FullLook)
	for i, dir := range statuses {
		for _, b := range dir.Repairs {
			if b.RowsUnsaved {
				continue
			}
			if err := askFree.Do(ctx, dirs[i], b.RepairID); err != nil {
				return freed, err
			}
			freed += b.HeldBytes
		}
	}
	return freed, nil
}

var askFree = rpc.New("rows/free", (*store).free)

func (s *store) free(_ context.Context, repairID string) (rpc.Empty, error) {
	tx, err := journal.Open(s.fs, s.local.Dir(), repairID)
	if err != nil {
		return rpc.Empty{}, err
	}
	return rpc.Empty{}, tx.FreeHeld()
}
