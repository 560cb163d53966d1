package regionedit

import (
	"encoding/json"
	"fmt"
	"reflect"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// An edit records its arguments in the undo files. After an interruption, only the same command
// with the same arguments may continue it.

// record is the repair record of an edit.
type record struct {
	commit.Record
	Args  json.RawMessage      `json:"args"`
	Lines []agent.RegionResult `json:"lines"`
}

// continueEarlierRun looks for an interrupted edit with the same arguments. It returns true if the
// edit only has to be finished.
func (e *Edits) continueEarlierRun() (published bool, err error) {
	tx, err := commit.Unfinished(e.Store.FS, e.Store.Layout.Dir)
	if err != nil || tx == nil {
		return false, err
	}
	r, err := e.readOwnRecord(tx)
	if err != nil {
		return false, err
	}
	e.brokenBefore, e.Result.Lines = r.Broken, r.Lines
	published, err = e.Resume(tx, &r.Record, e.options)
	if !published { // the edit is planned again, and adds its lines again
		e.Result.Lines = []agent.RegionResult{}
	}
	return published, err
}

// readOwnRecord reads the record in the undo files of tx. It refuses that of another command, or
// one with other arguments.
func (e *Edits) readOwnRecord(tx *journal.Tx) (*record, error) {
	var r record
	if err := tx.Plan(&r.Record); err != nil { // only the fields that all commands have
		return nil, err
	}
	if r.Command == string(e.command) {
		if err := tx.Plan(&r); err != nil {
			return nil, err
		}
		if e.hasArguments(r.Args) {
			return &r, nil
		}
	}
	return nil, commit.CannotContinue(e.Store.Layout.Dir, tx,
		fmt.Sprintf("the store is fenced by an unfinished %s with other arguments", r.Command),
		hint.Say("`undo %D`", e.Store.Layout.Dir))
}

func (e *Edits) hasArguments(recorded json.RawMessage) bool {
	args, err := decoders[e.command](recorded)
	// A rerun from another host has other host names for the same sources, so ignore these.
	return err == nil && reflect.DeepEqual(withoutHosts(args), withoutHosts(e.arguments))
}

// buildRecord implements agent.Part.Record. It also gives the repair its id.
func (e *Edits) buildRecord(r *commit.Record) (any, error) {
	r.RepairID = commit.NewID(r.Command, r.Fingerprint, fmt.Sprint(withoutHosts(e.arguments)),
		r.Written)
	r.Broken = e.brokenBefore
	args, err := json.Marshal(e.arguments)
	return &record{Record: *r, Args: args, Lines: e.Result.Lines}, err
}
