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
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/repair"
)

// nextStep is the one next step of check.
type nextStep struct {
	text advice.Text
	// cures tells whether the step deals with a problem, which then needs no step of its own. It
	// may be nil.
	cures func(problem.Problem) bool
}

// all returns the problems of all directories.
func (c *checked) all() (all []problem.Problem) {
	for _, dir := range c.dirs() {
		all = append(all, dir.problems...)
	}
	return append(all, c.together.Problems...)
}

func (c *checked) errors() []problem.Problem {
	return slices.DeleteFunc(c.all(), func(p problem.Problem) bool { return !isError(p) })
}

// errorsOfStores leaves out the errors that only PD has.
func (c *checked) errorsOfStores() []problem.Problem {
	return slices.DeleteFunc(c.errors(), func(p problem.Problem) bool {
		return is[*problem.PDStart](p) || is[*problem.PDNew](p) || is[*problem.PDIDs](p)
	})
}

// nextOfPD returns what to do about PD before the stores, whose repair reads it; nil if there is
// nothing. After a repair, resume raises PD's ids.
func (c *checked) nextOfPD() advice.Text {
	errors := c.errors()
	if c.needsRecover() || c.state.Next.Suggests("resume") {
		errors = slices.DeleteFunc(errors, is[*problem.PDIDs])
	}
	next := PDNext(errors, c.given)
	planned := c.recovery != nil && c.recovery.plan != nil
	if next != nil && planned && !c.needsRecover() && len(c.errorsOfStores()) == 0 {
		return inTurn(advice.Words("the stores need no repair, but PD does"), next)
	}
	return next
}

// next returns what to do about all directories.
func (c *checked) next() nextStep {
	all, errors := c.all(), c.errors()
	switch {
	case c.State != nil: // it also explains why the stores differ
		return nextStep{c.State.Next, func(problem.Problem) bool { return true }}
	case len(c.Failed) > len(c.empty): // a repair of the other stores would take these for lost
		return nextStep{}
	case len(errors) == 0 && slices.ContainsFunc(all, is[*problem.Fenced]):
		return nextStep{advice.Say("`status %D`", c.stores), is[*problem.Fenced]}
	}
	if next := c.nextOfPD(); next != nil {
		return nextStep{next, func(p problem.Problem) bool {
			return is[*problem.PDStart](p) && strings.Contains(next.String(), problem.Next(p))
		}}
	}
	if c.needsRecover() {
		return nextStep{c.adviseRecover(), isRecovered}
	}
	if !slices.ContainsFunc(c.errorsOfStores(), c.needsOwnStep) {
		if start := c.adviseStart(); start != nil {
			return nextStep{start, isAboutMissing}
		}
	}
	if len(errors) == 0 {
		return nextStep{}
	}
	return c.nextOfErrors(errors)
}

// nextOfErrors returns the next step for errors that recover does not repair.
func (c *checked) nextOfErrors(errors []problem.Problem) nextStep {
	for _, s := range c.Stores {
		if s.Running && needOf(s.CheckResult) == needsFiles {
			return nextStep{inTurn(c.adviseCopy(), advice.Say("take one store at a time: stop its "+
				"TiKV, and check it for the command that repairs it: %s",
				c.command("check", nil, []string{s.Dir}))), isMended}
		}
	}
	if r := c.recovery; r != nil && r.fails() && base.Unreadable(r.err) {
		return nextStep{text: inTurn(c.adviseCopy(),
			advice.Words("recover cannot repair this: "+base.Reason(r.err)))}
	}
	if r := c.recovery; r != nil && r.plan != nil &&
		(len(r.refusals) > 0 || slices.ContainsFunc(errors, isRecovered)) {
		return c.nextOfUnchanged(errors)
	}
	alone := len(c.given) == 1 && len(c.Stores) == 1
	if alone {
		if next := c.nextOfStore(); next.text != nil {
			return next
		}
	} else if c.isPartOfTiup() && slices.ContainsFunc(errors, isRecovered) {
		return nextStep{advice.Say("check all stores, for the command that repairs them: %s",
			c.checkOfTiup()), isRecovered}
	}
	var cases advice.Text
	if alone && c.Stores[0].HasOtherReplicas() && c.options.Release == "" {
		cases = c.adviseWholeCluster()
	}
	first := problem.Advice(errors[0])
	if slices.ContainsFunc(errors, func(p problem.Problem) bool {
		return problem.Next(p) != first.String()
	}) {
		return nextStep{text: inTurn(cases, advice.Words("follow the next step of each error"))}
	}
	if len(c.given) == 1 {
		first = first.In(c.given[0])
	}
	return nextStep{inTurn(cases, first), isError}
}

// nextOfUnchanged returns the next step for errors about which recover would do nothing.
func (c *checked) nextOfUnchanged(errors []problem.Problem) nextStep {
	isDifference := func(p problem.Problem) bool {
		return is[*problem.OddReplica](p) || is[*problem.NoMajority](p)
	}
	if len(c.missing) == 0 || len(slices.DeleteFunc(slices.Clone(errors), isDifference)) > 0 {
		next := advice.Words("recover would change nothing: follow the next step of each error")
		if c.state.Next.Suggests("resume") {
			next = inTurn(next, c.state.Next)
		}
		return nextStep{text: next}
	}
	// PD may have been cut off together with the stores, and may not know the last safe point.
	return nextStep{inTurn(advice.Words("without the missing stores, GC can explain these "+
		"differences, so recover would change nothing"), c.adviseStart()), isRecovered}
}

// needsOwnStep tells whether an error stays if the cluster starts without the unusable stores.
func (c *checked) needsOwnStep(p problem.Problem) bool {
	ofUsable := slices.ContainsFunc(c.usable, func(s checkedStore) bool {
		return slices.ContainsFunc(s.Problems, isError)
	})
	return len(c.unusable) == 0 || ofUsable || is[*problem.ClusterMix](p) ||
		c.recovery == nil || c.recovery.plan == nil
}

// needsRecover tells whether check ends with recover.
func (c *checked) needsRecover() bool {
	r := c.recovery
	switch {
	case r == nil:
		return false
	case errors.Is(r.err, repair.ErrTooLong):
		return c.noQuorum || r.unrewound != nil ||
			slices.ContainsFunc(c.errorsOfStores(), isRecovered)
	case r.fails():
		return false
	}
	needed := c.noQuorum || len(c.errorsOfStores()) > 0
	return r.changesStores() || needed && r.hidesChanges() || c.state.Next.Suggests("recover")
}

// adviseRecover returns the repair of all stores. It first names all that this repair gives up.
func (c *checked) adviseRecover() advice.Text {
	r, what := c.recovery, "repair the cluster"
	if r.rewinds {
		what += ", and return to the newest consistent time"
	}
	lacking := inTurn(c.adviseMissing(), c.adviseRaft())
	before := inTurn(c.adviseCopy(), lacking, r.adviseRewind(), adviseRefusals(r.rehearsal))
	if lacking == nil {
		return inTurn(before, advice.Say("%s. It shows a preview, and asks: %s", what,
			c.recoverCommand(c.missing)))
	}
	if r.candidates == nil {
		return inTurn(before, advice.Say("ONLY if they are gone for good, %s: %s", what,
			c.recoverCommand(c.missing)))
	}
	cases := advice.Say("%s has lost its id. ONLY if the other stores are gone for good, %s",
		r.nameless, what)
	all := slices.Concat(c.missing, r.candidates[len(r.candidates)-1:])
	for _, own := range r.candidates {
		others := slices.DeleteFunc(slices.Clone(all),
			func(m MissingStore) bool { return m.ID == own.ID })
		cases = inTurn(cases, advice.Say("if it is %s: %s", own, c.recoverCommand(others)))
	}
	return inTurn(before, cases)
}

// recoverCommand returns the rehearsed command. It gives up some stores.
func (c *checked) recoverCommand(lost []MissingStore) advice.Text {
	var nodes, ids []string
	for _, m := range lost {
		if name := cmp.Or(m.Host, m.Node); name == "" {
			ids = append(ids, fmt.Sprint(m.ID))
		} else if !slices.Contains(nodes, name) {
			nodes = append(nodes, name)
		}
	}
	// Without PD, recover finds the ids of nodes itself, and tells them from those of TiFlash.
	if slices.ContainsFunc(lost, func(m MissingStore) bool { return m.ID == 0 }) {
		ids = nil
	}
	flags := slices.Concat(listed("--failed-stores", append(nodes, ids...)),
		listed("--without", c.nodes.Gone.Without))
	if c.recovery.raftLost {
		flags = append(flags, literal("--raft-lost")...)
	}
	if c.recovery.rewinds {
		flags = append(flags, literal("--to-ts", console.Consistent)...)
	}
	for i := 0; c.pd != nil && i < len(c.pds); i++ {
		flags = append(flags, advice.Arg{Text: "--pd"},
			advice.Arg{Text: c.pds[i], Kind: advice.Dir})
	}
	if c.nodes.Stores != nil { // --failed-stores leaves the unusable nodes out
		return c.command("recover", flags, c.stores)
	}
	return c.command("recover", flags, c.usableDirs())
}

// adviseRewind says what the rewind of the command deletes; nil without one.
func (r *recovery) adviseRewind() advice.Text {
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
		next = inTurn(next, advice.Words("the command will refuse: "+p.Name+": "+p.Brief()),
			advice.Say("then: %s", p.NextStep().WithFlagsAsWords()))
	}
	return next
}

// adviseCopy reminds of a backup, if a file is damaged.
func (c *checked) adviseCopy() advice.Text {
	if c.looksIn || !slices.ContainsFunc(c.errors(), is[*problem.DamagedFile]) {
		return nil
	}
	return advice.Words("if a backup has a copy of a damaged file, add --look-in FOLDER")
}

// adviseRaft names the stores for which the command has --raft-lost; nil if it has not.
func (c *checked) adviseRaft() advice.Text {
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

// adviseMissing names the servers that check has not seen, and says how it can see them. It returns
// nil if there are none.
func (c *checked) adviseMissing() advice.Text {
	missing := c.describeMissing()
	if missing == nil {
		return nil
	}
	how := "name their directories, too"
	if c.nodes.Stores != nil {
		how = "bring them back"
	} else if slices.ContainsFunc(c.unusable, func(d unusableDir) bool { return d.empty }) {
		how = "mount their volumes or name their directories"
	}
	return advice.Say("%s; if they still exist, %s, and check again", missing, how)
}

// describeMissing names the servers that check has not seen; nil if there are none.
func (c *checked) describeMissing() (out advice.Text) {
	const shown = 6
	var names []string
	for _, m := range c.missing {
		names = append(names, m.String())
	}
	names = append(names, c.nodes.Gone.Others...)
	if len(names) == 0 {
		return nil
	}
	if more := len(names) - shown; more > 0 {
		names = append(names[:shown], fmt.Sprintf("and %d more", more))
	}
	for _, d := range c.unusable[:min(len(c.unusable), shown)] {
		out = inTurn(out, advice.Words(d.dir+" "+d.why))
	}
	return inTurn(out, advice.Words("missing: "+strings.Join(names, ", ")))
}

// adviseStart returns the next step of stores that need no repair; nil if that is not known.
func (c *checked) adviseStart() advice.Text {
	switch gone := c.nodes.Gone; {
	case c.options.Checksums || c.options.Release != "":
		return nil
	case len(c.Stores) == 0:
		return c.adviseMembers()
	case !c.options.Joined:
		return c.adviseSoundStore()
	case c.state.Next.Suggests("resume"):
		return c.state.Next
	case c.recovery == nil || c.recovery.plan == nil || c.noQuorum:
		return nil
	case gone.Members > 0 && gone.Members >= len(c.pds):
		var without []string
		for _, m := range gone.Stores {
			without = append(without, cmp.Or(m.Host, m.Node))
		}
		without = append(slices.Compact(without), gone.Without...)
		return advice.Say("%s; ONLY if they are gone for good, let resume give PD a quorum: %s",
			c.adviseMissing(),
			c.command("resume", listed("--without", without), c.stores))
	case c.lacksMembers():
		return inTurn(c.describeMissing(), c.adviseMembers())
	}
	next := advice.Words("nothing to repair: start the cluster")
	if missing := c.describeMissing(); missing != nil {
		next = inTurn(missing, advice.Words("nothing to repair: all regions have a quorum "+
			"without them. Start the cluster"), c.adviseReplacement())
	}
	if len(c.pds) == 0 {
		return inTurn(next, advice.Say("PD was not checked. If it is lost, do not let a new PD "+
			"begin a new cluster. Follow these steps: %s",
			c.command("inspect", literal("--pd-steps"), c.usableDirs())))
	}
	return next
}

// lacksMembers tells whether the given members of PD are no majority. tiup knows that better.
func (c *checked) lacksMembers() bool {
	return c.pd != nil && !c.pd.Majority() && c.nodes.PDs == nil
}

// adviseMembers returns the way to a majority of PD; nil if it has one.
func (c *checked) adviseMembers() advice.Text {
	if !c.lacksMembers() {
		return nil
	}
	missing := advice.Say("missing: %s of PD (%s); if they still exist, PD can start. To check "+
		"them, name their directories, too",
		text.Plural(c.pd.Voters-c.pd.Given, "member", "members"), strings.Join(c.pd.Lost, ", "))
	if len(c.Stores) == 0 {
		return advice.Say("%s; if they are gone for good, add the directories of all stores, and "+
			"check again", missing)
	}
	return advice.Say("%s; the stores need no repair; ONLY if those members are gone for good, "+
		"give PD a majority by these steps: %s", missing,
		c.command("inspect", literal("--pd-steps"), slices.Concat(c.pds, c.usableDirs())))
}

// adviseReplacement says how a new store can take the address of one whose data is gone; nil if no
// given directory is such a store.
func (c *checked) adviseReplacement() (next advice.Text) {
	emptied := func(m MissingStore) bool { return m.Why == NoData }
	if len(c.unusable) == 0 && !slices.ContainsFunc(c.missing, emptied) {
		return nil
	}
	url := "http://PD-HOST:2379"
	if c.pd != nil && len(c.pd.Newest.ClientURLs) > 0 {
		url = c.pd.Newest.ClientURLs[0]
	}
	for _, m := range c.missing {
		if m.ID != 0 && (m.Node == "" || emptied(m)) {
			request := advice.Quote(fmt.Sprintf("%s/pd/api/v1/store/%d?force", url, m.ID))
			next = inTurn(next, advice.Say("ONLY if the data of store %d is gone for good, let "+
				"PD give it up, so that a new store can start there: curl -X DELETE %s",
				m.ID, request))
		}
	}
	return next
}

// command returns a command line with those flags of check that the command has, too.
func (c *checked) command(name string, flags []advice.Arg, dirs []string) advice.Text {
	args := slices.Concat(literal(name), flags, c.typedFor(name))
	for _, dir := range dirs {
		args = append(args, advice.Arg{Text: dir, Kind: advice.Dir})
	}
	return advice.Text{{Command: args}}
}

// The next functions tell which problems need no step of their own beside a command.

func isMended(p problem.Problem) bool {
	mend, _ := problem.ByMend(p)
	return mend || isRaftMissing(p) || stopsStart(p)
}

func stopsStart(p problem.Problem) bool {
	return is[*problem.RegionStart](p) || is[*problem.ClusterStart](p) || isBadLog(p)
}

func isRecovered(p problem.Problem) bool {
	return isMended(p) || isAboutMissing(p) || is[*problem.OddReplica](p) ||
		is[*problem.NoMajority](p) || is[*problem.StaleLock](p) || is[*problem.StoresUnfit](p) ||
		is[*problem.LogConflict](p) || is[*problem.PDIDs](p)
}

func isAboutMissing(p problem.Problem) bool {
	gap, ok := p.(*problem.ClusterGap)
	return ok && gap.Unseen || is[*problem.StoreAbsent](p) || is[*problem.NewStore](p)
}

// isBadLog tells whether a problem is a damaged log entry of a region that has other replicas.
func isBadLog(p problem.Problem) bool {
	e, ok := problem.Facts(p).(*problem.RaftEntries)
	return ok && !e.Compacted && len(e.Others) > 0
}

// inTurn joins texts, so that each gets a line. It skips those that are nil.
func inTurn(texts ...advice.Text) (all advice.Text) {
	for _, t := range texts {
		if len(all) > 0 && len(t) > 0 {
			all = append(all, advice.Part{Words: advice.Or})
		}
		all = append(all, t...)
	}
	return all
}

func literal(words ...string) (args []advice.Arg) {
	for _, word := range words {
		args = append(args, advice.Arg{Text: word})
	}
	return args
}

// listed returns a flag with a list of values; nil if there are none.
func listed(flag string, values []string) []advice.Arg {
	if len(values) == 0 {
		return nil
	}
	return []advice.Arg{{Text: flag}, {Text: strings.Join(values, ","), Kind: advice.Value}}
}

// formatIDs returns ids in their order, each once.
func formatIDs(ids []uint64) (out []string) {
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		out = append(out, fmt.Sprint(id))
	}
	return out
}
