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

// advisesOnlineRecovery tells whether PD's online recovery is a smaller step than recover.
func (c *recommender) advisesOnlineRecovery() bool {
	return c.allowsOnlineRecovery() && c.findOnlineBlocker() == nil
}

// allowsOnlineRecovery tells whether the outage is one for PD's online recovery.
func (c *recommender) allowsOnlineRecovery() bool {
	r, live := c.recovery, c.Nodes.Live
	if !c.noQuorum || r.survey == nil || r.rewinds() || live == nil || live.PD == nil {
		return false
	}
	damaged, down := c.findDamagedAndDown()
	allServe := len(damaged)+len(down) == 0 && !live.Holds && !c.hasLostPDQuorum()
	// The cluster version is that of the oldest store, and PD is upgraded before the stores.
	version, err := compat.Parse(live.PD.ClusterVersion)
	// PD would replace a region without a replica by an empty one, and would not ask.
	keepsAllRegions := r.survey.Summary.Created == 0 &&
		!slices.ContainsFunc(c.crossCheck.Problems, hasType[*problem.ClusterGap])
	knowsAllIDs := !slices.ContainsFunc(c.missing, func(m MissingStore) bool { return m.ID == 0 })
	// Only PD's files tell whether a DR Auto-Sync site was in sync, or needs a rewind.
	hasOneSite := live.PD.Sites == nil
	return allServe && err == nil && version.HasOnlineRecovery() && keepsAllRegions &&
		knowsAllIDs && hasOneSite
}

// onlineBlocker is a kind of region on which the online recovery of some releases does not end. PD
// has then removed the stores permanently, and the regions still have no quorum.
type onlineBlocker struct {
	what, issue string
	isFixedIn   func(compat.Version) bool
	blocks      func(raftstate.RegionLocalState) bool
}

// findOnlineBlocker returns a known fault of the release that a surviving region can trigger; nil
// if there is none. allowsOnlineRecovery must be true.
func (c *recommender) findOnlineBlocker() *onlineBlocker {
	pd := c.Nodes.Live.PD
	hasPeerOn := func(r raftstate.RegionLocalState, stores []uint64) bool {
		return slices.ContainsFunc(r.Region.Peers,
			func(p raftstate.Peer) bool { return slices.Contains(stores, p.StoreID) })
	}
	tiflash, lost := pdstate.TiFlashIDs(pd.Stores), c.listMissingIDs()
	version, _ := compat.Parse(pd.ClusterVersion)
	for _, b := range []onlineBlocker{
		{"TiFlash replicas", "tikv#18197", compat.Version.RecoversOnlineWithTiFlash,
			func(r raftstate.RegionLocalState) bool {
				return r.State != raftstate.Tombstone && hasPeerOn(r, tiflash)
			}},
		// A merge on the surviving stores alone ends by itself.
		{"an unfinished region merge", "tikv#15580", compat.Version.RecoversOnlineWithMerge,
			func(r raftstate.RegionLocalState) bool {
				return r.State == raftstate.Merging && hasPeerOn(r, lost)
			}},
	} {
		if b.isFixedIn(version) {
			continue
		}
		for _, store := range c.usable {
			for _, region := range store.Pack().Regions {
				if b.blocks(region) {
					return &b
				}
			}
		}
	}
	return nil
}

// warnOfOnlineBlocker says why check does not recommend the online recovery, if only a fault of the
// release is against it. Otherwise it returns nil.
func (c *recommender) warnOfOnlineBlocker() hint.Message {
	if !c.allowsOnlineRecovery() {
		return nil
	}
	b := c.findOnlineBlocker()
	if b == nil {
		return nil
	}
	return hint.Words("do not use PD's online recovery: the cluster has " + b.what +
		", which can block it in TiKV " + c.Nodes.Live.PD.ClusterVersion + " (" + b.issue + ")")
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
	stopFeeds, renewCopies := c.listOnlineFeedSteps()
	return NextAction{Kind: RecoverOnline, covers: isCuredByRecover, Choices: fallbacks,
		Steps: slices.Concat(stopFeeds, c.listOnlineRequests(), c.listChecksAfterOnline(),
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

// listOnlineFeedSteps returns the steps for backups and sinks, which may have commits that the
// recovery loses. The feeds stop before it, because they continue as soon as the regions serve.
func (c *recommender) listOnlineFeedSteps() (before, after []restart.Step) {
	in := restart.Input{Live: c.Nodes.Live.PD, Location: c.Location,
		Loss: c.recovery.summarizeLoss()}
	if t := c.Nodes.Cluster; t != nil {
		in.URL, in.Tools = t.FirstMember().Advertised, t.FindTools()
	}
	for _, step := range restart.AfterOnlineRecovery(in) {
		if step.Kind == restart.KindStopFeeds {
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
