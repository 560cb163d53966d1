package closing

import (
	"encoding/json"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// After a repair with --quick, the old rows are still to be read. The stores know of that repair,
// so every user sees these steps. check and compare change no store, so they note a clean result in
// the cache of their user.

// readDirs has the directories that each command has found sound since one repair.
type readDirs map[restart.RereadCommand][]string

func (ns Notes) readPath(u undo.Unread) string {
	return path.Join(ns.Dir, "read-"+path.Base(u.RepairID)+".json")
}

// loadRead takes a file that it cannot read for an empty one.
func (ns Notes) loadRead(u undo.Unread) readDirs {
	var read readDirs
	if b, err := fsys.ReadText(ns.FS, ns.readPath(u), maxNoteSize); ns.Dir == "" || err != nil ||
		json.Unmarshal(b, &read) != nil || read == nil {
		return readDirs{}
	}
	return read
}

// ListRereads returns the readings that are still open.
func (ns Notes) ListRereads(u undo.Unread) (open []restart.Reread) {
	if len(u.Dirs) == 0 {
		return nil
	}
	read := ns.loadRead(u)
	if dirs := without(u.Dirs, read[restart.RereadChecksums]); len(dirs) > 0 {
		open = append(open, restart.Reread{Command: restart.RereadChecksums, Dirs: dirs})
	}
	if len(u.Dirs) > 1 && len(without(u.Dirs, read[restart.RereadReplicas])) > 0 {
		open = append(open, restart.Reread{Command: restart.RereadReplicas, Dirs: u.Dirs})
	}
	return open
}

// RefuseDiscard fails while a reading is open, and needs the undo files.
func (ns Notes) RefuseDiscard(u undo.Unread, o undo.Options) error {
	chosen := o.RepairID
	if o.Plan != nil {
		chosen = o.Plan.PlanID
	}
	if chosen != "" && chosen != u.RepairID || !u.NeedsUndoFiles || len(ns.ListRereads(u)) == 0 {
		return nil
	}
	const noDir = "" // the problem concerns all stores
	return commit.Refusal("discard", noDir,
		[]problem.Problem{&problem.OldDataUnread{PlanID: u.RepairID, Dirs: u.Dirs}}, o.Force)
}

// CloseReread notes that a command has read the old rows of some stores, and has found them sound.
// A comparison counts only if it has had all stores.
func (ns Notes) CloseReread(u undo.Unread, command restart.RereadCommand, dirs []string) error {
	isPartial := command == restart.RereadReplicas && len(without(u.Dirs, dirs)) > 0
	if len(u.Dirs) == 0 || isPartial || ns.Dir == "" {
		return nil
	}
	read := ns.loadRead(u)
	read[command] = append(read[command], without(dirs, read[command])...)
	return ns.writeJSON(ns.readPath(u), read)
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all),
		func(dir string) bool { return slices.Contains(some, dir) })
}
