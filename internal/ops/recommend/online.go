package recommend

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// PD's online unsafe recovery removes failed stores from their regions while the cluster serves.
// It keeps the same replicas as a recover without a rewind, and needs no downtime. check only
// prints the request. Source: tikv/pd release-8.5 pkg/unsaferecovery.

const onlineRecoveryPath = "admin/unsafe/remove-failed-stores"

// partialShown is how many partially committed transactions the steps name.
const partialShown = 3

// onlineObstacle is a reason not to offer the online recovery.
type onlineObstacle int

const (
	noObstacle onlineObstacle = iota
	// notServing: the outage is not one of a running cluster in which regions have no quorum.
	notServing
	storeIsUnfit
	logsAreUnread
	needsRewind
	releaseIsOld
	regionIsGone // PD would replace it by an empty one, and would not ask
	idIsUnknown
	hasTwoSites
	// With these, the recovery of some releases does not end. PD has then removed the stores
	// permanently, and the regions still have no quorum.
	tiflashBlocks
	mergeBlocks
)

// findOnlineObstacle returns the first reason why recover is needed although PD could remove the
// failed stores without a stop.
func (c *recommender) findOnlineObstacle() onlineObstacle {
	r, live := c.recovery, c.Nodes.Live
	if !c.noQuorum || !c.HasRunningStore() || live == nil || live.PD == nil || live.Holds ||
		c.hasLostPDQuorum() {
		return notServing
	}
	// The cluster version is that of the oldest store, and PD is upgraded before the stores.
	version, err := compat.Parse(live.PD.ClusterVersion)
	isNoTombstone := func(s raftstate.PeerState) bool { return s != raftstate.Tombstone }
	isMerging := func(s raftstate.PeerState) bool { return s == raftstate.Merging }
	switch damaged, down := c.findDamagedAndDown(); {
	case len(damaged)+len(down) > 0:
		return storeIsUnfit
	case r.survey == nil:
		return logsAreUnread
	case r.rewinds():
		return needsRewind
	case err != nil || !version.HasOnlineRecovery():
		return releaseIsOld
	case r.survey.Summary.Created > 0,
		slices.ContainsFunc(c.crossCheck.Problems, hasType[*problem.ClusterGap]):
		return regionIsGone
	case slices.ContainsFunc(c.missing, func(m MissingStore) bool { return m.ID == 0 }):
		return idIsUnknown
	case live.PD.Sites != nil:
		return hasTwoSites
	case !version.RecoversOnlineWithTiFlash() && c.hasReplicaWithPeerOn(
		pdstate.TiFlashIDs(live.PD.Stores), isNoTombstone):
		return tiflashBlocks
	case !version.RecoversOnlineWithMerge() && // a merge on the survivors alone ends by itself
		c.hasReplicaWithPeerOn(c.listMissingIDs(), isMerging):
		return mergeBlocks
	}
	return noObstacle
}

// hasReplicaWithPeerOn tells whether a replica in a given state has a peer on some stores.
func (c *recommender) hasReplicaWithPeerOn(stores []uint64,
	is func(raftstate.PeerState) bool) bool {
	isOnStores := func(p raftstate.Peer) bool { return slices.Contains(stores, p.StoreID) }
	for _, store := range c.usable {
		for _, r := range store.Pack().Regions {
			if is(r.State) && slices.ContainsFunc(r.Region.Peers, isOnStores) {
				return true
			}
		}
	}
	return false
}

// explainOnlineObstacle says why a cluster that serves is to be stopped; nil for any other cluster.
func (c *recommender) explainOnlineObstacle(o onlineObstacle) hint.Message {
	if o == notServing {
		return nil
	}
	release := "TiKV " + cmp.Or(c.Nodes.Live.PD.ClusterVersion, "of an unknown release")
	return hint.Words("do not use PD's online recovery: " + map[onlineObstacle]string{
		storeIsUnfit:  "a surviving store is damaged, or does not run",
		logsAreUnread: "check could not tell whether a rewind is needed",
		needsRewind:   "it cannot rewind",
		releaseIsOld:  "it needs v6.1 or later, and PD reports " + release,
		regionIsGone:  "a region has no replica left, and PD would silently make an empty one",
		idIsUnknown:   "the id of a missing store is unknown",
		hasTwoSites:   "only PD's files show whether the DR Auto-Sync site was in sync",
		tiflashBlocks: "TiFlash replicas can block it in " + release + " (tikv#18197)",
		mergeBlocks:   "an unfinished region merge can block it in " + release + " (tikv#15580)",
	}[o])
}

// listMissingIDs returns the ids of the missing stores, as far as they are known.
func (c *recommender) listMissingIDs() (ids []uint64) {
	for _, m := range c.missing {
		if m.ID != 0 {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// nextOnlineRecovery returns the steps of PD's online recovery, and the fallback.
func (c *recommender) nextOnlineRecovery() NextAction {
	r := c.recovery
	reason := r.Reason.Explain(r.survey.Verdict().Outage)
	fallbacks := choice.Describe(r.choices(), c.commandOf)
	fallbacks[len(fallbacks)-1].Advised = false
	stopTasks, renewCopies := c.listOnlineTaskSteps()
	return NextAction{Kind: RecoverOnline, covers: isCuredByRecover, Choices: fallbacks,
		Steps: slices.Concat(stopTasks, c.listOnlineRequests(), c.listChecksAfterOnline(),
			renewCopies),
		Conditions: c.adviseBringingServersBack(), DeclaresLost: true,
		Reason: hint.Words(ifLost + "keep all surviving commits with PD's online recovery, which " +
			"stops no server. " + cmp.Or(reason, "No rewind is recommended") + ":"),
		Alternatives: hint.Say("the fallback, if that fails, stops the entire cluster, and can be "+
			"undone: %s", c.commandOf(r.Choice))}
}

// listOnlineRequests returns the steps that start the recovery, and wait for its end.
func (c *recommender) listOnlineRequests() []restart.Step {
	list := strings.Join(FormatIDs(c.listMissingIDs()), ",")
	start := restart.Step{
		What: "Remove the failed stores, as pd-ctl unsafe remove-failed-stores " + list + " does",
		Commands: []string{c.spellRequest("POST", onlineRecoveryPath) + " -d " +
			hint.Quote(`{"stores":[`+list+`]}`)},
		Warnings: []string{"this cannot be undone. These stores must never start again"}}
	if n := len(c.recovery.survey.Verdict().Partial); n > partialShown {
		start.Warnings = append(start.Warnings, "first save the output of check --json: it lists "+
			"all "+humanize.Number(n)+" partially committed transactions, and a later check cannot")
	}
	if len(pdstate.TiFlashIDs(c.Nodes.Live.PD.Stores)) > 0 {
		start.Warnings = append(start.Warnings,
			"add the id of each failed TiFlash store, or PD waits for it")
	}
	if v := c.recovery.survey.Verdict(); v.Completed > 0 {
		start.Warnings = append(start.Warnings, "clients may roll back the locks of "+
			humanize.Count(v.Completed, "committed transaction", "committed transactions")+
			", or fail on them. Only the fallback commits them")
	}
	// PD makes the stores tombstones at the request, and accepts it again for them. Its default
	// timeout is 600 seconds (server/api/unsafe_operation.go).
	return []restart.Step{start, {What: `Repeat until it says "Unsafe recovery Finished"`,
		Commands: []string{c.spellRequest("GET", onlineRecoveryPath+"/show")},
		Warnings: []string{`if it says "Unsafe recovery Failed", the stores stay removed. After ` +
			`"Exceeds timeout", repeat the request once, with "timeout":3600 beside "stores". ` +
			"If that fails, or after another error, skip the next steps and run the fallback"}}}
}

// listOnlineTaskSteps returns the steps for backups and sinks, which may have commits that the
// recovery loses. The replication tasks stop before it, because they continue as soon as the
// regions serve.
func (c *recommender) listOnlineTaskSteps() (before, after []restart.Step) {
	in := restart.Input{Live: c.Nodes.Live.PD, Location: c.Location,
		Loss: c.recovery.summarizeLoss()}
	if t := c.Nodes.Cluster; t != nil {
		in.URL, in.Tools = t.FirstMember().Advertised, t.FindTools()
	}
	for _, step := range restart.AfterOnlineRecovery(in) {
		if step.Kind == restart.KindStopTasks {
			before = append(before, step)
		} else {
			after = append(after, step)
		}
	}
	return before, after
}

// listChecksAfterOnline returns the steps for the data, which recover would print in its result.
func (c *recommender) listChecksAfterOnline() []restart.Step {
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
func (c *recommender) omitMissingNodes() []hint.Arg {
	gone := slices.Concat(c.failedStoreNames(c.Nodes.Gone.Stores), c.Nodes.Gone.Without)
	return listFlagArgs("--without", c.nodesToLeaveOut(gone))
}
