package deploy

// Capabilities are the ways in which deployments differ. A caller asks for the one that it depends
// on, and never for the kind of the deployment. The zero value describes servers that people start
// and stop by hand.
//
// A capability that needs methods of its own is an optional interface instead, such as Systemd.
type Capabilities struct {
	// HoldsServers: each command that writes stops its servers, and the deployment keeps them
	// stopped until resume. State has the record of that hold.
	HoldsServers bool
	// StopsInOrder: Stop gives the servers time to shut down, unless Scope.HasNoPDLeader is set.
	StopsInOrder bool
	// StopEndsSessions: a Route to a running server ends when that server stops.
	StopEndsSessions bool

	// StartsServers: each server that is not held starts without a command. That includes a new
	// store, and a server that the commands of Halt have ended.
	StartsServers bool
	// ChecksSQL: Start and Restart of TiDB fail unless it then accepts connections.
	ChecksSQL bool
	// JoinsMembers: a member of PD without data joins the others by itself; see JoinMembers.
	JoinsMembers bool

	// MovesClients: a client on a lost host starts again on another host.
	MovesClients bool
	// ReplacesVolumes: a lost server keeps its name, and gets a new, empty volume when its old one
	// is deleted. Until then it waits for the old volume, and would start with it.
	ReplacesVolumes bool
}
