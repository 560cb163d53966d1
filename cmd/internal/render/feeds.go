package render

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// FeedsTitle names the lines of Feeds.
const FeedsTitle = "Log backups and changefeeds"

// Feeds returns a line for each log backup and changefeed that PD knows. If the plan may lose
// commits, and PD cannot name all feeds, the first line says so.
func Feeds(p *plan.Plan) (lines []string) {
	if doubt := doubtAboutFeeds(p); doubt != "" {
		lines = append(lines, doubt)
	}
	if p.PD != nil {
		for _, f := range p.PD.Feeds {
			lines = append(lines, describeFeed(f))
		}
	}
	return lines
}

// doubtAboutFeeds says why the cluster may have more feeds than the plan; "" if it has not, or if
// that does not matter. Only a final plan has AfterRepair, and PD's records.
func doubtAboutFeeds(p *plan.Plan) string {
	switch {
	case p.AfterRepair == nil || p.AfterRepair.NoTiDB || !p.MayLose():
		return ""
	case p.PD == nil:
		return "unknown without PD's directory"
	case !p.PD.KnowsFeeds() || p.HasOldPD():
		return "PD is missing records, so some may be unknown"
	}
	return ""
}

func describeFeed(f pdstate.ReplicationTask) string {
	line := f.String()
	if f.State != "" {
		line += " (" + f.State + ")"
	}
	if f.Checkpoint == 0 {
		return line + ": PD has no checkpoint"
	}
	return fmt.Sprintf("%s: checkpoint %s (%s)", line, f.Checkpoint.RFC3339(), f.Checkpoint)
}

// NameLiveFeeds names the feeds that run, or can be resumed; "" if there are none. No number of
// changefeeds hides a log backup.
func NameLiveFeeds(all []pdstate.ReplicationTask) string {
	const most = 3
	live := slices.DeleteFunc(slices.Clone(all), pdstate.ReplicationTask.HasEnded)
	programOf := func(f pdstate.ReplicationTask) string { return string(f.Program) }
	var names []string
	for _, g := range groupBy(live, programOf) {
		names = append(names, joinFirst(mapSlice(g, pdstate.ReplicationTask.String), most))
	}
	return strings.Join(names, ", ")
}

// addFeeds names the feeds that cannot simply continue after the plan, and says what is unknown.
// A loss breaks a feed whatever its checkpoint is, which only --verbose shows.
func (s *screen) addFeeds(p *plan.Plan, lost *loss.Summary) {
	var d term.Doc
	if p.PD != nil && p.Busy() > 0 && (p.MayLose() || lost.LosesCommits()) {
		if names := NameLiveFeeds(p.PD.Feeds); names != "" {
			d.Item(term.Warning, "the repair breaks %s. resume prints the steps", names)
		}
	}
	if doubt := doubtAboutFeeds(p); doubt != "" {
		d.Item(term.Note, "%s", doubt)
	}
	if p.PD != nil {
		for _, f := range p.PD.Feeds {
			to := d.Verbose()
			if f.Checkpoint == 0 {
				to = &d
			}
			to.Item(term.Note, "%s", describeFeed(f))
		}
	}
	if lines := Feeds(p); len(lines) == 1 && doubtAboutFeeds(p) != "" {
		s.Gap()
		s.Line("%s: %s.", FeedsTitle, lines[0])
	} else {
		s.addSection(FeedsTitle, &d)
	}
}
