package check

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// At its start, TiKV reads the committed entries of all regions faster than it applies them. If
// they do not fit into its memory, it is killed, and the next start meets the same entries.

const (
	// largeBacklog is the size from which the unapplied entries of a store are worth a warning. A
	// store that keeps up with its logs has a few megabytes.
	largeBacklog = 128 << 20
	// maxBacklogRegions is how many regions the warning names.
	maxBacklogRegions = 5
)

// backlog has the entries (applied, committed] of a region.
type backlog struct {
	problem.RegionBacklog
	region             scan.Region
	applied, committed uint64
}

// checkBacklog reports a store with a large backlog. It skips the logs that it cannot read, because
// checkRaft has reported them.
func (c *checker) checkBacklog(ctx context.Context) error {
	s := c.store
	if s.Raft == nil || s.DB == nil || s.Layout.Tablets {
		return nil
	}
	p := &problem.RaftBacklog{Store: c.storeID(), Dir: c.result.Dir}
	var all []backlog
	for _, r := range s.Regions {
		if err := errs.Interrupted(ctx); err != nil {
			return err
		}
		if b := c.measureBacklog(r); b.Entries > 0 {
			all, p.Bytes = append(all, b), p.Bytes+b.Bytes
		}
	}
	if p.Bytes < largeBacklog {
		return nil
	}
	slices.SortStableFunc(all, func(a, b backlog) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, b := range all[:min(len(all), maxBacklogRegions)] {
		p.Largest = append(p.Largest, b.RegionBacklog)
	}
	p.More = len(all) - len(p.Largest)
	var err error
	p.Blocked, err = c.whyApplyingFails(ctx, all, p.Bytes)
	c.add(p)
	return err
}

// measureBacklog returns no entries for a region whose log is not in use, or cannot be read.
func (c *checker) measureBacklog(r scan.Region) backlog {
	if !r.Live() || c.badApply[r.ID] || r.State.State == raftstate.Applying {
		return backlog{}
	}
	state, err := c.store.RaftStateOf(r.ID)
	if err != nil {
		return backlog{}
	}
	d := raftstate.Derive(state, r.Apply)
	committed := d.Applied + d.Unapplied
	if replay.OnlyPeerHere(c.store, r) { // it commits its entire log
		committed = d.Last
	}
	size, err := raftlog.SizeOf(c.store.Raft, r.ID, raftlog.After(d.Applied),
		raftlog.After(committed))
	if err != nil {
		return backlog{}
	}
	return backlog{problem.RegionBacklog{Region: r.ID, Entries: size.Entries, Bytes: size.Bytes},
		r, d.Applied, committed}
}

// whyApplyingFails makes a dry run of apply-tail, which stops at a split, for example. It returns
// "" if that command ends the backlog, or takes a large part off it. Otherwise it describes the
// stop in the largest log. all are sorted by size, and have total bytes.
func (c *checker) whyApplyingFails(ctx context.Context, all []backlog, total uint64) (why string,
	_ error) {
	var left uint64
	for _, b := range all {
		if err := errs.Interrupted(ctx); err != nil {
			return "", err
		}
		stop, err := replay.FindStop(c.store, b.region, b.applied, b.committed)
		if errs.IsInterrupted(err) {
			return "", err
		}
		if err != nil {
			return fmt.Sprintf("the log of region %d cannot be read", b.Region), nil
		}
		if stop == nil {
			continue
		}
		rest, err := raftlog.SizeOf(c.store.Raft, b.Region, stop.Index, raftlog.After(b.committed))
		if err != nil {
			return "", err
		}
		left += rest.Bytes
		why = cmp.Or(why, fmt.Sprintf("entry %d of region %d: %s", stop.Index, b.Region,
			stop.Reason))
	}
	if left < largeBacklog || total-left >= largeBacklog {
		return "", nil
	}
	return why, nil
}
