package undo

import (
	"context"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// removeLeftovers deletes the rows that a killed repair has spilled into its stores. That repair
// may not have begun, and then undo refuses. It ignores errors: the undo meets the same ones.
func removeLeftovers(ctx context.Context, dirs []rpc.Client) {
	for _, d := range dirs {
		_ = askRemoveSpilled.Do(ctx, d, rpc.Empty{})
	}
}

var askRemoveSpilled = rpc.New("undo/remove-spilled", (*directory).removeSpilled)

func (l *directory) removeSpilled(context.Context, rpc.Empty) (rpc.Empty, error) {
	if there, err := fsys.Exists(l.fs, l.spillDir()); !there {
		return rpc.Empty{}, err
	}
	overrides := l.o.Overrides
	overrides.RaftLost = true // the killed run may have been a mend of that
	// The lock proves that the run is dead.
	_, locks, err := commit.LockDir(l.fs, l.dir, overrides, fsys.LockExclusive)
	if err != nil {
		return rpc.Empty{}, err
	}
	defer locks.Close()
	return rpc.Empty{}, l.fs.RemoveAll(l.spillDir())
}

func (l *directory) spillDir() string { return l.fs.PathJoin(l.dir, scan.SpillDirName) }
