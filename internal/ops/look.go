package ops

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"syscall"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file collects what the nodes say of themselves.

// Dir is a data directory on its own host. Attached to an rpc.Local, it answers the questions of
// this package.
type Dir struct {
	FS fsys.FS
	// Name is Path as the operator types it.
	Path, Name string
	// Open opens a store despite damage, without its raft logs and its regions. With mayRun, it
	// also opens one that TiKV has locked.
	Open func(mayRun bool) (*scan.Store, error)
	// ReadOptions returns the file system and the options with which the command reads a store.
	ReadOptions func() (fsys.FS, scan.Options)
}

// depth says how far a look goes.
type depth int

const (
	listDir depth = iota
	openStore
)

var askSight = rpc.New("deploy/sight", Dir.look)

func (d Dir) look(_ context.Context, how depth) (s nodestate.Sight, _ error) {
	names, err := d.FS.List(d.Path)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		s.Obstacle = describeObstacle(err)
		return s, nil
	}
	s.Empty = !slices.ContainsFunc(names, func(name string) bool {
		return slices.Contains([]string{"db", "tablets", "member", pd.StagedMember}, name)
	})
	s.HasJoinFile = slices.Contains(names, "join")
	s.BeforeRevivals = slices.DeleteFunc(names,
		func(name string) bool { return !strings.HasPrefix(name, steps.KeptPrefix) })
	if s.Empty || how == listDir {
		return s, nil
	}
	const stopped, mayRun = false, true
	store, err := d.Open(stopped)
	if s.Runs = errors.Is(err, errs.ErrInUse) && !errors.Is(err, errs.ErrOtherRun); s.Runs {
		store, err = d.Open(mayRun)
	}
	if err != nil {
		s.Obstacle = describeObstacle(err)
		return s, nil
	}
	s.Store, s.Cluster = store.Ident.StoreID, store.Ident.ClusterID
	regionsErr := store.ReadRegions()
	s.HasReplicas = regionsErr != nil || len(store.Regions) > 0
	return s, store.Close()
}

// describeObstacle returns the reason of an error behind which sound data may be. It returns "" for
// a dead disk, and for damage that keeps a store from opening.
func describeObstacle(err error) string {
	if errs.Unreadable(err) || errors.Is(err, errs.ErrNotStore) || errors.Is(err, syscall.EIO) {
		return ""
	}
	return errs.Reason(err)
}

// look connects to nodes, and adds what it finds in their directories to the facts.
func (c *Cluster) look(ctx context.Context, nodes deploy.Nodes, how depth) {
	dirs, _ := c.env.Connect(nodes.Dirs())
	for i, o := range askSight.Try(ctx, dirs, how) {
		o.Answer.Err = o.Err
		c.noteSight(nodes[i], o.Answer)
	}
}

func (c *Cluster) noteSight(n deploy.Node, s nodestate.Sight) {
	c.answered[n] = c.answered[n] || s.Err == nil || transport.IsCut(s.Err)
	s.HasAnswered = c.answered[n]
	c.facts.Seen[n] = s
}

// wasTried tells whether the run has tried to reach a node.
func (c *Cluster) wasTried(n deploy.Node) bool {
	_, tried := c.facts.Seen[n]
	return tried
}

// lookAtFailedStores opens each store that --failed-stores may mean. That links its ids to nodes,
// and shows whether the stores are really lost.
func (c *Cluster) lookAtFailedStores(ctx context.Context) {
	stores, named := c.Nodes.Of(deploy.TiKV), c.facts.Operator.FailedStores
	if c.facts.Last.InPlace { // nothing waits for a store that is given up already
		stores = stores.Without(c.lostAtLastRepair())
	}
	var byID deploy.Nodes
	for _, id := range c.facts.Operator.FailedIDs {
		nodes := c.facts.NodesOfStore(id)
		if len(nodes) == 0 {
			nodes = stores
		}
		byID = append(byID, nodes...)
	}
	if c.acceptsLivingStores() {
		// A read of a dying disk can hang, so only look whether these hosts answer.
		c.look(ctx, stores.Among(named), listDir)
		stores = stores.Without(named)
	}
	c.look(ctx, stores.Among(slices.Concat(named, byID)), openStore)
}

// lookFurtherForCheck collects two more facts that the advice of check needs.
func (c *Cluster) lookFurtherForCheck(ctx context.Context) {
	// If PD has lost its majority, members without usable data count as empty. Otherwise check
	// would print manual steps for members that the deployment joins by itself.
	if c.Capabilities().JoinsMembers {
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
		c.noteSight(n, nodestate.Sight{Err: errs[i]})
	}
}
