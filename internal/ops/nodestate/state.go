// Package nodestate decides the state of each node of a deployment, for one command. What the
// deployment, PD, the nodes and the operator say goes in. One state for each node comes out, with
// its evidence. It asks nobody: package ops collects the facts.
package nodestate

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// State says whether a command can use a node, and why not.
type State int

// The states. If several fit a node, it gets the first one after Usable.
const (
	// Usable: nothing speaks against the node. The run may not have looked at it.
	Usable State = iota

	// Excluded is named by --without. That does not say that it is lost.
	Excluded
	// Failed is a store that --failed-stores gives up.
	Failed
	// OutsideRepair takes no part in the repair that holds the servers, or that was undone.
	OutsideRepair
	// Lost was given up by the last repair, and no new server has replaced it.
	Lost
	// Unused has no replicas, because of a scale-out or a scale-in.
	Unused
	// OnLostHost is a member of PD or a client on a host whose stores are given up.
	OnLostHost

	// Silent has not answered.
	Silent
	// Unmountable has a node that answers, and a volume that does not.
	Unmountable
	// Empty has no data. Its disk may just not be mounted.
	Empty

	// Blocked is alive, but cannot be asked. Its host refuses the login, or its link has broken.
	Blocked
)

// Gone are the states of a node that may be lost, and may come back. Only the operator can tell.
var Gone = []State{Silent, Unmountable, Empty}

// IsGone tells whether s is among Gone.
func (s State) IsGone() bool { return slices.Contains(Gone, s) }

// isLeftOut tells whether every command goes on without a node in this state.
func (s State) isLeftOut() bool { return s >= Excluded && s <= OnLostHost }

// Status is the state of one node.
type Status struct {
	Node  deploy.Node
	State State
	// Evidence says in a few words how the state is known, such as "lost at recover-…".
	Evidence string
	// Living is set if --failed-stores gives up a store that is not lost.
	Living *problem.LivingStore
}

// Statuses has each node that is not Usable, in the order of the rules that have decided.
type Statuses []Status

// Of returns the status of a node.
func (all Statuses) Of(n deploy.Node) Status {
	for _, v := range all {
		if v.Node == n {
			return v
		}
	}
	return Status{Node: n}
}

// In returns the nodes that are in one of the states. Usable must not be among them.
func (all Statuses) In(states ...State) deploy.Nodes {
	return all.where(func(s State) bool { return slices.Contains(states, s) })
}

// LeftOut returns the nodes that every command goes on without.
func (all Statuses) LeftOut() deploy.Nodes { return all.where(State.isLeftOut) }

func (all Statuses) where(f func(State) bool) (nodes deploy.Nodes) {
	for _, v := range all {
		if f(v.State) {
			nodes = append(nodes, v.Node)
		}
	}
	return nodes
}
