package resume

import (
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// resume saves its progress in a state file after each step, so that an interrupted run can
// continue. The state file is in the working directory. resume keeps a copy in the user's cache
// directory, where the command status and a run in another directory can find it.
//
// A deployment can keep a further copy for runs on other machines, through Launcher.Keep.

const (
	copyPrefix = "resume-"
	// onlyPDPrefix begins the id of a repair of only PD. No store knows that id.
	onlyPDPrefix = "pd-"
)

func copyPath(cache, planID string) string {
	return path.Join(cache, copyPrefix+url.PathEscape(planID)+".json")
}

// saveCopy writes the copy. If that fails, a run in the same directory still continues.
func (r *run) saveCopy(state []byte) {
	if r.Cache == "" {
		return
	}
	err := r.writeCopy(state)
	if err != nil && !r.warnedOfCopy {
		r.warnedOfCopy = true
		r.Say("warning: %v. If resume is interrupted, status will not know that: run resume "+
			"again in this directory", err)
	}
}

// writeCopy writes the copy, and then deletes that of a plan which this run has replaced.
func (r *run) writeCopy(state []byte) error {
	if err := r.fs.MkdirAll(r.Cache, 0o700); err != nil {
		return err
	}
	file := copyPath(r.Cache, r.saved.PlanID)
	if err := fsys.ReplacePrivate(r.fs, file, ".tmp", state); err != nil {
		return err
	}
	if r.replacedPlan != "" && r.replacedPlan != r.saved.PlanID {
		_ = r.fs.Remove(copyPath(r.Cache, r.replacedPlan)) // it may have none
	}
	return nil
}

// readCopy returns the cached state for the given data directories; nil if it can read none.
//
// It first looks for an unfinished repair of only PD that names one of these directories. The
// stores do not know the id of such a repair, so it has to search. Otherwise it returns the copy
// for the stores' own repair, finished or not.
func readCopy(fs fsys.FS, cache string, repair undo.State, stores []string) *savedState {
	if cache == "" {
		return nil
	}
	names, _ := fs.List(cache)
	isGiven := func(dir string) bool { return slices.Contains(stores, dir) }
	for _, name := range names {
		if !strings.HasPrefix(name, copyPrefix+onlyPDPrefix) || path.Ext(name) != ".json" {
			continue
		}
		m, _ := readState(fs, path.Join(cache, name))
		if m != nil && m.Finished == "" && slices.ContainsFunc(m.Dirs, isGiven) {
			return m
		}
	}
	m, _ := readState(fs, copyPath(cache, repair.RepairID))
	return m
}

// FindUnfinished returns the command that continues an unfinished resume of some stores; nil if
// there is none.
func FindUnfinished(fs fsys.FS, cache string, repair undo.State, stores []string) hint.Message {
	m := readCopy(fs, cache, repair, stores)
	if m == nil || m.Finished != "" {
		return nil
	}
	// The operator has undone the repair that this state belongs to, so nothing is left to resume.
	if repair.Phase == undo.Undone && m.PlanID == repair.RepairID {
		return nil
	}
	// %D gives one argument for each data directory. m.Flags say how the first run has reached PD.
	command := hint.Say("`resume %D`", stores)
	for _, f := range slices.Backward(m.Flags) { // each is inserted right after the word resume
		command[0].Command = slices.Insert(command[0].Command, 1, f.Args()...)
	}
	return command
}

// flagsForPD returns the flags with which a run in any directory reaches the PD of this one.
func (r *run) flagsForPD() []hint.Flag {
	flags := []hint.Flag{{Name: "pd-url", Value: r.pd.URL()}}
	for _, f := range []hint.Flag{{Name: "cacert", Value: r.CACert},
		{Name: "cert", Value: r.Cert}, {Name: "key", Value: r.Key}} {
		if file, err := fsys.Abs(f.Value); err == nil && f.Value != "" {
			flags = append(flags, hint.Flag{Name: f.Name, Value: file})
		}
	}
	return flags
}

// parseCopy decodes the copy that a deployment has kept; nil if it is missing or does not decode.
func parseCopy(state []byte) *savedState {
	m, _ := parseState("", state)
	return m
}

// ResultOf returns the result of an earlier run, from the copy of its state that a deployment has
// kept. It returns nil unless that run has finished.
func ResultOf(state []byte) *Result {
	m := parseCopy(state)
	if m == nil || m.Finished == "" {
		return nil
	}
	return &Result{State: StateDone, ClusterID: m.ClusterID, Steps: m.Steps,
		Left: m.stepsForPeople(), LossSummary: m.Loss}
}

// takeIfFurther chooses the state from which the run continues. r.saved is the state so far, and m
// is a copy that another run has left; both may be nil. clusterID is that of the running PD.
//   - If m is of another cluster, and not of the stores' repair, it is ignored.
//   - If r.saved is nil or for another plan, m replaces it, unless m is finished.
//   - If both are for the same plan, the state that has come further wins.
func (r *run) takeIfFurther(m *savedState, clusterID uint64) {
	own := r.saved
	switch {
	case m == nil:
	case m.ClusterID != clusterID && m.PlanID != r.Cluster.RepairID: // it only had the same paths
	case own == nil || own.PlanID != m.PlanID:
		if m.Finished == "" {
			r.saved = m
		}
	case own.Finished == "" && (m.Done > own.Done || m.Finished != ""):
		r.saved = m
	}
}
