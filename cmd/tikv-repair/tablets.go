package main

import (
	"errors"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
)

var withoutStore = hint.Say("start the cluster without this store, so that PD creates new " +
	"replicas from the others; to save the rows of this store: `dump --at T DIR`")

// insteadOf has the alternative to each command that refuses a store of partitioned-raft-kv.
var insteadOf = map[string]hint.Message{
	"recover":    problem.OnlineRecovery,
	"apply":      problem.OnlineRecovery,
	"release":    problem.OnlineRecovery,
	"apply-tail": problem.OnlineRecovery,
	"cut-tail":   problem.OnlineRecovery,
	"tombstone":  problem.OnlineRecovery,
	"set-peers":  problem.OnlineRecovery,
	"reset": hint.Say("start the cluster, and then in TiDB: FLASHBACK CLUSTER TO " +
		"TIMESTAMP 'T'; or print the rows of that time: `dump --at T DIR`"),
	"mend":    withoutStore,
	"clean":   withoutStore,
	"undo":    hint.Say("there is nothing to undo: tikv-repair never changes such a store"),
	"discard": hint.Say("there are no undo files: tikv-repair never changes such a store"),
	"verify":  hint.Say("to find damage: `check DIR`"),
	"inspect": hint.Say("omit --space: `inspect DIR`"),
}

// adviseOnTablets says what to do instead if a command has refused a store of partitioned-raft-kv.
// It returns other errors unchanged.
func adviseOnTablets(command string, err error) error {
	var e *errs.Error
	if !errors.Is(err, engine.ErrTablets) || !errors.As(err, &e) {
		return err
	}
	return &errs.Error{Class: errs.ErrUnsupported, Op: command, Path: e.Path,
		Err: engine.ErrTablets, Advice: insteadOf[command].In(e.Path)}
}
