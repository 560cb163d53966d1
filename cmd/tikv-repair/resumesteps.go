package main

import (
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/resume"
)

// Under --tiup and --kube, resume starts the servers itself. This file words the steps that remain
// for the operator.

// afterRepairDoc returns the steps from a repaired cluster to service. repaired are the arguments
// by which resume finds the repair.
func (a *app) afterRepairDoc(in restart.Input, repaired ...string) *console.Doc {
	if t := a.deployed; t == nil || !t.hasAllStores() {
		return look.ShortDoc(in, repaired...)
	}
	// Here resume does most steps itself, and BeforeStart must list only those for the operator. So
	// adjust the input in three ways. First, the repair has already moved PD's region cache,
	// region-meta, aside. in.PD is copied, because it belongs to the caller.
	if in.PD != nil {
		in.PD = new(*in.PD)
		in.PD.HasMeta = false
	}
	// Second, resume reads the directories of PD, even if the repair has not.
	in.PDUnseen = false
	// Third, resume does a revival itself. It chooses the member later, so any name will do here.
	if in.Revival() != nil {
		in.ReviveAt = "one member"
	}
	what := "stops the clients, and starts PD, TiKV and TiDB"
	if len(a.deployed.remaining(deploy.TiDB)) == 0 {
		what = "starts PD and TiKV"
	} else if in.Repair != nil && !in.Repair.Counters.Holds() {
		// TiDB's counters may be behind the data. People then start TiDB, and raise them.
		what = "stops the clients, and starts PD and TiKV"
	}
	return look.RestartDoc(append(restart.BeforeStart(in), restart.Step{
		What: "Bring the cluster back. This " + what + " through " + a.deployed.Tool,
		Run:  advice.Say("`resume %D`", a.deployed.remaining(deploy.TiKV).Dirs())}))
}

// remainingClientSteps returns the steps for the clients that resume has not started.
func (t *deployed) remainingClientSteps() (steps []restart.Step) {
	if out := t.Nodes.Of(deploy.Clients...).Among(t.leftOut); len(out) > 0 {
		steps = append(steps, restart.Step{
			What: "Keep these clients off, or restart them: " + strings.Join(out.IDs(), ", "),
			Why:  "resume has left them out, so they may have their state from before the repair"})
	}
	if rest := t.clientsToStart(deploy.LateClients...); len(rest) > 0 {
		step := t.startByHand("After the steps above, start the other clients", t.Start(rest),
			t.Finish(rest))
		if t.isHolding() {
			step.Warnings = []string{"the operator stays paused until then"}
		}
		steps = append(steps, step)
	}
	return steps
}

// startByHand returns a step with the title what, and the shell commands of changes. On Kubernetes,
// a change has no such commands. The step then says to run resume again; see endHold.
func (t *deployed) startByHand(what string, changes ...deploy.Change) restart.Step {
	step := restart.Step{What: what}
	for _, c := range changes {
		step.Commands = append(step.Commands, c.Commands...)
	}
	if step.Commands == nil {
		step.Commands = []string{t.command("resume").String()}
	}
	return step
}

// adaptCurlCommands rewrites the curl commands in a result, so that they work on the control host.
// On Kubernetes, for example, curl has to run in the pod of PD.
func (t *deployed) adaptCurlCommands(res *resume.Result) {
	curl := t.Curl(t.firstMember())
	spell := func(lines []string) {
		for i, line := range lines {
			if rest, ok := strings.CutPrefix(line, "curl"); ok && curl != "curl" {
				lines[i] = curl + strings.TrimPrefix(rest, restart.Certificates)
			}
		}
	}
	spell(res.Changed.Restore)
	for _, step := range res.Left {
		spell(step.Commands)
	}
}
