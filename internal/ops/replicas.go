package ops

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
)

// FindShortfall implements closing.Deployment. It asks the same members as AskPD.
func (c *Cluster) FindShortfall(ctx context.Context, pd *pdstate.ClusterState) (
	s pdclient.Shortfall, err error) {
	err = errors.New("no member is left")
	for _, member := range c.Remaining(deploy.PD) {
		if err != nil && !c.Sight(member).State().IsGone() {
			s, err = c.askShortfall(ctx, member, pd)
		}
	}
	return s, err
}

func (c *Cluster) askShortfall(ctx context.Context, member deploy.Node,
	pd *pdstate.ClusterState) (s pdclient.Shortfall, _ error) {
	options, err := c.ReachPD(ctx, member.Advertised)
	if err != nil {
		return s, err
	}
	client, err := pdclient.New(c.env.FS, options)
	if err != nil {
		return s, err
	}
	return client.FindShortfall(ctx, pd)
}
