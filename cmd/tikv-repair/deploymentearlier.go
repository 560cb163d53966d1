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
		t.lastRepair = note
		t.lastRepair.InPlace = false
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
	return !mayHaveRunSince(last) && last.LostNodes != nil &&
		len(t.notedLost.Without(t.nodesLostAt(last))) == 0
}

// mayHaveRunSince tells whether TiKV may have run since a repair began.
func mayHaveRunSince(last steps.LastRepair) bool { return !last.InPlace }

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
	// After an undo, no node counts as lost, except for the commands about that backup.
	if last.Undone && !slices.Contains([]string{"status", "undo", "discard"}, cmd.Name()) {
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

// findStillLost returns the nodes of lost that are still lost. If the cluster has run since the
// repair, new servers may have replaced some. hasBackup: the stores still have the repair's backup.
func (a *app) findStillLost(cmd *cobra.Command, lost deploy.Nodes, hasBackup bool) deploy.Nodes {
	t := a.deployed
	readStoreIDs := hasBackup
	probed := a.probe(cmd.Context(), t.tried.Among(lost), readStoreIDs)
	return lost.Where(func(n deploy.Node) bool {
		state, tried := probed[n]
		switch {
		case n.Role != deploy.TiKV && hasBackup && t.ignoresReturnedPDAndClients(cmd):
			return true
		// Nothing new is known of this node. A store or a member stays lost; a client does not.
		case !tried:
			return n.Role == deploy.TiKV || n.Role == deploy.PD
		case state.Gone: // it is empty, or cannot be reached
			return true
		case n.Role == deploy.TiKV && hasBackup:
			// Highest is the highest store id in the repair's plan. A store that is stopped, and
			// has no higher id, is taken for the lost one.
			joinedAfterRepair := state.Store > t.lastRepair.Highest
			return !state.Runs && !joinedAfterRepair
		}
		return false
	})
}

// ignoresReturnedPDAndClients tells whether lost members of PD and lost clients stay left out even
// if they answer again. That is so under tiup, for the commands about the last repair. If resume
// needs such a member, it takes the member back itself.
//
// On Kubernetes, the hold records the lost nodes instead, and new servers later get their names.
func (t *deployed) ignoresReturnedPDAndClients(cmd *cobra.Command) bool {
	return slices.Contains(afterRepair, cmd.Name()) && !t.stopsServers()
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
	// Skip a store that fails to answer. The command reports its error later.
	answers := askLastRepair.Try(ctx, a.AtAll(a.TryReach(stores.Dirs())), ask.None{})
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

// nodesLostAt returns the nodes that a repair has taken for lost.
func (t *deployed) nodesLostAt(last steps.LastRepair) deploy.Nodes {
	return t.Nodes.Where(func(n deploy.Node) bool {
		isLostStore := n.Role == deploy.TiKV && slices.ContainsFunc(last.LostStores, n.HasAddress)
		isLostMember := n.Role == deploy.PD && slices.Contains(last.LostMembers, n.Name)
		return slices.Contains(last.LostNodes, n.ID()) || isLostStore || isLostMember
	})
}
