package deploy

import (
	"context"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/pdstate"
)

// pdPatience is how long a running member may take to answer. Without a majority, it never does.
const pdPatience = 10 * time.Second

// AskRunningPD returns what a running member of PD knows of its cluster.
func AskRunningPD(ctx context.Context, fs base.FS, d Deployment, member Node) (*pdstate.Summary,
	error) {
	options, err := d.ReachPD(ctx, member.Advertised)
	if err != nil {
		return nil, err
	}
	client, err := api.New(fs, options)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, pdPatience)
	defer cancel()
	return client.State(ctx)
}
