// Package deploy is what the commands know of the tool that runs a cluster: which servers exist,
// and how to reach, stop and start them. Packages tiup and kube implement it.
//
// Capabilities names the ways in which the two differ. The largest is how servers stay stopped.
// With tiup, their units are disabled: see Systemd. On Kubernetes, the repair holds the pods until
// the command resume, and records that in the cluster.
//
// "Clients" are the servers that use TiKV, such as TiDB.
package deploy

import (
	"context"
	"errors"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Deployment is one cluster, for one run of a command. A method that returns a Change has changed
// nothing yet, so the command can show it first.
type Deployment interface {
	Topology() Topology
	Capabilities() Capabilities
	State() State

	// Route returns the way to a shell beside a data directory. probablyDown shortens the wait
	// for a host that an earlier command has given up.
	Route(ctx context.Context, dir transport.Address, probablyDown bool) (transport.Route, error)
	// ReachPD returns the way to the API of a member of PD. The member need not run yet.
	ReachPD(ctx context.Context, url string) (pdclient.Options, error)
	// Curl returns the beginning of the curl command in a printed step that calls a PD member's
	// API.
	Curl(member Node) string
	// Tools says how a printed step runs br, cdc and curl against a PD member.
	Tools(member Node) restart.Tools
	// Close removes what the run has made to reach the servers. It also works after Ctrl-C.
	Close() error

	// Stop returns the change after which no server of a repair runs or can start. It is empty if
	// that is so already. Stop fails with errs.ErrInUse if people have to stop them.
	Stop(ctx context.Context, s Scope) (Change, error)
	// AdviseStop returns the next step of a command that has met a running server.
	AdviseStop(s Scope) hint.Message

	Setup
	Starter
}

// Setup is the part of a Deployment with which check compares the disks. Its steps are for people.
type Setup interface {
	// Installed returns the release and the configuration with which a store would start.
	Installed(store Node) Installation
	// Upgrade returns the step that gives stores a release, such as "v8.5.7".
	Upgrade(stores Nodes, release string) restart.Step
	// Rejoin returns the step that lets a node join PD anew, through a member that runs. hasFiles
	// says that its directory must first be emptied.
	Rejoin(member, via Node, hasFiles bool) restart.Step
	// Replace returns the step that removes lost nodes, or gives them new disks.
	Replace(lost Nodes) restart.Step
	// Halt returns the commands that end servers in order. Kubernetes then starts them anew.
	Halt(nodes Nodes) []string
	// FindPending returns those of some servers with data for which no node has room.
	FindPending(ctx context.Context, nodes Nodes) []*problem.PendingPod
	// ServesSQL tells whether one of some TiDB servers runs. The answer is not certain if a host or
	// a kubelet is silent. StartSQL returns the step that starts them.
	ServesSQL(ctx context.Context, tidb Nodes) (serves, isCertain bool)
	StartSQL(tidb Nodes) restart.Step
}

// Installation is what a deployment starts on a store. A field is "" if it is not known.
type Installation struct {
	Release string
	// ConfigPath is the configuration file on the store's host. If Config has its text, ConfigPath
	// only names it.
	ConfigPath, Config string
}

// Starter is the part of a Deployment that resume uses. Each Change can be repeated.
type Starter interface {
	// CheckStart returns why no server can be started; nil if they can.
	CheckStart() error
	// StopClients stops clients, and keeps them stopped.
	StopClients(clients Nodes) Change
	// GiveUp keeps lost servers from starting with their old data. On Kubernetes, it offers to
	// delete their volumes, and the pods of clients on dead nodes.
	GiveUp(ctx context.Context, lost []LostServer) error
	// Start starts servers. Restart also makes clients that run already forget their state.
	Start(nodes Nodes) Change
	Restart(clients Nodes) Change
	// JoinMembers lets the members of PD without data join, if the deployment can do that.
	JoinMembers(ctx context.Context) error
	// Finish hands the servers back to their supervisor.
	Finish(started Nodes) Change
	// LeftToDo returns the steps that remain for the operator, for the nodes that resume has left
	// out.
	LeftToDo(out Nodes) []restart.Step
	// EmptyTiFlash returns the commands after which stopped nodes of TiFlash start without data.
	EmptyTiFlash(nodes Nodes) []string
	// KeepResume saves the file in which resume notes its progress. On Kubernetes, another machine
	// can then continue an interrupted resume.
	KeepResume(ctx context.Context, state []byte) error

	// Server says how to run a member of PD beside its directory.
	Server(member Node) resume.Server
	// HasMoved tells whether a member with this peer URL in its data comes from another deployment.
	HasMoved(peerURL string) bool
	// ProvidePD returns the steps after which a member can run a new PD. reachable is true if the
	// data directory of the member can be reached.
	ProvidePD(member Node, reachable bool) []restart.Step
}

// BackupOwner is a Deployment that would resume a log backup which only PD has as paused.
type BackupOwner interface {
	// PauseLogBackups makes the deployment want these tasks paused. It can be repeated.
	PauseLogBackups(ctx context.Context, tasks []string) error
}

// Refresher is a Deployment whose routes depend on which servers run.
type Refresher interface {
	// Refresh lets Route know the servers that have started during this run.
	Refresh(ctx context.Context) error
}

// LostServer is a server whose old data the cluster no longer wants.
type LostServer struct {
	Node
	// HasData: a look has found data on its volume. Otherwise the volume could not be read.
	HasData bool
	// Store is the id of the store that the look has found; 0: none, or unknown.
	Store uint64
	// IsDangerous: PD could not refuse the server. If the operator keeps its volume, GiveUp fails.
	IsDangerous bool
}

// Topology names a cluster and its servers.
type Topology struct {
	Name  string
	Nodes Nodes
	// Tool starts the servers, and Flag names the cluster in a command line.
	Tool string
	Flag hint.Flag
	// Source is the path of tiup's meta file, or the context of kubectl. It tells apart clusters
	// that have the same name and the same nodes.
	Source string
}

// State is what a deployment itself knows of a repair. One that holds no servers knows only
// Running.
type State struct {
	// Running are the servers that run, and have not just crashed.
	Running Nodes
	// Outside names the parts of the cluster that are not among the nodes, and that the deployment
	// can neither reach nor stop. If there are any, Stop refuses to stop the cluster.
	Outside []string

	// Holds is true from the time a repair begins to stop servers until resume has finished. The
	// fields below are set only during that time.
	Holds bool
	// Scope is that of the repair. Held are the servers that resume has yet to start.
	Scope Scope
	Held  Nodes
	// Finishing: an interrupted run has begun Finish.
	Finishing bool
	// Resume is the content of the file in which resume notes its progress; nil if none is saved.
	Resume []byte
}

// HasStarted tells whether resume has begun to start the servers of a role.
func (s State) HasStarted(role Role) bool { return s.Holds && len(s.Held.Of(role)) == 0 }

// Scope is the part of a cluster that a command is about.
//
// For example, in "recover tikv-0 --without pd-2", Named is tikv-0, and Out is pd-2. Nodes has
// tikv-0 and the other members of PD, because recover also needs their directories.
type Scope struct {
	// Nodes are the servers whose directories the command uses. Out are those that it leaves out.
	Nodes, Out Nodes
	// Named are the servers that the operator has typed as arguments.
	Named Nodes
	// IsEntire is true if Nodes has all stores that are not in Out.
	IsEntire bool
	// IsRepair: the command is recover or reset.
	IsRepair bool
	// HasNoPDLeader: no server could shut down in order, so a stop need not wait for that.
	HasNoPDLeader bool
}

// Change is a change of a deployment. The zero value changes nothing.
type Change struct {
	// Commands are the lines of shell that Do runs. A change that people cannot type has Effects:
	// one phrase for each thing that it does.
	Commands, Effects []string
	Do                func(context.Context) error
	// EnablesUnits: one of the Commands enables units of systemd.
	EnablesUnits bool
}

// Enable is the command of tiup that enables units of systemd.
const Enable = "enable"

// Run makes the change.
func (c Change) Run(ctx context.Context) error {
	if c.Do == nil {
		return nil
	}
	return c.Do(ctx)
}

// Console is what a deployment needs of the running command.
type Console struct {
	// Command is the name of the command.
	Command string
	// Memory is the value of --memory, in bytes.
	Memory    int64
	Say, Warn func(format string, args ...any)
	// Ask asks a question that --yes does not answer. Without a terminal, the answer is no.
	Ask func(question string) (bool, error)
	// Reach returns the data directories of some nodes. If a host does not answer, each question to
	// its directories fails.
	Reach func(Nodes) []rpc.Client
}

// ErrNoVolume is among the causes of an error of Route if the data directory does not exist.
var ErrNoVolume = errors.New("the server has no volume")

// ErrNoMount is among the causes of an error of Route if the volume with the data exists, but its
// node cannot mount it.
var ErrNoMount = errors.New("the volume cannot be mounted")
