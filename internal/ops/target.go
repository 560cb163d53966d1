// Package ops is the cluster that --tiup or --kube names, for one run of a command. It collects
// the facts from which package nodestate decides, selects the nodes of the command, and stops their
// servers if the command needs that.
//
// A node is one server: TiKV, PD, or a client such as TiDB. It is left out if this run does not use
// it, for any reason. All other nodes are the remaining ones.
package ops

import (
	"context"
	"io"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Request is what the operator has typed.
type Request struct {
	Command string
	Args    []string
	// These are the values of the flags with their names.
	Without, FailedStores, TiFlashStores, Force []string
	DryRun, Space, Checksums                    bool
	// Asks: a person will answer questions, because there is a terminal and no --yes.
	Asks bool
	// These tell whether --pd, --for, --answer and --plan are given.
	HasPD, HasFor, HasAnswer, HasPlan bool

	// The rest describes the command itself.
	Writes, TakesOneStore, TakesFailedStores bool
}

// isNewRepair is true for the commands that save the nodes which they leave out, so that those in
// afterRepair need no --without.
func (r Request) isNewRepair() bool { return r.Command == "recover" || r.Command == "reset" }

// afterRepair are the commands that are about the last repair.
var afterRepair = []string{"resume", "status", "undo", "clean", "discard", "deleted-rows"}

// undoCommands are the commands about the undo files of a repair.
var undoCommands = []string{"status", "undo", "discard"}

// Env is what a Cluster needs of the running program.
type Env struct {
	FS fsys.FS
	// CacheDir is where the runs of one user leave notes for each other; "": nowhere.
	CacheDir string
	Now      func() time.Time
	Hosts
	Screen
}

// Hosts leads to the data directories.
type Hosts interface {
	// Connect opens the sessions that are not open yet, all at once. It does not try a failed one
	// again until Disconnect. Each question to such a directory returns its error.
	Connect(dirs []string) ([]rpc.Client, []error)
	Disconnect() error
	// ReadRepairState returns the state of the repair on some directories.
	ReadRepairState(ctx context.Context, dirs []string) undo.State
	// ReadPD reads members of PD, and warns of their faults. It returns nil without directories.
	ReadPD(dirs []string) (*describe.PDEvidence, error)
	// WriteReports writes the reports of some stores, as collect does.
	WriteReports(ctx context.Context, dirs []string, quick bool, out io.Writer) error
}

// Screen talks to the operator.
type Screen interface {
	Say(format string, args ...any)
	Warn(format string, args ...any)
	PrintError(error)
	// LogError notes an error that the operator need not see.
	LogError(what string, err error)
	// FirstError returns the first of several errors, and prints the others.
	FirstError([]error) error
	ShowSteps([]restart.Step)
	// CheckBeforeStop fails if the command would refuse after the stop.
	CheckBeforeStop() error
	// ConfirmStop fails unless the operator wants the servers to be stopped.
	ConfirmStop(stop deploy.Change, question string) error
}

// Cluster is a deployment, together with the nodes that one command uses.
type Cluster struct {
	deploy.Deployment
	deploy.Topology
	// systemd is the Deployment again; nil if its servers are no units of systemd.
	systemd deploy.Systemd
	env     Env
	request Request
	selection

	// answered has the nodes that have answered at any time of the run.
	answered       map[deploy.Node]bool
	hasReconnected bool
	// hasStopped is set when the servers of the command are known to be stopped.
	hasStopped bool
	bans       Ban
	// leadsToService: see NoteWayToService.
	leadsToService bool
}

// selection is the result of Select.
type selection struct {
	facts nodestate.Facts
	// States has the status of each node.
	States nodestate.Statuses
	// LeftOut follows from States. Only PDStart changes it later.
	LeftOut deploy.Nodes
	// GoneCauses say why check goes on without some nodes. untold are these, until it has said so.
	GoneCauses []error
	untold     deploy.Nodes
	// ArgNodes and pdFlagNodes become the arguments of the command, and the values of its --pd.
	ArgNodes, pdFlagNodes deploy.Nodes
	// otherArgs are the arguments that name no node.
	otherArgs []string
	// wanted are the nodes that the command would use if none were left out.
	wanted deploy.Nodes
	// notedLost are the nodes that the lostNote calls lost. The note may be out of date.
	notedLost deploy.Nodes
	// startFiles has the nodes that lookAtStartFiles has asked.
	startFiles map[deploy.Node]startFiles
	// returns are the lost nodes that answer again. Only lookForReturns finds them.
	returns        nodestate.Returns
	hasAskedKeptPD bool
	// livePD caches the answer of askRunningPD; nil before its first call.
	livePD *pd.Evidence
	// liveMember has given that answer.
	liveMember deploy.Node
}

// New returns a cluster without a selection.
func New(d deploy.Deployment, r Request, env Env) *Cluster {
	systemd, _ := d.(deploy.Systemd)
	return &Cluster{Deployment: d, Topology: d.Topology(), systemd: systemd, env: env, request: r,
		answered: map[deploy.Node]bool{}}
}

// Capabilities returns those of the deployment. c may be nil: without a deployment, there are none.
func (c *Cluster) Capabilities() deploy.Capabilities {
	if c == nil {
		return deploy.Capabilities{}
	}
	return c.Deployment.Capabilities()
}

// IsEntire tells whether the command is about the entire cluster: it has no arguments.
func (c *Cluster) IsEntire() bool { return c.facts.Operator.EntireCluster }

// HasBegunRepair tells whether the command is recover or reset, and has got past the stop.
func (c *Cluster) HasBegunRepair() bool { return c.request.isNewRepair() && c.hasStopped }

// DeclaresLosses tells whether the repair will have failed stores.
func (c *Cluster) DeclaresLosses() bool {
	return len(c.request.FailedStores)+len(c.StillFailedStores()) > 0
}

// IsCheck tells whether the command is check.
func (c *Cluster) IsCheck() bool { return c.request.Command == "check" }

// Named returns the nodes that the arguments name.
func (c *Cluster) Named() deploy.Nodes { return c.facts.Operator.Named }

// Sight returns the result of the last look at a node.
func (c *Cluster) Sight(n deploy.Node) nodestate.Sight { return c.facts.Seen[n] }

// Remaining returns the nodes of these roles that are not left out.
func (c *Cluster) Remaining(roles ...deploy.Role) deploy.Nodes {
	return c.Nodes.Of(roles...).Without(c.LeftOut)
}

// HasAllStores tells whether the command gets every store that is not left out. That is so if it
// has no arguments, or if they name all these stores.
func (c *Cluster) HasAllStores() bool {
	return c.IsEntire() || len(c.Remaining(deploy.TiKV).Without(c.Named())) == 0
}

// scope returns the part of the cluster that the run is about.
func (c *Cluster) scope() deploy.Scope {
	return deploy.Scope{Nodes: slices.Concat(c.ArgNodes, c.pdFlagNodes), Out: c.LeftOut,
		Named: c.Named(), IsEntire: c.HasAllStores(), IsRepair: c.request.isNewRepair()}
}

// Command returns a command for the deployment, without other arguments.
func (c *Cluster) Command(name string) hint.Message {
	return hint.Say("`"+name+" %s`", hint.FlagArgs(c.Flag))
}

// Names returns a value of --without for some nodes: the host, if all of its nodes are among them.
func (c *Cluster) Names(nodes deploy.Nodes) (names []string) {
	for _, n := range nodes {
		if len(c.Nodes.Named(n.Host).Without(nodes)) == 0 {
			names = append(names, n.Host)
		} else {
			names = append(names, n.ID())
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// WorkDir returns the directory in which tiup starts the server of a data directory; "" if there is
// none.
func (c *Cluster) WorkDir(data transport.Address) string {
	for _, n := range c.Nodes {
		if n.Data == data {
			return n.Deploy
		}
	}
	return ""
}
