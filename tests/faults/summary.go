package faults

import (
	"encoding/json"
	"html"
	"regexp"
	"slices"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file judges the loss summary. check, the preview, the result, the page, status and resume
// must print the same one. That of status must have the table and the time of each lost row.

const (
	summariesDiffer findingKind = "the loss summaries differ"
	notSummarized   findingKind = "the loss summary omits a loss"
)

// lossSummary is the part of loss_summary in --json that the true loss is compared with.
type lossSummary struct {
	Tables []struct {
		IDs              []int64 `json:"table_ids"`
		Owner, Certainty string
		AnyAge           bool `json:"of_any_age"`
	}
	Missing *struct {
		Since        mvcc.TS `json:"since_ts"`
		Until        mvcc.TS `json:"until_ts"`
		Latest       mvcc.TS `json:"latest_ts"`
		OnLostStores bool    `json:"on_lost_stores"`
	} `json:"missing_commits"`
}

var (
	// printedSummary matches the heading, and the lines that have a label or continue one.
	printedSummary = regexp.MustCompile(`(?m)^Data loss.*\n((?:(?:  ` + summaryLabels +
		`  | {6}).*\n)*)`)
	summaryLabel = regexp.MustCompile(`(?m)^  ` + summaryLabels + `  `)
	htmlTag      = regexp.MustCompile(`<[^>]*>`)
)

const summaryLabels = `(?:unchecked|certain|possible|unlikely|deleted|period|copies|accepted)`

// Timeless removes the upper bound of the period from a loss summary. That bound is the time of the
// command, so it is all that may differ between check and its repair.
func Timeless(screen string) string {
	screen = twoBounds.ReplaceAllString(screen, "$1 or longer$2")
	return onlyUpperBound.ReplaceAllString(screen, "$1$2")
}

var (
	twoBounds      = regexp.MustCompile(`( on, for \S+(?: days)?) to \S+(?: days)?(\. Those)`)
	onlyUpperBound = regexp.MustCompile(`( on), for at most \S+(?: days)?(\. Those)`)
)

func unwrap(text string) string { return strings.Join(strings.Fields(text), " ") }

// summaries returns the short forms on a screen, each in one line.
func (s screen) summaries() (all []string) {
	for _, found := range printedSummary.FindAllStringSubmatch(s.stdout, -1) {
		all = append(all, unwrap(found[1]))
	}
	return all
}

const pageFile = "/page.html"

// repeatAsDryRun returns the function that gives the --json of a repair. It repeats the command on
// a copy of the disks from before it, and judges its page by the screen of the real run.
func (p *person) repeatAsDryRun(before *vfs.MemFS, args []string, end screen) func() string {
	return func() string {
		mem, dryRun := clone(p.t, before), append(slices.Clip(args), "--dry-run", "--json")
		found := printedSummary.FindStringSubmatch(end.stdout)
		if found == nil || args[0] == "mend" { // mend has no page
			return p.runOn(mem, 0, dryRun).stdout
		}
		out := p.runOn(mem, 0, append(dryRun, "--html", pageFile))
		page, _, _ := strings.Cut(string(store{p.t, mem, ""}.read(pageFile)), `id="h-output"`)
		page = unwrap(html.UnescapeString(htmlTag.ReplaceAllString(page, "")))
		for _, line := range summaryLabel.Split(found[1], -1) {
			if !strings.Contains(Timeless(page), Timeless(unwrap(line))) {
				p.find(summariesDiffer, "the page is missing %q", unwrap(line))
			}
		}
		return out.stdout
	}
}

// judgeSummaryOfCheck compares the summary of check with that of its command. If the person had to
// add flags, the dry run of check has ended early, and it must only not deny a loss.
func (p *person) judgeSummaryOfCheck(checked, repaired screen, isAsPrinted bool) {
	announced, all := checked.summaries(), repaired.summaries()
	switch {
	case len(all) == 0: // mend has lost nothing
	case (len(announced) != 1 || Timeless(announced[0]) != Timeless(all[0])) &&
		!p.excuses(flagsAdded, !isAsPrinted):
		p.find(summariesDiffer, "check has %q, and its command %q", announced, all[0])
	case checked.says("repair: none") && !repaired.says("Data loss: none"):
		p.find(summariesDiffer, "check announces no loss, and its command has %q", all[0])
	}
}

// judgeSummaryOfResume demands that resume prints the summary of status.
func (p *person) judgeSummaryOfResume(resumed screen) {
	status := p.run(append([]string{"status"}, p.dirs()...)...)
	if got, want := resumed.summaries(), status.summaries(); !slices.Equal(got, want) {
		p.find(summariesDiffer, "resume has %q, and status %q", got, want)
	}
}

// judgeSummaries demands that the preview and the result of each repair agree, and that status
// agrees with them after a single repair.
func (v *verdict) judgeSummaries() {
	var changing []doneRepair
	for _, r := range v.repairs {
		if r.byFiles || r.end.says("Nothing to do") || r.end.says("tores need no repair") {
			continue
		}
		changing = append(changing, r)
		if all := r.end.summaries(); len(slices.Compact(slices.Clone(all))) > 1 {
			v.find(summariesDiffer, "the preview and the result have %q", all)
		}
	}
	if len(v.repairs) != 1 || len(changing) != 1 {
		return
	}
	status := v.run(append([]string{"status"}, v.dirs()...)...)
	got, want := status.summaries(), slices.Compact(changing[0].end.summaries())
	if !slices.Equal(got, want) {
		v.find(summariesDiffer, "status has %q, and the repair %q", got, want)
	}
}

// readSummary returns the summary of all repairs: that of status, or else of a repair that has
// changed nothing.
func (v *verdict) readSummary() *lossSummary {
	if v.summary != nil {
		return v.summary
	}
	var repairsByDir map[string][]struct {
		Cluster struct {
			Summary *lossSummary `json:"loss_summary"`
		} `json:"cluster_state"`
	}
	status := v.run(append([]string{"status", "--json"}, v.dirs()...)...)
	must(v.t, json.Unmarshal([]byte(status.stdout), &repairsByDir))
	v.summary = &v.readStatements()[len(v.repairs)-1].Summary
	for _, repairs := range repairsByDir {
		if len(repairs) > 0 && repairs[0].Cluster.Summary != nil {
			v.summary = repairs[0].Cluster.Summary
		}
	}
	return v.summary
}

// judgeSummarized demands that the summary names the table of a lost version, and has its time in
// the period. fate is what the loss statement says about that version.
func (v *verdict) judgeSummarized(row string, lost version, fate plan.Fate) {
	s, table := v.readSummary(), keyrange.TableOf([]byte(row))
	isNamed, hasKeyRange, needsPeriod := false, false, fate != plan.FateIdle
	for _, t := range s.Tables {
		hasKeyRange = hasKeyRange || t.IDs == nil
		if slices.Contains(t.IDs, table) {
			isNamed = true
			needsPeriod = needsPeriod && !t.AnyAge && t.Owner != "housekeeping"
		}
	}
	m := s.Missing
	isInPeriod := m != nil && lost.commit > m.Since &&
		(m.Until == 0 || m.OnLostStores || lost.commit <= m.Until) &&
		(m.Latest == 0 || lost.commit <= m.Latest)
	switch {
	case !isNamed && !v.excuses(summaryByKeys, hasKeyRange || table == 0 && isInPeriod):
		v.find(notSummarized, "%s has lost %s, and its table is not named", describeRow(row), lost)
	case isNamed && !isInPeriod && !v.excuses(lossOfAnyAge, !needsPeriod) &&
		!v.excuses(unseenImport, v.isUnseenImport(lost)):
		v.find(notSummarized, "%s has lost %s, which is not in the period", describeRow(row), lost)
	}
}
