package restart

import "github.com/tikv-repair/tikv-repair/pdstate"

// BeforeStart returns the steps that only people can do, until PD runs. It returns nil if a start
// as usual is enough, or the revival on ReviveAt.
func BeforeStart(in Input) []Step {
	s := newRestart(in)
	if in.Repair != nil {
		s.setMetaAside()
	}
	s.setConfigAside()
	s.startPD()
	// The start as usual is for people only if a cure waits for it, or follows it.
	usual := s.route == PDRouteStart && s.ruleCure() == nil &&
		len(s.faults(pdstate.CureReplace)) == 0
	if in.ReviveAt != "" || usual { // the last step is not one for people
		return append([]Step(nil), s.steps[:len(s.steps)-1]...)
	}
	return s.steps
}
