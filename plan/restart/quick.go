package restart

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
)

// addSkippedChecks adds steps for the operator after a repair with --quick. Such a repair has not
// read all SSTs, and has not compared all rows. The steps make up for that once the cluster runs
// again.
func (s *stepBuilder) addSkippedChecks() {
	if s.input.Repair == nil || !s.input.Repair.Quick {
		return
	}
	var dirs []string
	for _, st := range s.input.Stores {
		dirs = append(dirs, st.Dir)
	}
	add := func(what, why, command string) {
		// Backquotes mark a command of tikv-repair, and %D stands for data directories.
		run := advice.Say("`"+command+" %D`", dirs)
		if slices.Contains(dirs, "") { // a plan names no directories, so show a placeholder
			run = advice.Say("`" + command + " DIR…`")
		}
		s.add(Step{Kind: KindAfter, What: what, Why: why, Run: run,
			Commands: []string{run.String()}})
	}
	add("Look for damage in the old data that --quick has skipped",
		"this verifies all SSTs while TiKV runs. To find missing values, too, check needs a "+
			"stopped store", "check --checksums")
	if len(dirs) > 1 {
		add("Compare the replicas", "--quick has not compared all rows. TiKV may run", "compare")
	}
}
