package restart

import "github.com/tikv-repair/tikv-repair/pdstate"

// BeforeStart returns the steps that the operator must do by hand before PD runs. It leaves out the
// start of PD itself if that is a start as usual, or if resume revives the member Input.ReviveAt.
// The result is nil if no step remains.
func BeforeStart(in Input) []Step {
	s := newStepBuilder(in)
	if in.Repair != nil {
		s.setMetaAside()
	}
	s.setConfigAside()
	s.startPD()
	// The start as usual is for people only if a cure waits for it, or follows it.
	usual := s.route == PDRouteStart && s.ruleCure() == nil &&
		len(s.faultsCuredBy(pdstate.CureReplace)) == 0
	if in.ReviveAt != "" || usual { // the last step is not one for people
		return append([]Step(nil), s.steps[:len(s.steps)-1]...)
	}
	return s.steps
}
