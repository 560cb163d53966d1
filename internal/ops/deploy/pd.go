package deploy

import (
	"cmp"
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PDPatience is how long a running member may take to answer. Without a majority, it never does.
const PDPatience = 10 * time.Second

// AskRunningPD returns what a running member of PD knows of its cluster.
func AskRunningPD(ctx context.Context, fs fsys.FS, d Deployment,
	member Node) (*pd.Evidence, error) {
	return askWithin(ctx, PDPatience, fs, d, member, (*pdclient.Client).Evidence)
}

// askWithin asks a member one question, and limits the wait for its answer.
func askWithin[T any](ctx context.Context, limit time.Duration, fs fsys.FS, d Deployment,
	member Node, ask func(*pdclient.Client, context.Context) (T, error)) (answer T, _ error) {
	client, err := connect(ctx, fs, d, member)
	if err != nil {
		return answer, err
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	return ask(client, ctx)
}

func connect(ctx context.Context, fs fsys.FS, d Deployment, member Node) (*pdclient.Client, error) {
	options, err := d.ReachPD(ctx, member.Advertised)
	if err != nil {
		return nil, err
	}
	return pdclient.New(fs, options)
}

// AskRegions returns the ranges, the epochs and the peers that a running PD knows. led has the ids
// of the regions whose leader it has heard from.
func AskRegions(ctx context.Context, fs fsys.FS, d Deployment, member Node) (all []raftstate.Region,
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

// HasLeader is a quick test before AskRunningPD, for a member that probably has no majority.
func HasLeader(ctx context.Context, fs fsys.FS, d Deployment, member Node) bool {
	hasLeader, _ := askWithin(ctx, PDPatience/2, fs, d, member, (*pdclient.Client).Ready)
	return hasLeader
}

// HasTiDB tells whether a TiDB has a lease in PD.
func HasTiDB(ctx context.Context, fs fsys.FS, d Deployment, member Node) bool {
	clients, _ := askWithin(ctx, PDPatience, fs, d, member, (*pdclient.Client).Registered)
	return slices.ContainsFunc(clients,
		func(c pdclient.Registered) bool { return c.Program == "TiDB" })
}

// heartbeatPatience is a little more than the 20 s after which PD calls a store disconnected.
const heartbeatPatience = 25 * time.Second

// FindHeartbeats returns those of some stores that are alive. PD still lists a store as up just
// after its death, so this waits until PD gets another heartbeat, or changes its mind.
func FindHeartbeats(ctx context.Context, fs fsys.FS, d Deployment, member Node,
	ids []uint64) ([]uint64, error) {
	client, err := connect(ctx, fs, d, member)
	if err != nil {
		return nil, err
	}
	defer progress.Begin(fs, "waiting for the next heartbeats of the silent stores").End()
	first := map[uint64]string{}
	for began := time.Now(); ; {
		stores, err := client.Stores(ctx)
		if err != nil {
			return nil, err
		}
		var living []uint64
		isSettled := true
		for _, s := range stores {
			// The state of a store in a scale-in says nothing about its heartbeats.
			mayLive := s.Reported && (s.State == "Up" || s.State == pdstate.StoreOffline)
			if !mayLive || !slices.Contains(ids, s.ID) {
				continue
			}
			first[s.ID] = cmp.Or(first[s.ID], s.LastHeartbeat)
			if s.LastHeartbeat != first[s.ID] {
				living = append(living, s.ID)
			} else {
				isSettled = false
			}
		}
		if isSettled || time.Since(began) > heartbeatPatience {
			return living, nil
		}
		if err := resume.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}
