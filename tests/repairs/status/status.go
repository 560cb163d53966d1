// Package status tells tests what the command status would advise.
package status

import (
	"context"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// Next returns the next action for one directory, as --json has it.
func Next(fs fsys.FS, dir string) string {
	at := rpc.NewLocal(dir)
	undo.Attach(at, fs, undo.Options{})
	state := undo.StateOf(undo.StatusAll(context.Background(), []rpc.Client{at}))
	return recommend.AfterRepair(state).CommandFirst().String()
}
