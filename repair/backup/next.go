package backup

import (
	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

// next returns what the operator does next; each alternative has at most one command, at its end.
// It never says that TiKV can start while a panic_mark_file exists.
func (b *Backup) next(t *edit.Tx, f *engine.Fence, newer, dir string) advice.Text {
	undo := advice.Say("`undo %D`", dir)
	discard := advice.Say("when all is well, delete the backup: `discard %D`", dir)
	drop := advice.Say("`discard --plan-id %s %D`", b.RepairID, dir)
	start := advice.Words("start TiKV")
	switch {
	case t.J.Unfenced:
		start = advice.Words("start PD")
	case f != nil && !f.Ours:
		start = advice.Say("read TiKV's log: TiKV has found damage, and does not start while %s "+
			"exists. Then: `check %D`", engine.PanicMark, dir)
	case f != nil && !b.Fenced:
		start = advice.Say("finish or undo plan %s first", f.PlanID)
	}
	switch t.J.State {
	case edit.Begun, edit.Staged, edit.Published:
		return b.finish(dir)
	case edit.Undoing:
		return undo
	case edit.Unreadable:
		if b.Fenced {
			return advice.Say("restore %s/journal.json from a copy, or move the saved files back "+
				"by hand", b.Path)
		}
	case edit.Undone:
		switch {
		case b.Fenced: // undo still has to verify the store and to remove the fence
			return undo
		case len(b.OtherStores) > 0:
			return advice.Say("%s; after that: %s", OthersToUndo(b), drop)
		}
		return advice.Say("%s; to delete the backup: %s", start, drop)
	case edit.Done:
		switch {
		case b.Fenced:
			return b.finish(dir)
		case newer != "":
			return advice.Say("nothing; undo takes back the newer repair %s first", newer)
		case !b.CanUndo:
			return advice.Say("undo is no longer possible, because the store has changed since; %s",
				discard)
		case f != nil:
		case b.Result != nil && b.Result.Kept:
			start = advice.Say("before you start TiKV, with all stores that are left: `recover --pd PD-DIR DIR…`")
		case b.Command == agent.CommandApply || b.Command == "reset" || b.Command == "recover":
			start = advice.Say("start PD, then run: `resume --pd-url PD-URL DIR…`")
		}
		return advice.Say("%s; to go back: %s; %s", start, undo, discard)
	}
	return drop
}

// finish returns how to finish a repair, and how to undo it.
func (b *Backup) finish(dir string) advice.Text {
	together, done := agent.OneCommand(b.RepairID), b.Done()
	finish := advice.Say("run the same %s command again", b.Command)
	switch alone := len(b.OtherStores) == 0; {
	case b.Command == "reset" && alone && !done:
		finish = advice.Say("to finish: `reset --to-ts %s %D`", b.ToTS, dir)
	case together:
		finish = advice.Words("run the same command for all directories again")
	case b.Command != agent.CommandApply:
	case !done:
		finish = advice.Say("to finish: `apply --plan PLAN %D`", dir)
	case !alone:
		finish = advice.Say("when all stores are done, with the result.json of each other store: "+
			"`release --plan PLAN %D RESULT…`", dir)
	}
	if len(b.OtherStores) > 0 {
		return advice.Say("%s; to go back, with all stores of the repair: `undo DIR…`", finish)
	}
	return advice.Say("%s; to go back: `undo %D`", finish, dir)
}

// OthersToUndo returns the next step for the other stores of a plan; nil if the plan changes one
// store.
func OthersToUndo(b *Backup) advice.Text {
	if len(b.OtherStores) == 0 {
		return nil
	}
	return advice.Say("before you start any store, undo %s on %s, too: `undo DIR`", b.RepairID,
		text.Stores(b.OtherStores))
}
