package main

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/url"
	"path"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/remote"
	"github.com/tikv-repair/tikv-repair/resume/steps"
)

// This file remembers lost nodes from one command to the next, under --tiup and --kube. After
// "recover --failed-stores h3", a plain "resume" leaves h3 out, too.
//
// There are two sources. The backup of the repair, on the surviving stores, is the one that counts.
// The lostNote, in the user's cache, is a copy that can be read before any host is asked.

// leaveOutLostEarlier connects to nodes, finds the last repair, and leaves out the nodes that this
// repair has given up. It never leaves out a node that the arguments name (t.namedByArgs).
func (a *app) leaveOutLostEarlier(cmd *cobra.Command, nodes deploy.Nodes) {
	t, ctx, note := a.deployed, cmd.Context(), a.readNote()
	// First ask only the nodes that the note does not call lost. That avoids a wait for dead hosts.
	t.notedLost = t.nodesLostAt(note).Without(t.namedByArgs)
	t.tried = nodes.Without(t.notedLost)
	t.lastRepair = a.findLastRepair(ctx)
	// The stores confirm the note if their repair has given up all noted nodes, and TiKV has not
	// run since (InPlace). Otherwise the note may be out of date, so try all nodes.
	confirmed := t.lastRepair.InPlace && t.lastRepair.LostNodes != nil &&
		len(t.notedLost.Without(t.nodesLostAt(t.lastRepair))) == 0
	if !confirmed && len(t.tried) < len(nodes) {
		t.tried = nodes
		t.lastRepair = a.findLastRepair(ctx)
	}
	// The backup of the noted repair is discarded if the stores know no repair, or only an older
	// one that is undone. The note then takes its place, but cannot tell whether TiKV has run
	// since. If the stores do have the backup, it refreshes the note.
	olderAndUndone := t.lastRepair.Undone && slices.Contains(note.Earlier, t.lastRepair.ID)
	discarded := t.lastRepair.ID == "" || olderAndUndone
	if discarded && note.ID != "" {
		t.lastRepair, t.lastRepair.InPlace = note, false
	} else if !discarded && t.entireCluster {
		a.writeNote(t.lastRepair)
	}
	// After an undo, no node counts as lost, except for the commands about that backup.
	if t.lastRepair.Undone && !slices.Contains([]string{"status", "undo", "discard"}, cmd.Name()) {
		return
	}
	lost := t.nodesLostAt(t.lastRepair).Without(t.namedByArgs)
	// If TiKV may have run since the repair, some lost nodes may have been replaced.
	if !t.lastRepair.InPlace {
		lost = a.findStillLost(cmd, lost, !discarded)
	}
	why := "lost at " + t.lastRepair.ID
	if t.lastRepair.Undone {
		why = "no part of " + t.lastRepair.ID + ". It is undone, so they do not count as lost"
	}
	t.lostAtLastRepair = t.leaveOut(lost, why)
	// Suggested commands need no --without for these nodes: they will find the same repair.
	t.omittedFromAdvice = append(t.omittedFromAdvice, t.lostAtLastRepair...)
}

// findStillLost returns the nodes of lost that are still lost. If the cluster has run since the
// repair, new servers may have replaced some. hasBackup: the stores still have the repair's backup.
func (a *app) findStillLost(cmd *cobra.Command, lost deploy.Nodes, hasBackup bool) deploy.Nodes {
	t := a.deployed
	readStoreIDs := hasBackup
	probed := a.probe(cmd.Context(), t.tried.Among(lost), readStoreIDs)
	// afterRepair lists the commands that deal with an existing repair, such as resume and undo.
	isAboutRepair := hasBackup && slices.Contains(afterRepair, cmd.Name())
	return lost.Where(func(n deploy.Node) bool {
		state, tried := probed[n]
		switch {
		// Under tiup, the commands about this repair keep members of PD and clients out. resume
		// takes a member back itself if it needs one. Kubernetes (stopsServers) is different: the
		// hold records these nodes, and new servers later get their names.
		case n.Role != deploy.TiKV && isAboutRepair && !t.stopsServers():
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

var askLastRepair = ask.New("deploy/last-repair",
	func(j look.Job, _ context.Context, _ ask.None) (steps.LastRepair, error) {
		return steps.Last(j.FS, j.Dir)
	})

// findLastRepair connects to the nodes in deployed.tried, and returns the newest repair that any of
// their stores knows. Its ID is "" if there is none.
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
		isLostStore := n.Role == deploy.TiKV && slices.ContainsFunc(last.LostStores, n.HasAddress)
		isLostMember := n.Role == deploy.PD && slices.Contains(last.LostMembers, n.Name)
		return slices.Contains(last.LostNodes, n.ID()) || isLostStore || isLostMember
	})
}

// route returns the way to a host. If the lostNote calls all stores and members on that host lost,
// route tells the deployment not to wait long for it.
func (t *deployed) route(ctx context.Context, at remote.Address) (remote.Route, error) {
	on := t.Nodes.Of(deploy.TiKV, deploy.PD).Named(at.Host)
	allLost := len(on) > 0 && len(on.Without(t.notedLost)) == 0
	return t.Route(ctx, at, allLost)
}

// lostNote is a file in the user's cache that names the nodes which the last repair has given up.
// Without it, each command would first wait for their dead hosts.
//
// After discard, the stores no longer know these nodes, and only the note does. A noted node that
// answers and has data then counts as a part of the cluster again.
type lostNote struct {
	// Topology is a hash of the deployment's nodes. If these change, readNote ignores the note.
	Topology string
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
	const maxSize = 1 << 20
	b, err := base.ReadText(a.FS, file, maxSize)
	if err != nil {
		return steps.LastRepair{}
	}
	var n lostNote
	if err := json.Unmarshal(b, &n); err != nil || n.Topology != topology {
		return steps.LastRepair{}
	}
	return n.LastRepair
}

// writeNote saves last as the lostNote. It writes nothing if neither last nor the old note has a
// lost node. An error is only logged, because the stores have the same facts until discard.
func (a *app) writeNote(last steps.LastRepair) {
	file, topology := a.deployed.noteFile(a.CacheDir)
	if file == "" || len(a.deployed.nodesLostAt(last))+len(a.deployed.notedLost) == 0 {
		return
	}
	note := lostNote{topology, last}
	if err := note.save(a.FS, file); err != nil {
		a.Log.Info("lost nodes not noted", "error", err.Error())
	}
}

func (n lostNote) save(fs base.FS, file string) error {
	b, err := json.Marshal(n)
	if err != nil {
		return err
	}
	if err := fs.MkdirAll(path.Dir(file), 0o700); err != nil {
		return err
	}
	return base.ReplacePrivate(fs, file, ".tmp", b)
}
