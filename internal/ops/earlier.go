package ops

import (
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file remembers lost nodes from one command to the next, under --tiup and --kube. After
// "recover --failed-stores h3", a plain "resume" leaves h3 out, too.
//
// There are two sources. The undo files of the repair, on the surviving stores, are the one that
// counts. The lostNote, in the user's cache, is a copy that can be read before any host is asked.

// lookForLastRepair looks at nodes, and adds the last repair to the facts.
func (c *Cluster) lookForLastRepair(ctx context.Context, nodes deploy.Nodes) {
	note, forgotten := c.readNote()
	if len(forgotten) > 0 {
		c.facts.Forgotten = forgotten
		c.systemd.Recall(forgotten)
	}
	c.notedLost = c.nodesLostAt(note).Without(c.Named())
	last, started := c.findLastRepair(ctx, nodes)
	discarded := areUndoFilesDiscarded(note, last)
	switch {
	case !discarded && c.IsEntire():
		c.writeNote(last)
	case discarded && note.ID != "":
		// Only the note still knows the repair, and it cannot rule out that TiKV has run since.
		last, started = note, !note.InPlace
		last.InPlace = false
	}
	c.facts.Last = nodestate.LastRepair{LastRepair: last, Discarded: discarded, Started: started,
		BindsIfUndone: slices.Contains(undoCommands, c.request.Command),
		// resume takes a returned member of PD back itself, if it needs one. If volumes are
		// replaced, new servers get the names of the lost ones, and the hold records those instead.
		BindsIfReturned: !c.Capabilities().ReplacesVolumes &&
			slices.Contains(afterRepair, c.request.Command)}
	if !last.InPlace { // TiKV may have run, and new stores may have replaced these
		c.look(ctx, c.nodesLostAt(last).Of(deploy.TiKV).Where(c.wasTried), openStore)
	}
}

// lookForReplacements asks PD whether the nodes that still look lost have new servers. A new server
// can fail, too, and must then count as missing.
func (c *Cluster) lookForReplacements(ctx context.Context) {
	decidesOnLosses := c.IsPlainCheck() || c.request.isNewRepair()
	if decidesOnLosses && c.facts.Last.Started && len(c.States.In(nodestate.Lost)) > 0 {
		c.askKeptPD(ctx)
	}
}

// forgetFinishedRepair empties the note when all lost nodes have new servers.
func (c *Cluster) forgetFinishedRepair() {
	if c.facts.Last.Discarded && c.facts.IsOver() && len(c.States.In(nodestate.Lost)) == 0 &&
		len(c.returns.Members) == 0 {
		c.writeNote(steps.LastRepair{})
	}
}

// findLastRepair returns the newest repair that the stores know. To avoid a wait for dead hosts, it
// first skips the nodes that the note calls lost. It tries them only if the other stores do not
// confirm the note.
func (c *Cluster) findLastRepair(ctx context.Context,
	nodes deploy.Nodes) (last steps.LastRepair, started bool) {
	survivors := nodes.Without(c.notedLost)
	last, started = c.askForLastRepair(ctx, survivors)
	if c.confirmsNote(last) || len(survivors) == len(nodes) {
		return last, started
	}
	return c.askForLastRepair(ctx, nodes)
}

// confirmsNote tells whether a repair has given up all noted nodes, and TiKV has not run since.
func (c *Cluster) confirmsNote(last steps.LastRepair) bool {
	// Only a repair under --tiup or --kube lists lost nodes, as the note does.
	listsNodes := last.LostNodes != nil
	return last.InPlace && listsNodes && len(c.notedLost.Without(c.nodesLostAt(last))) == 0
}

// areUndoFilesDiscarded tells whether the stores lack the undo files of the noted repair. They then
// know no repair, or only an older one that is undone.
func areUndoFilesDiscarded(note, onStores steps.LastRepair) bool {
	olderAndUndone := onStores.Undone && slices.Contains(note.Earlier, onStores.ID)
	return onStores.ID == "" || olderAndUndone
}

var askLastRepair = rpc.New("deploy/last-repair",
	func(d Dir, _ context.Context, _ rpc.Empty) (steps.LastRepair, error) {
		return steps.Last(d.FS, d.Path)
	})

// askForLastRepair looks at nodes, and returns the newest repair that any of their stores knows.
// Its ID is "" if there is none. started says that TiKV has run since on at least one store.
func (c *Cluster) askForLastRepair(ctx context.Context,
	nodes deploy.Nodes) (last steps.LastRepair, started bool) {
	c.look(ctx, nodes, listDir)
	stores := nodes.Of(deploy.TiKV)
	endpoints, _ := c.env.Connect(stores.Dirs())
	// Skip a store that fails to answer. The command reports its error later.
	answers := askLastRepair.Try(ctx, endpoints, rpc.Empty{})
	for _, o := range answers {
		if o.Err == nil && o.Answer.Supersedes(last) {
			last = o.Answer
		}
	}
	// A node that was a part of the repair is not lost, even if a lost store had its address.
	for i, o := range answers {
		if o.Err == nil && o.Answer.ID == last.ID {
			last.LostStores = slices.DeleteFunc(last.LostStores, stores[i].HasAddress)
			started = started || last.ID != "" && !o.Answer.InPlace && !o.Answer.Undone
		}
	}
	return last, started
}

func (c *Cluster) nodesLostAt(last steps.LastRepair) deploy.Nodes {
	return nodestate.LostAt(last, c.Nodes)
}

func (c *Cluster) lostAtLastRepair() deploy.Nodes { return c.nodesLostAt(c.facts.Last.LastRepair) }
