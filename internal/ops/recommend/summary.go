package recommend

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
)

// This file sums the problems of all directories up in one sentence.

// Dir is one checked directory.
type Dir struct {
	Path, Role string
	Problems   []problem.Problem
	More       map[string]uint64 // problems that are only counted, by name
	Failed     bool              // the directory could not be checked
}

// checkedDirs lists the stores, PD, and the directories that could not be checked.
func (c *recommender) checkedDirs() (out []Dir) {
	for _, s := range c.Stores {
		role := "a store whose id cannot be read"
		if s.StoreID != 0 {
			role = fmt.Sprintf("store %d", s.StoreID)
		}
		out = append(out, Dir{Path: s.Dir, Role: role, Problems: s.Problems, More: s.More})
	}
	for _, p := range c.PD {
		out = append(out, Dir{Path: p.Dir, Role: "PD", Problems: p.Problems})
	}
	for _, f := range c.Failed {
		// A link can break after its directory has sent some problems.
		if i := slices.IndexFunc(out, func(d Dir) bool { return d.Path == f }); i >= 0 {
			out[i].Failed = true
		} else {
			out = append(out, Dir{Path: f, Failed: true})
		}
	}
	return out
}

// Count returns the number of errors and of warnings. It includes the problems in d.More, of which
// only the name and the number are known. These get the severity of the last listed problem with
// the same name.
func (d Dir) Count() (errors, warnings uint64) {
	more := maps.Clone(d.More)
	for _, p := range slices.Backward(d.Problems) {
		n := 1 + more[p.Name()]
		delete(more, p.Name())
		switch {
		case isError(p):
			errors += n
		case p.Severity() == problem.Warning:
			warnings += n
		}
	}
	return errors, warnings
}

// notChecked returns the checks that were not made, each once.
func (c *recommender) notChecked() (out []string) {
	var order []string
	dirs := map[string][]string{}
	for _, s := range c.Stores {
		for _, n := range s.NotChecked {
			if dirs[n] == nil {
				order = append(order, n)
			}
			dirs[n] = append(dirs[n], s.Dir)
		}
	}
	for _, n := range order {
		if len(dirs[n]) < len(c.Stores) {
			n += " (" + SomeDirs(dirs[n]) + ")"
		}
		out = append(out, n)
	}
	for _, member := range c.PD {
		out = append(out, member.NotChecked...)
	}
	return append(out, c.crossCheck.NotChecked...)
}

// sumUp sums up all directories in one sentence. next is the recommended step.
func (c *recommender) sumUp(next NextAction) (Grade, string) {
	var warnings uint64
	var withErrors, fenced, problems int
	for _, dir := range append(c.checkedDirs(), Dir{Problems: c.crossCheck.Problems}) {
		_, w := dir.WithoutHarmless().Count()
		warnings, problems = warnings+w, problems+len(dir.Problems)
	}
	for _, s := range c.Stores {
		if s.Worst() > problem.Warning {
			withErrors++
		} else if slices.ContainsFunc(s.Problems, hasType[*problem.Fenced]) {
			fenced++
		}
	}
	// Bad news comes first, and all of it is said.
	var bad []string
	say := func(applies bool, format string, args ...any) {
		if applies {
			bad = append(bad, fmt.Sprintf(format, args...))
		}
	}
	stores := func(n int) string { return Share(n, len(c.Stores), "this store", "stores") }
	// release is the TiKV release that the operator wants to start (--for), or "".
	release := ""
	if len(c.Stores) > 0 {
		release = c.Stores[0].Release
	}
	say(c.LastRepair.Mixed(), "%s: do not start TiKV", c.LastRepair)
	say(c.noData != nil && c.noData.AllChecked, "no store has data")
	say(c.noData != nil && !c.noData.AllChecked, "none of the checked stores has data")
	say(c.leavesOutAllStores(), "no store was checked, because all are left out")
	say(withErrors > 0 && release == "", "errors in %s", stores(withErrors))
	say(withErrors > 0 && release != "",
		"errors in %s: do not start TiKV %s", stores(withErrors), release)
	cannotStart := slices.DeleteFunc(slices.Clone(c.PD),
		func(p *check.PDResult) bool { return p.Starts })
	say(len(cannotStart) > 0, "%s cannot start",
		Share(len(cannotStart), len(c.PD), "this PD member", "PD members"))
	say(c.Nodes.Live != nil && len(c.Nodes.Live.Pending) > 0, "pods with data cannot be scheduled")
	say(c.lacksSQL(), "SQL is NOT available: no TiDB is running")
	say(c.hasSplitPD(), "the PD members have different histories")
	isInconsistent := len(bad) == 0 && c.crossCheck.Worst() > problem.Warning
	say(isInconsistent && c.hasReadAll(),
		"each directory is intact, but they are inconsistent with each other")
	say(isInconsistent && !c.hasReadAll(), "the directories are inconsistent with each other")
	say(len(c.listFullDirs()) > 0, "a disk is full")
	say(c.waitsForSilentPD() && !c.noQuorum, "PD runs, but does not answer")
	say(len(bad) == 0 && c.asksForUnknownLine(),
		"this tool does not know TiKV %s, and cannot tell whether it opens %s", release,
		stores(len(c.Stores)))
	say(len(c.Failed) > 0 && c.noData == nil, "%d of %d directories could not be checked",
		len(c.Failed), len(c.GivenDirs))
	// A fence alone is only a warning, so the grade is chosen before the fence is added.
	grade := Broken
	if len(bad) == 0 {
		grade = Doubtful
	}
	say(fenced > 0 && !c.LastRepair.Mixed(),
		"TiKV cannot start on %s, because a repair is unfinished", stores(fenced))
	say(len(bad) == 0 && c.noQuorum, "some regions have no quorum without the missing stores")
	say(len(bad) == 0 && (next.Kind == Recover || next.Kind == RecoverOnline ||
		next.Kind == RepairStore), "a repair is recommended")
	// The operator may have chosen to keep them. The lack of a quorum is the more urgent news.
	partial := c.countPartialTxns()
	say(partial > 0 && !c.noQuorum, "at least %s partially committed",
		humanize.Plural(partial, "transaction is", "transactions are"))
	say(len(bad) == 0 && c.Nodes.Live.hasRunningPD() &&
		slices.ContainsFunc(c.crossCheck.Problems, hasType[*problem.RelaxedReplicas]),
		"the cluster may not survive the next loss, because its replicas are not restored")
	say(c.StoppedEarly, "old rows were NOT checked")
	if len(bad) > 0 {
		return grade, strings.Join(bad, "; ")
	}
	// No directory has an error. Say how far that result can be trusted.
	good := "no errors"
	switch {
	case len(c.missing) > 0 || c.Nodes.Gone.Members > 0 || c.lacksMajorityOfPDDirs():
		return Doubtful, "no errors, but not all servers were checked"
	case release != "":
		good = fmt.Sprintf("TiKV %s will open %s", release, stores(len(c.Stores)))
	case problems == 0 && c.Checksums:
		return Sound, "all checksums match"
	case problems == 0:
		good = "no errors were found"
	}
	if release != "" || len(c.notChecked()) > 0 {
		good += ", as far as it was checked"
	}
	if warnings > 0 {
		return Doubtful, good + ", but read " + humanize.Plural(warnings, "warning", "warnings")
	}
	return Sound, good
}
