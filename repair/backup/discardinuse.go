package backup

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/pd"
)

// needsNoLock tells whether discard may delete the backup of t while another process has locked the
// directory. If that process is a server, no harm is done: no server reads a backup. But it could
// be an undo, which needs the backup.
//
// So the result is true in only three cases. The repair is done, and undo would refuse it because
// the store has changed since. Or the repair is done, and the directory is of PD, which works
// without the saved files. Or an earlier discard has already begun to delete the backup.
func (l *directory) needsNoLock(t *edit.Tx) bool {
	switch t.J.State {
	case edit.Done:
		return pd.Is(l.fs, l.dir) || errors.Is(t.CheckUndo(), base.ErrPlanMismatch)
	case edit.Discarding:
		return true
	}
	return false
}
