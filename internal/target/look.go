package target

import (
	"context"
	"errors"
	"os"
	"slices"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/internal/nodestate"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file collects what the nodes say of themselves.

// Dir is a data directory on its own host. Attached to an ask.Local, it answers the questions of
// this package.
type Dir struct {
	FS base.FS
	// Name is Path as the operator types it.
	Path, Name string
	// Open opens a store despite damage, without its raft logs and its regions.
	Open func() (*scan.Store, error)
}

// depth says how far a look goes.
type depth int

const (
	listDir depth = iota
	openStore
)

var askSight = ask.New("deploy/sight", Dir.look)

func (d Dir) look(_ context.Context, how depth) (s nodestate.Sight, _ error) {
	names, err := d.FS.List(d.Path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return s, base.IO("list", d.Path, err)
	}
	s.Empty = !slices.ContainsFunc(names,
		func(name string) bool { return name == "db" || name == "tablets" || name == "member" })
	if s.Empty || how == listDir {
		return s, nil
	}
	store, err := d.Open()
	if err != nil {
		s.Runs = errors.Is(err, base.ErrInUse) && !errors.Is(err, base.ErrOtherRun)
		return s, nil
	}
	s.Store, s.Cluster = store.Ident.StoreID, store.Ident.ClusterID
	s.HasReplicas = store.ReadRegions() == nil && len(store.Regions) > 0
	return s, store.Close()
}

// look connects to nodes, and adds what it finds in their directories to the facts. An error of the
// disk is not among them: the command that needs the directory reports it.
func (c *Cluster) look(ctx context.Context, nodes deploy.Nodes, how depth) {
	dirs, errs := c.env.Connect(nodes.Dirs())
	for i, o := range askSight.Try(ctx, dirs, how) {
		if errs[i] != nil || remote.Unreachable(o.Err) {
			o.Answer.Err = o.Err
		}
		c.facts.Seen[nodes[i]] = o.Answer
	}
}

// wasTried tells whether the run has tried to reach a node.
func (c *Cluster) wasTried(n deploy.Node) bool {
	_, tried := c.facts.Seen[n]
	return tried
}

// lookAtFailedIDs collects the facts that link the ids in --failed-stores to nodes.
func (c *Cluster) lookAtFailedIDs(ctx context.Context) {
	var candidates deploy.Nodes
	for _, id := range c.facts.Operator.FailedIDs {
		nodes := c.facts.NodesOfStore(id)
		if len(nodes) == 0 {
			nodes = c.Nodes
		}
		candidates = append(candidates, nodes...)
	}
	c.look(ctx, c.Remaining(deploy.TiKV).Among(candidates), openStore)
}

// lookFurtherForCheck collects two more facts that the advice of check needs.
func (c *Cluster) lookFurtherForCheck(ctx context.Context) {
	// On Kubernetes, if PD has lost its majority, members without usable data count as empty.
	// Otherwise check would print manual steps for them, which people cannot type there.
	if c.StopsServers() {
		withoutData, _ := c.findLostMajority(ctx)
		for _, n := range withoutData {
			c.facts.Seen[n] = nodestate.Sight{Empty: true}
		}
	}
	if len(c.States.In(nodestate.Silent)) == 0 {
		return
	}
	// The advice must leave out silent clients, because resume could not stop them.
	clients := c.Remaining(deploy.Clients...).Where(func(n deploy.Node) bool {
		return !slices.ContainsFunc(c.Nodes.Named(n.Host), c.wasTried)
	})
	_, errs := c.env.Connect(clients.Dirs())
	for i, n := range clients {
		c.facts.Seen[n] = nodestate.Sight{Err: errs[i]}
	}
}
