package journal

import "github.com/tikv-repair/tikv-repair/engine"

// This file ends an edit. The fence and TiKV's own mark of corruption have the same file name,
// panic_mark_file. If the store had TiKV's mark, the edit has saved it in the undo files and set
// Journal.ForeignPanicMark. So there are two ways to remove the fence:
//   - engine.RemoveFence deletes the file, and TiKV can start.
//   - Tx.removeFenceRestoringMark puts TiKV's mark back if there was one, and TiKV still refuses
//     to start.

// Finish records the result and removes the fence.
//
//	crash before the journal says done: the fence is there; a rerun verifies again and finishes.
//	crash after: a rerun only removes the fence.
func (t *Tx) Finish(result any) error {
	if err := t.FinishFenced(result); err != nil {
		return err
	}
	return t.RemoveFence()
}

// FinishKeepingMark is Finish for an edit that does not repair the reason of TiKV's own
// panic_mark_file. It puts that file back in place of the fence.
func (t *Tx) FinishKeepingMark(result any) error {
	if err := t.FinishFenced(result); err != nil {
		return err
	}
	return t.removeFenceRestoringMark()
}

// FinishFenced records the result and keeps the fence, because the repair of other stores is
// unfinished.
func (t *Tx) FinishFenced(result any) error {
	path := t.fs.PathJoin(t.journalDir, "result.json")
	if err := writeResult(t.fs, path, result); err != nil {
		return err
	}
	t.J.State, t.J.Rejected = Done, ""
	return t.saveJournal()
}

// FinishIdle is FinishFenced for an edit that has staged nothing. witness is the path of a file
// that TiKV rewrites at each start, such as CURRENT. The journal keeps its content, so that undo
// can tell whether TiKV has been started since.
func (t *Tx) FinishIdle(result any, witness string) error {
	if err := t.addWitness(witness); err != nil {
		return err
	}
	t.J.Idle = true
	return t.FinishFenced(result)
}

// Reject records in the journal why the edited store must not be used, for example a failed
// verification. An empty why clears the rejection, and so does FinishFenced.
func (t *Tx) Reject(why string) error {
	if t.J.Rejected == why {
		return nil
	}
	t.J.Rejected = why
	return t.saveJournal()
}

// RemoveFence removes our fence, if there is one. An idle edit has repaired nothing, so it puts
// TiKV's own panic_mark_file back.
func (t *Tx) RemoveFence() error {
	if t.J.Idle && t.J.ForeignPanicMark {
		return t.removeFenceRestoringMark()
	}
	return engine.RemoveFence(t.fs, t.dir, t.J.PlanID)
}
