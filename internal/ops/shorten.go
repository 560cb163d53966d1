package ops

import (
	"slices"
	"strings"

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
func (c *Cluster) Shorten(command []hint.Arg) []hint.Arg {
	if c.needsDirs(command) {
		return c.withPodNames(command)
	}
	short := dropFlag(withoutDirs(command), "--pd-url")
	// recover and reset save their --without, and commands such as resume and undo read it.
	if c.request.isNewRepair() && slices.Contains(afterRepair, short[0].Text) {
		return dropFlag(short, "--without")
	}
	return short
}

// needsDirs tells whether a command would select other nodes if it had no directories.
func (c *Cluster) needsDirs(command []hint.Arg) bool {
	unnamedStores := c.Remaining(deploy.TiKV)
	// Only this run leaves out the members that its resume would retire.
	selected := slices.Concat(unnamedStores, c.Nodes.Of(deploy.PD).Without(c.States.LeftOut()))
	for _, arg := range command {
		switch {
		case arg.Kind == hint.Dir:
			owners := selected.Named(arg.Text)
			if len(owners) == 0 {
				return true
			}
			unnamedStores = unnamedStores.Without(owners)
		case arg.Text == "DIR…": // the placeholder for all stores
			unnamedStores = nil
		}
	}
	if len(unnamedStores) == 0 {
		return false
	}
	// A command for only some stores must name them. But resume finds held servers itself.
	resumesHold := command[0].Text == "resume" && c.IsHolding()
	return !resumesHold
}

// withoutDirs returns a copy of command without its directories, and without the --pd before them.
func withoutDirs(command []hint.Arg) []hint.Arg {
	var kept []hint.Arg
	for _, arg := range command {
		if !isDirOrPlaceholder(arg) {
			kept = append(kept, arg)
			continue
		}
		if last := len(kept) - 1; kept[last].Text == "--pd" {
			kept = kept[:last]
		}
	}
	return kept
}

func isDirOrPlaceholder(arg hint.Arg) bool {
	return arg.Kind == hint.Dir || arg.Text == "DIR…" || strings.HasPrefix(arg.Text, "PD-DIR")
}

// dropFlag deletes a flag and its value from command, in place.
func dropFlag(command []hint.Arg, flag string) []hint.Arg {
	if i := slices.Index(command, hint.Arg{Text: flag}); i >= 0 {
		return slices.Delete(command, i, i+2)
	}
	return command
}

// flagsWithDir take a data directory, and no name of a node.
var flagsWithDir = []string{"--pd", "--other-store", "--from"}

// withPodNames names the directories in a command by their pods, if they have one.
func (c *Cluster) withPodNames(command []hint.Arg) []hint.Arg {
	command = slices.Clone(command)
	for i, arg := range command {
		named := c.Nodes.Named(arg.Text)
		isValue := i > 0 && slices.Contains(flagsWithDir, command[i-1].Text)
		// A node whose id is just its host name is a pod.
		if arg.Kind == hint.Dir && !isValue && len(named) == 1 && named[0].ID() == named[0].Host {
			command[i].Text = named[0].ID()
		}
	}
	return command
}
