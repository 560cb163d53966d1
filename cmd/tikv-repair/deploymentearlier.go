package main

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/resume/steps"
)

// This file remembers lost nodes from one command to the next, under --tiup and --kube. After
// "recover --failed-stores h3", a plain "resume" leaves h3 out, too.
//
// There are two sources. The backup of the repair, on the surviving stores, is the one that counts.
// The lostNote, in the user's cache, is a copy that can be read before any host is asked.

// earlierLosses describes the nodes that were lost before this run.
type earlierLosses struct {
	// notedLost are the nodes that the note calls lost. The note may be out of date.
	notedLost deploy.Nodes
	// lastRepair is the newest repair of the cluster.
	lastRepair steps.LastRepair
	// outsideLastRepair are the nodes that this run leaves out because of lastRepair.
	outsideLastRepair deploy.Nodes
}

// connectAndLeaveOutLost connects to nodes, finds the last repair, and leaves out the nodes that
// this repair has given up. It never leaves out a node that the arguments name.
func (a *app) connectAndLeaveOutLost(cmd *cobra.Command, nodes deploy.Nodes) {
	t, note := a.deployed, a.readNote()
	t.notedLost = t.nodesLostAt(note).Without(t.namedByArgs)
	t.lastRepair, t.tried = a.findLastRepair(cmd.Context(), nodes)

	hasBackup := !isBackupDiscarded(note, t.lastRepair)
	switch {
	case hasBackup && t.entireCluster:
		a.writeNote(t.lastRepair)
	case !hasBackup && note.ID != "":
		// Only the note still knows the repair, and it cannot rule out that TiKV has run since.
		t.lastRepair = assumeRunSince(note)
	}
	a.leaveOutLostAtLastRepair(cmd, hasBackup)
}

// findLastRepair returns the newest repair that the stores know, and the nodes that it has tried to
// reach. To avoid a wait for dead hosts, it first skips the nodes that the note calls lost. It
// tries them only if the other stores do not confirm the note.
func (a *app) findLastRepair(ctx context.Context,
	nodes deploy.Nodes) (last steps.LastRepair, tried deploy.Nodes) {
	t := a.deployed
	survivors := nodes.Without(t.notedLost)
	last = a.askForLastRepair(ctx, survivors)
	if t.confirmsNote(last) || len(survivors) == len(nodes) {
		return last, survivors
	}
	return a.askForLastRepair(ctx, nodes), nodes
}

// confirmsNote tells whether a repair has given up all noted nodes, and TiKV has not run since.
func (t *deployed) confirmsNote(last steps.LastRepair) bool {
	// Only a repair under --tiup or --kube lists lost nodes, as the note does.
	listsNodes := last.LostNodes != nil
	return !mayHaveRunSince(last) && listsNodes &&
		len(t.notedLost.Without(t.nodesLostAt(last))) == 0
}

// mayHaveRunSince tells whether TiKV may have run since a repair began.
func mayHaveRunSince(last steps.LastRepair) bool { return !last.InPlace }

// assumeRunSince returns a copy of last for which mayHaveRunSince is true.
func assumeRunSince(last steps.LastRepair) steps.LastRepair {
	last.InPlace = false
	return last
}

// isBackupDiscarded tells whether the stores lack the backup of the noted repair. They then know no
// repair, or only an older one that is undone.
func isBackupDiscarded(note, onStores steps.LastRepair) bool {
	olderAndUndone := onStores.Undone && slices.Contains(note.Earlier, onStores.ID)
	return onStores.ID == "" || olderAndUndone
}

// leaveOutLostAtLastRepair leaves out the nodes that the last repair has given up, unless new
// servers have replaced them.
func (a *app) leaveOutLostAtLastRepair(cmd *cobra.Command, hasBackup bool) {
	t, last := a.deployed, a.deployed.lastRepair
	// After an undo, no node counts as lost. The commands about the backup still leave these nodes
	// out, because they took no part in the repair.
	if last.Undone && !slices.Contains(backupCommands, cmd.Name()) {
		return
	}
	lost := t.nodesLostAt(last).Without(t.namedByArgs)
	if mayHaveRunSince(last) {
		lost = a.findStillLost(cmd, lost, hasBackup)
	}
	why := "lost at " + last.ID
	if last.Undone {
		why = "no part of " + last.ID + ". It is undone, so they do not count as lost"
	}
	t.outsideLastRepair = t.leaveOut(lost, why)
	// Suggested commands need no --without for these nodes: they will find the same repair.
	t.omittedFromAdvice = append(t.omittedFromAdvice, t.outsideLastRepair...)
}

// findStillLost returns the nodes of lost that are still lost. The cluster may have run since the
// repair, so a new server may have the address of a lost one. hasBackup tells whether the stores
// still have the repair's backup.
func (a *app) findStillLost(cmd *cobra.Command, lost deploy.Nodes, hasBackup bool) deploy.Nodes {
	t, ctx := a.deployed, cmd.Context()
	if !hasBackup {
		// The note may be out of date, so it alone excludes no node that answers and has data.
		probed := a.probe(ctx, t.tried.Among(lost), onlyListDirs)
		return lost.Where(func(n deploy.Node) bool { return isStillAbsent(n, probed) })
	}
	probed := a.probe(ctx, t.tried.Among(lost), openStores)
	return lost.Where(func(n deploy.Node) bool {
		if isStillAbsent(n, probed) {
			return true
		}
		if n.Role == deploy.TiKV {
			return !t.isReplacementStore(probed[n])
		}
		return t.ignoresReturnedPDAndClients(cmd)
	})
}

// isStillAbsent tells whether a lost node is empty or unreachable. Without a probe, it assumes so
// for TiKV and PD. Clients, such as TiDB, are never probed, so that assumption would keep them lost
// for ever.
func isStillAbsent(n deploy.Node, probed map[deploy.Node]probeResult) bool {
	if result, ok := probed[n]; ok {
		return result.Gone
	}
	return n.Role == deploy.TiKV || n.Role == deploy.PD
}

// isReplacementStore tells whether the store on a lost node counts as a new one. It does if it
// runs, or if its id is higher than all store ids in the repair's plan.
func (t *deployed) isReplacementStore(found probeResult) bool {
	return found.Runs || found.Store > t.lastRepair.Highest
}

// ignoresReturnedPDAndClients tells whether lost members of PD and lost clients stay left out even
// if they answer again. That is so under tiup, for the commands about the last repair. If resume
// needs such a member, it takes the member back itself.
//
// On Kubernetes, the hold records the lost nodes instead, and new servers later get their names.
func (t *deployed) ignoresReturnedPDAndClients(cmd *cobra.Command) bool {
	underTiup := !t.stopsServers()
	return underTiup && slices.Contains(afterRepair, cmd.Name())
}

var askLastRepair = ask.New("deploy/last-repair",
	func(j look.Job, _ context.Context, _ ask.None) (steps.LastRepair, error) {
		return steps.Last(j.FS, j.Dir)
	})

// askForLastRepair connects to nodes, and returns the newest repair that any of their stores knows.
// Its ID is "" if there is none.
func (a *app) askForLastRepair(ctx context.Context, nodes deploy.Nodes) (last steps.LastRepair) {
	a.TryReach(nodes.Dirs()) // opens all sessions in parallel; later calls reuse them
	stores := nodes.Of(deploy.TiKV)
	endpoints := a.AtAll(a.TryReach(stores.Dirs()))
	// Skip a store that fails to answer. The command reports its error later.
	answers := askLastRepair.Try(ctx, endpoints, ask.None{})
	for _, o := range answers {
		if o.Err == nil && o.Answer.Supersedes(last) {
			last = o.Answer
		}
	}
	// A node that was a part of the repair is not lost, even if a lost store had its address.
	for i, o := range answers {
		if o.Err == nil && o.Answer.ID == last.ID {
			last.LostStores = slices.DeleteFunc(last.LostStores, stores[i].HasAddress)
		}
	}
	return last
}

// nodesLostAt returns the nodes that a repair has taken for lost. A repair knows them in three
// forms: by node id from the deployment, and by store address or member name from PD's data.
func (t *deployed) nodesLostAt(last steps.LastRepair) deploy.Nodes {
	return t.Nodes.Where(func(n deploy.Node) bool {
		isLostStore := n.Role == deploy.TiKV && slices.ContainsFunc(last.LostStores, n.HasAddress)
		isLostMember := n.Role == deploy.PD && slices.Contains(last.LostMembers, n.Name)
		return slices.Contains(last.LostNodes, n.ID()) || isLostStore || isLostMember
	})
}
