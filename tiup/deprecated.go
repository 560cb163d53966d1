package tiup

import "github.com/tikv-repair/tikv-repair/internal/deployment/deploy"

// This file keeps the names of release 0.4.0.

// The servers of a cluster.
//
// Deprecated: use the values of Cluster.Nodes without naming their types.
type (
	Node  = deploy.Node
	Nodes = deploy.Nodes
	Role  = deploy.Role
)

// The roles of servers.
//
// Deprecated: compare a role with its name in tiup, such as "tikv".
const (
	PD          = deploy.PD
	TSO         = deploy.TSO
	Scheduling  = deploy.Scheduling
	Router      = deploy.Router
	Resources   = deploy.Resources
	TiKV        = deploy.TiKV
	TiDB        = deploy.TiDB
	TiFlash     = deploy.TiFlash
	CDC         = deploy.CDC
	KVCDC       = deploy.KVCDC
	Pump        = deploy.Pump
	Drainer     = deploy.Drainer
	SparkMaster = deploy.SparkMaster
	SparkWorker = deploy.SparkWorker
)

// Stop returns the commands that stop nodes, and keep them stopped if their host reboots.
//
// Deprecated: use Command, with "stop" and "disable".
func (c *Cluster) Stop(nodes deploy.Nodes) []Command {
	if len(nodes) == 0 {
		return nil
	}
	return []Command{c.Command("stop", nodes), c.Command("disable", nodes)}
}
