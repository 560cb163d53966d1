package compare

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
)

// Replicas can have committed different log entries, for example after the start of snapshots from
// different moments. Their rows may still look equal: a lagging replica is compared only in part,
// and unapplied entries have written no rows yet.

// markDifferentCommits sets the verdict of such regions.
func (c *comparison) markDifferentCommits(ctx context.Context, all []*group) error {
	diverged, err := c.findDifferentTerms(ctx, all)
	if err != nil {
		return err
	}
	for _, f := range c.out.Forks {
		diverged[f.Conflict.Region] = true
	}
	for i, g := range all {
		if r := &c.out.Regions[i]; r.Verdict != Differs && (g.commitsDiverge || diverged[g.id]) {
			r.Verdict, r.Rivals = Differs, true
		}
	}
	return nil
}

// findDifferentTerms returns the regions in which two replicas have different terms at the last
// entry that both have committed. By Raft's rules, equal terms there prove equal logs up to it.
func (c *comparison) findDifferentTerms(ctx context.Context, all []*group) (map[uint64]bool,
	error) {
	wanted := map[*cluster.Member][]cluster.LogRange{}
	for _, g := range all {
		staying := slices.DeleteFunc(slices.Clone(g.replicas),
			func(p *replica) bool { return p.excluded || p.replaced || p.Parent != 0 })
		for _, p := range staying {
			var indexes []uint64
			for _, other := range staying {
				index := min(p.Committed, other.Committed)
				if other != p && !slices.Contains(indexes, index) {
					indexes = append(indexes, index)
					wanted[p.store] = append(wanted[p.store],
						cluster.LogRange{Region: g.id, First: index, Last: index})
				}
			}
		}
	}
	answers := make([][]uint64, len(c.cluster.Members))
	err := c.cluster.Each(ctx, func(ctx context.Context, i int, m *cluster.Member) (err error) {
		if answers[i], err = m.Terms(ctx, wanted[m]); errs.Unreadable(err) {
			return nil // the rows of this store are still compared
		}
		return err
	})
	seen, diverged := map[cluster.LogRange]uint64{}, map[uint64]bool{}
	for i, terms := range answers {
		for n, term := range terms {
			entry := wanted[c.cluster.Members[i]][n]
			if first := seen[entry]; first == 0 {
				seen[entry] = term
			} else if term != 0 && term != first {
				diverged[entry.Region] = true
			}
		}
	}
	return diverged, err
}
