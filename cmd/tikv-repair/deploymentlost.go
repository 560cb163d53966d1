package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file decides which nodes of --tiup or --kube a command leaves out, before the command runs.
// It uses these words for a node:
//   - silent: its host does not answer.
//   - refusing: its host answers, but refuses the login. The host is alive, so the tool never
//     suggests giving it up. remote.Unreachable is true for silent and for refusing hosts.
//   - empty: its directory has no data. The disk may just not be mounted.
//   - gone: silent or empty. The node may come back.
//   - lost: the operator has given it up, now or at the last repair.
//   - left out: this run does not use it, for any reason. All other nodes are the remaining ones.

// reachNodes connects to nodes, and leaves out those that are lost or no part of the cluster. If
// any other of them cannot be reached, it fails. There are two exceptions: status goes on without
// such nodes, and check does so for those that leaveOutGone accepts.
//
// lostHosts are the hosts that --failed-stores names.
func (a *app) reachNodes(cmd *cobra.Command, nodes deploy.Nodes, lostHosts []string) error {
	t := a.deployed
	// Leave out the nodes that are known to be lost, or to be no part of the cluster.
	t.leaveOutAsHoldDid(cmd)
	a.leaveOutLostEarlier(cmd, nodes.Without(t.leftOut))
	if t.entireCluster || t.stopsServers() { // a hold must know whether any other store is left
		a.leaveOutFailedIDs(cmd)
	}
	if t.entireCluster {
		a.leaveOutUnusedByScaling(cmd.Context())
	}
	// leaveOutLostEarlier has tried to connect to the nodes in t.tried. Collect the errors.
	failure := map[deploy.Node]error{}
	for i, s := range a.TryReach(t.tried.Dirs()) {
		failure[t.tried[i]] = s.Err
	}
	isUnreached := func(n deploy.Node) bool { return remote.Unreachable(failure[n]) }
	// If a host is lost, leave out its members of PD and its clients too, unless the arguments name
	// them (t.namedByArgs).
	isLostHost := func(host string) bool {
		onHost := func(n deploy.Node) bool { return n.Host == host }
		tried := t.tried.Where(onHost)
		if len(tried.Where(isUnreached)) < len(tried) {
			return false // a node on it was reached, so at most a disk is lost
		}
		if slices.Contains(lostHosts, host) {
			return true
		}
		// --without alone does not say that a store is lost.
		lostStores := t.leftOut.Without(t.namedByWithout).Of(deploy.TiKV).Where(onHost)
		return len(tried) > 0 && len(lostStores) > 0
	}
	onLostHosts := t.Nodes.Without(t.namedByArgs).Where(func(n deploy.Node) bool {
		return n.Role != deploy.TiKV && isLostHost(n.Host)
	})
	t.leaveOut(onLostHosts, "the stores of the host are lost")
	isPlainCheck := cmd.Name() == "check" && !isSet(cmd, "checksums") && !cmd.Flag("for").Changed
	if isPlainCheck && t.entireCluster {
		a.leaveOutGone(cmd.Context(), failure)
	}
	if cmd.Name() == "status" { // it shows the nodes that answer, and names the others
		return nil
	}
	// Each node that is still needed must have answered.
	nodes = nodes.Without(t.leftOut)
	unreached := nodes.Where(isUnreached)
	errs := groupByCause(unreached, failure)
	if len(errs) > 1 {
		// Return only the first cause. Print the others here, each with its own next step.
		for _, err := range errs[1:] {
			a.PrintError(err)
		}
		errs = errs[:1]
	}
	for _, n := range nodes.Without(unreached) {
		errs = append(errs, failure[n])
	}
	err := a.FirstError(errs)
	// Suggest declaring the silent nodes lost. But if no node at all was reached, ssh is more
	// likely at fault.
	silent := unreached.Where(func(n deploy.Node) bool { return !remote.Refused(failure[n]) })
	if len(silent) == 0 || len(unreached) == len(nodes) {
		return err
	}
	return a.adviseLost(cmd, err, silent)
}

// sayLeftOut names the nodes that the run leaves out.
func (a *app) sayLeftOut() {
	for _, why := range a.deployed.leftOutLines {
		a.Say("left out: %s", why)
	}
}

// groupByCause returns one error for the hosts that are silent, and then one for each reason for
// which hosts refuse the login.
func groupByCause(unreached deploy.Nodes, failure map[deploy.Node]error) (errs []error) {
	refusing := unreached.Where(func(n deploy.Node) bool { return remote.Refused(failure[n]) })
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

// leaveOutGone lets check go on without the nodes that are gone, so that it can suggest a repair of
// the others. It does nothing if no store would remain. failure has each node's connection error.
//
// This does not make the nodes lost. For any later command, the operator has to name them.
func (a *app) leaveOutGone(ctx context.Context, failure map[deploy.Node]error) {
	t := a.deployed
	nodes := t.tried.Without(t.leftOut)
	probed := a.probe(ctx, nodes, onlyListDirs)
	if t.stopsServers() {
		// On Kubernetes, if PD has lost its majority, members without usable data count as empty.
		// Otherwise check would print manual steps for them, which people cannot type there.
		withoutData, _ := a.findLostMajority(ctx)
		for _, n := range withoutData {
			probed[n] = probeResult{Empty: true, Gone: true}
		}
	}
	gone := nodes.Where(func(n deploy.Node) bool { return probed[n].Gone && !probed[n].Refuses })
	if len(gone) == 0 || len(nodes.Without(gone).Of(deploy.TiKV)) == 0 {
		return
	}
	// Describe the nodes in t.gone, from which check builds its advice and its exit status.
	silent := gone.Where(func(n deploy.Node) bool { return !probed[n].Empty })
	known := a.readPDSummary(ctx).Stores
	stores := currentStores(gone, known)
	t.gone = look.Gone{Members: len(gone.Of(deploy.PD)), Class: base.ErrNotStore}
	if len(silent) > 0 {
		t.gone.Class = base.ErrIO
		if failure[silent[0]] != nil {
			a.PrintError(groupByCause(silent, failure)[0])
		}
		silent = append(silent, a.findSilentClients(silent)...)
	}
	// If all remaining stores of a host are silent, the advice names the host instead of the
	// stores. --failed-stores HOST then also leaves out its members of PD and its clients.
	var lostHosts []string
	for _, n := range stores {
		m := look.MissingStore{Address: addressIn(known, n), Node: n.ID(), Why: look.NoData}
		if slices.Contains(silent, n) {
			m.Why = look.NoAnswer
			if len(t.remaining(deploy.TiKV).Named(n.Host).Without(stores.Among(silent))) == 0 {
				m.Host, lostHosts = n.Host, append(lostHosts, n.Host)
			}
		}
		t.gone.Stores = append(t.gone.Stores, m)
	}
	// --failed-stores is only for stores. The advice names the other nodes in --without, unless
	// they are on one of the lostHosts. For resume, it does not name the empty members of PD that
	// were reached: resume may need one of them for a new PD.
	others := slices.Concat(gone, silent.Without(gone)).Without(stores)
	t.gone.Others = others.IDs()
	others = others.Where(func(n deploy.Node) bool { return !slices.Contains(lostHosts, n.Host) })
	t.gone.Without = t.names(others)
	t.gone.WithoutAtResume = t.names(others.Where(
		func(n deploy.Node) bool { return n.Role != deploy.PD || failure[n] != nil }))
	// t.omittedFromAdvice keeps these nodes out of the --without that every suggested command gets.
	outAsSilent := t.leaveOut(silent, look.NoAnswer)
	outAsEmpty := t.leaveOut(gone, look.NoData)
	t.omittedFromAdvice = slices.Concat(t.omittedFromAdvice, outAsSilent, outAsEmpty)
}

// findSilentClients returns the clients, such as TiDB, whose hosts are silent. The advice must
// leave them out, because resume could not stop them.
//
// silent are the silent nodes of TiKV and PD. A client on one of their hosts needs no test. If the
// run has not tried the host of a client yet, findSilentClients tries it now.
func (a *app) findSilentClients(silent deploy.Nodes) deploy.Nodes {
	t := a.deployed
	onHostOf := func(nodes deploy.Nodes) func(deploy.Node) bool {
		return func(n deploy.Node) bool { return len(nodes.Named(n.Host)) > 0 }
	}
	all := t.remaining(deploy.Clients...)
	found, apart := all.Where(onHostOf(silent)), all.Without(all.Where(onHostOf(t.tried)))
	for i, s := range a.TryReach(apart.Dirs()) {
		if remote.Unreachable(s.Err) && !remote.Refused(s.Err) {
			found = append(found, apart[i])
		}
	}
	return found
}

// currentStores returns the nodes that PD knows as stores, and not as tombstones. A deployment may
// still list a node after a scale-in. known are the stores of PD. If there are none, PD could not
// tell, and all nodes of TiKV are returned.
func currentStores(nodes deploy.Nodes, known []pdstate.Store) deploy.Nodes {
	return nodes.Of(deploy.TiKV).Where(func(n deploy.Node) bool {
		return len(known) == 0 || slices.ContainsFunc(known, func(s pdstate.Store) bool {
			return n.IsStore(s) && s.State != pdstate.StoreTombstone
		})
	})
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

// adviseLost returns err with advice about the nodes that are gone: how to bring them back, and
// which flags declare them lost. silent are the nodes that the caller has found silent.
//
// It returns err unchanged if no node is silent and no store is gone. It also does so if all nodes
// are gone, because no node would remain for the command.
func (a *app) adviseLost(cmd *cobra.Command, err error, silent deploy.Nodes) error {
	t := a.deployed
	nodes := t.tried.Without(t.leftOut)
	probed := a.probe(cmd.Context(), nodes, onlyListDirs)
	gone := nodes.Where(func(n deploy.Node) bool { return probed[n].Gone && !probed[n].Refuses })
	if len(silent)+len(gone.Of(deploy.TiKV)) == 0 || len(gone) == len(nodes) {
		return err
	}
	// First advise how to bring the nodes back, and only then how to give them up.
	next := base.Advice(err)
	if empty := gone.Without(silent); len(silent) == 0 {
		next = advice.Say("mount the disks of %s", strings.Join(empty.IDs(), ", "))
	} else if len(empty) > 0 {
		next = advice.Say("%s; mount the disks of %s", next, strings.Join(empty.IDs(), ", "))
	}
	if t.lastRepair.Undone && len(gone.Among(t.nodesLostAt(t.lastRepair))) > 0 {
		next = advice.Say("%s; %s is undone, so no node counts as lost", next, t.lastRepair.ID)
	}
	ids := func(nodes deploy.Nodes) string { return strings.Join(nodes.IDs(), ",") }
	flags := advice.Say("`--without %s`", ids(gone))
	kv := currentStores(gone, a.readPDSummary(cmd.Context()).Stores)
	if len(kv) > 0 && cmd.Flag("failed-stores") != nil {
		flags = advice.Say("`--failed-stores %s`", ids(kv))
		if rest := gone.Without(kv); len(rest) > 0 {
			flags = advice.Say("`--failed-stores %s --without %s`", ids(kv), ids(rest))
		}
	}
	return advise(err,
		advice.Say("%s; only if their disks are lost for ever, add: %s", next, flags))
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

// The values for the argument identify of probe.
const onlyListDirs, openStores = false, true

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
