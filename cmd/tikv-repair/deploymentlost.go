package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/remote"
)

// This file decides which nodes of --tiup or --kube a command leaves out, before the command runs.
// It uses these words for a node:
//   - silent: its host does not answer.
//   - refusing: its host answers, but refuses the login. The host is alive, so the tool never
//     suggests giving it up. remote.Unreachable is true for silent and for refusing hosts.
//   - gone: silent, or its directory is empty. The node may come back.
//   - lost: the operator has given it up, now or at the last repair.
//   - left out: this run does not use it, for any reason. All other nodes are the remaining ones.

// reachOrLeaveOut connects to nodes, and leaves out those that are lost or no part of the cluster.
// It fails if the command needs a node that cannot be reached. failedHosts are the hosts that
// --failed-stores names.
func (a *app) reachOrLeaveOut(cmd *cobra.Command, nodes deploy.Nodes, failedHosts []string) error {
	t := a.deployed
	t.inheritHoldExclusions(cmd) // a repair in progress has recorded the nodes that it leaves out
	a.connectAndLeaveOutLost(cmd, nodes.Without(t.leftOut))
	// Find the nodes of the store ids in --failed-stores. A hold needs that even if the arguments
	// name the stores: it must know whether they are all the stores that remain.
	if t.entireCluster || t.stopsServers() {
		a.leaveOutFailedIDs(cmd)
	}
	if t.entireCluster {
		a.leaveOutUnusedByScaling(cmd.Context())
	}

	failure := a.collectConnectErrors()
	t.leaveOutRestOfLostHosts(failedHosts, failure)
	isPlainCheck := cmd.Name() == "check" && !isSet(cmd, "checksums") && !cmd.Flag("for").Changed
	if isPlainCheck && t.entireCluster { // it goes on, to suggest a repair of the other nodes
		a.leaveOutGone(cmd.Context(), failure)
	}
	if cmd.Name() == "status" { // it shows the nodes that answer, and names the others
		return nil
	}
	return a.requireReached(cmd, nodes.Without(t.leftOut), failure)
}

// connectErrors has the result of connecting to each node; nil for success.
type connectErrors map[deploy.Node]error

func (e connectErrors) isUnreached(n deploy.Node) bool { return remote.Unreachable(e[n]) }
func (e connectErrors) isRefusing(n deploy.Node) bool  { return remote.Refused(e[n]) }

// collectConnectErrors returns the results for the nodes that the run has tried to reach. It opens
// no new connection, because TryReach remembers each attempt.
func (a *app) collectConnectErrors() connectErrors {
	tried, failure := a.deployed.tried, connectErrors{}
	for i, s := range a.TryReach(tried.Dirs()) {
		failure[tried[i]] = s.Err
	}
	return failure
}

// leaveOutRestOfLostHosts leaves out the members of PD and the clients on lost hosts, unless the
// arguments name them.
func (t *deployed) leaveOutRestOfLostHosts(failedHosts []string, failure connectErrors) {
	rest := t.Nodes.Without(t.namedByArgs).Where(func(n deploy.Node) bool {
		return n.Role != deploy.TiKV && t.isLostHost(n.Host, failedHosts, failure)
	})
	t.leaveOut(rest, "the stores of the host are lost")
}

// isLostHost tells whether an entire host is lost, and not just one of its disks.
func (t *deployed) isLostHost(host string, failedHosts []string, failure connectErrors) bool {
	onHost := func(n deploy.Node) bool { return n.Host == host }
	wasReached := func(n deploy.Node) bool { return !failure.isUnreached(n) }
	tried := t.tried.Where(onHost)
	switch {
	case slices.ContainsFunc(tried, wasReached):
		return false
	case slices.Contains(failedHosts, host): // the operator says so
		return true
	case len(tried) == 0: // nothing is known of the host
		return false
	}
	// The host cannot be reached, so it is lost if one of its stores is. --without alone does not
	// say that a store is lost.
	lostStores := t.leftOut.Without(t.namedByWithout).Of(deploy.TiKV)
	return slices.ContainsFunc(lostStores, onHost)
}

// requireReached fails unless the run has connected to all needed nodes.
func (a *app) requireReached(cmd *cobra.Command, needed deploy.Nodes, failure connectErrors) error {
	err := a.reportConnectErrors(needed, failure)
	unreached := needed.Where(failure.isUnreached)
	silent := unreached.Without(unreached.Where(failure.isRefusing))
	// Suggest declaring the silent nodes lost. But if no node at all was reached, ssh is more
	// likely at fault.
	if len(silent) == 0 || len(unreached) == len(needed) {
		return err
	}
	return a.adviseLost(cmd, err, silent)
}

// reportConnectErrors returns the first error of nodes, and prints the others. Unreached hosts come
// first.
func (a *app) reportConnectErrors(nodes deploy.Nodes, failure connectErrors) error {
	unreached := nodes.Where(failure.isUnreached)
	var errs []error
	if causes := groupByCause(unreached, failure); len(causes) > 0 {
		errs = append(errs, causes[0])
		for _, err := range causes[1:] {
			a.PrintError(err) // each with its own next step
		}
	}
	for _, n := range nodes.Without(unreached) {
		errs = append(errs, failure[n])
	}
	return a.FirstError(errs)
}

// groupByCause returns one error for the hosts that are silent, and then one for each reason for
// which hosts refuse the login.
func groupByCause(unreached deploy.Nodes, failure connectErrors) (errs []error) {
	refusing := unreached.Where(failure.isRefusing)
	if silent := unreached.Without(refusing); len(silent) > 0 {
		errs = append(errs, withOtherHosts(failure[silent[0]], "No answer from %s, either", silent))
	}
	cause := func(n deploy.Node) string {
		return strings.ReplaceAll(base.Reason(failure[n]), n.Data.Host, "")
	}
	for len(refusing) > 0 {
		alike := refusing.Where(func(n deploy.Node) bool { return cause(n) == cause(refusing[0]) })
		errs = append(errs, withOtherHosts(failure[alike[0]], "The same on %s", alike))
		refusing = refusing.Without(alike)
	}
	return errs
}

// withOtherHosts adds the hosts of some nodes to the error of the first one. format has one %s.
func withOtherHosts(first error, format string, nodes deploy.Nodes) error {
	var others []string
	for _, n := range nodes {
		if n.Host != nodes[0].Host && !slices.Contains(others, n.Host) {
			others = append(others, n.Host)
		}
	}
	if len(others) == 0 {
		return first
	}
	return fmt.Errorf("%w. %s", first, fmt.Sprintf(format, strings.Join(others, ", ")))
}

// leaveOutUnusedByScaling leaves out two kinds of nodes that the deployment lists, but that have no
// replicas:
//   - A node that a scale-out has added (New), if its directory is still empty.
//   - A store that a scale-in removes (Offline), if PD already has it as a tombstone. Until then
//     the store may have replicas, so it stays.
func (a *app) leaveOutUnusedByScaling(ctx context.Context) {
	t := a.deployed
	added := t.tried.Without(t.leftOut).Where(func(n deploy.Node) bool { return n.New })
	seen := a.probe(ctx, added, onlyListDirs)
	out := t.leaveOut(added.Where(func(n deploy.Node) bool { return seen[n].Empty }),
		"a scale-out has yet to start them")
	offline := t.remaining(deploy.TiKV).Where(func(n deploy.Node) bool { return n.Offline })
	if len(offline) > 0 {
		state := map[string]string{} // by address; the newest store has it
		for _, s := range slices.SortedFunc(slices.Values(a.readPDSummary(ctx).Stores),
			func(a, b pdstate.Store) int { return cmp.Compare(a.ID, b.ID) }) {
			state[s.Address] = s.State
		}
		removed := offline.Where(func(n deploy.Node) bool {
			return state[n.Advertised] == pdstate.StoreTombstone
		})
		removed = t.leaveOut(removed, "scaled in: PD has them as tombstones")
		out = append(out, removed...)
	}
	t.omittedFromAdvice = append(t.omittedFromAdvice, out...)
}

// leaveOut takes nodes out of the run, and records why. It returns those that were not out before.
func (t *deployed) leaveOut(nodes deploy.Nodes, why string) deploy.Nodes {
	nodes = t.Nodes.Among(nodes).Without(t.leftOut)
	t.leftOut = append(t.leftOut, nodes...)
	if len(nodes) > 0 {
		t.leftOutLines = append(t.leftOutLines, strings.Join(t.names(nodes), ", ")+" ("+why+")")
	}
	return nodes
}

// sayLeftOut names the nodes that the run leaves out.
func (a *app) sayLeftOut() {
	for _, why := range a.deployed.leftOutLines {
		a.Say("left out: %s", why)
	}
}

// names returns a value of --without for some nodes: the host, if all of its nodes are among them.
func (t *deployed) names(nodes deploy.Nodes) (names []string) {
	for _, n := range nodes {
		if len(t.Nodes.Named(n.Host).Without(nodes)) == 0 {
			names = append(names, n.Host)
		} else {
			names = append(names, n.ID())
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
