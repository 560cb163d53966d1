package readcmd

import (
	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// StepsDirs reaches the directories from which the steps are computed.
func (a *App) StepsDirs(dirs []string) (steps.Dirs, error) {
	places, err := a.Reach(dirs)
	return steps.Dirs{FS: a.FS, Temp: a.Temp, Stores: a.AtAll(places)}, err
}

// printPDSteps is inspect --pd-steps. It prints the steps for the given directories of PD and TiKV,
// and the numbers from which they are computed.
func (a *App) printPDSteps(dirs []string) error {
	// Refuse flags such as --raft-dir if they would apply to several stores of a host.
	if err := a.OneStore(dirs); err != nil {
		return err
	}
	from, err := a.StepsDirs(dirs)
	if err != nil {
		return err
	}
	from.Tablets = true // accept stores of partitioned-raft-kv
	if from.Location, err = a.FindLocation(a.Root.Context(), dirs); err != nil {
		return err
	}
	if t := a.Nodes.Cluster; t != nil {
		from.URL = t.FirstMember().Advertised
	}
	given := a.TryReach(dirs)
	from.Loss = a.State(a.Root.Context(), given).LossSummary
	if err := term.FindMalformedAnswer(given); err != nil {
		return err
	}
	s, err := from.ForPD(a.Root.Context())
	if err != nil {
		return err
	}
	s.Steps = a.withoutRejectedStart(a.Root.Context(), s.Steps, dirs)
	for _, dir := range given { // a check goes on without a host whose link has failed
		if dir.Session != nil && dir.Session.LinkError() != nil {
			return dir.Session.LinkError()
		}
	}
	a.SpellSteps(s.Steps)
	var d term.Doc
	t := d.IfRoom(term.Roomy - 1).Table()
	for _, n := range s.Numbers {
		value := n.Value
		if n.Time != "" {
			value += " = " + n.Time
		}
		t.Add(n.Name, value, n.Source)
	}
	d.Fit(func(d *term.Doc, room int) {
		if room < term.Roomy-1 {
			d.Line("--verbose adds the numbers from which the steps are computed.")
		}
	})
	d.Gap()
	d.Append(render.RestartDoc(s.Steps))
	return a.OutputDoc(s, &d)
}

// SpellSteps prepares steps for --json. It adds the flags for reaching the hosts to each command.
func (a *App) SpellSteps(steps []restart.Step) {
	for i, s := range steps {
		if s.Run != nil {
			steps[i].Commands = []string{a.Spell(s.Run).String()}
		}
	}
}
