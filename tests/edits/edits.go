// Package edits runs the commands for one store on directories of this machine, for tests.
package edits

import (
	"context"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Apply is repair.Apply.
func Apply(ctx context.Context, fs base.FS, dir string, o repair.ClusterOptions) (*agent.Result,
	error) {
	return repair.Apply(ctx, repair.Local(fs, []string{dir}, scan.Options{})[0], o)
}
