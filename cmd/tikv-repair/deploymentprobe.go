package main

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file finds out whether the data directory of a node is empty, and which store it has.

// probe looks into the data directories of nodes. If identify is set, it also opens each store, for
// Store, Runs and ReplicasOf.
func (a *app) probe(ctx context.Context, nodes deploy.Nodes,
	identify bool) map[deploy.Node]probeResult {
	seen := map[deploy.Node]probeResult{}
	for i, o := range askProbe.Try(ctx, a.AtAll(a.TryReach(nodes.Dirs())), identify) {
		o.Answer.Empty = o.Answer.Empty || errors.Is(o.Err, deploy.ErrNoVolume)
		o.Answer.Gone = o.Answer.Empty || remote.Unreachable(o.Err)
		o.Answer.Refuses = remote.Refused(o.Err)
		seen[nodes[i]] = o.Answer
	}
	return seen
}

// These constants name the two values of probe's last argument.
const onlyListDirs, openStores = false, true

// probeResult is what probe has found in the data directory of a node.
type probeResult struct {
	Empty bool // it has no data of TiKV or PD
	// Gone is true if the directory is empty, or cannot be reached. That includes a refused login,
	// so callers also look at Refuses.
	Gone bool
	// Refuses: its host answers, and refuses the login. Only the operator can call it lost.
	Refuses bool
	// Store is the id of a stopped store; 0: unknown. Runs: TiKV has locked the store.
	Store uint64
	Runs  bool
	// ReplicasOf is the cluster of a stopped store that has region records; else 0.
	ReplicasOf uint64
}

func (p probeResult) isSilentOrEmpty() bool { return p.Gone && !p.Refuses }

var askProbe = ask.New("deploy/sight",
	func(j look.Job, _ context.Context, identify bool) (s probeResult, _ error) {
		names, err := j.FS.List(j.Dir)
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return s, base.IO("list", j.Dir, err)
		}
		s.Empty = !slices.ContainsFunc(names,
			func(name string) bool { return name == "db" || name == "tablets" || name == "member" })
		if s.Empty || !identify {
			return s, nil
		}
		o := j.ReadOptions().PastDamage()
		o.NoRaft, o.NoRegions = true, true
		store, err := scan.Open(j.StoreFS(j.Dir), j.Dir, o)
		if err != nil {
			s.Runs = errors.Is(err, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun)
			return s, nil
		}
		s.Store = store.Ident.StoreID
		regionsErr := store.ReadRegions()
		if regionsErr == nil && len(store.Regions) > 0 {
			s.ReplicasOf = store.Ident.ClusterID
		}
		return s, store.Close()
	})
