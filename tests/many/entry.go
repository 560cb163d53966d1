package many

import (
	"errors"
	"fmt"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// AppendEntry adds a committed entry to the log of a region on the store in dir, and does not apply
// it. compose gets the region's descriptor, and need not set the index. It may set a later
// term.
func AppendEntry(fs fsys.FS, dir string, region uint64,
	compose func(raftstate.Region) eraftpb.Entry) (err error) {
	s, err := scan.Open(fs, dir, scan.Options{Mode: fsys.LockExclusive})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.Close()) }()
	r, exists := s.Region(region)
	state, err := s.RaftStateOf(region)
	if err != nil || !exists {
		return fmt.Errorf("%s has no log of region %d: %v", dir, region, err)
	}
	e, hard := compose(r.State.Region), state.HardState
	hard.Term = max(hard.Term, e.Term)
	e.Index, e.Term, hard.Commit = state.LastIndex+1, hard.Term, state.LastIndex+1
	raw, marshalErr := e.Marshal()
	entry, parseErr := raftstate.ParseEntry(raw)
	after, stateErr := state.With(hard, e.Index)
	var b raftlog.Batch
	if err := errors.Join(marshalErr, parseErr, stateErr,
		b.Entries(region, []raftstate.Entry{entry}), b.PutState(region, after)); err != nil {
		return err
	}
	edit, err := raftlog.PlanEdit(s.Raft, &b, time.Time{})
	if err != nil {
		return err
	}
	return edit.Stage(inPlace{fs})
}
