package scan

import (
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// RaftStateOf reads a region's raft state; nil if there is none.
func (s *Store) RaftStateOf(region uint64) (*raftstate.RaftLocalState, error) {
	raw, ok, err := s.Raft.RaftState(region)
	if err != nil || !ok {
		return nil, err
	}
	st, err := raftstate.ParseRaftLocalState(raw)
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "read raft state",
			Path: s.Layout.RaftDir, Region: region, Err: err}
	}
	return &st, nil
}

// StartCheck applies the rules that TiKV checks when it starts, and returns the violations. An
// error of class errs.ErrCorrupt means that a log entry could not be read. TiKV treats such an
// entry as missing. The violations are valid with this error, too.
func (s *Store) StartCheck(r Region, raft *raftstate.RaftLocalState) ([]raftstate.Violation,
	error) {
	if r.ApplyErr != nil {
		return []raftstate.Violation{{Rule: raftstate.RuleApplyState, Region: r.ID,
			Consequence: raftstate.StopsStart, Message: r.ApplyErr.Error()}}, nil
	}
	terms := &raftlog.Terms{Store: s.Raft, Region: r.ID}
	in := raftstate.StartInput{StoreID: s.Ident.StoreID, Region: r.State, Raft: raft,
		Apply: r.Apply, EntryTerm: terms.Term}
	if r.State.State == raftstate.Applying {
		var err error
		if in.Snapshot, err = s.SnapshotState(r.ID); err != nil {
			return nil, err
		}
	}
	vs := raftstate.StartCheck(in)
	return vs, terms.Err
}

// SnapshotState reads the raft state of the snapshot that a region in state Applying takes in; nil
// if there is none.
func (s *Store) SnapshotState(region uint64) (*raftstate.RaftLocalState, error) {
	b, _, ok, err := s.DB.CF(CFRaft).Get(raftstate.SnapshotRaftStateKey(region))
	if err != nil || !ok {
		return nil, err
	}
	st, err := raftstate.ParseRaftLocalState(b)
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrCorrupt, Op: "read snapshot raft state",
			Path: s.Layout.KVDir, CF: CFRaft, Region: region, Err: err}
	}
	return &st, nil
}

// Fenced reports whether the panic_mark_file is our own fence.
func (s *Store) Fenced() bool { return Fenced(s.FS, s.Layout.Dir) }

// Fenced reports whether a directory has our fence.
func Fenced(fs fsys.FS, dir string) bool {
	f, err := engine.ReadFence(fs, dir)
	return err == nil && f != nil && f.Ours
}
