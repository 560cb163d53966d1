package restart

// BeforeStart returns the steps that only people can do, until PD runs. It returns nil if a start
// as usual is enough, or the revival on ReviveAt.
func BeforeStart(in Input) []Step {
	s := newRestart(in)
	if in.Repair != nil {
		s.setMetaAside()
	}
	s.setConfigAside()
	s.startPD()
	if in.ReviveAt != "" { // the last step is not one for people
		return append([]Step(nil), s.steps[:len(s.steps)-1]...)
	}
	if s.route == PDRouteStart && len(s.steps) == 1 {
		return nil
	}
	return s.steps
}
