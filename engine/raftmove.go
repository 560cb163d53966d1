package engine

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// If raft-engine.enable names the engine that does not have the raft log, TiKV moves the log at its
// start (tikv/tikv v8.5.8 components/tikv_util/src/config.rs RaftDataStateMachine):
//
//  1. It writes the path of the source into the marker, MIGRATING-RAFT, and then "//".
//  2. It copies all records into the target.
//  3. It deletes the source.
//  4. It deletes the marker.
//
// A start that finds the marker does this:
//
//	the source has no data         deletes the marker
//	the marker has no "//"         begins at 1; panics if the target has data
//	the setting names the source   deletes the target if that has data, else the marker
//	the marker has another path    panics
//	otherwise                      deletes the target, and continues at 2
//
// TiKV renames a directory before it deletes it, and panics if that fails. So it never gets past a
// mount point. The exception is a source that contains the target: it is deleted file by file.

// RaftMove describes a store with the marker. One side of the move is Layout.RaftDir.
type RaftMove struct {
	Marker string // the path of the file
	// From and To are the directories of the move. Both are "" if the source has no data any more.
	From, To string
	// Wanted is the engine that TiKV's configuration names, or else that of To.
	Wanted RaftKind

	// Other is the side that is not Layout.RaftDir. It is To, unless the operator has named To with
	// --raft-dir, or the source is deleted.
	Other RaftSide
	// IsForeign: Other or Layout.RaftDir may belong to another store.
	IsForeign bool

	// MountPoint is a directory of the move that TiKV must rename, but cannot; "" if there is none.
	MountPoint string
	// IsMarkerWrong: TiKV panics, because the content of the marker does not match the directories.
	IsMarkerWrong bool
}

// RaftSide has the directories of one raft data set. They need not exist.
type RaftSide struct {
	Kind RaftKind
	Dir  string
	// SecondDir is raft-engine.spill-dir or raftdb.wal-dir; "" if that is not set.
	SecondDir string
}

// RaftSide returns the directories of the raft data set that the layout uses.
func (l *Layout) RaftSide() RaftSide {
	return RaftSide{l.Raft, l.RaftDir, cmp.Or(l.SpillDir, l.RaftWALDir)}
}

// other returns the other kind of raft store.
func (k RaftKind) other() RaftKind {
	if k == RaftEngine {
		return RaftRocks
	}
	return RaftEngine
}

// describeRaftMove sets Layout.Move, if the store has the marker and raft data.
func (d *discovery) describeRaftMove() error {
	l := d.layout
	if l.Migrating == "" {
		return nil
	}
	if hasData, err := d.hasData(l.Raft, l.RaftDir); err != nil || !hasData {
		return err
	}
	other, otherHasData, err := d.findOtherSide()
	if err != nil {
		return err
	}
	m := &RaftMove{Marker: d.join(l.Dir, migratingMarker), Other: other, Wanted: l.Raft}
	l.Move = m
	if m.IsForeign, err = d.isMoveForeign(other); err != nil {
		return err
	}
	recorded, isComplete := strings.CutSuffix(l.Migrating, "//")
	source, target, targetHasData := l.RaftSide(), other, otherHasData
	switch path := d.resolve(recorded); {
	case !isComplete || d.isSource(path, l.Raft, l.RaftDir):
	case !otherHasData: // TiKV has deleted the source
		return nil
	case d.isSource(path, other.Kind, other.Dir):
		source, target = target, source
	}
	m.From, m.To = source.Dir, target.Dir
	m.Wanted = cmp.Or(l.Given.raftKind(), l.Config.raftKind(), target.Kind)
	isReverted := m.Wanted == source.Kind
	if isReverted && !targetHasData {
		return nil
	}
	// A start with the setting of last_tikv.toml would have deleted the target. So that file does
	// not prove that the next start reverts the move.
	staysOnSource := l.Given.raftKind() == source.Kind
	switch {
	case isComplete && fsys.IsMountPoint(d.fs, target.Dir):
		m.MountPoint = target.Dir
	case !staysOnSource && !containsPath(source.Dir, target.Dir) &&
		fsys.IsMountPoint(d.fs, source.Dir):
		m.MountPoint = source.Dir
	}
	// With a stale last_tikv.toml, TiKV does not get as far as the marker, or it sees the store at
	// its old path.
	hasOtherPath := !l.StaleConfig() && !fsys.SameDir(d.fs, recorded, source.Dir)
	m.IsMarkerWrong = isComplete && hasOtherPath || !isComplete && targetHasData
	return nil
}

// raftKind returns the engine that raft-engine.enable names; "" without that setting. c may be nil.
func (c *Config) raftKind() RaftKind {
	switch {
	case c == nil || !c.RaftEngine.HasEnable:
		return ""
	case c.RaftEngine.Enable:
		return RaftEngine
	}
	return RaftRocks
}

// findOtherSide returns the place of the engine that the layout does not use.
func (d *discovery) findOtherSide() (side RaftSide, hasData bool, _ error) {
	kind, c := d.layout.Raft.other(), cmp.Or(d.layout.Config, &Config{})
	found, err := d.locate(kind)
	side = RaftSide{kind, cmp.Or(found, d.raftDirCandidates(kind)[0]), d.resolve(c.Raft.WALDir)}
	if kind == RaftEngine {
		side.SecondDir = d.resolve(c.RaftEngine.SpillDir)
	}
	return side, found != "", err
}

// isMoveForeign tells whether a directory of the move may belong to another store. That is so if a
// moved store reaches it only by a recorded path or by a link, or if --raft-dir names a directory
// although the store has its own.
func (d *discovery) isMoveForeign(other RaftSide) (bool, error) {
	l := d.layout
	if d.overrides.RaftDir != "" {
		own, _ := d.locate(l.Raft) // the flag is also the cure for the errors of locate
		if own != "" && !fsys.SameDir(d.fs, own, l.RaftDir) {
			return true, nil
		}
	}
	if !d.moved {
		return false, nil
	}
	if slices.Contains(l.Foreign, l.RaftDir) || slices.Contains(l.Foreign, l.RaftSide().SecondDir) {
		return true, nil
	}
	home, err := fsys.RealPath(d.fs, l.Dir)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc([]string{other.Dir, other.SecondDir}, func(dir string) bool {
		real, err := fsys.RealPath(d.fs, dir)
		return dir != "" && (!d.isInside(dir) || err == nil && !containsPath(home, real))
	}), nil
}

// mayBeUnmounted tells whether a raft directory without data may just lack its volume. An engine
// leaves its LOCK file, and so does a repair that sets the data aside.
func (d *discovery) mayBeUnmounted(dir string) bool {
	hasLock, _ := fsys.Exists(d.fs, d.join(dir, lockName))
	return !d.isInside(dir) && !hasLock
}
