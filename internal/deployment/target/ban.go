package target

import "github.com/tikv-repair/tikv-repair/internal/deployment/deploy"

// Ban says which servers must not start. A command that finds a reason against a start records it
// with ForbidStart, so that the advice at the end of the run does not contradict its result.
type Ban uint8

const (
	// NoServerYet: no server may start before the operator has dealt with a problem. The advice
	// still says how to enable the units later.
	NoServerYet Ban = 1 << iota
	// NoTiDB: TiDB must not start, not even after a reboot. So its units stay disabled, too.
	NoTiDB
)

// ForbidStart adds a ban for the rest of the run. c may be nil.
func (c *Cluster) ForbidStart(b Ban) {
	if c != nil {
		c.bans |= b
	}
}

// HasBan tells whether ForbidStart has added a ban. c may be nil.
func (c *Cluster) HasBan(b Ban) bool { return c != nil && c.bans&b != 0 }

// listStartable returns the remaining servers and clients, except for a banned TiDB.
func (c *Cluster) listStartable() deploy.Nodes {
	nodes := append(c.Remaining(deploy.Servers...), c.ClientsToStart(deploy.Clients...)...)
	if c.HasBan(NoTiDB) {
		return nodes.Without(nodes.Of(deploy.TiDB))
	}
	return nodes
}
