package resume

import (
	"encoding/json"
	"slices"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/agent"
)

const memoryFormat = 1

// memory is the file with which an interrupted run continues. Done steps are not repeated.
type memory struct {
	Format int    `json:"format"`
	PlanID string `json:"plan_id"`
	// ClusterID is 0 in files of 0.2.0: see run.owner.
	ClusterID uint64 `json:"cluster_id,omitempty"`
	// Flags say how the first run has reached PD, and Dirs are its stores. They are for status.
	Flags []advice.Flag `json:"flags,omitempty"`
	Dirs  []string      `json:"dirs,omitempty"`
	// The settings that PD had before the first run. Files of 0.2.0 have only the first two.
	Limits         []pdstate.Limit    `json:"limits"`
	AddPeer        map[uint64]float64 `json:"add_peer"`
	DefaultAddPeer float64            `json:"default_add_peer,omitempty"`
	MaxReplicas    int                `json:"max_replicas,omitempty"`

	TiFlash []uint64 `json:"tiflash_stores,omitempty"`
	Regions int      `json:"regions"`

	// Earlier are the steps that unfinished runs for other plans have done and that people take
	// back later, the last run first.
	Earlier []restart.Step `json:"earlier_steps,omitempty"`

	// Runs has Step.Run by Step.What. These commands get the flags of each run. Older files have
	// only Discard, that of the step that deletes the backups.
	Runs    map[string]advice.Text `json:"runs,omitempty"`
	Discard advice.Text            `json:"discard,omitempty"`

	Steps    []restart.Step `json:"steps"`
	Done     int            `json:"steps_done"`
	Finished string         `json:"finished,omitempty"` // RFC 3339
}

// old returns the settings that the last step restores.
func (m *memory) old() *pdstate.Summary {
	return &pdstate.Summary{Limits: m.Limits, AddPeer: m.AddPeer, DefaultAddPeer: m.DefaultAddPeer}
}

// kept returns the stores on which TiKV starts.
func (m *memory) kept() []uint64 {
	if i := startOf(m.Steps); i >= 0 {
		return m.Steps[i].Stores
	}
	return nil
}

// lost returns the stores that become tombstones.
func lost(steps []restart.Step) []uint64 {
	for _, s := range steps {
		if s.Kind == restart.KindTombstone {
			return s.Stores
		}
	}
	return nil
}

// left returns the steps that people do after resume.
func (m *memory) left() []restart.Step {
	left := []restart.Step{}
	for _, s := range m.Steps {
		s.Run = m.Runs[s.What]
		if s.Run == nil && s.Discards {
			s.Run = m.Discard
		}
		if s.Kind == restart.KindAfter || s.Kind == restart.KindCounters {
			left = append(left, s)
		}
	}
	for _, s := range slices.Concat(m.Steps, m.Earlier) {
		if s.Later != "" {
			left = append(left, restart.Step{What: "Later, " + s.Later,
				Commands: []string{s.LaterCommand}})
		}
	}
	return left
}

// lasting returns Earlier for a run that takes the place of this one.
func (m *memory) lasting() []restart.Step {
	return slices.DeleteFunc(slices.Concat(m.Steps[:m.Done], m.Earlier),
		func(s restart.Step) bool { return s.Later == "" })
}

// readMemory returns nil if there is no file.
func readMemory(fs base.FS, file string) (*memory, error) {
	if there, err := base.Exists(fs, file); err != nil || !there {
		return nil, err
	}
	b, err := base.ReadJSONText(fs, file, agent.MaxPlanFile)
	if err != nil {
		return nil, err
	}
	return parseMemory(file, b)
}

func parseMemory(file string, b []byte) (*memory, error) {
	m := new(memory)
	if err := json.Unmarshal(b, m); err != nil || m.Format != memoryFormat ||
		m.Done < 0 || m.Done > len(m.Steps) || startOf(m.Steps) < 0 {
		return nil, &base.Error{Class: base.ErrUnsupported, Op: "read", Path: file, Err: err,
			Reason: "this is not a file of this version of resume",
			Advice: advice.Say("give another file with `--state`")}
	}
	return m, nil
}

// save makes the progress durable.
func (r *run) save() error {
	b, err := json.Marshal(r.m)
	if err == nil && len(b) < 1<<20 { // else it has many placement rules, and nobody reads it
		b, err = json.MarshalIndent(r.m, "", "  ")
	}
	if err != nil {
		return err
	}
	b = append(b, '\n')
	if err := base.ReplaceFile(r.fs, r.State, ".tmp", b, ""); err != nil {
		return err
	}
	r.saveCopy(b)
	if r.Launcher != nil && r.Launcher.Keep != nil {
		return r.Launcher.Keep(b)
	}
	return nil
}
