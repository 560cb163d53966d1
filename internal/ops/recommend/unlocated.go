package recommend

import (
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// This file has the advice for a cluster that may or may not be a copy.

// Ways are the next steps of a cluster whose location is unknown. Both are nil if one step is right
// in any place, such as recover.
type Ways struct{ IfCopy, IfInPlace hint.Message }

// isUnlocated tells whether check has to say that the cluster may be a copy.
func (c *recommender) isUnlocated() bool {
	return c.joined && len(c.Stores) > 0 && c.Location.Doubt.Exists()
}

// findWays returns the two ways forward. inPlace is the step for a cluster that has not moved.
func (c *recommender) findWays(inPlace NextAction) Ways {
	if c.needsRecover() {
		return Ways{}
	}
	asCopy := *c
	asCopy.Location = c.Location.DeclareCopy()
	ifCopy := asCopy.next()
	if ifCopy.Kind != Resume {
		return Ways{}
	}
	return Ways{IfCopy: ifCopy.Text(), IfInPlace: inPlace.Text()}
}

// stateDoubt returns the reason for the doubt and the way of a copy, which precede the next action.
func (c *recommender) stateDoubt(ways Ways) hint.Message {
	if c.needsRecover() { // it starts no server, and its Details have the reason
		return hint.Words("if this is a copy, start no server before you read " + relocation.Runbook)
	}
	if ways.IfCopy == nil {
		return describeDoubt(c.Location.Doubt)
	}
	return hint.Join(hint.Say("%s", c.Location.Doubt.String()),
		hint.Words("IF IT IS A COPY, or has moved, block the network to the original. Then:"),
		ways.IfCopy, hint.Words("IF IT IS THE ORIGINAL, in its own place:"))
}

// describeDoubt is stateDoubt for an action that has no other form for a copy.
func describeDoubt(doubt relocation.Doubt) hint.Message {
	if !doubt.Exists() {
		return nil
	}
	return hint.Say("%s. If it is one, start no server before you have read %s", doubt.String(),
		relocation.Runbook)
}

// addIsolateFlag gives a command of resume the flag without which it would not isolate the copy.
func (c *recommender) addIsolateFlag(resume hint.Message) hint.Message {
	if c.Location.Basis != relocation.ByOperator {
		return resume
	}
	return resume.With(hint.Args("--" + relocation.Flag))
}
