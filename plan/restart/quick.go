package restart

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
)

// checkSkipped adds the commands that read on the running cluster what --quick has skipped.
func (s *stepBuilder) checkSkipped() {
	if s.in.Repair == nil || !s.in.Repair.Quick {
		return
	}
	var dirs []string
	for _, st := range s.in.Stores {
		dirs = append(dirs, st.Dir)
	}
	add := func(what, why, command string) {
		run := advice.Say("`"+command+" %D`", dirs)
		if slices.Contains(dirs, "") { // a plan has no directories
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
