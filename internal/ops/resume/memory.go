package resume

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

const stateFormat = 1

// savedState is the content of the state file, with which an interrupted run continues.
// run.prepare makes it, and run.doSteps saves it after each step. Done steps are not repeated.
type savedState struct {
	Format int    `json:"format"`
	PlanID string `json:"plan_id"`
	// ClusterID is 0 if it is unknown.
	ClusterID uint64 `json:"cluster_id,omitempty"`
	// Deployment is that of the first run, Flags say how it has reached PD, and Dirs are its
	// stores. They tell whose state this is.
	Deployment string      `json:"deployment,omitempty"`
	Flags      []hint.Flag `json:"flags,omitempty"`
	Dirs       []string    `json:"dirs,omitempty"`
	// OldStores are the addresses from which the cluster has moved; none if it has not.
	OldStores []string `json:"old_stores,omitempty"`
	// IsolatedMember is etcd's id of the member that the first run has isolated; 0: none.
	IsolatedMember uint64 `json:"isolated_member,omitempty"`
	// The settings that PD had before the first run.
	Limits         []pdstate.Limit    `json:"limits"`
	AddPeer        map[uint64]float64 `json:"add_peer"`
	DefaultAddPeer float64            `json:"default_add_peer,omitempty"`
	MaxReplicas    int                `json:"max_replicas,omitempty"`
	// ReplacedLimits are those that PD had, if Limits are its defaults: see findOriginalLimits.
	ReplacedLimits []pdstate.Limit `json:"replaced_limits,omitempty"`

	// TiFlash are the ids of the TiFlash stores that PD knew at the first run.
	TiFlash []uint64 `json:"tiflash_stores,omitempty"`
	// Regions is the expected number of regions, for the display of progress.
	Regions int `json:"regions"`

	// Loss is the summary from which the steps were made.
	Loss *loss.Summary `json:"loss_summary,omitempty"`

	// PausesTasks is true in all new files. Only upgrade.go reads it.
	PausesTasks bool `json:"pauses_feeds,omitempty"`

	// Earlier comes from unfinished runs for other plans, the last run first. It has their done
	// steps that people must revert later.
	Earlier []restart.Step `json:"earlier_steps,omitempty"`

	// StepRuns has the command (Step.Run) of each step that has one, by its index in Steps. It is
	// stored apart, so that each run can add its own flags. Only save and parseState use it.
	StepRuns map[int]hint.Message `json:"step_runs,omitempty"`
	olderRuns

	// Steps are all steps in their order. Done counts the completed ones. Finished is the time
	// at which the last one was done; "" until then.
	Steps    []restart.Step `json:"steps"`
	Done     int            `json:"steps_done"`
	Finished string         `json:"finished,omitempty"` // RFC 3339
}

// oldSettings returns the settings that the last step restores.
func (m *savedState) oldSettings() *pdstate.ClusterState {
	return &pdstate.ClusterState{Limits: m.Limits, AddPeer: m.AddPeer,
		DefaultAddPeer: m.DefaultAddPeer}
}

// keptStores returns the stores on which TiKV starts.
func (m *savedState) keptStores() []uint64 { return storesOf(m.Steps, restart.KindStart) }

// storesOf returns the stores of the first step of a kind.
func storesOf(steps []restart.Step, kind restart.Kind) []uint64 {
	for _, s := range steps {
		if s.Kind == kind {
			return s.Stores
		}
	}
	return nil
}

func isForPeople(s restart.Step) bool {
	return s.Kind == restart.KindAfter || s.Kind == restart.KindCounters ||
		s.Kind == restart.KindJob || s.Kind == restart.KindRestore && !s.Automatic()
}

// stepsForPeople returns the steps that people do after resume.
func (m *savedState) stepsForPeople() []restart.Step {
	left := []restart.Step{}
	for _, s := range m.Steps {
		if isForPeople(s) || s.LeftOver {
			left = append(left, s)
		}
	}
	for _, s := range slices.Concat(m.Steps, m.Earlier) {
		left = append(left, s.Reversal()...)
	}
	return left
}

// stepsToRevertLater returns the done steps, of this run and of earlier ones, that people must
// revert later, or that have old values of PD. If a run for another plan replaces this state, it
// keeps them as Earlier.
func (m *savedState) stepsToRevertLater() []restart.Step {
	return slices.DeleteFunc(slices.Concat(m.Steps[:m.Done], m.Earlier),
		func(s restart.Step) bool { return s.Later == "" && s.Undo == nil })
}

// readState reads a state file. It returns nil if there is none.
func readState(fs fsys.FS, file string) (*savedState, error) {
	if there, err := fsys.Exists(fs, file); err != nil || !there {
		return nil, err
	}
	b, err := fsys.ReadJSONText(fs, file, journal.MaxPlanFile)
	if err != nil {
		return nil, err
	}
	return parseState(file, b)
}

func parseState(file string, b []byte) (*savedState, error) {
	m := new(savedState)
	if err := json.Unmarshal(b, m); err != nil || m.Format != stateFormat ||
		m.Done < 0 || m.Done > len(m.Steps) || indexOfStart(m.Steps) < 0 {
		return nil, &errs.Error{Class: errs.ErrUnsupported, Op: "read", Path: file, Err: err,
			Reason: "this is not a file of this version of resume",
			Advice: hint.Say("pass another file with `--state`")}
	}
	for i := range m.Steps {
		m.Steps[i].Run = m.StepRuns[i]
	}
	m.upgrade()
	return m, nil
}

// save makes the progress durable.
func (r *run) save() error {
	r.saved.Deployment = cmp.Or(r.saved.Deployment, r.Deployment)
	r.saved.StepRuns = map[int]hint.Message{}
	for i, s := range r.saved.Steps {
		if s.Run != nil {
			r.saved.StepRuns[i] = s.Run
		}
	}
	var text, indented bytes.Buffer
	if err := json.NewEncoder(&text).Encode(r.saved); err != nil {
		return err
	}
	b := text.Bytes()
	// A larger state has hundreds of placement rules. Nobody reads it, and each step writes it.
	const readable = 64 << 10
	if len(b) < readable && json.Indent(&indented, b, "", "  ") == nil {
		b = indented.Bytes()
	}
	if err := r.writeState(b); err != nil {
		return err
	}
	if r.Launcher != nil && r.Launcher.Keep != nil {
		return r.Launcher.Keep(b)
	}
	return nil
}
