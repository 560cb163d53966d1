package preview

import (
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan/restart"
)

// addCounterSteps says how to raise the counters of TiDB that are behind the data, or may be.
func addCounterSteps(d *console.Doc, c *restart.Counters) {
	for _, s := range c.Steps() {
		d.Gap()
		d.Verdict(console.Warning, "%s.", s.What)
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
