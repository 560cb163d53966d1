package deploy

import (
	"cmp"
	"context"
	"encoding/hex"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/pd/api"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// pdPatience is how long a running member may take to answer. Without a majority, it never does.
const pdPatience = 10 * time.Second

// AskRunningPD returns what a running member of PD knows of its cluster.
func AskRunningPD(ctx context.Context, fs base.FS, d Deployment, member Node) (*pdstate.Summary,
	error) {
	client, err := connect(ctx, fs, d, member)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, pdPatience)
	defer cancel()
	return client.State(ctx)
}

func connect(ctx context.Context, fs base.FS, d Deployment, member Node) (*api.Client, error) {
	options, err := d.ReachPD(ctx, member.Advertised)
	if err != nil {
		return nil, err
	}
	return api.New(fs, options)
}

// AskRegions returns the ranges, the epochs and the peers that a running PD knows. led has the ids
// of the regions whose leader it has heard from.
func AskRegions(ctx context.Context, fs base.FS, d Deployment, member Node) (all []raftstate.Region,
	led map[uint64]bool, _ error) {
	client, err := connect(ctx, fs, d, member)
	if err != nil {
		return nil, nil, err
	}
	led = map[uint64]bool{}
	for r, err := range client.Regions(ctx, "") {
		start, startErr := hex.DecodeString(r.Start)
		end, endErr := hex.DecodeString(r.End)
		if err := cmp.Or(err, startErr, endErr); err != nil {
			return nil, nil, err
		}
		region := raftstate.Region{ID: r.ID, StartKey: start, EndKey: end,
			Epoch: raftstate.Epoch{ConfVer: r.Epoch.ConfVer, Version: r.Epoch.Version}}
		for _, p := range r.Peers {
			region.Peers = append(region.Peers, raftstate.Peer{ID: p.ID, StoreID: p.Store})
		}
		all, led[r.ID] = append(all, region), r.Leader.Store != 0
	}
	return all, led, nil
}
