package restart

import "slices"

// A TiDB that runs through a repair keeps the old schema and its ranges of AUTO_INCREMENT. TiCDC
// and TiFlash go on from writes that may no longer exist. So all clients stop before TiKV starts.

// withoutTiDB tells that the repair has found a cluster without TiDB.
func (s *restart) withoutTiDB() bool { return s.in.Repair != nil && s.in.Repair.NoTiDB }

// clients names those that may start as soon as TiKV serves.
func (s *restart) clients() string {
	if s.withoutTiDB() {
		return "the clients"
	}
	return "TiDB"
}

func (s *restart) stopClients() {
	if s.in.Repair == nil {
		return
	}
	step := Step{Kind: KindStopClients,
		What: "Stop TiDB, TiCDC, TiFlash and all other clients of TiKV, and keep them stopped",
		Why:  "TiDB keeps the old schema and old ranges of AUTO_INCREMENT in memory"}
	if s.withoutTiDB() {
		step.What = "Stop all clients of TiKV, and keep them stopped"
		step.Why = "they may keep ids and data from before the repair in memory"
	}
	s.add(step)
}

func (s *restart) startClients() {
	if s.in.Repair == nil {
		return
	}
	step := Step{Kind: KindStartClients, What: "Start " + s.clients(),
		Why: "all keys have a leader, so TiKV serves while PD completes the replicas"}
	counters := s.in.Repair.Counters.Steps()
	if Has(counters, KindCounters) {
		step.What = "Keep applications from connecting to TiDB, and start it"
	}
	s.add(step)
	for _, p := range counters {
		s.add(p)
	}
}

// WithStartOfTiDB returns steps that start TiDB as soon as TiKV serves. The first done steps stay
// in place. launches says that resume starts the servers, which it also does without a repair.
//
// The state files of releases have a restart of TiDB among their last steps instead.
func WithStartOfTiDB(steps []Step, done int, launches bool) []Step {
	late := func(s Step) bool { return s.What == "Restart all TiDB servers" }
	next := 1 + slices.IndexFunc(steps, func(s Step) bool { return s.Kind == KindStart })
	// If TiKV has started under a running TiDB, people still have to restart that TiDB.
	if Has(steps, KindStartClients) ||
		!launches && (done >= next || !slices.ContainsFunc(steps, late)) {
		return steps
	}
	s := restart{in: Input{Repair: &AfterRepair{}}}
	s.startClients()
	next = max(next, done)
	return slices.Concat(steps[:next], s.steps, slices.DeleteFunc(slices.Clone(steps[next:]), late))
}
