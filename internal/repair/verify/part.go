package verify

import (
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// Part verifies the store s after a repair has carried out part, the store's share of the plan p.
// It returns a violation for each of these conditions that does not hold; Truth names the
// condition:
//   - The SSTs are intact, and TiKV would start every region. After a rewind, the wider checks of
//     Rewind take the place of these two, and the kept counters must have their values.
//   - Each region with an action has the planned descriptor, raft state and apply state.
//
// tx is the repair, and tells which SSTs are new; nil if its undo files are gone. broken are the
// regions that need not start, as the repair has recorded them in commit.Record.Broken.
func Part(ctx context.Context, s *scan.Store, p *plan.Plan, part *plan.StorePlan,
	tx *journal.Tx, broken []uint64, threads int) ([]Violation, error) {
	var out []Violation
	if part.Rewind {
		// Quick skips the SSTs without data newer than T. Cluster also checks the unapplied entries
		// of regions with peers on other stores. It is off if this store was rewound alone.
		violations, err := Rewind(ctx, s, Options{T: p.ToTS, Threads: threads, Quick: true,
			Cluster: !p.Alone})
		if err != nil {
			return nil, err
		}
		if out, err = checkCounters(s, p.KeptCounters); err != nil {
			return nil, err
		}
		out = append(violations, out...)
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
	// The actions may be checked in parallel. then.Do runs the appends one by one, in order.
	err := s.InOrder(len(part.Actions), func(i int, then fsys.Then) error {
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
	_, _, hasLog, err := s.Raft.Bounds(r.ID)
	if err != nil {
		return "", err
	}
	planned := act.New
	switch {
	case r.State.State != planned.State:
		return fmt.Sprintf("its state is %s, planned is %s", r.State.State, planned.State), nil
	case !r.State.Region.Equal(planned.Region):
		return "its descriptor differs from the planned one", nil
	case planned.State == raftstate.Tombstone && (raft != nil || r.Apply != nil || hasLog):
		return "the tombstone has raft records", nil
	case planned.State == raftstate.Tombstone:
		return "", nil
	case raft == nil || r.Apply == nil:
		return "a raft or apply state is missing", nil
	}
	actual := raftstate.Derive(raft, r.Apply)
	for _, c := range []struct {
		name      string
		got, want uint64
	}{
		{"applied", actual.Applied, planned.Applied},
		{"truncated index", actual.Truncated.Index, planned.Truncated.Index},
		{"truncated term", actual.Truncated.Term, planned.Truncated.Term},
		{"last", actual.Last, planned.Last},
		{"hard_state.commit", raft.HardState.Commit, planned.Commit},
		{"hard_state.term", raft.HardState.Term, planned.Term},
		{"vote", raft.HardState.Vote, planned.Vote},
	} {
		if c.got != c.want {
			return fmt.Sprintf("%s is %d, planned is %d", c.name, c.got, c.want), nil
		}
	}
	if act.Strategy == plan.DropUnapplied && hasLog {
		return "its raft log is not empty", nil
	}
	return "", nil
}
