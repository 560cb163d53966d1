package restart

// A TiDB that runs through a repair keeps the old schema and its ranges of AUTO_INCREMENT. TiCDC
// and TiFlash go on from writes that may no longer exist. So all clients stop before TiKV starts.

// hasNoTiDB tells that the repair has found a cluster without TiDB.
func (s *stepBuilder) hasNoTiDB() bool { return s.input.Repair != nil && s.input.Repair.NoTiDB }

// clientsName returns how a step names the clients that may start as soon as TiKV serves.
func (s *stepBuilder) clientsName() string {
	if s.hasNoTiDB() {
		return "the clients"
	}
	return "TiDB"
}

// addStopClients adds the step that stops all clients of TiKV, if there was a repair.
func (s *stepBuilder) addStopClients() {
	if s.input.Repair == nil {
		return
	}
	step := Step{Kind: KindStopClients,
		What: "Stop TiDB, TiCDC, TiFlash and all other clients of TiKV, and keep them stopped",
		Why:  "TiDB keeps the old schema and old ranges of AUTO_INCREMENT in memory"}
	if s.hasNoTiDB() || s.input.Launches {
		step.What = "Stop all clients of TiKV, and keep them stopped"
		step.Why = "they may keep ids and data from before the repair in memory"
	}
	if s.input.Launches {
		step.What = "If TiKV has clients outside of this deployment, keep them stopped"
	}
	s.add(step)
}

// addStartClients adds the steps that start the clients, cancel TiDB's open jobs and raise its
// counters, if there was a repair. The follow-ups of that moment come in any case.
func (s *stepBuilder) addStartClients() {
	if s.input.Repair == nil || s.input.Loss.ForbidsTiDB() {
		lossSteps{s}.addFollowUpsAtStartOfTiDB()
		return
	}
	step := StartClients(s.clientsName())
	counters := s.input.Repair.Counters.Steps()
	if Has(counters, KindCounters) {
		step.What = "Block application traffic to TiDB, and start it"
	}
	s.add(step)
	lossSteps{s}.addFollowUpsAtStartOfTiDB()
	for _, j := range s.input.Repair.OpenJobs {
		s.add(j.Step())
	}
	for _, p := range counters {
		s.add(p)
	}
}

// StartClients returns the step that starts the clients with this name, such as "TiDB".
func StartClients(name string) Step {
	return Step{Kind: KindStartClients, What: "Start " + name,
		Why: "all keys have a leader, so TiKV serves while PD completes the replicas"}
}
