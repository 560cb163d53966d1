package verify

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Part checks one store's part of a plan on the opened store: the SSTs are intact, TiKV starts
// every region, and the records of every action are there. With a rewind, it checks all that Rewind
// checks. tx is the repair that did that part; nil if its backup is gone. broken are the regions
// that need not start, as the repair has recorded them in commit.Record.Broken.
func Part(ctx context.Context, s *scan.Store, p *plan.Plan, part *plan.StorePlan,
	tx *edit.Tx, broken []uint64, threads int) ([]Violation, error) {
	var out []Violation
	if part.Rewind {
		violations, err := Rewind(ctx, s, Options{T: p.ToTS, Threads: threads, Quick: true,
			Cluster: !p.Alone})
		if err != nil {
			return nil, err
		}
		out = append(out, violations...)
	} else {
		for _, f := range commit.CheckSSTs(s, tx) {
			out = append(out, Violation{Truth: "sound-version", CF: f.CF, Path: f.Path,
				What: f.String()})
		}
		wontStart, err := commit.WontStart(s)
		if err != nil {
			return nil, err
		}
		for _, id := range wontStart {
			out = append(out, Violation{Truth: truthStarts, Region: id,
				What: "TiKV would not start the region"})
		}
	}
	out = slices.DeleteFunc(out, func(f Violation) bool {
		return f.Truth == truthStarts && slices.Contains(broken, f.Region)
	})
	err := s.InOrder(len(part.Actions), func(i int, then base.Then) error {
		act := &part.Actions[i]
		difference, err := differenceFromPlan(s, act)
		if difference != "" {
			then.Do(func() {
				out = append(out, Violation{Truth: "plan-is-done", Region: act.RegionID,
					What: difference})
			})
		}
		return err
	})
	return out, err
}

// differenceFromPlan returns how a region differs from the planned action, in words; "" if it does
// not differ.
func differenceFromPlan(s *scan.Store, act *plan.Action) (string, error) {
	r, ok := s.Region(act.RegionID)
	if !ok {
		return "the region has no record", nil
	}
	raft, err := s.RaftStateOf(r.ID)
	if err != nil {
		return "", err
	}
	_, _, logged, err := s.Raft.Bounds(r.ID)
	if err != nil {
		return "", err
	}
	n := act.New
	switch {
	case r.State.State != n.State:
		return fmt.Sprintf("its state is %s, planned is %s", r.State.State, n.State), nil
	case !r.State.Region.Equal(n.Region):
		return "its descriptor differs from the planned one", nil
	case n.State == raftstate.Tombstone && (raft != nil || r.Apply != nil || logged):
		return "the tombstone has raft records", nil
	case n.State == raftstate.Tombstone:
		return "", nil
	case raft == nil || r.Apply == nil:
		return "a raft or apply state is missing", nil
	}
	d := raftstate.Derive(raft, r.Apply)
	for _, c := range []struct {
		name      string
		got, want uint64
	}{
		{"applied", d.Applied, n.Applied},
		{"truncated index", d.Truncated.Index, n.Truncated.Index},
		{"truncated term", d.Truncated.Term, n.Truncated.Term},
		{"last", d.Last, n.Last},
		{"hard_state.commit", raft.HardState.Commit, n.Commit},
		{"hard_state.term", raft.HardState.Term, n.Term},
		{"vote", raft.HardState.Vote, n.Vote},
	} {
		if c.got != c.want {
			return fmt.Sprintf("%s is %d, planned is %d", c.name, c.got, c.want), nil
		}
	}
	if act.Strategy == plan.DropUnapplied && logged {
		return "its raft log is not empty", nil
	}
	return "", nil
}
