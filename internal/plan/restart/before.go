package restart

import "github.com/tikv-repair/tikv-repair/core/pdstate"

// BeforeStart is for a resume that starts PD itself. It returns the steps that the operator must
// first do by hand, such as moving damaged files aside. The result is nil if there are none, and
// resume can go on.
func BeforeStart(in Input) []Step {
	// List all steps until PD runs. These calls change nothing, and only append to s.steps: move
	// PD's stored regions aside, move last_tikv.toml out of relocated stores, start PD.
	s := newStepBuilder(in)
	if in.Repair != nil {
		s.addSetMetaAside()
	}
	s.addSetConfigAside()
	s.addStartPD()
	// resume can start PD in two cases: it revives the member in.ReviveAt, or a majority of the
	// members starts as usual. The start is then the last step, and is left out.
	if in.ReviveAt != "" || s.startsAsUsual() {
		return append([]Step(nil), s.steps[:len(s.steps)-1]...) // nil if no step is left
	}
	return s.steps
}

// startsAsUsual tells whether a deployment can start PD. Two faults leave that to the operator,
// although a majority of the members is there. Wrong placement rules need a command that runs
// during the start (ruleFault). A lost member must be replaced after it (CureReplace).
func (s *stepBuilder) startsAsUsual() bool {
	return s.route == PDRouteStart && s.ruleFault() == nil &&
		len(s.faultsCuredBy(pdstate.CureReplace)) == 0
}
