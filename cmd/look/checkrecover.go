package look

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/preview"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/repair"
)

// This file writes the advice to run recover. c.recovery has the flags that check has found in its
// rehearsals, which are silent dry runs. The command gives up the stores in c.missing. So the
// advice first says how to bring them back, and names each other loss, before the command.
//
// c.deployment describes the deployment of --tiup or --kube. Without one, c.deployment.Stores is
// nil.

// adviseRecover returns the repair of all stores. It first names all that this repair gives up.
func (c *checkRun) adviseRecover() advice.Text {
	r, what := c.recovery, "repair the cluster"
	if r.rewinds {
		what += ", and return to the newest consistent time"
	}
	lacking := joinAdvice(c.adviseBringingBack(), c.adviseRaft())
	before := joinAdvice(c.adviseCopy(), lacking, r.adviseRewind(), c.adviseQuick(),
		adviseRefusals(r.rehearsal), c.deployment.Live.adviseStop())
	if lacking == nil {
		return joinAdvice(before, advice.Say("%s. It shows a preview, and asks: %s", what,
			c.recoverCommand(c.missing)))
	}
	if r.candidates == nil {
		return joinAdvice(before, advice.Say("ONLY if they are gone for good, %s: %s", what,
			c.recoverCommand(c.missing)))
	}
	// One store has lost its id, and only the operator knows which of r.candidates it is. Print one
	// command for each case, in which the other candidates are lost. c.missing already has all
	// candidates but the last.
	cases := advice.Say("%s has lost its id. ONLY if the other stores are gone for good, %s",
		r.dirWithoutID, what)
	all := slices.Concat(c.missing, r.candidates[len(r.candidates)-1:])
	for _, own := range r.candidates {
		others := slices.DeleteFunc(slices.Clone(all),
			func(m MissingStore) bool { return m.ID == own.ID })
		cases = joinAdvice(cases, advice.Say("if it is %s: %s", own, c.recoverCommand(others)))
	}
	return joinAdvice(before, cases)
}

// recoverCommand returns the rehearsed command line, with lost as its --failed-stores.
func (c *checkRun) recoverCommand(lost []MissingStore) advice.Text {
	// Name each lost store by its host, or else by its node, or else by its id.
	var nodes, ids []string
	for _, m := range lost {
		if name := cmp.Or(m.Host, m.Node); name == "" {
			ids = append(ids, fmt.Sprint(m.ID))
		} else if !slices.Contains(nodes, name) {
			nodes = append(nodes, name)
		}
	}
	// Without PD, lost may list one store twice: as a node without an id, and as an id from the
	// regions. Such an id may also be one of TiFlash. So name only the nodes, if recover can find
	// their ids itself. It does so by elimination, which needs the ids of all other stores.
	if slices.ContainsFunc(lost, lacksStoreID) && c.knowsAllSurvivorIDs() {
		ids = nil
	}
	flags := slices.Concat(listFlagArgs("--failed-stores", append(nodes, ids...)),
		listFlagArgs("--without", c.nodesToLeaveOut(c.deployment.Gone.Without)))
	if c.recovery.raftLost {
		flags = append(flags, literal("--raft-lost")...)
	}
	if r := c.recovery; r.storeID != 0 {
		flags = append(flags, literal("--store-id", fmt.Sprint(r.storeID),
			"--cluster-id", fmt.Sprint(r.clusterID))...)
	}
	if c.recovery.rewinds {
		flags = append(flags, literal("--to-ts", console.Consistent)...)
	}
	if c.pdSummary != nil { // PD can be read, and belongs to this cluster
		for _, dir := range c.pdDirs {
			flags = append(flags, advice.Arg{Text: "--pd"}, advice.Arg{Text: dir, Kind: advice.Dir})
		}
	}
	// With a deployment, pass all stores: --without already takes the unusable ones out.
	if c.deployment.Stores != nil {
		return c.command("recover", flags, c.storeDirs)
	}
	return c.command("recover", flags, c.usableDirs())
}

// lacksStoreID tells whether a missing store is a node of a deployment whose id nobody knows.
func lacksStoreID(m MissingStore) bool { return m.ID == 0 }

// knowsAllSurvivorIDs tells whether the ids of all surviving stores are known. They are not if a
// directory is unusable, if --without hides a store (Excluded), or if a store has lost its id.
func (c *checkRun) knowsAllSurvivorIDs() bool {
	return len(c.unusable) == 0 && !c.deployment.Excluded &&
		!slices.ContainsFunc(c.usable, func(s checkedStore) bool { return s.StoreID == 0 })
}

// nodesToLeaveOut returns the values of --without for a suggested command: the names in gone, and
// the nodes whose directories check has found unusable.
func (c *checkRun) nodesToLeaveOut(gone []string) []string {
	names := slices.Clone(gone)
	for _, d := range c.unusable {
		if id := c.deployment.IDs[d.dir]; id != "" {
			names = append(names, id)
		}
	}
	return names
}

// adviseRewind says what the rewind of the command deletes; nil without one.
func (r *recoverRehearsal) adviseRewind() advice.Text {
	switch {
	case !r.rewinds:
		return nil
	case r.plan == nil || r.plan.Consistency == nil:
		return advice.Words("the command may delete the commits of the last seconds, to make " +
			"transactions whole")
	}
	return advice.Words("to make transactions whole, the command deletes " +
		consistent.Price(r.plan.Consistency))
}

// adviseRefusals says why a command will refuse, and what the operator can do then.
func adviseRefusals(r rehearsal) (next advice.Text) {
	if errors.Is(r.err, repair.ErrTooLong) && len(r.refusals) == 0 {
		return advice.Words("the command reads everything itself. It may then refuse, and name a flag")
	}
	for _, p := range preview.FirstOfEachName(r.refusals) {
		next = joinAdvice(next, advice.Words("the command will refuse: "+p.Name+": "+p.Brief()))
		// The refusal prints its commands itself. Here they would look like the one to paste.
		if choices := p.NextStep().WithoutCommands(); choices != nil {
			next = joinAdvice(next, advice.Say("then: %s", choices.WithFlagsAsWords()))
		}
	}
	return next
}

// adviseQuick says what the command leaves out, if it gets --quick from check.
func (c *checkRun) adviseQuick() advice.Text {
	if !slices.Contains(advice.FlagNames(c.typedFor("recover")), "quick") {
		return nil
	}
	return advice.Words("with --quick, the command finds no damage and no difference in old rows")
}

// adviseCopy suggests --look-in if a file is damaged, because an intact copy avoids the loss. It
// returns nil if the operator has given that flag already.
func (c *checkRun) adviseCopy() advice.Text {
	if c.looksIn || !slices.ContainsFunc(c.errors(), hasType[*problem.DamagedFile]) {
		return nil
	}
	return advice.Words("if a backup has a copy of a damaged file, add --look-in FOLDER")
}

// adviseRaft names the stores for which the command has --raft-lost; nil if it has not.
func (c *checkRun) adviseRaft() advice.Text {
	if !c.recovery.raftLost {
		return nil
	}
	var dirs []string
	for _, s := range c.usable {
		if slices.ContainsFunc(s.Problems, isRaftMissing) {
			dirs = append(dirs, s.Dir)
		}
	}
	return advice.Say("missing: the raft logs of %s; if they still exist, mount them, and check "+
		"again", SomeDirs(dirs))
}

// adviseBringingBack names the servers that check has not seen, and says how it can see them. It
// returns nil if there are none.
func (c *checkRun) adviseBringingBack() advice.Text {
	missing := c.describeMissing()
	if missing == nil {
		return nil
	}
	how := "name their directories, too"
	if c.deployment.Stores != nil {
		how = "bring them back"
	} else if slices.ContainsFunc(c.unusable, func(d unusableDir) bool { return d.empty }) {
		how = "mount their volumes or name their directories"
	}
	return advice.Say("%s; if they still exist, %s, and check again", missing, how)
}

// shownServers is how many servers a next step names.
const shownServers = 6

// describeUnusable names the directories that no repair can use; nil if there are none.
func (c *checkRun) describeUnusable() (out advice.Text) {
	for _, d := range c.unusable[:min(len(c.unusable), shownServers)] {
		out = joinAdvice(out, advice.Words(d.dir+" "+d.why))
	}
	return out
}

// describeMissing names the servers that check has not seen; nil if there are none.
func (c *checkRun) describeMissing() advice.Text {
	var names []string
	for _, m := range c.missing {
		if !c.recovery.isCandidate(m) {
			names = append(names, m.String())
		}
	}
	names = append(names, c.deployment.Gone.Others...)
	if r := c.recovery; r != nil && r.candidates != nil {
		names = append(names, fmt.Sprintf("all but one of the %d stores below", len(r.candidates)))
	}
	if len(names) == 0 {
		return nil
	}
	if more := len(names) - shownServers; more > 0 {
		names = append(names[:shownServers], fmt.Sprintf("and %d more", more))
	}
	return joinAdvice(c.describeUnusable(), advice.Words("missing: "+strings.Join(names, ", ")))
}
