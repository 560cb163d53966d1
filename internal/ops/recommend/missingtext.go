package recommend

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file has the advice of check about missing servers: which they are, how to bring them back,
// and how to replace them.
//
// c.missing has the stores for which check has no usable directory. With --tiup or --kube, that
// includes the "gone" nodes, which are silent or empty. c.unusable has the given directories that
// are empty, unreadable, or of another cluster.

// adviseBringingServersBack names the servers that check has not seen, and says how it can see
// them. It returns nil if there are none.
func (c *recommender) adviseBringingServersBack() hint.Message {
	missing := c.describeMissing()
	if missing == nil {
		return nil
	}
	how := "add their directories"
	if c.hasDeployment() {
		how = "bring them back"
	} else if slices.ContainsFunc(c.unusable, func(d unusableDir) bool { return d.empty }) {
		how = "mount their volumes or add their directories"
	}
	return hint.Say("%s; if they still exist, %s, and check again", missing, how)
}

// adviseBeforeGivingUp is adviseBringingServersBack with the errors of the silent nodes.
func (c *recommender) adviseBeforeGivingUp() hint.Message {
	gone := c.Nodes.Gone
	isOther := func(m MissingStore) bool { return m.Why != nodestate.NoAnswer }
	advice := c.describeMissing()
	if gone.Causes == nil || len(c.unusable) > 0 || slices.ContainsFunc(c.missing, isOther) {
		advice = c.adviseBringingServersBack()
	}
	for _, err := range gone.Causes {
		advice = hint.Join(advice, hint.Say("%s. First try: %s", errs.Reason(err),
			errs.Advice(err)))
	}
	return advice
}

// shownServers is how many servers a next step names.
const shownServers = 6

// describeMissing names the servers that check has not seen; nil if there are none.
func (c *recommender) describeMissing() hint.Message {
	names := c.missingServerNames()
	if len(names) == 0 {
		return nil
	}
	names = humanize.First(names, shownServers)
	return hint.Join(c.describeUnusable(), hint.Words("missing: "+strings.Join(names, ", ")))
}

// missingServerNames lists the missing stores, and then the other gone nodes, such as members of
// PD.
//
// A given directory may have lost its store id. If it can be store 4, 5 or 6, then two of these
// are missing, but check cannot tell which. They share one entry. It refers to the end of the
// advice, which has a command for each possible identity.
func (c *recommender) missingServerNames() (names []string) {
	var possibleIdentities []MissingStore
	if c.recovery != nil {
		possibleIdentities = c.recovery.possibleIdentities
	}
	// Without PD, c.missing has a store twice: as a node, and as an id that the regions list.
	hasTwice := c.pdSummary == nil && c.canInferIDs(c.missing)
	for _, m := range c.missing {
		if !slices.Contains(possibleIdentities, m) && (m.isGoneNode() || !hasTwice) {
			names = append(names, m.String())
		}
	}
	names = append(names, c.Nodes.Gone.Others...)
	if possibleIdentities != nil {
		names = append(names,
			fmt.Sprintf("all but one of the %d stores below", len(possibleIdentities)))
	}
	return names
}

// describeUnusable names the directories that no repair can use; nil if there are none.
func (c *recommender) describeUnusable() (out hint.Message) {
	for _, d := range c.unusable[:min(len(c.unusable), shownServers)] {
		out = hint.Join(out, hint.Words(d.dir+" "+string(d.why)))
	}
	return out
}

// adviseReplacement returns the requests that make PD give up missing stores. PD refuses a new
// store at the address of an old one until then. That matters only if a directory is unusable, or a
// node is empty. Otherwise the result is nil.
func (c *recommender) adviseReplacement() (next hint.Message) {
	isEmptyNode := func(m MissingStore) bool { return m.Why == nodestate.NoData }
	if len(c.unusable) == 0 && !slices.ContainsFunc(c.missing, isEmptyNode) {
		return nil
	}
	for _, m := range c.missing {
		// A node that is only silent may still have its data.
		if m.ID != 0 && (!m.isGoneNode() || isEmptyNode(m)) {
			next = hint.Join(next, hint.Say("ONLY if the data of store %d is permanently "+
				"lost, delete the store in PD, so that a new one can start there: %s",
				m.ID, c.deletionOf(m)))
		}
	}
	return next
}

// deletionOf returns the command that makes PD give up a store.
func (c *recommender) deletionOf(m MissingStore) string {
	return c.spellRequest("DELETE", fmt.Sprintf("store/%d?force", m.ID))
}

// spellRequest returns the command that sends a request to PD's API.
func (c *recommender) spellRequest(method, path string) string {
	curl, url := "curl", ""
	if t := c.Nodes.Cluster; t != nil {
		curl, url = t.Curl(t.FirstMember()), t.FirstMember().Advertised
	} else if c.pdSummary != nil {
		url = c.Location.TrustedURL(c.pdSummary.Newest.ClientURLs...)
	}
	return curl + " -X " + method + " " + relocation.QuoteURL(url, "/pd/api/v1/"+path)
}

// stepsForLostPods is adviseReplacement for the stores whose pods cannot get their volumes. Such a
// pod waits for ever, unless people delete its claim.
func (c *recommender) stepsForLostPods() []restart.Step {
	t := c.Nodes.Cluster
	giveUp := restart.Step{
		What: "ONLY if the volumes of the missing stores are permanently lost, " +
			"delete the stores in PD",
		Why: "their regions have a quorum. A network volume outlives its node, and may come back"}
	var pods []string
	for _, m := range c.missing {
		if m.ID != 0 && m.isGoneNode() && m.Why != nodestate.NoData {
			pods, giveUp.Commands = append(pods, m.Node), append(giveUp.Commands, c.deletionOf(m))
		}
	}
	if len(pods) == 0 || !t.Capabilities().ReplacesVolumes {
		return nil
	}
	return []restart.Step{giveUp, t.Replace(t.Nodes.Named(pods...))}
}
