package clean

import (
	"errors"
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The marker of a move says which side is complete. This file verifies that, before the other side
// leaves: the source may have been damaged since, or may not be mounted.

// examineCompleteSide opens c.raft.store with the side that is to stay. It refuses if TiKV could
// not go on with that side, and another one may be better. The operator can keep a damaged side all
// the same by naming it, unless it is the target of the move.
//
// The store is sound if no file is damaged at all. Otherwise its repair comes before a copy.
func (c *target) examineCompleteSide() (isSound bool, err error) {
	l, m := c.store, c.store.Move
	var why string
	if c.raft.store, why, err = c.openSide(l); err != nil {
		return false, err
	}
	keep := func(dir string) hint.Message {
		return hint.Say("`clean --raft-dir %s %D`", hint.Arg{Text: dir, Kind: hint.File}, c.dir)
	}
	switch {
	case why == "":
		return len(c.raft.store.Damage()) == 0, nil
	case m.To == l.RaftDir:
		return false, c.refuseRaftMove("the copy in "+l.RaftDir+" is incomplete: "+why,
			hint.Say("omit `--raft-dir`, to keep %s", m.From))
	case c.o.Overrides.RaftDir != "":
		return false, nil
	case m.From == "":
		return false, c.refuseRaftMove(fmt.Sprintf("the raft log in %s is incomplete, and %s has "+
			"none: %s", l.RaftDir, m.Other.Dir, why),
			hint.Say("mount all volumes; if none is missing: %s", keep(l.RaftDir)))
	}
	if isBetter, err := c.isOtherSideComplete(); err != nil || !isBetter {
		return false, err
	}
	return false, c.refuseRaftMove(fmt.Sprintf("the raft log in %s is damaged, but its copy in %s "+
		"looks complete: %s", l.RaftDir, m.To, why), hint.Say("keep the copy: %s", keep(m.To)))
}

// isOtherSideComplete tells whether TiKV could go on with the target of the move.
func (c *target) isOtherSideComplete() (bool, error) {
	overrides := c.o.Overrides
	overrides.RaftDir = c.store.Move.To
	l, err := engine.Discover(c.fs, c.dir, overrides)
	if errors.Is(err, errs.ErrUsage) { // the directory has no raft data
		return false, nil
	}
	if err != nil {
		return false, errs.IgnoreUnreadable(err)
	}
	s, why, err := c.openSide(l)
	if s != nil {
		defer s.Close()
	}
	return why == "", err
}

// openSide opens the store with the raft log of a layout, and says why TiKV could not go on with
// it; "" if it can. The caller closes the store, which is nil if it does not open.
func (c *target) openSide(l *engine.Layout) (s *scan.Store, why string, err error) {
	s, err = commit.OpenDamaged(scan.Options{Overrides: c.o.Overrides, Mode: fsys.LockShared,
		Memory: c.o.Memory, TempDir: c.o.TempDir},
		func(o scan.Options) (*scan.Store, error) { return scan.OpenLocked(c.fs, l, o) })
	if errs.Unreadable(err) {
		return nil, errs.Reason(err), nil
	}
	if err != nil {
		return nil, "", err
	}
	if p := s.NewerRelease(); p != nil && p.Severity() > problem.Warning {
		return s, "", c.refuseRaftMove(problem.What(p),
			hint.Words("use a newer release of this tool"))
	}
	for _, r := range s.Regions {
		if !r.Live() {
			continue
		}
		if why, err := commit.CannotGoOn(s, r, s.Met); err != nil || why != "" {
			return s, fmt.Sprintf("region %d: %s", r.ID, why), err
		}
	}
	if s.LogCut() {
		return s, "a file of the raft log is damaged", nil
	}
	return s, "", nil
}
