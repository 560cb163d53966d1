package ops

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
)

// FindLostIdentity returns the ids of the only store of a command, if damage has destroyed its own
// record of them. It asks the running PD. Both are 0 in any other case. c may be nil.
func (c *Cluster) FindLostIdentity(ctx context.Context) (store, cluster uint64) {
	if c == nil || len(c.ArgNodes) != 1 {
		return 0, 0
	}
	n := c.ArgNodes[0]
	c.look(ctx, c.ArgNodes, openStore)
	if sight := c.Sight(n); sight.Store != 0 || sight.State() != nodestate.Usable {
		return 0, 0
	}
	pd, err := c.AskPD(ctx)
	if err != nil {
		return 0, 0 // the command then asks for the ids
	}
	candidates := slices.DeleteFunc(pd.Stores, func(s pdstate.Store) bool {
		return !n.IsStore(s) || s.State == pdstate.StoreTombstone
	})
	if len(candidates) != 1 {
		return 0, 0
	}
	return candidates[0].ID, pd.ClusterID
}
