package ops

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// Shared code suggests commands with one HOST:DIR for each store. An operator who has typed --tiup
// or --kube need not type these directories. This file shortens the suggested commands.

// Shorten takes the directories out of a suggested command, if --tiup or --kube alone selects the
// same nodes. That flag selects the remaining nodes: all but those that the run leaves out.
//
// For example, "undo --tiup prod h1:/data h2:/data" becomes "undo --tiup prod", if these two are
// the only remaining stores.
func (c *Cluster) Shorten(command hint.Command) hint.Command {
	if c.needsDirs(command) {
		return command.MapOperands(c.nameOfPod)
	}
	short := command.WithoutDirs().Without("pd-url")
	// recover and reset save their --without, and commands such as resume and undo read it.
	if c.request.isNewRepair() && slices.Contains(afterRepair, short.Name()) {
		return short.Without("without")
	}
	return short
}

// needsDirs tells whether a command would select other nodes if it had no directories.
func (c *Cluster) needsDirs(command hint.Command) bool {
	unnamedStores := c.Remaining(deploy.TiKV)
	// Only this run leaves out the members that its resume would retire.
	selected := slices.Concat(unnamedStores, c.Nodes.Of(deploy.PD).Without(c.States.LeftOut()))
	for _, dir := range command.Dirs() {
		owners := selected.Named(dir)
		if len(owners) == 0 {
			return true
		}
		unnamedStores = unnamedStores.Without(owners)
	}
	if len(unnamedStores) == 0 || command.IsForAllStores() {
		return false
	}
	// A command for only some stores must name them. But resume finds held servers itself.
	resumesHold := command.Name() == "resume" && c.IsHolding()
	return !resumesHold
}

// nameOfPod returns the pod that has a directory, or else the directory.
func (c *Cluster) nameOfPod(dir string) string {
	// A node whose id is just its host name is a pod.
	if named := c.Nodes.Named(dir); len(named) == 1 && named[0].ID() == named[0].Host {
		return named[0].ID()
	}
	return dir
}
