package recommend

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
)

// This file writes the advice to run recover. c.recovery has its flags. The command gives up the
// stores in c.missing. So the advice first says how to bring them back, and warns of all further
// losses.
//
// Two flags of the command name absent servers:
//   - --failed-stores has the missing stores, for which check has no usable directory.
//   - --without has the nodes of a deployment that recover must not open. They are silent or empty
//     (Gone.Without), or check has found their directories unusable.

// reassurance ends the reason of a repair.
const reassurance = "The command asks for confirmation, and you can undo it until TiKV starts"

// ifLost is the condition of an action that gives up the missing servers.
const ifLost = "ONLY if they are permanently lost, "

// nextRecover returns the recommended recover. Each other choice is a change of its flags.
func (c *recommender) nextRecover() NextAction {
	r := c.recovery
	bringBack := hint.Join(c.adviseBeforeGivingUp(), c.adviseRaft())
	next := do(Recover, r.Purpose()+". "+reassurance, c.commandOf(r.Choice))
	if bringBack != nil {
		next.Reason = hint.Words(ifLost + r.Purpose())
	}
	next.covers, next.Choices = isCuredByRecover, choice.Describe(r.choices(), c.commandOf)
	next.DeclaresLost, next.ExplainsGone = len(c.missing) > 0, true
	risk, slower := c.adviseQuick()
	// The condition of the reason directly follows the names of the missing servers.
	next = next.given(c.describeOtherPDs(), c.adviseBeyondRecover(), c.adviseLookIn(),
		r.Warn(len(r.others) > 0), risk, c.announceLivingStores(), adviseRefusals(r.DryRun),
		c.Nodes.Live.adviseStop(),
		bringBack)
	if c.isUnlocated() {
		next.Details = hint.Words(c.Location.Doubt.String())
	}
	for _, other := range r.others {
		next = next.or(hint.Words(other.Offer(c.describeChange(other))))
		next.Details = hint.Join(next.Details, other.Detail(c.commandOf(other)))
	}
	if r.possibleIdentities != nil {
		next.Reason = c.adviseForEachCandidate()
	}
	return next.or(slower)
}

// describeChange says how the command of another choice differs from the recommended one.
func (c *recommender) describeChange(other choice.Choice) string {
	advised := c.recovery.Choice
	var with, without, change []string
	if to := other.ToTS(); to == "" {
		without = []string{"--to-ts"}
	} else {
		with = []string{"--to-ts", to}
	}
	for _, name := range other.Forced() {
		if !slices.Contains(advised.Forced(), name) {
			with = append(with, "--force="+name)
		}
	}
	for _, name := range advised.Forced() { // it would hide a refusal of the other choice
		if slices.ContainsFunc(other.Refusals,
			func(p problem.Record) bool { return p.Name == name }) {
			without = append(without, "--force="+name)
		}
	}
	if with != nil {
		change = append(change, "with "+strings.Join(with, " "))
	}
	if without != nil {
		change = append(change, "without "+strings.Join(without, " "))
	}
	return strings.Join(change, " and ")
}

// adviseBeyondRecover names the errors that the command neither cures nor shows; nil without any.
func (c *recommender) adviseBeyondRecover() (next hint.Message) {
	if c.admission.Older != nil {
		next = hint.Words("if newer TiKV disks exist, check those instead")
	}
	if c.hasSetupErrorWithOwnStep() {
		next = hint.Join(next, hint.Words("before TiKV starts, follow the next step of each "+
			"error that has one: recover does not fix these"))
	}
	return next
}

// adviseForEachCandidate is for a directory that has lost its store id. Only the operator knows
// which of the candidates it is. So each candidate gets a command that gives up the others.
func (c *recommender) adviseForEachCandidate() hint.Message {
	r := c.recovery
	next := hint.Say("%s has lost its id. ONLY if the other stores are permanently lost, %s",
		r.dirWithoutID, r.Purpose())
	for _, candidate := range r.possibleIdentities {
		command := c.recoverCommand(c.missingAssumingIdentity(candidate), r.RecoverFlags)
		next = hint.Join(next, hint.Say("if it is %s: %s", candidate, command))
	}
	return next
}

// recoverCommand returns the planned command line, with the missing stores as --failed-stores.
func (c *recommender) recoverCommand(missing []MissingStore, t choice.RecoverFlags) hint.Message {
	flags := slices.Concat(listFlagArgs("--failed-stores", c.failedStoreNames(missing)),
		listFlagArgs("--without", c.nodesToLeaveOut(c.Nodes.Gone.Without)))
	if c.recovery.raftLost {
		flags = append(flags, hint.Args("--raft-lost")...)
	}
	if r := c.recovery; r.storeID != 0 {
		flags = append(flags, hint.Args("--store-id %d --cluster-id %d", r.storeID, r.clusterID)...)
	}
	flags = append(flags, t.Flags()...)
	if c.advisesQuick() {
		flags = append(flags, hint.Args("--quick")...)
	}
	if c.pdSummary != nil { // PD can be read, and belongs to this cluster
		flags = append(flags, hint.PDFlags(c.PDDirs)...)
	}
	// With a deployment, pass all stores: --without already takes the unusable ones out.
	if c.hasDeployment() {
		return c.command("recover", flags, c.StoreDirs)
	}
	return c.command("recover", flags, c.usableDirs())
}

// failedStoreNames names each missing store by its host, or else by its node, or else by its id.
func (c *recommender) failedStoreNames(missing []MissingStore) []string {
	var nodes, ids []string
	for _, m := range missing {
		if name := cmp.Or(m.Host, m.Node); name == "" {
			ids = append(ids, fmt.Sprint(m.ID))
		} else if !slices.Contains(nodes, name) {
			nodes = append(nodes, name)
		}
	}
	// Only PD links a node to its store id. Without PD, the list may have the node tikv-2, and the
	// id 5 from the regions. Passing both could name one store twice, or declare a TiFlash
	// store failed. So pass only the nodes if recover can work out their ids.
	if c.canInferIDs(missing) {
		return nodes
	}
	return append(nodes, ids...)
}

// canInferIDs tells whether some missing nodes have no id, and recover can find theirs by
// elimination. It needs the ids of all survivors, and a node for each other id that the regions
// list. An id has no node if its store was scaled in by force, or if a survivor has a wrong id.
func (c *recommender) canInferIDs(missing []MissingStore) bool {
	var nodesWithoutID, idsWithoutNode int
	for _, m := range missing {
		if m.ID == 0 {
			nodesWithoutID++
		} else if !m.isGoneNode() {
			idsWithoutNode++
		}
	}
	return nodesWithoutID > 0 && c.knowsAllSurvivorIDs() &&
		idsWithoutNode <= nodesWithoutID+c.Nodes.TiFlashNodes
}

// knowsAllSurvivorIDs tells whether the ids of all surviving stores are known. They are not if a
// directory is unusable, if the operator has excluded a store from check, or if a store has lost
// its id.
func (c *recommender) knowsAllSurvivorIDs() bool {
	return len(c.unusable) == 0 && !c.Nodes.Excluded &&
		!slices.ContainsFunc(c.usable, func(s *check.CheckResult) bool { return s.StoreID == 0 })
}

// nodesToLeaveOut returns the values of --without for a suggested command: the names in gone, and
// the nodes whose directories check has found unusable.
func (c *recommender) nodesToLeaveOut(gone []string) []string {
	names := slices.Clone(gone)
	for _, d := range c.unusable {
		if id := c.Nodes.IDs[d.dir]; id != "" {
			names = append(names, id)
		}
	}
	return names
}

// commandOf returns the command line of a choice; nil if it depends on the lost id of a store.
func (c *recommender) commandOf(way choice.Choice) hint.Message {
	if c.recovery.possibleIdentities != nil {
		return nil
	}
	return c.recoverCommand(c.missing, way.RecoverFlags)
}

// adviseRefusals says why a command will refuse, and what the operator can do then.
func adviseRefusals(r choice.DryRun) (next hint.Message) {
	if r.IsOutcomeUnknown() && len(r.Refusals) == 0 {
		return hint.Words("the command reads more than check has. If it finds a further loss, it " +
			"refuses, and prints the flag that accepts it")
	}
	for _, p := range r.Announced {
		next = hint.Join(next, hint.Words("the command will refuse: "+p.Name+": "+p.Brief()))
		// The refusal prints its commands itself. Here they would look like the one to paste.
		if choices := p.NextStep().WithoutCommands(); choices != nil {
			next = hint.Join(next, hint.Say("then: %s", choices.WithFlagsAsWords()))
		}
	}
	return next
}

// announceLivingStores foresees a refusal that no dry run shows. With a deployment, recover looks
// at each store that it gives up, and may find a part of the data that check cannot use.
func (c *recommender) announceLivingStores() (next hint.Message) {
	for _, d := range c.unusable {
		if c.hasDeployment() && d.why == cannotBeRead {
			next = hint.Join(next, hint.Words("if "+d.dir+" still opens, the command will "+
				"refuse: "+new(problem.LivingStore).Name()+". Keep a copy of that store"))
		}
	}
	return next
}

// adviseLookIn suggests --look-in if a file is damaged, because an intact copy avoids the loss. It
// returns nil if the operator has given that flag already.
func (c *recommender) adviseLookIn() hint.Message {
	if c.HasLookIn || !slices.ContainsFunc(c.errors(), hasType[*problem.DamagedFile]) {
		return nil
	}
	return hint.Words("if a backup has a copy of a damaged file, add --look-in FOLDER to the " +
		"repair command")
}

// adviseRaft names the stores for which the command has --raft-lost; nil if it has not.
func (c *recommender) adviseRaft() hint.Message {
	if !c.recovery.raftLost {
		return nil
	}
	var dirs []string
	for _, s := range c.usable {
		if lacksRaftDir(s) {
			dirs = append(dirs, s.Dir)
		}
	}
	return hint.Say("missing: the raft logs of %s; if they still exist, mount them, and check "+
		"again", SomeDirs(dirs))
}
