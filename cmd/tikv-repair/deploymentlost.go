package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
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
	"github.com/tikv-repair/tikv-repair/resume/steps"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file decides which nodes of --tiup or --kube a command leaves out, before the command runs.
// A node is silent if its host does not answer, and empty if its directory has no data. In both
// cases it is gone, but may come back. It is lost only when the operator says so.

// reachNodes connects to nodes, and decides which of them are left out. A node may fail to answer
// only if the operator, now or at the last repair, has said that it is lost. check and status also
// go on without other nodes. lostHosts are the hosts that --failed-stores names.
func (a *app) reachNodes(cmd *cobra.Command, nodes deploy.Nodes, lostHosts []string) error {
	t := a.deployed
	// Leave out the nodes that are known to be lost, or to be no part of the cluster.
	t.leaveOutOfHold(cmd)
	a.leaveOutLostEarlier(cmd, nodes.Without(t.leftOut))
	if t.entireCluster || t.stopsServers() { // a hold must know whether any other store is left
		a.leaveOutFailedIDs(cmd)
	}
	if t.entireCluster {
		a.leaveOutScaled(cmd.Context())
	}
	failure := map[deploy.Node]error{}
	for i, s := range a.TryReach(t.tried.Dirs()) {
		failure[t.tried[i]] = s.Err
	}
	isUnreached := func(n deploy.Node) bool { return remote.Unreachable(failure[n]) }
	// PD and the clients are lost with their host. That is so if --failed-stores names the host, or
	// if one of its stores is left out for another reason than --without. But if the host answers,
	// only a disk is lost, and its other servers still count.
	t.leaveOut(t.Nodes.Without(t.chosen).Where(func(n deploy.Node) bool {
		onHost := func(other deploy.Node) bool { return other.Host == n.Host }
		tried := t.tried.Where(onHost)
		return n.Role != deploy.TiKV && len(tried.Where(isUnreached)) == len(tried) &&
			(slices.Contains(lostHosts, n.Host) ||
				len(tried) > 0 &&
					len(t.leftOut.Without(t.excluded).Of(deploy.TiKV).Where(onHost)) > 0)
	}), "the stores of the host are lost")
	if cmd.Name() == "check" && t.entireCluster && !isSet(cmd, "checksums") &&
		!cmd.Flag("for").Changed {
		a.leaveOutGone(cmd.Context(), failure)
	}
	if cmd.Name() == "status" { // it shows the nodes that answer, and names the others
		return nil
	}
	// Each node that is still needed must have answered.
	nodes = nodes.Without(t.leftOut)
	unreached := nodes.Where(isUnreached)
	errs := groupByCause(unreached, failure)
	for i := 1; i < len(errs); i++ { // each cause has its own next step
		a.PrintError(errs[i])
	}
	errs = errs[:min(len(errs), 1)]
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
	for _, why := range a.deployed.reasons {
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

// leaveOutGone lets check go on without the nodes that are silent or empty, if a store is left. No
// other command learns of that: the operator has to name them again.
func (a *app) leaveOutGone(ctx context.Context, failure map[deploy.Node]error) {
	t := a.deployed
	nodes := t.tried.Without(t.leftOut)
	probed := a.probe(ctx, nodes, false)
	if t.stopsServers() {
		// If PD has lost its majority, its members without usable data count as empty. In such a
		// deployment, people cannot type the steps that check would print for them.
		useless, _ := a.findLostMajority(ctx)
		for _, n := range useless {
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
	// The advice names a silent host itself, so that --failed-stores takes all its servers out.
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
	// All other nodes need --without, unless a lost host covers them. resume keeps the members of
	// PD that answer: it may need one for a new PD.
	others := slices.Concat(gone, silent.Without(gone)).Without(stores)
	t.gone.Others = others.IDs()
	others = others.Where(func(n deploy.Node) bool { return !slices.Contains(lostHosts, n.Host) })
	t.gone.Without = t.names(others)
	t.gone.WithoutAtResume = t.names(others.Where(
		func(n deploy.Node) bool { return n.Role != deploy.PD || failure[n] != nil }))
	t.implied = slices.Concat(t.implied, t.leaveOut(silent, look.NoAnswer),
		t.leaveOut(gone, look.NoData))
}

// findSilentClients returns the clients on the hosts of silent servers, and those on hosts without
// a server that do not answer. resume could not stop them.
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

// currentStores returns the nodes of TiKV among some, without those that PD does not count as
// stores. A deployment may still list a node after a scale-in.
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

// adviseLost adds to an error how to declare the nodes lost that are silent or empty.
func (a *app) adviseLost(cmd *cobra.Command, err error, silent deploy.Nodes) error {
	t := a.deployed
	nodes := t.tried.Without(t.leftOut)
	probed := a.probe(cmd.Context(), nodes, false)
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
		t.reasons = append(t.reasons, strings.Join(t.names(nodes), ", ")+" ("+why+")")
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

// leaveOutScaled leaves out the nodes that are listed, and that are no part of the cluster. A store
// that is only being removed still has replicas, so it counts.
func (a *app) leaveOutScaled(ctx context.Context) {
	t := a.deployed
	added := t.tried.Without(t.leftOut).Where(func(n deploy.Node) bool { return n.New })
	seen := a.probe(ctx, added, false)
	out := t.leaveOut(added.Where(func(n deploy.Node) bool { return seen[n].Empty }),
		"a scale-out has yet to start them")
	offline := t.remaining(deploy.TiKV).Where(func(n deploy.Node) bool { return n.Offline })
	if len(offline) > 0 {
		state := map[string]string{} // by address; the newest store has it
		for _, s := range slices.SortedFunc(slices.Values(a.readPDSummary(ctx).Stores),
			func(a, b pdstate.Store) int { return cmp.Compare(a.ID, b.ID) }) {
			state[s.Address] = s.State
		}
		out = append(out, t.leaveOut(offline.Where(func(n deploy.Node) bool {
			return state[n.Advertised] == pdstate.StoreTombstone
		}), "scaled in: PD has them as tombstones")...)
	}
	t.implied = append(t.implied, out...)
}

// leaveOutLostEarlier connects to nodes, and leaves out those that the last repair has taken for
// lost.
//
// To avoid waiting for dead hosts, it first skips the nodes of the lostNote. If the other stores do
// not confirm the note, it tries all nodes. If the backup of the repair is discarded, the note
// takes its place.
func (a *app) leaveOutLostEarlier(cmd *cobra.Command, nodes deploy.Nodes) {
	t, ctx, note := a.deployed, cmd.Context(), a.readNote()
	t.notedLost = t.nodesLostAt(note).Without(t.chosen)
	t.tried = nodes.Without(t.notedLost)
	t.lastRepair = a.findLastRepair(ctx)
	// InPlace means that TiKV has not run since the repair.
	confirmed := t.lastRepair.InPlace && t.lastRepair.LostNodes != nil &&
		len(t.notedLost.Without(t.nodesLostAt(t.lastRepair))) == 0
	if !confirmed && len(t.tried) < len(nodes) {
		t.tried = nodes
		t.lastRepair = a.findLastRepair(ctx)
	}
	// The noted repair is discarded if the stores know none, or only an older one that is undone.
	discarded := t.lastRepair.ID == "" || t.lastRepair.Undone &&
		slices.Contains(note.Earlier, t.lastRepair.ID)
	if discarded && note.ID != "" {
		t.lastRepair, t.lastRepair.InPlace = note, false
	} else if !discarded && t.entireCluster {
		a.writeNote(t.lastRepair)
	}
	// After an undo, no node counts as lost, except for the commands about that backup.
	if t.lastRepair.Undone && !slices.Contains([]string{"status", "undo", "discard"}, cmd.Name()) {
		return
	}
	lost := t.nodesLostAt(t.lastRepair).Without(t.chosen)
	if !t.lastRepair.InPlace { // since then, a new server may have taken the place of a lost one
		probed := a.probe(ctx, t.tried.Among(lost), !discarded)
		lost = lost.Where(func(n deploy.Node) bool {
			s, tried := probed[n]
			switch {
			case n.Role != deploy.TiKV && !discarded && !t.stopsServers() &&
				slices.Contains(afterRepair, cmd.Name()):
				// resume finds out whether it needs a member of PD. A hold has its own record, and
				// ends with new servers under the old names.
				return true
			case !tried:
				return n.Role == deploy.TiKV || n.Role == deploy.PD
			}
			// A stopped store is still the lost one, unless its id is above all ids of the plan.
			return s.Gone ||
				n.Role == deploy.TiKV && !discarded && !s.Runs && s.Store <= t.lastRepair.Highest
		})
	}
	why := "lost at " + t.lastRepair.ID
	if t.lastRepair.Undone {
		why = "no part of " + t.lastRepair.ID + ". It is undone, so they do not count as lost"
	}
	t.lost = t.leaveOut(lost, why)
	t.implied = append(t.implied, t.lost...)
}

var askLastRepair = ask.New("deploy/last-repair",
	func(j look.Job, _ context.Context, _ ask.None) (steps.LastRepair, error) {
		return steps.Last(j.FS, j.Dir)
	})

// findLastRepair reaches the nodes that are to be tried, and asks the stores for their newest
// repair.
func (a *app) findLastRepair(ctx context.Context) (last steps.LastRepair) {
	a.TryReach(a.deployed.tried.Dirs()) // all at once
	nodes := a.deployed.tried.Of(deploy.TiKV)
	// A store that cannot tell is no reason to leave out any. The command reports its error.
	answers := askLastRepair.Try(ctx, a.AtAll(a.TryReach(nodes.Dirs())), ask.None{})
	for _, o := range answers {
		if o.Err == nil && o.Answer.Supersedes(last) {
			last = o.Answer
		}
	}
	// A node that was a part of the repair is not lost, even if a lost store had its address.
	for i, o := range answers {
		if o.Err == nil && o.Answer.ID == last.ID {
			last.LostStores = slices.DeleteFunc(last.LostStores, nodes[i].HasAddress)
		}
	}
	return last
}

// nodesLostAt returns the nodes that a repair has taken for lost.
func (t *deployed) nodesLostAt(last steps.LastRepair) deploy.Nodes {
	return t.Nodes.Where(func(n deploy.Node) bool {
		return slices.Contains(last.LostNodes, n.ID()) ||
			n.Role == deploy.TiKV && slices.ContainsFunc(last.LostStores, n.HasAddress) ||
			n.Role == deploy.PD && slices.Contains(last.LostMembers, n.Name)
	})
}

// probeResult is what probe has found in the data directory of a node.
type probeResult struct {
	Empty bool // it has no data of TiKV or PD
	Gone  bool // it is empty, or its host cannot be reached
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
		if store.ReadRegions() == nil && len(store.Regions) > 0 {
			s.ReplicasOf = store.Ident.ClusterID
		}
		return s, store.Close()
	})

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

// route returns the way to a host. The attempt gives up early if the lostNote has all servers of
// that host.
func (t *deployed) route(ctx context.Context, at remote.Address) (remote.Route, error) {
	on := t.Nodes.Of(deploy.TiKV, deploy.PD).Named(at.Host)
	return t.Route(ctx, at, len(on) > 0 && len(on.Without(t.notedLost)) == 0)
}

// lostNote is a file in the user's cache. The stores know which nodes are lost, but without the
// note a command would wait for those before it can ask the others. After discard, only the note
// knows them: then it excuses a node that is silent or empty, and no other.
type lostNote struct {
	Topology string // the note is void for any other
	steps.LastRepair
}

// noteFile returns the path and the Topology of the lostNote. The path is "" if there is no cache.
func (t *deployed) noteFile(cache string) (file, topology string) {
	if cache != "" {
		file = path.Join(cache, t.Flag.Name+"-"+url.PathEscape(t.Flag.Value)+".json")
	}
	return file, fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, t.Source, t.Nodes.IDs())))
}

func (a *app) readNote() steps.LastRepair {
	file, topology := a.deployed.noteFile(a.CacheDir)
	var n lostNote
	if b, err := base.ReadText(a.FS, file, 1<<20); err != nil || json.Unmarshal(b, &n) != nil ||
		n.Topology != topology {
		return steps.LastRepair{}
	}
	return n.LastRepair
}

// writeNote keeps last for later commands. If it fails, they only wait longer.
func (a *app) writeNote(last steps.LastRepair) {
	file, topology := a.deployed.noteFile(a.CacheDir)
	if file == "" || len(a.deployed.nodesLostAt(last))+len(a.deployed.notedLost) == 0 {
		return
	}
	b, err := json.Marshal(lostNote{topology, last})
	if err == nil {
		err = a.FS.MkdirAll(path.Dir(file), 0o700)
	}
	if err == nil {
		err = base.ReplacePrivate(a.FS, file, ".tmp", b)
	}
	if err != nil {
		a.Log.Info("lost nodes not noted", "error", err.Error())
	}
}
