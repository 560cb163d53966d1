package render

import (
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// addCounterSteps says how to raise the counters of TiDB that are behind the data, or may be.
func addCounterSteps(d *term.Doc, c *restart.Counters) { addSQLSteps(d, c.Steps()) }

func addSQLSteps(d *term.Doc, steps []restart.Step) {
	for _, s := range steps {
		d.Gap()
		d.Verdict(term.Warning, "%s.", s.What)
		lines := d.Indent()
		const roomForReason = 2 // a fuller screen leaves the reason out
		lines.IfRoom(roomForReason).Line("why: %s", s.Why)
		for _, command := range s.Commands {
			lines.Verbatim(command)
		}
		if s.Done != "" {
			lines.Line("done when: %s", s.Done)
		}
		for _, w := range s.Warnings {
			lines.Line("careful: %s", w)
		}
	}
}
