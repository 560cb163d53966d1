package ops

import (
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
)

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

// NoteWayToService records that the result of the run says how its servers return to service. The
// run then ends with no other advice on that. c may be nil.
func (c *Cluster) NoteWayToService() {
	if c != nil {
		c.leadsToService = true
	}
}

// HasBan tells whether ForbidStart has added a ban. c may be nil.
func (c *Cluster) HasBan(b Ban) bool { return c != nil && c.bans&b != 0 }

// banTiDBWithoutSchema adds NoTiDB if a repair has accepted the loss of the schema. The stores know
// that, and so does a hold that resume has left in place.
func (c *Cluster) banTiDBWithoutSchema() {
	resumed := resume.ResultOf(c.State().Resume)
	if c.facts.Last.ForbidsTiDB || resumed != nil && resumed.LossSummary.ForbidsTiDB() {
		c.ForbidStart(NoTiDB)
	}
}

// ListBannedClients returns the clients that the ban NoTiDB keeps stopped. These are all clients,
// because TiFlash and TiCDC need the schema, too.
func (c *Cluster) ListBannedClients() deploy.Nodes {
	if !c.HasBan(NoTiDB) {
		return nil
	}
	return c.Nodes.Of(deploy.Clients...)
}

// listStartable returns the remaining servers, and the clients that may start.
func (c *Cluster) listStartable() deploy.Nodes {
	return append(c.Remaining(deploy.Servers...), c.ClientsToStart(deploy.Clients...)...)
}
