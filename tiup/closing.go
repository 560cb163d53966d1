package tiup

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// This file has the steps that replace lost nodes, once the cluster serves.

// LeftToDo returns the steps that bring tiup's topology up to date after resume. out are the nodes
// that the repair has left out.
func (d deployment) LeftToDo(out deploy.Nodes) (steps []restart.Step) {
	if d.ScaleOut != "" {
		steps = append(steps, restart.Step{What: "Finish the scale-out",
			Commands: d.FinishScaleOut()})
	}
	// A node is New if an unfinished scale-out has yet to start it.
	old := d.Nodes.Where(func(n deploy.Node) bool { return !n.New })
	if gone := old.Among(out); len(gone) > 0 {
		steps = append(steps, d.Replace(gone))
	}
	if len(d.Nodes.Of(deploy.PD).Without(out)) < len(old.Of(deploy.PD)) {
		steps = append(steps, restart.Step{What: "Then replace the members that PD has lost",
			Commands: []string{Command{"cluster", "scale-out", d.Name, "FILE"}.String()}})
	}
	return steps
}

func (d deployment) Replace(lost deploy.Nodes) restart.Step {
	return restart.Step{
		What:     "If these nodes are lost for ever, let tiup forget them",
		Why:      "tiup cluster start would start them with their old data",
		Warnings: []string{"this deletes their directories, if tiup reaches the hosts"},
		Commands: []string{Command{"cluster", "scale-in", d.Name, "--force", "-N",
			strings.Join(lost.IDs(), ",")}.String()}}
}
