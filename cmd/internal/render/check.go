package render

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/compare"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
)

// This file prints the result of check for people. From top to bottom, the output has a title, the
// problems, a table of the directories, the skipped checks, the amounts read, the next step, and
// the verdict. Most problems belong to one directory. Those in Verdict.Between come from
// comparing directories.
//
// The output should fit on one screen. So long lists are written twice: shortened into Doc.Brief,
// and in full into Doc.Verbose. --verbose selects which of the two is printed. Only --verbose shows
// harmless problems, and the amounts read.
//
// If only stores are lost, the screen is that of a small terminal. It then keeps the loss, the next
// step, the warnings that recover does not cure, and the verdict. The rest depends on the room.

// Without --verbose, check prints this much. The rest is counted.
const (
	problemLines  = 20 // at most; the worst error is always printed
	errorsShown   = 5  // errors of one name
	othersShown   = 2  // warnings and notes of one name
	dirsShown     = 4  // rows for directories with problems
	cutFilesShown = 1  // incomplete ends of files
	skippedShown  = 2  // checks that were not made
)

var markOfGrade = map[recommend.Grade]term.Mark{recommend.Sound: term.OK,
	recommend.Doubtful: term.Warning, recommend.Broken: term.Failed}

// CheckDoc returns a verdict for people.
func CheckDoc(c recommend.Facts, v *recommend.Verdict, coverage compare.Coverage) *term.Doc {
	isShort := v.Next.Kind == recommend.Recover && v.Next.DeclaresLost && !v.HasErrors()
	ifRoom := func(d *term.Doc, least int) *term.Doc {
		if isShort {
			return d.IfRoom(least)
		}
		return d
	}
	const roomForTitle, roomForSkipped = 2, 3
	// Build the part below the problems first, because the problems get only the remaining lines.
	d, dirs := new(term.Doc), v.Dirs
	if len(dirs) > 1 {
		d.Gap()
		const onlyTroubled, all = false, true
		addDirTable(ifRoom(d, term.Roomy).Brief(), mapSlice(dirs, recommend.Dir.WithoutHarmless),
			onlyTroubled)
		addDirTable(d.Verbose(), dirs, all)
	}
	d.Gap()
	ifRoom(d, roomForSkipped).List(len(v.NotChecked), skippedShown,
		func(d *term.Doc, i int) { d.Line("Not checked: %s", v.NotChecked[i]) })
	addReadCounts(ifRoom(d, term.Roomy), c)
	// Beside stores-unfit, equal rows would read like its denial.
	isUnfit := func(p problem.Problem) bool { return p.Name() == new(problem.StoresUnfit).Name() }
	if n := coverage.Compared; n > 0 && !slices.ContainsFunc(v.Between.Problems, isUnfit) {
		ifRoom(d, term.Roomy).Line("The replicas of %s hold the same data.", regionCount(n))
	}
	d.Gap()
	if v.Loss.Summary != nil {
		heading := LossHeading + " of the recommended repair"
		if v.Loss.IsPast {
			heading = LossHeading + " of the last repair"
		}
		AddLoss(d, heading, v.Loss.Summary)
	}
	if v.Next.Details != nil {
		Steps(d.Verbose().Section("Other choices"), v.Next.Details)
	}
	if v.Next.Exists() {
		AddAction(d.Section("Next"), v.Next)
	}
	d.Gap()
	d.Verdict(markOfGrade[v.Grade], "Result: %s.", v.Summary)
	// The title, two empty lines and the count of the hidden problems also need room.
	const reservedLines = 5
	screen := &term.Doc{Short: isShort, FollowsMessages: true}
	addCheckTitle(ifRoom(screen, roomForTitle), c, dirs)
	screen.Gap()
	lines := min(problemLines, term.Lines-lineCount(d)-reservedLines)
	screen.Fit(func(d *term.Doc, room int) {
		addCheckProblems(d, v, lines*room/term.Roomy, isShort && room < term.Roomy)
	})
	screen.Append(d)
	return screen
}

func lineCount(d *term.Doc) int { return strings.Count(d.String(), "\n") }

func addCheckTitle(d *term.Doc, c recommend.Facts, dirs []recommend.Dir) {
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
		d.Title("Check %s: %s%s", dirs[0].Path, dirs[0].Role, of)
	} else {
		d.Title("Check %d directories%s", len(dirs), of)
	}
}

// addCheckProblems prints the problems of all directories as one list, the worst first. isCrowded
// means that there are only warnings, and little room. It leaves out those that the next step
// cures, and only names the others if they get no line.
func addCheckProblems(d *term.Doc, v *recommend.Verdict, lines int, isCrowded bool) {
	// all is the list for --verbose. short lacks harmless problems, repetitions, and the advice
	// that v.Next replaces. more counts the problems that are not listed, by name.
	var all, short []problem.Record
	more := map[string]uint64{}
	between := recommend.Dir{Problems: v.Between.Problems, More: v.Between.More}
	// The problems of the entire cluster come first, in case that only a few fit on the screen.
	for _, dir := range append([]recommend.Dir{between}, v.Dirs...) {
		all = append(all, describeProblems(v, dir)...)
		dir = dir.WithoutHarmless()
		for i, entry := range describeProblems(v, dir) {
			// If the next step at the end of the output solves the problem, omit its own advice.
			if v.Next.Covers(dir.Problems[i]) {
				if isCrowded {
					continue
				}
				entry.Next, entry.Advice = "", nil
			}
			// Skip repetitions: two damaged places of one file can have the same short text.
			if !slices.ContainsFunc(short, func(o problem.Record) bool {
				return o.Name == entry.Name && o.Where == entry.Where && o.Brief() == entry.Brief()
			}) {
				short = append(short, entry)
			}
		}
		for name, n := range dir.More {
			more[name] += n
		}
	}
	worstFirst := func(a, b problem.Record) int { return int(b.Severity) - int(a.Severity) }
	slices.SortStableFunc(all, worstFirst)
	slices.SortStableFunc(short, worstFirst)
	d.Verbose().Problems(all)
	if len(more) > 0 {
		d.Verbose().Line("Only counted: %s", formatCounts(more))
	}
	shown, hidden := pickProblems(short, lines)
	if isCrowded && lines <= 0 {
		shown, hidden = nil, short
	}
	for i := range shown { // one by one, so that Problems leaves out none
		d.Brief().Problems(shown[i : i+1])
	}
	for _, entry := range hidden {
		more[entry.Name]++
	}
	if len(more) > 0 {
		d.Brief().Line("Not shown: %s. --verbose lists more.", formatCounts(more))
	}
}

// describeProblems returns the problems of a directory, with its path in their places and commands.
func describeProblems(v *recommend.Verdict, dir recommend.Dir) []problem.Record {
	all := problem.Describe(dir.Problems)
	for i := range all {
		entry := &all[i]
		if len(v.Dirs) > 1 && !strings.Contains(entry.Where, dir.Path) {
			entry.Where = strings.TrimSuffix(dir.Path+", "+entry.Where, ", ")
		}
		if entry.Advice != nil {
			entry.Advice = v.FillInDirs(entry.Advice, dir.Path)
			entry.Next = entry.Advice.String()
		}
	}
	return all
}

// pickProblems chooses the problems that fit into some lines. Errors come before warnings, and
// the first problem of each name before a second one. A next step is kept only once.
func pickProblems(all []problem.Record, lines int) (shown, hidden []problem.Record) {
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
	picked, advised := map[int]problem.Record{}, map[string]bool{}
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
		var one term.Doc
		one.Problems([]problem.Record{entry})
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
func addDirTable(d *term.Doc, dirs []recommend.Dir, all bool) {
	weight := func(dir recommend.Dir) int {
		switch errors, warnings := dir.Count(); {
		case errors > 0 || dir.Failed:
			return 2
		case warnings > 0:
			return 1
		}
		return 0
	}
	t := d.Table("directory", "is", "errors", "warnings").Right(2, 3)
	t.Limit = dirsShown
	for _, dir := range slices.SortedStableFunc(slices.Values(dirs), func(a, b recommend.Dir) int {
		return weight(b) - weight(a)
	}) {
		if errors, warnings := dir.Count(); dir.Failed {
			t.Add(dir.Path, "not checked")
		} else if all || errors+warnings > 0 {
			t.Add(dir.Path, dir.Role, errors, warnings)
		}
	}
}

// addReadCounts says how much was read, of all stores together.
func addReadCounts(d *term.Doc, c recommend.Facts) {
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
			parts = append(parts, humanize.Plural(n, one, many))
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
	if c.Checksums && c.HasRunningStore() {
		parts = append(parts, "the write-ahead logs")
	} else if c.Checksums && len(c.Stores) > 0 {
		parts = append(parts, "the write-ahead logs and the raft logs")
	}
	if len(c.PD) > 0 {
		parts = append(parts, "PD's etcd, region-meta and hot-region")
	}
	if len(parts) > 0 {
		d.Verbose().Line("Read %s.", strings.Join(parts, ", "))
	}
	if v := verified; v.Bytes > 0 {
		d.Verbose().Line("SSTs and blob files: %s in %.2f s, %.0f MB/s.",
			humanize.Bytes(uint64(v.Bytes)), v.Seconds, float64(v.Bytes)/1e6/max(v.Seconds, 1e-6))
	}
}
