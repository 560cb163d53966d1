package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
)

// This file selects the nodes of a command under --tiup or --kube. A node is one server of the
// cluster: TiKV, PD, or a client such as TiDB. A command gets the nodes that its arguments name, or
// else all that it can use. Some nodes are left out, mostly because they are lost.

// deployed is the cluster of --tiup or --kube, as far as this run uses it. selectNodes fills it.
type deployed struct {
	deploy.Deployment
	deploy.Topology
	typedSelection
	exclusions
	earlierLosses

	// tried are the nodes that the run has tried to reach.
	tried deploy.Nodes
	// argNodes and pdFlagNodes are the result of the selection. Their directories become the
	// arguments of the command, and the values of its --pd.
	argNodes, pdFlagNodes deploy.Nodes
	// livePD caches the answer of askRunningPD; nil before its first call.
	livePD *pdstate.Summary
}

// typedSelection has the nodes that the operator has named on the command line.
type typedSelection struct {
	entireCluster  bool // the command has no arguments
	namedByArgs    deploy.Nodes
	namedByWithout deploy.Nodes
	otherArgs      []string // the arguments that name no node
}

// exclusions describes the nodes that the run does not use. There are three kinds:
//  1. The operator excludes the node, as with --without. Suggested commands must repeat that.
//  2. The last repair, a hold or a scaling excludes it. The next command finds that out itself.
//  3. check finds it silent or empty. The operator has yet to decide whether it is lost.
type exclusions struct {
	leftOut      deploy.Nodes // all three kinds; leaveOut adds to them
	leftOutLines []string     // for the screen: each has a group of nodes, and the reason
	// omittedFromAdvice are the nodes of leftOut that suggested commands do not list in --without,
	// such as kinds 2 and 3.
	omittedFromAdvice deploy.Nodes
	// gone describes kind 3, for the advice of check.
	gone look.Gone
	// isNewRepair is true for recover and reset. They save leftOut, so that the commands in
	// afterRepair need no --without.
	isNewRepair bool
}

// afterRepair are the commands that are about the last repair.
var afterRepair = []string{"resume", "status", "undo", "clean", "discard"}

// selectNodes decides which nodes the command gets, connects to them, and stores the result in
// a.deployed. It fails if a needed node does not answer. Only status goes on in that case.
func (a *app) selectNodes(cmd *cobra.Command, d deploy.Deployment, args []string) (err error) {
	t := &deployed{Deployment: d, Topology: d.Topology()}
	t.isNewRepair = cmd.Name() == "recover" || cmd.Name() == "reset"
	a.deployed, a.Hosts.Route, a.Hosts.Shorten = t, t.route, t.shorten
	// If a repair keeps pods stopped (a hold), commands such as resume work on these pods.
	if args, err = t.argsDuringHold(cmd, args); err != nil {
		return err
	}
	t.entireCluster = len(args) == 0
	if err := t.leaveOutByFlag(*listFlag(cmd, "without")); err != nil {
		return err
	}
	// --failed-stores leaves out stores, too. failedHosts are the entire hosts among its values.
	failedHosts := t.leaveOutFailed(listFlag(cmd, "failed-stores"))
	if t.otherArgs, err = t.resolveArgs(args); err != nil {
		return err
	}
	// If an earlier resume has done the work on PD, this one only ends the hold. It reads no
	// directory, and just leaves out the same nodes as the repair.
	if cmd.Name() == "resume" && t.isResumeDoneWithPD() {
		t.inheritHoldExclusions(cmd)
		return nil
	}
	return a.connectAndSelect(cmd, failedHosts)
}

// connectAndSelect connects to the nodes that the command asks for, and sets argNodes and
// pdFlagNodes to those that it can use.
func (a *app) connectAndSelect(cmd *cobra.Command, failedHosts []string) error {
	t := a.deployed
	nodes, pdNodes := t.nodesOf(cmd)
	// The usage line of a command for several stores ends with "DIR…" instead.
	if len(nodes) > 1 && strings.HasSuffix(cmd.Use, " DIR") {
		return console.Usagef("%s works on one store: name one of %s", cmd.Name(),
			strings.Join(nodes.IDs(), ", "))
	}
	// This adds the nodes that turn out to be lost to t.leftOut.
	if err := a.reachOrLeaveOut(cmd, slices.Concat(nodes, pdNodes), failedHosts); err != nil {
		return err
	}
	t.argNodes, t.pdFlagNodes = nodes.Without(t.leftOut), pdNodes.Without(t.leftOut)
	return nil
}

// leaveOutByFlag leaves out the nodes that --without names.
func (t *deployed) leaveOutByFlag(names []string) error {
	for _, name := range names {
		if len(t.Nodes.Named(name)) == 0 {
			return t.unknownNodeError(name)
		}
	}
	t.namedByWithout = t.leaveOut(t.Nodes.Named(names...), "--without")
	return nil
}

// resolveArgs adds the nodes that args name to t.namedByArgs, and returns the other arguments.
// These must be paths. A word without a slash that is neither a node nor an existing file is an
// error.
func (t *deployed) resolveArgs(args []string) (others []string, err error) {
	for _, arg := range args {
		named := t.Nodes.Of(deploy.TiKV, deploy.PD).Named(arg)
		if stores := named.Of(deploy.TiKV); len(stores) > 0 { // a host means its stores
			named = stores
		}
		if len(named) == 0 && !strings.Contains(arg, "/") {
			if there, _ := base.Exists(base.NewOS(), arg); !there {
				return nil, t.unknownNodeError(arg)
			}
		}
		t.namedByArgs = append(t.namedByArgs, named.Without(t.namedByArgs)...)
		if len(named) == 0 {
			others = append(others, arg)
		}
	}
	return others, nil
}

func (t *deployed) unknownNodeError(name string) error {
	return &base.Error{Class: base.ErrUsage, Op: "usage",
		Reason: fmt.Sprintf("cluster %s has no node %s", t.Name, name),
		Advice: advice.Words("name a host, or one of " + strings.Join(t.Nodes.Of(deploy.TiKV,
			deploy.PD).IDs(), ", "))}
}

// nodesOf returns the nodes for the arguments of a command, and those that it needs for --pd.
func (t *deployed) nodesOf(cmd *cobra.Command) (nodes, pdNodes deploy.Nodes) {
	requested := t.requestedNodes(cmd)
	switch cmd.Name() {
	case "recover", "reset", "collect", "apply": // their arguments are stores only
		return requested.Of(deploy.TiKV), t.membersForPDFlag(cmd, requested.Of(deploy.PD))
	}
	return requested, nil
}

// requestedNodes returns the nodes that the arguments name, or else the command's default.
func (t *deployed) requestedNodes(cmd *cobra.Command) deploy.Nodes {
	switch {
	case !t.entireCluster:
		return t.namedByArgs
	case t.takesPDAsArgument(cmd):
		return t.remaining(deploy.TiKV, deploy.PD)
	}
	return t.remaining(deploy.TiKV)
}

func (t *deployed) takesPDAsArgument(cmd *cobra.Command) bool {
	switch cmd.Name() {
	case "resume": // it reads the directories of PD until it has started PD
		return !t.State().HasStarted(deploy.PD)
	case "inspect", "check", "status", "undo", "clean", "discard":
		// --space and --checksums are about the stores, and PD may run.
		return !isSet(cmd, "space") && !isSet(cmd, "checksums")
	}
	return false
}

// membersForPDFlag returns all members of PD, unless the operator has named some. collect --answer
// needs none, and neither does apply on only some stores.
func (t *deployed) membersForPDFlag(cmd *cobra.Command, named deploy.Nodes) deploy.Nodes {
	namesPD := len(named) > 0 || cmd.Flags().Changed("pd")
	appliesToSome := cmd.Name() == "apply" && !t.entireCluster
	if namesPD || cmd.Flags().Changed("answer") || appliesToSome {
		return named
	}
	return t.remaining(deploy.PD)
}

// scope returns the part of the cluster that the run is about.
func (t *deployed) scope() deploy.Scope {
	return deploy.Scope{Nodes: slices.Concat(t.argNodes, t.pdFlagNodes), Out: t.leftOut,
		Named: t.namedByArgs,
		Whole: t.hasAllStores()}
}

// remaining returns the nodes of these roles that are not left out.
func (t *deployed) remaining(roles ...deploy.Role) deploy.Nodes {
	return t.Nodes.Of(roles...).Without(t.leftOut)
}

// hasAllStores tells whether the command gets every store that is not left out. That is so if it
// has no arguments, or if they name all these stores.
func (t *deployed) hasAllStores() bool {
	return t.entireCluster || len(t.remaining(deploy.TiKV).Without(t.namedByArgs)) == 0
}
