package verdict

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/internal/verdict/choice"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/release"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// PD's online unsafe recovery removes failed stores from their regions while the cluster serves.
// It keeps the same replicas as a recover without a rewind, and needs no downtime. check only
// prints the request. Source: tikv/pd release-8.5 pkg/unsaferecovery.

const onlineRecoveryPath = "admin/unsafe/remove-failed-stores"

// partialShown is how many partially committed transactions the steps name.
const partialShown = 3

// advisesOnlineRecovery tells whether PD's online recovery is a smaller step than recover.
func (c *decision) advisesOnlineRecovery() bool {
	r, live := c.recovery, c.Nodes.Live
	if !c.noQuorum || r.survey == nil || r.rewinds() || live == nil || live.PD == nil {
		return false
	}
	damaged, down := c.findDamagedAndDown()
	allServe := len(damaged)+len(down) == 0 && !live.Holds && !c.hasLostPDQuorum()
	// The cluster version is that of the oldest store, and PD is upgraded before the stores.
	version, err := release.Parse(live.PD.ClusterVersion)
	// PD would replace a region without a replica by an empty one, and would not ask.
	keepsAllRegions := r.survey.Summary.Created == 0 &&
		!slices.ContainsFunc(c.crossCheck.Problems, hasType[*problem.ClusterGap])
	knowsAllIDs := !slices.ContainsFunc(c.missing, func(m MissingStore) bool { return m.ID == 0 })
	// Only PD's files tell whether a DR Auto-Sync site was in sync, or needs a rewind.
	hasOneSite := live.PD.Sites == nil
	return allServe && err == nil && version.HasOnlineRecovery() && keepsAllRegions &&
		knowsAllIDs && hasOneSite
}

// nextOnlineRecovery returns the fallback, and then the steps of PD's online recovery.
func (c *decision) nextOnlineRecovery() Step {
	r := c.recovery
	reason := r.Reason.Explain(r.survey.Verdict().Outage)
	fallbacks := c.describeChoices()
	fallbacks[len(fallbacks)-1].Advised = false
	return Step{Kind: RecoverOnline, covers: isCuredByRecover, Choices: fallbacks,
		Steps: append(c.listOnlineRequests(), c.listChecksAfterOnline()...),
		Text: joinAdvice(c.adviseBringingServersBack(),
			advice.Words("ONLY if they are permanently lost, choose:"),
			advice.Say("A. The fallback, if B fails. It stops the entire cluster, and can be "+
				"undone: %s", c.commandOf(r.Choice)),
			advice.Words("B. Recommended. Keep all surviving commits with PD's online recovery, "+
				"which stops no server. "+cmp.Or(reason, "No rewind is recommended")+":"))}
}

// listOnlineRequests returns the steps that start the recovery, and wait for its end.
func (c *decision) listOnlineRequests() []restart.Step {
	var ids []uint64
	for _, m := range c.missing {
		ids = append(ids, m.ID)
	}
	list := strings.Join(FormatIDs(ids), ",")
	start := restart.Step{
		What: "Remove the failed stores, as pd-ctl unsafe remove-failed-stores " + list + " does",
		Commands: []string{c.spellRequest("POST", onlineRecoveryPath) + " -d " +
			advice.Quote(`{"stores":[`+list+`]}`)},
		Warnings: []string{"this cannot be undone. These stores must never start again"}}
	if n := len(c.recovery.survey.Verdict().Partial); n > partialShown {
		start.Warnings = append(start.Warnings, "first save the output of check --json: it lists "+
			"all "+text.Number(n)+" partially committed transactions, and a later check cannot")
	}
	if len(pdstate.TiFlashIDs(c.Nodes.Live.PD.Stores)) > 0 {
		start.Warnings = append(start.Warnings,
			"add the id of each failed TiFlash store, or PD waits for it")
	}
	if v := c.recovery.survey.Verdict(); v.Completed > 0 {
		start.Warnings = append(start.Warnings, "clients may roll back the locks of "+
			text.Count(v.Completed, "committed transaction", "committed transactions")+
			", or fail on them. Only the fallback commits them")
	}
	return []restart.Step{start, {What: `Repeat until it says "Unsafe recovery Finished"`,
		Commands: []string{c.spellRequest("GET", onlineRecoveryPath+"/show")}}}
}

// listChecksAfterOnline returns the steps for the data, which recover would print in its result.
func (c *decision) listChecksAfterOnline() []restart.Step {
	p := c.recovery.survey
	steps := p.Counters.Steps()
	for _, job := range p.OpenJobs {
		steps = append(steps, job.Step())
	}
	if flags := choice.HistoryFlags(p); flags != nil {
		history := c.command("history", append(flags, c.omitMissingNodes()...), c.StoreDirs)
		step := restart.Step{What: choice.HistoryCaption, Run: history,
			Commands: []string{history.String()}}
		partial := p.Verdict().Partial
		for _, t := range partial[:min(len(partial), partialShown)] {
			step.Warnings = append(step.Warnings, "transaction "+choice.DescribePartial(t))
		}
		steps = append(steps, step)
	}
	if r := p.AfterRepair; r != nil {
		steps = append(steps, r.CheckSteps(slices.Concat(r.Tables, p.Verdict().InDoubt()))...)
	}
	return steps
}

// omitMissingNodes returns the flag with which a command that only reads skips the missing servers.
func (c *decision) omitMissingNodes() []advice.Arg {
	gone := slices.Concat(c.failedStoreNames(c.Nodes.Gone.Stores), c.Nodes.Gone.Without)
	return listFlagArgs("--without", c.nodesToLeaveOut(gone))
}
