package closing

import (
	"encoding/json"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// After a repair with --quick, the old rows are still to be read. The stores know of that repair,
// so every user sees these steps. check and compare change no store, so they note a clean result in
// the cache of their user.

// readRecord has all that was read and found sound since one repair.
type readRecord struct {
	// Checked are the stores whose files were read.
	Checked []string `json:"check --checksums,omitempty"`
	// Compared are the stores of the comparisons, and Uncompared the keys of the regions whose
	// replicas none of them has brought to one log index.
	Compared   []string        `json:"compare,omitempty"`
	Uncompared []keyrange.Span `json:"uncompared,omitempty"`
}

func (ns Notes) readPath(u undo.Unread) string {
	return path.Join(ns.Dir, "read-"+path.Base(u.RepairID)+".json")
}

// loadRead takes a file that it cannot read for an empty one.
func (ns Notes) loadRead(u undo.Unread) (read readRecord) {
	if b, err := fsys.ReadText(ns.FS, ns.readPath(u), maxNoteSize); ns.Dir == "" || err != nil ||
		json.Unmarshal(b, &read) != nil {
		return readRecord{}
	}
	return read
}

// ListRereads returns the readings that are still open.
func (ns Notes) ListRereads(u undo.Unread) (open []restart.Reread) {
	if len(u.Dirs) == 0 {
		return nil
	}
	read := ns.loadRead(u)
	if dirs := without(u.Dirs, read.Checked); len(dirs) > 0 {
		open = append(open, restart.Reread{Command: restart.RereadChecksums, Dirs: dirs})
	}
	if len(u.Dirs) > 1 && len(without(u.Dirs, read.Compared))+len(read.Uncompared) > 0 {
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

// NoteChecked notes that the old rows of some stores were read, and are sound.
func (ns Notes) NoteChecked(u undo.Unread, dirs []string) error {
	if len(u.Dirs) == 0 || ns.Dir == "" {
		return nil
	}
	read := ns.loadRead(u)
	read.Checked = append(read.Checked, without(dirs, read.Checked)...)
	return ns.writeJSON(ns.readPath(u), read)
}

// NoteCompared notes that the replicas on some stores are equal, except that those of the keys in
// uncompared may differ. That counts only if it is about all stores. A region needs to pass only
// once, so the runs on a busy cluster add up.
func (ns Notes) NoteCompared(u undo.Unread, dirs []string, uncompared []keyrange.Span) error {
	if len(u.Dirs) == 0 || ns.Dir == "" || len(without(u.Dirs, dirs)) > 0 {
		return nil
	}
	read := ns.loadRead(u)
	if len(without(u.Dirs, read.Compared)) == 0 {
		passedNow := keyrange.Outside(read.Uncompared, uncompared)
		uncompared = keyrange.Outside(read.Uncompared, passedNow)
	}
	read.Compared, read.Uncompared = dirs, uncompared
	return ns.writeJSON(ns.readPath(u), read)
}

// WithoutDoneRereads returns the steps without the readings that have passed.
func (ns Notes) WithoutDoneRereads(u undo.Unread, steps []restart.Step) []restart.Step {
	open := ns.ListRereads(u)
	return slices.DeleteFunc(steps, func(s restart.Step) bool {
		return len(u.Dirs) > 0 && s.Reread != nil && !slices.ContainsFunc(open,
			func(r restart.Reread) bool { return r.Command == s.Reread.Command })
	})
}

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all),
		func(dir string) bool { return slices.Contains(some, dir) })
}
