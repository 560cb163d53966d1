package clean

import (
	"fmt"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file ends an unfinished move of the raft log (engine.RaftMove). Afterwards the store has one
// raft data set, and no marker. No directory is renamed, so mount points do not matter.
//
// clean keeps the complete side, and sets the files of the other side aside. That is not enough for
// a raft RocksDB if raft-engine is enabled: TiKV would begin again, and could meet the same mount
// point. So clean then finishes the move, with a copy of its own. It does so even if it sees no
// mount point, because TiKV may see one in its container.
//
// The files leave in an order in which each state has one meaning for TiKV and for Discover:
//
//	the other side     the marker still names the complete side
//	CURRENT            only after a copy; from here on, raft-engine is the complete side
//	the other files of the RocksDB
//	the marker

// RaftMove describes how clean ends a move of the raft log.
type RaftMove struct {
	// Complete is the directory of the complete side.
	Complete string `json:"complete"`
	// CopiedTo is the directory of raft-engine, if clean finishes the move. Complete is then set
	// aside, too.
	CopiedTo string `json:"copied_to,omitempty"`
	// SetAside is the directory of the other side; "" if that has no files.
	SetAside string `json:"set_aside,omitempty"`
	// Setting is what TiKV's configuration must have, because the log stays on a mount point.
	Setting string `json:"needs_setting,omitempty"`
}

// raftChange is the plan behind a RaftMove.
type raftChange struct {
	// files leave in this order.
	files []string
	// listing is the store's commit.Listing before the change.
	listing string
	// copy is nil unless clean finishes the move. It reads store, which stays open for that.
	copy  *raftlog.Move
	store *scan.Store
}

// planRaftMove plans the end of the store's move. It writes nothing.
func (c *target) planRaftMove() error {
	l, m := c.store, c.store.Move
	if m.IsForeign {
		return c.refuseRaftMove(fmt.Sprintf("%s or %s may belong to another store", l.RaftDir,
			m.Other.Dir), hint.Say("run clean at the paths at which TiKV last ran, without "+
			"`--raft-dir`"))
	}
	isSound, err := c.examineCompleteSide()
	if err != nil {
		return err
	}
	if c.raft.files, err = c.listRaftFiles(m.Other); err != nil {
		return err
	}
	result := &RaftMove{Complete: l.RaftDir}
	if len(c.raft.files) > 0 {
		result.SetAside = m.Other.Dir
	}
	isSource := m.From == l.RaftDir
	switch {
	case isSound && isSource && l.Raft == engine.RaftRocks && m.Wanted == engine.RaftEngine:
		result.CopiedTo = m.Other.Dir
		if err := c.planRaftCopy(); err != nil {
			return err
		}
	case isSource && fsys.IsMountPoint(c.fs, l.RaftDir):
		result.Setting = fmt.Sprintf("raft-engine.enable = %t", l.Raft == engine.RaftEngine)
	}
	c.raft.files = append(c.raft.files, m.Marker)
	c.result.RaftMove = result
	c.raft.listing, err = commit.Listing(c.fs, l)
	c.begin(commit.NewID(Command, c.raft.listing, c.dir, c.o.Now), c.raft.listing)
	return err
}

// planRaftCopy plans the copy of the raft RocksDB, which replaces the files of c.raft.
func (c *target) planRaftCopy() (err error) {
	s, dir := c.raft.store, c.store.Move.Other.Dir
	if err := s.FailAtDamage(); err != nil {
		return err
	}
	// TiKV deletes dead entries lazily, so they may have holes, which raft-engine refuses.
	firstNeeded := map[uint64]uint64{}
	for _, r := range s.Regions {
		if r.State.State == raftstate.Tombstone {
			firstNeeded[r.ID] = math.MaxUint64
		} else if r.Apply != nil {
			firstNeeded[r.ID] = r.Apply.TruncatedState.Index + 1
		}
	}
	c.raft.copy, err = raftlog.PlanMove(c.fs, s.Raft, dir, slices.Clone(c.raft.files),
		func(region uint64) uint64 { return firstNeeded[region] })
	if err != nil {
		return err
	}
	if err := c.checkSpaceForCopy(dir); err != nil {
		return err
	}
	old, err := c.listRaftFiles(c.store.RaftSide())
	c.raft.files = append(c.raft.files, old...)
	return err
}

// checkSpaceForCopy refuses if the file system of dir reports too little free space.
func (c *target) checkSpaceForCopy(dir string) error {
	needed, err := c.raft.copy.Bytes()
	if err != nil {
		return err
	}
	needed += journal.MinSpace
	free, err := engine.FreeSpace(c.fs, dir)
	if err != nil {
		free, err = engine.FreeSpace(c.fs, c.fs.PathDir(dir)) // dir need not exist
	}
	if err != nil || free >= needed {
		return nil
	}
	return &errs.Error{Class: errs.ErrIO, Op: "copy the raft log to", Path: dir,
		Reason: "the disk is too full; nothing was written",
		Advice: hint.Say("free some space: %s are needed, %s are free; to list the files that you "+
			"can delete: `inspect --space %D`", humanize.Bytes(needed), humanize.Bytes(free),
			c.dir)}
}

// listRaftFiles returns the files of a raft data set, with CURRENT first. LOCK stays, and so do all
// other files and directories: one side can lie inside the other.
func (c *target) listRaftFiles(side engine.RaftSide) (files []string, _ error) {
	dirs, err := fsys.Existing(c.fs, slices.DeleteFunc([]string{side.Dir, side.SecondDir},
		func(dir string) bool { return dir == "" }))
	if err != nil {
		return nil, err
	}
	if len(dirs) == 2 && fsys.SameDir(c.fs, dirs[0], dirs[1]) {
		dirs = dirs[:1]
	}
	for _, dir := range dirs {
		isOfKV := fsys.SameDir(c.fs, dir, c.store.KVDir) ||
			fsys.SameDir(c.fs, dir, c.store.KVWALDir)
		if side.Kind == engine.RaftRocks && isOfKV {
			return nil, c.refuseRaftMove(dir+" also has files of the key-value database",
				hint.Words("correct raftstore.raftdb-path and raftdb.wal-dir in "+engine.LastConfig))
		}
		names, err := c.fs.List(dir)
		if err != nil {
			return nil, errs.IO("list", dir, err)
		}
		slices.Sort(names)
		for _, name := range names {
			switch path := c.fs.PathJoin(dir, name); {
			case !isRaftFile(side, dir, name):
			case name == "CURRENT":
				files = slices.Insert(files, 0, path)
			default:
				files = append(files, path)
			}
		}
	}
	return files, nil
}

// isRaftFile tells whether the file name in dir belongs to the data of a side.
func isRaftFile(side engine.RaftSide, dir, name string) bool {
	if side.Kind == engine.RaftEngine {
		_, _, isLog := raftlog.ParseFileName(name)
		return isLog
	}
	kind, _, isKnown := manifest.ParseFileName(name)
	if dir != side.Dir {
		return isKnown && kind == manifest.FileLog
	}
	return isKnown && kind != manifest.FileLock && kind != manifest.FileInfoLog
}

// addRaftMove adds the planned change to the moves of a store.
func (c *target) addRaftMove(m *journal.Moves) {
	m.Files, m.Ordered = append(m.Files, c.raft.files...), true
	if c.raft.copy != nil {
		m.NewIn = []string{c.result.RaftMove.CopiedTo}
		m.Write = func(tx *journal.Tx) error { return c.raft.copy.Stage(tx, journal.StagedSuffix) }
	}
}

// isOnlyForRaftMove tells whether last_tikv.toml must stay, because this run is about a move of the
// raft log. That happens during an upgrade, when TiKV needs the file most. It also holds if the
// operator repeats the command, until TiKV has run.
func (c *target) isOnlyForRaftMove() (bool, error) {
	switch l := c.store; {
	case l.MovedFrom != "" || l.KeysFrom != "" || l.BadConfig != nil:
		return false, nil
	case l.Move != nil:
		return true, nil
	case c.o.Config != "":
		return false, nil
	}
	txs, err := journal.List(c.fs, c.dir)
	if err != nil || len(txs) == 0 {
		return false, err
	}
	last := txs[len(txs)-1]
	return last.J.Ordered && last.J.State == journal.Done && last.Check() == nil, nil
}

func (c *target) refuseRaftMove(reason string, next hint.Message) error {
	return &errs.Error{Class: errs.ErrUnsupported, Op: "end the move of the raft log", Path: c.dir,
		Reason: reason + "; nothing was written", Advice: next}
}
