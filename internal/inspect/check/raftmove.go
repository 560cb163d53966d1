package check

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// checkRaftMove reports the marker of a move between the raft RocksDB and raft-engine.
func (c *checker) checkRaftMove(context.Context) error {
	l := c.store.Layout
	m := l.Move
	if m == nil {
		return nil
	}
	// clean writes no RocksDB, so the log cannot leave a raft-engine on a mount point.
	staysInRaftEngine := m.MountPoint != "" && l.Raft == engine.RaftEngine &&
		m.From == l.RaftDir && fsys.IsMountPoint(c.store.FS, m.From)
	c.add(&problem.RaftMove{Store: c.storeID(), Dir: c.result.Dir, From: m.From, To: m.To,
		MountPoint: m.MountPoint, WrongMarker: m.IsMarkerWrong,
		NeedsRaftEngine: staysInRaftEngine && m.Wanted == engine.RaftRocks})
	return nil
}
