package restart

// addSkippedChecks adds steps for the operator after a repair with --quick. Such a repair has not
// read all SSTs, and has not compared all rows. The steps make up for that once the cluster runs
// again.
func (s *stepBuilder) addSkippedChecks() {
	if s.input.Repair == nil || !s.input.Repair.Quick {
		return
	}
	dirs := lossSteps{s}.storeDirs()
	s.add(Reread{RereadChecksums, dirs}.Step())
	if len(s.input.Stores) > 1 {
		s.add(Reread{RereadReplicas, dirs}.Step())
	}
}

// Reread is a command that reads the old rows which --quick has skipped.
type Reread struct {
	Command RereadCommand `json:"command"`
	Dirs    []string      `json:"dirs,omitempty"` // nil: unknown
}

// RereadCommand is a command of tikv-repair, with its flags.
type RereadCommand string

// The commands of a Reread.
const (
	RereadChecksums RereadCommand = "check --checksums"
	RereadReplicas  RereadCommand = "compare"
)

// Step returns the step for the operator.
func (r Reread) Step() Step {
	run := commandOn(string(r.Command), r.Dirs)
	step := Step{Kind: KindAfter, Reread: &r, Run: run, Commands: []string{run.String()},
		What: "Look for damage in the old data that the repair has skipped",
		Why:  "TiKV may run. status lists this step until it has passed"}
	if r.Command == RereadReplicas {
		step.What = "Compare the replicas"
		step.Why = "the repair has not compared all rows. TiKV may run. Repeat it while regions " +
			"are unclear"
	}
	return step
}
