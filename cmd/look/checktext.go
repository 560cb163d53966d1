package look

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/scan/check"
)

// This file prints the result of check for people. From top to bottom, the output has a title, the
// problems, a table of the directories, the skipped checks, the amounts read, the next step, and
// the verdict. Most problems belong to one directory. Those in checkRun.crossCheck come from
// comparing directories.
//
// The output should fit on one screen. So long lists are written twice: shortened into Doc.Brief,
// and in full into Doc.Verbose. --verbose selects which of the two is printed.

// Without --verbose, check prints this much. The rest is counted.
const (
	problemLines  = 20 // at most; the worst problem is always printed
	errorsShown   = 5  // errors of one name
	othersShown   = 2  // warnings and notes of one name
	dirsShown     = 4  // rows for directories with problems
	cutFilesShown = 1  // incomplete ends of files
	skippedShown  = 2  // checks that were not made
)

// checkedDir is one directory in the text of check.
type checkedDir struct {
	dir, role string
	problems  []problem.Problem
	more      map[string]uint64 // problems that are only counted, by name
	failed    bool              // the directory could not be checked
}

// checkedDirs lists the stores, PD, and the directories that could not be checked.
func (c *checkRun) checkedDirs() (out []checkedDir) {
	for _, s := range c.Stores {
		role := "a store whose id cannot be read"
		if s.StoreID != 0 {
			role = fmt.Sprintf("store %d", s.StoreID)
		}
		out = append(out, checkedDir{dir: s.Dir, role: role, problems: s.Problems, more: s.More})
	}
	for _, p := range c.PD {
		out = append(out, checkedDir{dir: p.Dir, role: "PD", problems: p.Problems})
	}
	for _, f := range c.Failed {
		// A link can break after its directory has sent some problems.
		if i := slices.IndexFunc(out, func(d checkedDir) bool { return d.dir == f.Dir }); i >= 0 {
			out[i].failed = true
		} else {
			out = append(out, checkedDir{dir: f.Dir, failed: true})
		}
	}
	return out
}

// count returns the number of errors and of warnings. It includes the problems in d.more, of which
// only the name and the number are known. These get the severity of the last listed problem with
// the same name.
func (d checkedDir) count() (errors, warnings uint64) {
	more := maps.Clone(d.more)
	for _, p := range slices.Backward(d.problems) {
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

func isError(p problem.Problem) bool { return p.Severity() > problem.Warning }

// doc returns the result for people. next is the one next step.
func (c *checkRun) doc(next nextStep) *console.Doc {
	// Build the part below the problems first, because the problems get only the remaining lines.
	d, dirs := new(console.Doc), c.checkedDirs()
	if len(dirs) > 1 {
		d.Gap()
		const onlyTroubled, all = false, true
		addDirTable(d.Brief(), dirs, onlyTroubled)
		addDirTable(d.Verbose(), dirs, all)
	}
	d.Gap()
	SomeLines(d, skippedShown, c.notChecked())
	c.addReadCounts(d)
	d.Gap()
	if next.text != nil {
		section := d.Section("Next")
		Steps(section, next.text)
		section.Append(RestartDoc(next.steps))
	}
	d.Gap()
	mark, verdict := c.verdict()
	d.Verdict(mark, "Result: %s.", verdict)
	// The title, two empty lines and the count of the hidden problems also need room.
	const reservedLines = 5
	screen := new(console.Doc)
	c.addTitle(screen, dirs)
	screen.Gap()
	lines := min(problemLines, console.Lines-lineCount(d)-reservedLines)
	// If the output is still too long, the renderer calls this function again with less room, from
	// console.Roomy down to 0.
	screen.Fit(func(d *console.Doc, room int) {
		c.addProblems(d, dirs, next, lines*room/console.Roomy)
	})
	screen.Append(d)
	return screen
}

func lineCount(d *console.Doc) int { return strings.Count(d.String(), "\n") }

func (c *checkRun) addTitle(d *console.Doc, dirs []checkedDir) {
	clusters := map[uint64]bool{}
	for _, s := range c.Stores {
		clusters[s.ClusterID] = true
	}
	for _, p := range c.PD {
		clusters[p.ClusterID] = true
	}
	delete(clusters, 0)
	of := ""
	if ids := slices.Sorted(maps.Keys(clusters)); len(ids) == 1 {
		of = fmt.Sprintf(" of cluster %d", ids[0])
	}
	if len(dirs) == 1 {
		d.Title("Check %s: %s%s", dirs[0].dir, dirs[0].role, of)
	} else {
		d.Title("Check %d directories%s", len(dirs), of)
	}
}

// addProblems prints the problems of all directories as one list, the worst first.
func (c *checkRun) addProblems(d *console.Doc, dirs []checkedDir, next nextStep, lines int) {
	// all is the list for --verbose. short lacks repetitions, and the advice that next replaces.
	// more counts the problems that are not listed, by name.
	var all, short []problem.JSON
	more := map[string]uint64{}
	for _, dir := range append(dirs, checkedDir{problems: c.crossCheck.Problems,
		more: c.crossCheck.More}) {
		for i, entry := range problem.Describe(dir.problems) {
			if len(dirs) > 1 && !strings.Contains(entry.Where, dir.dir) {
				entry.Where = strings.TrimSuffix(dir.dir+", "+entry.Where, ", ")
			}
			if entry.Advice != nil {
				entry.Advice = c.fillInDirs(entry.Advice, dir.dir)
				entry.Next = entry.Advice.String()
			}
			all = append(all, entry)
			// If the next step at the end of the output solves the problem, omit its own advice.
			if next.covers != nil && next.covers(dir.problems[i]) {
				entry.Next, entry.Advice = "", nil
			}
			// Skip repetitions: two damaged places of one file can have the same short text.
			if !slices.ContainsFunc(short, func(o problem.JSON) bool {
				return o.Name == entry.Name && o.Where == entry.Where && o.Brief() == entry.Brief()
			}) {
				short = append(short, entry)
			}
		}
		for name, n := range dir.more {
			more[name] += n
		}
	}
	worstFirst := func(a, b problem.JSON) int { return int(b.Severity) - int(a.Severity) }
	slices.SortStableFunc(all, worstFirst)
	slices.SortStableFunc(short, worstFirst)
	d.Verbose().Problems(all, nil)
	if len(more) > 0 {
		d.Verbose().Line("Only counted: %s", formatCounts(more))
	}
	shown, hidden := pickProblems(short, lines)
	for i := range shown { // one by one, so that Problems leaves out none
		d.Brief().Problems(shown[i:i+1], nil)
	}
	for _, entry := range hidden {
		more[entry.Name]++
	}
	if len(more) > 0 {
		d.Brief().Line("Not shown: %s. --verbose lists more.", formatCounts(more))
	}
}

// pickProblems chooses the problems that fit into some lines. Errors come before warnings, and
// the first problem of each name before a second one. A next step is kept only once.
func pickProblems(all []problem.JSON, lines int) (shown, hidden []problem.JSON) {
	// order has the indexes of all, the most important first. nth[i] counts the problems before
	// all[i] that have its name.
	order, nth := make([]int, len(all)), make([]int, len(all))
	countByName := map[string]int{}
	for i, entry := range all {
		order[i], nth[i] = i, countByName[entry.Name]
		countByName[entry.Name]++
	}
	// Fatal problems rank with errors.
	rank := func(i int) int { return int(min(all[i].Severity, problem.Error)) }
	slices.SortStableFunc(order, func(a, b int) int {
		if rank(a) != rank(b) {
			return rank(b) - rank(a)
		}
		return nth[a] - nth[b]
	})
	// Pick until the lines are used up, but at least one problem.
	picked, advised := map[int]problem.JSON{}, map[string]bool{}
	for _, i := range order {
		entry := all[i]
		if entry.Severity < problem.Error && nth[i] >= othersShown {
			continue
		}
		if nth[i] >= errorsShown { // no warning takes the place of an error
			break
		}
		if advised[entry.Next] {
			entry.Next, entry.Advice = "", nil
		}
		var one console.Doc
		one.Problems([]problem.JSON{entry}, nil)
		lines -= lineCount(&one)
		if lines < 0 && len(picked) > 0 {
			break
		}
		picked[i], advised[entry.Next] = entry, true
	}
	// Return both lists in the order of all.
	for i, entry := range all {
		if p, ok := picked[i]; ok {
			shown = append(shown, p)
		} else {
			hidden = append(hidden, entry)
		}
	}
	return shown, hidden
}

// addDirTable lists the directories, those with errors first. Unless all is set, it leaves out
// those without errors and warnings.
func addDirTable(d *console.Doc, dirs []checkedDir, all bool) {
	weight := func(dir checkedDir) int {
		switch errors, warnings := dir.count(); {
		case errors > 0 || dir.failed:
			return 2
		case warnings > 0:
			return 1
		}
		return 0
	}
	t := d.Table("directory", "is", "errors", "warnings").Right(2, 3)
	t.Limit = dirsShown
	for _, dir := range slices.SortedStableFunc(slices.Values(dirs), func(a, b checkedDir) int {
		return weight(b) - weight(a)
	}) {
		if errors, warnings := dir.count(); dir.failed {
			t.Add(dir.dir, "not checked")
		} else if all || errors+warnings > 0 {
			t.Add(dir.dir, dir.role, errors, warnings)
		}
	}
}

// notChecked returns the checks that were not made, each once.
func (c *checkRun) notChecked() (out []string) {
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
		out = append(out, "Not checked: "+n)
	}
	for _, n := range c.crossCheck.NotChecked {
		out = append(out, "Not checked: "+n)
	}
	return out
}

// addReadCounts says how much was read, of all stores together.
func (c *checkRun) addReadCounts(d *console.Doc) {
	var n check.CheckCounts
	var verified check.Verified
	var dropped []string
	for _, s := range c.Stores {
		counts := s.Counts
		n.Regions, n.Files, n.BlobFiles = n.Regions+counts.Regions, n.Files+counts.Files,
			n.BlobFiles+counts.BlobFiles
		n.Snapshots, n.ImportFiles = n.Snapshots+counts.Snapshots, n.ImportFiles+counts.ImportFiles
		n.Writes, n.Values, n.Locks = n.Writes+counts.Writes, n.Values+counts.Values,
			n.Locks+counts.Locks
		n.LogEntries += counts.LogEntries
		if v := s.Verified; v != nil {
			verified.Bytes, verified.Seconds = verified.Bytes+v.Bytes, verified.Seconds+v.Seconds
		}
		for _, note := range s.Dropped {
			dropped = append(dropped, "Note: "+note)
		}
	}
	SomeLines(d, cutFilesShown, dropped)
	var parts []string
	add := func(n uint64, one, many string) {
		if n > 0 {
			parts = append(parts, text.Plural(n, one, many))
		}
	}
	if len(c.Stores) == 1 {
		add(uint64(n.Regions), "region", "regions")
	} else {
		add(uint64(n.Regions), "region record", "region records")
	}
	add(uint64(n.Files), "SST", "SSTs")
	add(uint64(n.BlobFiles), "blob file", "blob files")
	add(uint64(n.Snapshots), "snapshot", "snapshots")
	add(uint64(n.ImportFiles), "SST to import", "SSTs to import")
	add(n.Writes, "write record", "write records")
	add(n.Values, "value", "values")
	add(n.Locks, "lock", "locks")
	add(n.LogEntries, "log entry", "log entries")
	if c.options.Checksums && c.hasRunningStore() {
		parts = append(parts, "the write-ahead logs")
	} else if c.options.Checksums && len(c.Stores) > 0 {
		parts = append(parts, "the write-ahead logs and the raft logs")
	}
	if len(c.PD) > 0 {
		parts = append(parts, "PD's etcd, region-meta and hot-region")
	}
	if len(parts) > 0 {
		d.Line("Read %s.", strings.Join(parts, ", "))
	}
	if n := c.coverage.Compared; n > 0 {
		d.Line("The replicas of %s hold the same data.", text.Plural(n, "region", "regions"))
	}
	if v := verified; v.Bytes > 0 {
		d.Line("SSTs and blob files: %s in %.2f s, %.0f MB/s.", console.Bytes(uint64(v.Bytes)),
			v.Seconds, float64(v.Bytes)/1e6/max(v.Seconds, 1e-6))
	}
}

// verdict sums up all directories in one sentence.
func (c *checkRun) verdict() (console.Mark, string) {
	var warnings uint64
	var withErrors, fenced, problems int
	for _, dir := range append(c.checkedDirs(), checkedDir{problems: c.crossCheck.Problems}) {
		_, w := dir.count()
		warnings, problems = warnings+w, problems+len(dir.problems)
	}
	for _, s := range c.Stores {
		if s.CheckResult.Worst() > problem.Warning {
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
	stores := func(n int) string { return Stores(n, len(c.Stores)) }
	// release is the TiKV release that the operator wants to start (--for), or "". c.State is set
	// only if the last repair is unfinished, or undone on only some stores.
	release := ""
	if len(c.Stores) > 0 {
		release = c.Stores[0].Release
	}
	say(c.State != nil, "%s: start no TiKV", c.State)
	say(withErrors > 0 && release == "", "errors in %s", stores(withErrors))
	say(withErrors > 0 && release != "",
		"errors in %s: do not start TiKV %s", stores(withErrors), release)
	cannotStart := slices.DeleteFunc(slices.Clone(c.PD), func(p checkedPD) bool { return p.Starts })
	say(len(cannotStart) > 0, "%s of PD cannot start",
		share(len(cannotStart), len(c.PD), "this member", "members"))
	say(len(bad) == 0 && c.crossCheck.Worst() > problem.Warning,
		"each directory alone has no errors, but they do not fit together")
	say(len(bad) == 0 && c.asksForUnknownLine(),
		"this tool does not know TiKV %s, and cannot tell whether it opens %s", release,
		stores(len(c.Stores)))
	say(len(c.Failed) > 0, "%d of %d directories could not be checked", len(c.Failed),
		len(c.givenDirs))
	// A fence alone is only a warning, so the mark is chosen before the fence is added.
	mark := console.Failed
	if len(bad) == 0 {
		mark = console.Warning
	}
	say(fenced > 0 && c.State == nil, "TiKV cannot start on %s, because a repair is unfinished", stores(fenced))
	if len(bad) > 0 {
		return mark, strings.Join(bad, "; ")
	}
	// No directory has an error. Say how far that result can be trusted.
	good := "no errors"
	switch {
	case c.noQuorum:
		return console.Warning, "some regions have no quorum without the missing stores"
	case len(c.missing) > 0 || c.deployment.Gone.Members > 0 || c.lacksMajorityOfPDDirs():
		return console.Warning, "no errors, but not all servers were checked"
	case release != "":
		good = fmt.Sprintf("TiKV %s will open %s", release, stores(len(c.Stores)))
	case problems == 0 && c.options.Checksums:
		return console.OK, "every checksum is right"
	case problems == 0:
		good = "everything is sound"
	}
	switch {
	case warnings > 0:
		return console.Warning, good + ", but read " + text.Plural(warnings, "warning", "warnings")
	case release != "" || len(c.notChecked()) > 0:
		good += ", as far as it was checked"
	}
	return console.OK, good
}

// hasType tells whether a problem has this type.
func hasType[P problem.Problem](p problem.Problem) bool {
	_, ok := problem.Facts(p).(P)
	return ok
}
