package restart

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// This file has the steps for a cluster that has moved, or is a copy. It must be isolated from its
// original before any server starts.

// Warning returns the step that comes first for a cluster that has moved; none for any other.
func (in Input) Warning() []Step {
	lines := in.Location.Warnings()
	if lines == nil {
		return nil
	}
	return []Step{{Kind: KindMoved, What: lines[0], Warnings: lines[1:]}}
}

// isolatesStoppedPD tells whether resume must rewrite a directory of PD before PD starts.
func (in Input) isolatesStoppedPD() bool {
	return in.Location.HasMoved() && in.Live == nil && in.Route() == PDRouteForce
}

// isolation names what Revival.Isolates and KindIsolate do to the records of PD.
const isolation = "erase the old store addresses, and pause all log backups and changefeeds"

// addIsolateByHand is for people who type each step. Even they need resume for this one.
func (s *stepBuilder) addIsolateByHand() {
	var stores []string
	for _, store := range s.input.Stores {
		if store.Dir != "" {
			stores = append(stores, store.Dir)
		}
	}
	step := s.isolationCommand(stores)
	step.Warnings = append(step.Warnings, "resume also does the steps below. To type them "+
		"yourself, press Ctrl-C when it asks you to start PD")
	s.add(step)
	const atUsualURL = ""
	s.addCureRules(atUsualURL)
	s.add(Step{What: "Start PD only on " + s.pd.Newest.Dir + ", but not TiKV yet",
		Done: s.curlGet("members") + " shows one member, which is the leader", DoneAsksPD: true})
}

// isolationCommand returns the step that runs resume on the stopped PD and on some stores.
func (s *stepBuilder) isolationCommand(stores []string) Step {
	run := s.resumeCommand(stores).MapCommands(
		func(c hint.Command) hint.Command { return append(c, hint.Args("PD-DIR…")...) })
	member := "its newest member"
	if s.pd != nil {
		run, member = s.resumeCommand(slices.Concat(s.pd.Dirs, stores)), memberLabel(s.pd.Newest)
	}
	return Step{What: "Do not start any server yet. Let tikv-repair isolate this cluster. It " +
		"tells you when to start each server", Commands: []string{run.String()}, Run: run,
		Warnings: []string{"first " + relocation.SetURL + ": the NEW address of " + member}}
}

// addIsolateRunningPD is for a PD that was started without an isolation.
func (s *stepBuilder) addIsolateRunningPD() {
	if live := s.input.Live; live != nil && s.input.Location.HasMoved() && len(live.Stores) > 0 &&
		!live.IsIsolated() {
		s.add(Step{Kind: KindIsolate, What: "Isolate PD: " + isolation})
	}
}

// addDeleteInheritedTasks adds the steps with which a copy drops the replication tasks of its
// original.
//
// "cdc cli changefeed remove" would also delete the redo log of the original's changefeed. So the
// step deletes the keys in etcd, as "cdc cli unsafe reset" does (pingcap/tiflow release-8.5
// cdc/owner/changefeed.go cleanupRedoManager, pkg/etcd/etcd.go ClearAllCDCInfo).
func (s taskSteps) addDeleteInheritedTasks() {
	if !s.input.Location.HasMoved() {
		return
	}
	for _, program := range []pdstate.TaskProgram{pdstate.TiCDC, pdstate.TiKVCDC} {
		if tasks := s.listTasks(isOf(program)); len(tasks) > 0 {
			s.add(Step{Kind: KindAfter, Tasks: tasks,
				What: fmt.Sprintf("Only if this cluster is a copy: before %s starts, save and "+
					"delete its changefeeds, and skip the other steps for them", program),
				Why:      "their sinks belong to the original, and a paused changefeed blocks GC",
				Commands: []string{s.spellSaveAndDelete(program)},
				Warnings: []string{"the saved file has the passwords of the sinks"}})
		}
	}
}

// addContinueLogBackups is for a cluster that has moved without a loss.
func (s taskSteps) addContinueLogBackups() {
	s.addForTasks(Step{What: "Only if this cluster is a copy: remove the paused log backup",
		Why: "its files belong to the original, and it blocks GC"},
		s.listTasks(isOf(pdstate.BR)), s.spellLogBackup("stop"))
	s.addForTasks(Step{What: "Only if the original is gone: resume the log backup"},
		s.listTasks(isOf(pdstate.BR), wasRunning), s.spellLogBackup("resume"))
}

// addDeleteOldSafePoints adds a step for each service safe point that TiCDC will no longer advance.
// Its id ends with etcd's cluster id, which the isolation of a stopped PD replaces.
//
// The step must follow the start of TiCDC. Until then, only the old safe point keeps GC from
// passing the checkpoints of the paused changefeeds.
func (s taskSteps) addDeleteOldSafePoints() {
	if !s.input.Location.HasMoved() || s.pd == nil {
		return
	}
	current := fmt.Sprint("-", s.pd.EtcdClusterID)
	for _, id := range s.pd.CDCSafePoints {
		if s.input.isolatesStoppedPD() || !strings.HasSuffix(id, current) {
			s.add(Step{Kind: KindAfter, NeedsClients: true, SafePoint: id,
				What: "When TiCDC has run for a minute, or if it will not run in this cluster, " +
					"delete its old service safe point",
				Why:      "TiCDC now uses another name, and the old one blocks GC for a day",
				Commands: []string{s.curl(del("gc/safepoint/%s", id))}})
		}
	}
}

// addSetPeerURL is for a PD that resume has isolated without knowing its new peer URL.
func (s *stepBuilder) addSetPeerURL() {
	if s.input.Live == nil {
		return
	}
	for _, m := range s.input.Live.EtcdMembers {
		if !strings.HasSuffix(strings.Join(m.PeerURLs, ""), pdstate.NoAddress) {
			continue
		}
		update := s.curl(pdstate.Request{Method: "POST", Path: "/v3/cluster/member/update"})
		s.add(Step{Kind: KindAfter,
			What: "PD has one member. To add more, set PD_PEER_URL to its --advertise-peer-urls, " +
				"and run this. Then start the others one at a time, with --join=" + s.quoteURL("") +
				" in place of --initial-cluster",
			Commands: []string{fmt.Sprintf(
				`%s -d '{"ID":"%d","peerURLs":["'"${PD_PEER_URL:?}"'"]}'`,
				update, m.ID)}})
	}
}

// explainURL tells the operator to set the variable, in the first step that has it.
func (s *stepBuilder) explainURL() {
	i := slices.IndexFunc(s.steps, func(p Step) bool {
		return p.DoneAsksPD || p.Automatic() ||
			strings.Contains(strings.Join(p.Commands, ""), relocation.URLVariable)
	})
	if i >= 0 && s.url() == "" && !s.input.isolatesStoppedPD() {
		s.steps[i].Warnings = append(s.steps[i].Warnings, "first "+relocation.SetURL)
	}
}

// warnIfUnlocated adds a condition to the first step that starts PD, if the tool cannot tell a
// copy from the volumes of a container.
func (s *stepBuilder) warnIfUnlocated(step Step) Step {
	if s.input.Location.Kind == relocation.Unknown && s.input.URL == "" {
		step.Warnings = append(step.Warnings,
			"if the servers get new addresses, follow "+relocation.Runbook+" instead")
	}
	return step
}
