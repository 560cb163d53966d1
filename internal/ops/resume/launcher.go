package resume

import (
	"context"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// Launcher lets Run start the servers itself, through a deployment. If PD cannot start as it is, as
// after the loss of its majority, it needs a revival: one member becomes the only one.
type Launcher struct {
	// Stopped reads the directories of PD; nil if none is left. Run calls it if PD does not answer.
	Stopped func() (*pdstate.ClusterState, error)
	// Choose returns the directory and the client URL of the member for a revival.
	Choose func(restart.Revival) (dir, url string, err error)
	// Stores counts the stores of the cluster, also those that stay stopped.
	Stores int
	// These functions start the servers of one kind, some of which may run already. The function PD
	// first carries out the revival. TiDB is nil if the cluster has no TiDB.
	PD, TiKV, TiDB func(context.Context) error
	// Clean sets the stale last_tikv.toml of some stores aside. A dry run announces that.
	Clean func(ctx context.Context, dirs []string, dryRun bool) error
	// StopClients stops the servers at the addresses Clients, and keeps them stopped.
	StopClients func(context.Context) error
	Clients     []string
	// LostClients are the addresses of the clients on hosts that are left out.
	LostClients []string
	// EmptyTiFlash are the commands after which TiFlash starts without data.
	EmptyTiFlash []string
	// PauseLogBackups keeps the deployment from resuming these tasks; nil if it never does that.
	PauseLogBackups func(ctx context.Context, tasks []string) error
	// HasMoved tells whether a member of PD with this peer URL comes from another deployment.
	HasMoved func(peerURL string) bool

	// PDStarted: PD runs, or it is starting, so Run must leave its directories alone.
	PDStarted bool
	// Holds is true on Kubernetes, where no store can have started since the repair, even if PD
	// still lists it as up. Run then also waits longer, because a pod can need minutes to start.
	Holds bool
	// Keep saves the content of resume's state file in the deployment, so that a run on another
	// machine can continue. Kept is the content that an earlier run has saved.
	Keep func(state []byte) error
	Kept []byte
}

// holds returns l.Holds; false if there is no Launcher.
func (l *Launcher) holds() bool { return l != nil && l.Holds }
