package ops

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file selects the nodes of a command. A command gets the nodes that its arguments name, or
// else all that it can use.

// Select decides which nodes the command gets, and connects to them. It fails if a needed node does
// not answer. Only status goes on in that case.
//
// It then stops their servers, if the command needs that. It reaches the nodes before it stops any,
// so that a forgotten lost node costs no outage.
func (c *Cluster) Select(ctx context.Context) error {
	defer func() { c.sayLeftOut(c.LeftOut.Without(c.untold)) }()
	if err := c.selectNodes(ctx); err != nil {
		return err
	}
	if err := c.refuseNewerRelease(); err != nil {
		return err
	}
	if err := c.requireInstalled(); err != nil {
		return err
	}
	stopped, err := c.stopIfNeeded(ctx)
	c.hasStopped = err == nil
	if err != nil || !stopped {
		return err
	}
	// The files are no longer locked. On Kubernetes, they are now reached through helper pods.
	return c.selectNodes(ctx)
}

// selectNodes replaces c.selection.
func (c *Cluster) selectNodes(ctx context.Context) error {
	c.selection = selection{facts: nodestate.Facts{Nodes: c.Nodes, OutsideHold: c.outsideHold(),
		Seen: map[deploy.Node]nodestate.Sight{}}}
	if err := c.readCommandLine(); err != nil {
		return err
	}
	c.decide()
	// If an earlier resume has done the work on PD, this one only ends the hold. It reads no
	// directory.
	if c.request.Command == "resume" && c.IsResumeDoneWithPD() {
		c.banTiDBWithoutSchema()
		return nil
	}
	nodes, pdNodes := c.nodesOfCommand()
	if len(nodes) > 1 && c.request.TakesOneStore {
		return usageError(fmt.Sprintf("%s works on one store: specify one of %s", c.request.Command,
			strings.Join(nodes.IDs(), ", ")))
	}
	c.wanted = slices.Concat(nodes, pdNodes)
	c.collectFacts(ctx)
	if err := errs.Interrupted(ctx); err != nil {
		return err
	}
	// Proxies cut streams, above all those that are idle while the run waits for another node.
	isCut := func(n deploy.Node) bool { return transport.IsCut(c.Sight(n).Err) }
	if cut := c.Nodes.Where(isCut); len(cut) > 0 && !c.hasReconnected {
		return c.reconnect(ctx, cut)
	}
	// This comes first: a directory that looks empty or lost may just be the wrong one.
	if err := c.refuseOtherDirectories(); err != nil {
		return err
	}
	if err := c.refuseReturns(); err != nil {
		return err
	}
	if c.IsPlainCheck() {
		c.leaveOutGone()
	}
	if c.request.Command == "region" && len(nodes.Without(c.LeftOut).Without(c.GoneStores())) > 0 {
		c.LeftOut = append(c.LeftOut, c.GoneStores()...) // it tells which quorums they cost
	}
	c.ArgNodes, c.pdFlagNodes = nodes.Without(c.LeftOut), pdNodes.Without(c.LeftOut)
	if c.request.Command == "status" { // it shows the nodes that answer, and names the others
		return nil
	}
	// Living stores come first: the advice for a silent node is to declare it lost, too.
	if err := c.refuseLivingStores(); err != nil {
		return err
	}
	if err := c.refuseHeartbeats(ctx); err != nil {
		return err
	}
	return c.requireReached()
}

// reconnect selects the nodes anew, over new links. A run does that only once.
func (c *Cluster) reconnect(ctx context.Context, cut deploy.Nodes) error {
	c.env.Say("the link to %s has broken: connecting again", strings.Join(cut.IDs(), ", "))
	c.hasReconnected = true
	if err := c.env.Disconnect(); err != nil {
		return err
	}
	return c.selectNodes(ctx)
}

// decide brings the states up to date with the facts.
func (c *Cluster) decide() {
	c.States = nodestate.Decide(c.facts)
	c.LeftOut = c.States.LeftOut()
}

// collectFacts asks the nodes and PD, and decides. Each step spares the nodes that are left out by
// then, because a dead host costs a wait.
func (c *Cluster) collectFacts(ctx context.Context) {
	c.lookForLastRepair(ctx, c.wanted.Without(c.LeftOut))
	c.banTiDBWithoutSchema()
	c.decide()
	c.lookForReplacements(ctx)
	c.lookForReturns(ctx)
	c.forgetFinishedRepair()
	c.lookAtUnits(ctx)
	isOffline := func(n deploy.Node) bool { return n.Offline }
	scalesIn := c.IsEntire() && slices.ContainsFunc(c.Remaining(deploy.TiKV), isOffline)
	if len(c.request.FailedStores) > 0 || scalesIn {
		c.facts.PD = c.ReadPDSummary(ctx)
	}
	// These facts count only from here on: without PD, an id could be matched to a wrong node.
	c.facts.Operator.FailedHosts, c.facts.Operator.FailedIDs = c.failedHosts(), c.failedIDs()
	c.lookAtFailedStores(ctx)
	c.decide()
	c.lookAtStartFiles(ctx)
	c.decide()
	if c.IsPlainCheck() {
		c.lookFurtherForCheck(ctx)
		c.decide()
	}
}

// IsPlainCheck tells whether the command is a check that can suggest a repair of the cluster.
func (c *Cluster) IsPlainCheck() bool {
	r := c.request
	return c.IsCheck() && !r.Checksums && !r.HasFor && c.IsEntire()
}

// leaveOutGone lets check go on without the nodes that are gone, so that it can suggest a repair of
// the others, or say that no store has data. It does nothing if no store has answered: the cause
// is then more likely on the way to the hosts.
//
// This does not make the nodes lost. For any later command, the operator has to name them.
func (c *Cluster) leaveOutGone() {
	gone := c.States.In(nodestate.Gone...)
	unreached := c.wanted.Among(c.States.In(nodestate.Silent, nodestate.Unmountable))
	if len(c.Remaining(deploy.TiKV).Without(unreached)) == 0 {
		return
	}
	c.GoneCauses, c.untold = c.groupByCause(unreached), gone.Without(c.LeftOut)
	c.LeftOut = append(c.LeftOut, gone...)
}

// SayGone prints which nodes check goes on without, and why, unless that has been said. c may be
// nil.
func (c *Cluster) SayGone() {
	if c == nil || c.untold == nil {
		return
	}
	for _, err := range c.GoneCauses {
		c.env.PrintError(err)
	}
	c.sayLeftOut(c.untold)
	c.NoteGoneExplained()
}

// NoteGoneExplained records that the result of check says it. c may be nil.
func (c *Cluster) NoteGoneExplained() {
	if c != nil {
		c.untold = nil
	}
}

// sayLeftOut names nodes that the run leaves out, in one line for each reason.
func (c *Cluster) sayLeftOut(rest deploy.Nodes) {
	for len(rest) > 0 {
		why := c.States.Of(rest[0]).Evidence
		alike := rest.Where(func(n deploy.Node) bool { return c.States.Of(n).Evidence == why })
		c.env.Say("left out: %s (%s)", strings.Join(c.Names(alike), ", "), why)
		rest = rest.Without(alike)
	}
}

// readCommandLine finds the nodes that the operator has named.
func (c *Cluster) readCommandLine() error {
	// If a repair keeps pods stopped (a hold), commands such as resume work on these pods.
	args, err := c.argsDuringHold()
	if err != nil {
		return err
	}
	for _, name := range c.request.Without {
		if len(c.Nodes.Named(name)) == 0 {
			return c.unknownNodeError(name)
		}
	}
	c.facts.Operator = nodestate.Operator{EntireCluster: len(args) == 0,
		Without: c.Nodes.Named(c.request.Without...), FailedStores: c.failedNodes()}
	c.otherArgs, err = c.resolveArgs(args)
	return err
}

func usageError(reason string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage", Reason: reason}
}

// resolveArgs adds the nodes that args name to the facts, and returns the other arguments.
// These must be paths. A word without a slash that is neither a node nor an existing file is an
// error.
func (c *Cluster) resolveArgs(args []string) (others []string, err error) {
	for _, arg := range args {
		named := c.Nodes.Of(deploy.TiKV, deploy.PD).Named(arg)
		if stores := named.Of(deploy.TiKV); len(stores) > 0 { // a host means its stores
			named = stores
		}
		if len(named) == 0 && !strings.Contains(arg, "/") {
			if there, _ := fsys.Exists(c.env.FS, arg); !there {
				return nil, c.unknownNodeError(arg)
			}
		}
		c.facts.Operator.Named = append(c.Named(), named.Without(c.Named())...)
		if len(named) == 0 {
			others = append(others, arg)
		}
	}
	return others, nil
}

func (c *Cluster) unknownNodeError(name string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: "usage",
		Reason: fmt.Sprintf("cluster %s has no node %s", c.Name, name),
		Advice: hint.Words("specify a host, or one of " + strings.Join(c.Nodes.Of(deploy.TiKV,
			deploy.PD).IDs(), ", "))}
}

// nodesOfCommand returns the nodes for the arguments of the command, and those for --pd.
func (c *Cluster) nodesOfCommand() (nodes, pdNodes deploy.Nodes) {
	requested := c.requestedNodes()
	switch c.request.Command {
	case "recover", "reset", "collect", "apply": // their arguments are stores only
		return requested.Of(deploy.TiKV), c.membersForPDFlag(requested.Of(deploy.PD))
	}
	return requested, nil
}

// requestedNodes returns the nodes that the arguments name, or else the command's default.
func (c *Cluster) requestedNodes() deploy.Nodes {
	switch {
	case !c.IsEntire():
		return c.Named()
	case c.takesPDAsArgument():
		return c.Remaining(deploy.TiKV, deploy.PD)
	}
	return c.Remaining(deploy.TiKV)
}

func (c *Cluster) takesPDAsArgument() bool {
	switch c.request.Command {
	case "resume": // it reads the directories of PD until it has started PD
		return !c.State().HasStarted(deploy.PD)
	case "inspect", "check", "status", "undo", "clean", "discard":
		// --space and --checksums are about the stores, and PD may run.
		return !c.request.Space && !c.request.Checksums
	}
	return false
}

// membersForPDFlag returns all members of PD, unless the operator has named some. collect --answer
// needs none, and neither does apply on only some stores.
func (c *Cluster) membersForPDFlag(named deploy.Nodes) deploy.Nodes {
	namesPD := len(named) > 0 || c.request.HasPD
	appliesToSome := c.request.Command == "apply" && !c.IsEntire()
	if namesPD || c.request.HasAnswer || appliesToSome {
		return named
	}
	return c.Remaining(deploy.PD)
}
