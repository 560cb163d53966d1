package ops

import (
	"context"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// A server can keep serving although its kubelet or its sshd is silent. This file looks for such
// servers, so that no command declares them lost.

// refuseHeartbeats fails if check would call a store missing, or a repair would declare it lost,
// while PD still hears from it.
func (c *Cluster) refuseHeartbeats(ctx context.Context) error {
	suspects, ids := c.facts.Operator.FailedStores, c.facts.Operator.FailedIDs
	if c.IsPlainCheck() {
		suspects = c.States.In(nodestate.Silent).Of(deploy.TiKV)
	}
	if len(suspects)+len(ids) == 0 || c.acceptsLivingStores() ||
		c.askRunningPD(ctx).ClusterID == 0 {
		return nil
	}
	names := map[uint64]string{}
	for _, s := range c.livePD.Stores {
		nodes := suspects.Where(func(n deploy.Node) bool { return n.IsStore(s) })
		if len(nodes) > 0 {
			names[s.ID] = nodes[0].ID()
		} else if slices.Contains(ids, s.ID) {
			names[s.ID] = s.Address
		}
	}
	living, err := deploy.FindHeartbeats(ctx, c.env.FS, c.Deployment, c.liveMember,
		slices.Sorted(maps.Keys(names)))
	if err != nil || len(living) == 0 {
		return err
	}
	var found []string
	for _, id := range living {
		found = append(found, fmt.Sprintf("%s (store %d)", names[id], id))
	}
	refusal := &errs.Error{Class: errs.ErrIO, Op: c.request.Command,
		Reason: new(problem.LivingStore).Name() + ": PD still gets heartbeats from " +
			strings.Join(found, ", ") +
			". These stores are NOT lost, and the cluster may be serving",
		Advice: hint.Say("restore the access to their nodes, and then: %s", c.Command("check"))}
	if !c.IsCheck() {
		refusal.Class = errs.ErrProblems
	}
	return refusal
}

var askListeners = rpc.New("deploy/listeners", Dir.findListeners)

// findListeners tells for each address whether it accepts a connection from this host.
func (Dir) findListeners(ctx context.Context, addresses []string) (map[string]bool, error) {
	listens, dialer := map[string]bool{}, net.Dialer{Timeout: 2 * time.Second}
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, address := range addresses {
		wg.Go(func() {
			if conn, err := dialer.DialContext(ctx, "tcp", address); err == nil {
				conn.Close()
				mu.Lock()
				defer mu.Unlock()
				listens[address] = true
			}
		})
	}
	wg.Wait()
	return listens, nil
}

// refuseListeners fails if a lost server that the run cannot reach accepts connections from a
// survivor. PD is stopped by then, and cannot tell. No flag accepts this: the two would be rival
// clusters.
func (c *Cluster) refuseListeners(ctx context.Context, lost deploy.Nodes) error {
	addressOf := func(n deploy.Node) string {
		return n.Advertised[strings.LastIndexByte(n.Advertised, '/')+1:] // without a scheme
	}
	silent := lost.Where(func(n deploy.Node) bool {
		state := c.Sight(n).State()
		return state == nodestate.Silent || state == nodestate.Blocked && c.isUnreached(n)
	})
	survivors, _ := c.env.Connect(c.ArgNodes.Of(deploy.TiKV).Dirs())
	if len(silent) == 0 || len(survivors) == 0 {
		return nil
	}
	var addresses []string
	for _, n := range silent {
		addresses = append(addresses, addressOf(n))
	}
	listens, err := askListeners.Of(ctx, survivors[0], addresses)
	living := silent.Where(func(n deploy.Node) bool { return listens[addressOf(n)] })
	if err != nil || len(living) == 0 {
		return err
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "resume",
		Reason: new(problem.LivingStore).Name() + ": these servers still accept connections: " +
			strings.Join(living.IDs(), ", ") + "; no claim was deleted, and nothing was started",
		Advice: hint.Say("only to lose their commits, power their nodes off, and run the same "+
			"command again; to keep them: %s", c.Command("undo"))}
}
