package restart

import "github.com/tikv-repair/tikv-repair/pdstate"

// BeforeStart is for a resume that starts PD itself. It returns the steps that the operator must
// first do by hand, such as moving damaged files aside. The result is nil if there are none, and
// resume can go on.
func BeforeStart(in Input) []Step {
	s := newStepBuilder(in)
	if in.Repair != nil {
		s.setMetaAside()
	}
	s.setConfigAside()
	s.startPD()
	// resume can start PD in two cases: it revives the member in.ReviveAt, or a majority of the
	// members starts as usual (PDRouteStart). The start is then the last step, and is left out.
	//
	// Two faults leave even a usual start to the operator. Wrong placement rules need a command
	// that runs during the start (ruleCure). A lost member must be replaced after it (CureReplace).
	usual := s.route == PDRouteStart && s.ruleCure() == nil &&
		len(s.faultsCuredBy(pdstate.CureReplace)) == 0
	if in.ReviveAt != "" || usual { // the last step is not one for people
		return append([]Step(nil), s.steps[:len(s.steps)-1]...)
	}
	return s.steps
}
