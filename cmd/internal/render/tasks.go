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

// TasksTitle names the lines of ReplicationTasks.
const TasksTitle = "Log backups and changefeeds"

// ReplicationTasks returns a line for each log backup and changefeed that PD knows. If the plan may
// lose commits, and PD cannot name all replication tasks, the first line says so.
func ReplicationTasks(p *plan.Plan) (lines []string) {
	if doubt := doubtAboutTasks(p); doubt != "" {
		lines = append(lines, doubt)
	}
	if p.PD != nil {
		for _, f := range p.PD.Tasks {
			lines = append(lines, describeTask(f))
		}
	}
	return lines
}

// doubtAboutTasks says why the cluster may have more replication tasks than the plan; "" if it has
// not, or if that does not matter. Only a final plan has AfterRepair, and PD's records.
func doubtAboutTasks(p *plan.Plan) string {
	switch {
	case p.AfterRepair == nil || p.AfterRepair.NoTiDB || !p.MayLose():
		return ""
	case p.PD == nil:
		return "unknown without PD's directory"
	case !p.PD.KnowsTasks() || p.HasOldPD():
		return "PD is missing records, so some may be unknown"
	}
	return ""
}

func describeTask(f pdstate.ReplicationTask) string {
	line := f.String()
	if f.State != "" {
		line += " (" + f.State + ")"
	}
	if f.Checkpoint == 0 {
		return line + ": PD has no checkpoint"
	}
	return fmt.Sprintf("%s: checkpoint %s (%s)", line, f.Checkpoint.RFC3339(), f.Checkpoint)
}

// NameLiveTasks names the replication tasks that run, or can be resumed; "" if there are none. No
// number of changefeeds hides a log backup.
func NameLiveTasks(all []pdstate.ReplicationTask) string {
	const most = 3
	live := slices.DeleteFunc(slices.Clone(all), pdstate.ReplicationTask.HasEnded)
	programOf := func(f pdstate.ReplicationTask) string { return string(f.Program) }
	var names []string
	for _, g := range groupBy(live, programOf) {
		names = append(names, joinFirst(mapSlice(g, pdstate.ReplicationTask.String), most))
	}
	return strings.Join(names, ", ")
}

// addTasks names the replication tasks that cannot simply continue after the plan, and says what is
// unknown. A loss breaks a task whatever its checkpoint is, which only --verbose shows.
func (s *screen) addTasks(p *plan.Plan, lost *loss.Summary) {
	var d term.Doc
	if p.PD != nil && p.Busy() > 0 && (p.MayLose() || lost.LosesCommits()) {
		if names := NameLiveTasks(p.PD.Tasks); names != "" {
			d.Item(term.Warning, "the repair breaks %s. resume prints the steps", names)
		}
	}
	if doubt := doubtAboutTasks(p); doubt != "" {
		d.Item(term.Note, "%s", doubt)
	}
	if p.PD != nil {
		for _, f := range p.PD.Tasks {
			to := d.Verbose()
			if f.Checkpoint == 0 {
				to = &d
			}
			to.Item(term.Note, "%s", describeTask(f))
		}
	}
	if lines := ReplicationTasks(p); len(lines) == 1 && doubtAboutTasks(p) != "" {
		s.Gap()
		s.Line("%s: %s.", TasksTitle, lines[0])
	} else {
		s.addSection(TasksTitle, &d)
	}
}
