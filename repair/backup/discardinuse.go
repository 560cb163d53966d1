package backup

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/pd"
)

// needsNoLock tells whether a backup may be deleted while another process has locked its directory.
// No server reads a backup. But the lock may be that of an undo, so undo must be impossible: TiKV
// has started since the repair. PD works without the files in its backups.
func (l *directory) needsNoLock(t *edit.Tx) bool {
	switch t.J.State {
	case edit.Done:
		return pd.Is(l.fs, l.dir) || errors.Is(t.CheckUndo(), base.ErrPlanMismatch)
	case edit.Discarding:
		return true
	}
	return false
}
