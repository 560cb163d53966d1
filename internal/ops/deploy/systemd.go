package deploy

import (
	"context"

	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Systemd is a Deployment whose servers are units on hosts that people can log in to: that of tiup.
// An enabled unit starts whenever its host boots, also if a repair has given the host up.
type Systemd interface {
	// AskUnits asks the hosts of some nodes for their units, which Unit and State then report.
	AskUnits(ctx context.Context, nodes Nodes)
	// Unit returns the last known state of a unit; zero if its host has not answered.
	Unit(Node) Unit
	// Kill disables and ends servers within seconds. An orderly stop waits minutes for a lost PD.
	Kill(Nodes) Change

	// UnitPath returns the file of a unit on its host. It leads to the start script.
	UnitPath(Node) string
	// Reload returns the commands that write the units, the start scripts and the configurations
	// from the topology. They restart no server.
	Reload() []string
	// Install returns the step that gives some nodes of TiKV or PD their deploy directories again,
	// and then reloads. It keeps their data, and starts no server.
	Install(Nodes) restart.Step

	// Prune returns the command that deletes the nodes whose scale-in is done.
	Prune() string
	// Recall keeps the way open to nodes that a scale-in has removed from the topology.
	Recall(Nodes)
	// Shelve returns the commands that rename data directories, so that the deployment neither
	// starts nor deletes them. The new names end with suffix.
	Shelve(nodes Nodes, suffix string) []string
	// RestoreMember returns the command that takes back a revival of PD on a stopped member. kept
	// is the name of the directory with its old files.
	RestoreMember(member Node, kept string) string
}

// Unit is the state of a server in systemd.
type Unit struct {
	// Active: the server Runs, or it has crashed and systemd starts it again.
	Active, Runs bool
	// Enabled: it starts at the next boot. If there is no such unit, it is not Disabled either.
	Enabled, Disabled bool
	// MayKill: the login has the right to stop it. It is set only for an Active or Enabled unit.
	MayKill bool
}
