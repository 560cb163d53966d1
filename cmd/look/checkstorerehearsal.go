package look

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/choice"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
	"github.com/tikv-repair/tikv-repair/repair/agent"
	"github.com/tikv-repair/tikv-repair/repair/region"
)

// This file rehearses the repairs of a single store, mend and tombstone, in dry runs that print
// nothing. check suggests the command line that it has rehearsed.

// mendRehearsal is a command line of mend, and its rehearsal.
type mendRehearsal struct {
	plan.Mend
	// raftLost is --raft-lost. findMendCommand sets it if a rehearsal misses the raft directory.
	raftLost bool
	choice.Rehearsal
}

// findMendCommand finds the flags with which mend repairs the only store of a check. If mend needs
// to know the state of the other replicas, it assumes that they are intact. It fails only if it is
// interrupted.
func (a *App) findMendCommand(ctx context.Context, c *checkRun) (*mendRehearsal, error) {
	// If no file is damaged, but single records are broken, mend needs --key all (Mend.Records).
	kind := mendKindOf(c.Stores[0].CheckResult)
	m := &mendRehearsal{Mend: plan.Mend{Records: kind == needsRecordMend}}
	asksForOthers := func(p problem.JSON) bool {
		return p.Name == new(problem.OtherReplicas).Name()
	}
	// Add the flag that each rehearsal asks for: --raft-lost, or --other-replicas=whole. If the
	// rehearsal takes too long, assume that a store with other replicas needs the second one.
	for {
		m.Rehearsal = a.rehearseMend(ctx, c, m)
		unknown := m.IsOutcomeUnknown() && c.Stores[0].HasOtherReplicas()
		switch {
		case base.IsInterrupted(m.Err):
			return nil, m.Err
		case m.LacksRaftDir() && !m.raftLost:
			m.raftLost = true
		case m.Others == "" && (unknown || slices.ContainsFunc(m.Refusals, asksForOthers)):
			m.Others = plan.OthersWhole
		default:
			return m, nil
		}
	}
}

// rehearseMend rehearses mend on the only store of a check.
func (a *App) rehearseMend(ctx context.Context, c *checkRun,
	m *mendRehearsal) (out choice.Rehearsal) {
	o := a.rehearsalOptions(c, agent.CommandMend, &out)
	o.RaftLost = m.raftLost
	stores := a.AtAll(a.TryReach(c.storeDirs))
	defer closeLocal(stores)
	out.Err = retryBetweenCrashes(ctx, c.options.MayRun, func() error {
		_, err := repair.Mend(ctx, stores[0], nil, m.Mend, o)
		return err
	})
	return out
}

// tombstoneRehearsal is a command line of tombstone, and its rehearsal.
type tombstoneRehearsal struct {
	regions []uint64
	choice.Rehearsal
}

// rehearseTombstone rehearses tombstone on the only store of a check. It fails only if it is
// interrupted.
func (a *App) rehearseTombstone(ctx context.Context, c *checkRun,
	regions []uint64) (*tombstoneRehearsal, error) {
	d := &tombstoneRehearsal{regions: regions}
	stores := a.AtAll(a.TryReach(c.storeDirs))
	defer closeLocal(stores)
	o := region.Options{Command: region.Tombstone,
		Args: region.Args{Regions: regions}, DryRun: true, Now: a.Now(), Version: a.Version,
		Preview: func(r *agent.Result) { d.Refusals = preview.Run{}.Blocking(r.Problems) }}
	d.Err = retryBetweenCrashes(ctx, c.options.MayRun, func() error {
		_, err := region.Edit(ctx, stores[0], o)
		return err
	})
	if base.IsInterrupted(d.Err) {
		return nil, d.Err
	}
	return d, nil
}
