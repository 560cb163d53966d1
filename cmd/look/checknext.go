package look

import (
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan/check"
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

// next returns what to do about all directories. lookIn are the folders of --look-in.
func (c *checked) next(lookIn []string) nextStep {
	all, errors := c.all(), c.errors()
	switch {
	case c.State != nil: // it also explains why the stores differ
		return nextStep{c.State.Next, func(problem.Problem) bool { return true }}
	case len(c.Failed) > 0: // a repair of the other stores would take these for lost
		return nextStep{}
	case len(errors) == 0 && slices.ContainsFunc(all, is[*problem.Fenced]):
		return nextStep{advice.Say("`status %D`", c.stores), is[*problem.Fenced]}
	case len(errors) == 0 && !c.needsRecover():
		if start := c.start(); start != nil {
			return nextStep{start, ofMissing}
		}
		return nextStep{}
	case len(errors) == 0:
		return nextStep{c.recover(lookIn), ofPlanner}
	}
	// PD comes first: the repair of the stores reads it.
	if next := PDNext(all, c.given); next != nil {
		return nextStep{next, func(p problem.Problem) bool {
			return is[*problem.PDStart](p) && strings.Contains(next.String(), problem.Next(p))
		}}
	}
	if next := c.repair(errors, lookIn); next.text != nil {
		return next
	}
	first := problem.Advice(errors[0])
	if slices.ContainsFunc(errors, func(p problem.Problem) bool {
		return problem.Next(p) != first.String()
	}) {
		return nextStep{text: advice.Words("follow the next step of each error")}
	}
	if len(c.given) == 1 {
		first = first.In(c.given[0])
	}
	return nextStep{first, isError}
}

// repair returns the repair that cures errors of the stores, if there is one.
func (c *checked) repair(errors []problem.Problem, lookIn []string) nextStep {
	var files, values []string // directories
	running := false
	for _, s := range c.Stores {
		running = running || s.Running
		switch needOf(s.CheckResult) {
		case needsFiles:
			files = append(files, s.Dir)
		case needsValues:
			values = append(values, s.Dir)
		case needsHelp:
			return nextStep{}
		}
	}
	if slices.ContainsFunc(errors, is[*problem.ClusterMix]) ||
		slices.ContainsFunc(errors, is[*problem.StoreTwice]) {
		return nextStep{}
	}
	ofFiles := func(p problem.Problem) bool {
		mend, value := problem.ByMend(p)
		return mend && !value
	}
	ofValues := func(p problem.Problem) bool {
		mend, value := problem.ByMend(p)
		return mend && value
	}
	ofStart := func(p problem.Problem) bool {
		return is[*problem.RegionStart](p) || is[*problem.ClusterStart](p) || badLog(p)
	}
	ofCluster := func(p problem.Problem) bool {
		return is[*problem.ClusterStart](p) || is[*problem.OddReplica](p) ||
			is[*problem.NoMajority](p) || is[*problem.StaleLock](p) || badLog(p) ||
			is[*problem.StoresUnfit](p) || is[*problem.LogConflict](p)
	}
	var stuck []uint64 // regions that keep TiKV from starting, and have other replicas
	for _, p := range errors {
		if start, ok := problem.Facts(p).(*problem.RegionStart); ok && len(start.Others) > 0 {
			stuck = append(stuck, start.Region)
		} else if badLog(p) {
			stuck = append(stuck, problem.Facts(p).(*problem.RaftEntries).Region)
		}
	}
	folders := repeated("--look-in", advice.File, lookIn)
	var restore advice.Text
	if len(lookIn) == 0 && slices.ContainsFunc(errors, is[*problem.DamagedFile]) {
		restore = advice.Say("if a backup has a copy of a damaged file, add --look-in FOLDER; ")
	}
	several := len(c.Stores) > 1 || c.options.Joined && !c.options.Checksums
	switch {
	case running && len(files) > 0:
		return nextStep{advice.Say("%stake one store at a time: stop its TiKV, repair it, and "+
			"start it again: %s",
			restore, withFlags(advice.Say("`mend %D`", files[0]), folders)), ofFiles}
	case c.needsRecover(), several && (len(files) > 0 || slices.ContainsFunc(errors, ofCluster)):
		// The replicas of a region may complete each other.
		return nextStep{advice.Say("%s%s", restore, c.recover(lookIn)),
			func(p problem.Problem) bool {
				return ofFiles(p) || ofStart(p) || ofCluster(p) || ofPlanner(p)
			}}
	case len(files) > 0:
		return nextStep{advice.Say("%srepair the store, then check again: %s",
			restore, withFlags(advice.Say("`mend %D`", files), folders)), ofFiles}
	case len(values) == 1:
		return nextStep{advice.Say("repair the store, then check again: %s",
			withFlags(advice.Say("`mend --key all %D`", values), folders)), ofValues}
	case len(values) > 1: // no file is damaged, so recover would change nothing
		return nextStep{advice.Say("repair each store with errors, then check again: " +
			"`mend --key all DIR`"), ofValues}
	case !several && len(stuck) > 0:
		return nextStep{advice.Say("if the whole cluster is down, check all its stores: "+
			"`check PD-DIR DIR…`; if the other stores run: "+
			"`tombstone --regions %s %D`", commas(stuck), c.stores), ofStart}
	}
	return nextStep{}
}

// needsRecover tells whether the cluster needs recover, even if no store has an error.
func (c *checked) needsRecover() bool {
	return c.noQuorum || c.unfit != nil || c.sound && c.state.Next.Suggests("recover")
}

// recover returns the repair of all stores. It first names all that this repair gives up.
func (c *checked) recover(lookIn []string) advice.Text {
	flags, what := c.lostFlags(), "repair the cluster"
	if len(c.missing) > 0 || c.unfit != nil && c.unfit.Since != "" {
		flags = append(flags, advice.Arg{Text: "--to-ts"}, advice.Arg{Text: console.Consistent})
		what += ", and return to the newest consistent time"
	}
	pd := repeated("--pd", advice.Dir, c.pds)
	if pd == nil {
		pd = []advice.Arg{{Text: "--pd"}, {Text: "PD-DIR"}}
	}
	command := withFlags(advice.Say("`recover %D`", c.stores), flags, pd,
		repeated("--look-in", advice.File, lookIn))
	if len(c.missing) == 0 && len(c.nodes.Gone.Others) == 0 {
		return advice.Say("%s. It shows a preview, and asks: %s", what, command)
	}
	return advice.Say("%s; ONLY if they are gone for good, %s: %s", c.bringBack(), what, command)
}

// bringBack names the servers that check has not seen, and says how it can see them.
func (c *checked) bringBack() advice.Text {
	how := "name their directories, too"
	if c.nodes.Stores != nil {
		how = "bring them back"
	}
	return advice.Say("%s; if they still exist, %s, and check again", c.missingText(), how)
}

// start returns the next step of a cluster that needs no repair; nil if that is not known.
func (c *checked) start() advice.Text {
	switch gone := c.nodes.Gone; {
	case !c.options.Joined || c.options.Checksums || c.options.Release != "":
		return nil
	case c.state.Next.Suggests("resume"):
		return c.state.Next
	case !c.sound:
		return nil
	case gone.Members > 0 && gone.Members >= len(c.pds):
		return advice.Say("%s; ONLY if they are gone for good, let resume give PD a quorum: %s",
			c.bringBack(), withFlags(advice.Say("`resume %D`", c.stores), listed("--without",
				append(c.missingNodes(), gone.Others...))))
	case len(c.missing) > 0 || len(gone.Others) > 0:
		return advice.Say("%s; nothing to repair: all regions have a quorum without them. Start "+
			"the cluster", c.missingText())
	}
	return advice.Words("nothing to repair: start the cluster")
}

// ofMissing tells whether a problem only says that stores are missing.
func ofMissing(p problem.Problem) bool {
	gap, ok := p.(*problem.ClusterGap)
	return ok && gap.Unseen || is[*problem.StoreAbsent](p)
}

func ofPlanner(p problem.Problem) bool { return ofMissing(p) || is[*problem.StoresUnfit](p) }

// badLog tells whether a problem is a damaged log entry of a region that has other replicas.
func badLog(p problem.Problem) bool {
	e, ok := problem.Facts(p).(*problem.RaftEntries)
	return ok && !e.Compacted && len(e.Others) > 0
}

// need is the kind of repair that the errors of one store need.
type need int

const (
	needsNoMend need = iota
	needsValues      // mend --key all
	needsFiles       // mend or recover
	needsHelp        // the operator must first supply a part of the store, such as its raft logs
)

func needOf(r *check.CheckResult) need {
	n := needsNoMend
	for _, p := range r.Problems {
		switch mend, value := problem.ByMend(p); {
		case !mend && is[*problem.UnreadablePart](p):
			return needsHelp
		case !mend || !isError(p) || r.Tablets:
		case value:
			n = max(n, needsValues)
		default:
			n = needsFiles
		}
	}
	return n
}

// repeated returns a flag once for each path.
func repeated(flag string, kind advice.Kind, paths []string) (out []advice.Arg) {
	for _, p := range paths {
		out = append(out, advice.Arg{Text: flag}, advice.Arg{Text: p, Kind: kind})
	}
	return out
}

// withFlags puts flags after the name of a command. The text has that command only.
func withFlags(command advice.Text, flags ...[]advice.Arg) advice.Text {
	return advice.Text{{Command: slices.Insert(command[0].Command, 1, slices.Concat(flags...)...)}}
}

// commas returns ids as the value of a flag, each once.
func commas(ids []uint64) string {
	return strings.ReplaceAll(text.IDs(slices.Compact(slices.Sorted(slices.Values(ids)))), " ", "")
}
