package restart

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/internal/startup/location"
	"github.com/tikv-repair/tikv-repair/pdstate"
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

// movedSteps adds the steps of this file to a list.
type movedSteps struct{ *stepBuilder }

// isolation names what Revival.Isolates and KindIsolate do to the records of PD.
const isolation = "erase the old store addresses, and pause all log backups and changefeeds"

// addIsolateByResume announces the isolation that resume is about to do.
func (s movedSteps) addIsolateByResume() {
	step := Step{What: "Isolate PD: make " + memberLabel(s.pd.Newest) + " its only member, " +
		isolation, Why: "the servers would otherwise call the original, and write to its backups"}
	if s.input.Repair != nil && s.input.PlanID == "" {
		step.Warnings = []string{"the stores were not repaired: continue only if check has found " +
			"nothing to repair"}
	}
	s.add(step)
}

// addIsolateByHand is for people who type each step. Even they need resume for this one.
func (s movedSteps) addIsolateByHand() {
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
		Done: s.curlGet("members") + " shows one member, which is the leader"})
}

// isolationCommand returns the step that runs resume on the stopped PD and on some stores.
func (s movedSteps) isolationCommand(stores []string) Step {
	run := s.resumeCommand(stores)
	if s.pd != nil {
		run = s.resumeCommand(slices.Concat(s.pd.Dirs, stores))
	} else {
		run[0].Command = append(run[0].Command, advice.Arg{Text: "PD-DIR…"})
	}
	return Step{What: "Do not start any server yet. Let tikv-repair isolate this cluster. It " +
		"tells you when to start each server", Commands: []string{run.String()}, Run: run,
		Warnings: []string{"first " + location.SetURL + ": the NEW address of " +
			s.nameSoleMember()}}
}

func (s movedSteps) nameSoleMember() string {
	if s.pd == nil {
		return "its newest member"
	}
	return memberLabel(s.pd.Newest)
}

// addIsolateRunningPD is for a PD that was started without an isolation.
func (s movedSteps) addIsolateRunningPD() {
	if live := s.input.Live; live != nil && s.input.Location.HasMoved() && len(live.Stores) > 0 &&
		!live.IsIsolated() {
		s.add(Step{Kind: KindIsolate, What: "Isolate PD: " + isolation})
	}
}

// addDecideOnFeeds leaves the paused feeds to the operator. After a loss, no feed may continue,
// and addStopFeeds has the steps.
func (s movedSteps) addDecideOnFeeds() {
	if !s.input.Location.HasMoved() || s.mayLose() || s.pd == nil {
		return
	}
	for _, step := range s.listStepsThatStopFeeds() {
		step.What = "If this cluster is a copy: " + step.What
		step.Kind, step.Feeds = KindAfter, nil
		step.Why = "an inherited task is paused, and holds back GC until you decide"
		step.Warnings = append(step.Warnings, "if the cluster has only moved, and the original "+
			"is gone, resume the task instead: "+location.Runbook)
		s.add(step)
	}
}

// addSetPeerURL is for a PD that resume has isolated without knowing its new peer URL.
func (s movedSteps) addSetPeerURL() {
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
		return strings.Contains(strings.Join(p.Commands, "")+p.Done, location.URLVariable)
	})
	if i >= 0 && !s.input.isolatesStoppedPD() {
		s.steps[i].Warnings = append(s.steps[i].Warnings, "first "+location.SetURL)
	}
}

// warnIfUnlocated adds a condition to the first step that starts PD, if the tool cannot tell a
// copy from the volumes of a container.
func (s *stepBuilder) warnIfUnlocated(step Step) Step {
	if s.input.Location.Kind == location.Unknown && s.input.URL == "" {
		step.Warnings = append(step.Warnings,
			"if the servers get new addresses, follow "+location.Runbook+" instead")
	}
	return step
}
