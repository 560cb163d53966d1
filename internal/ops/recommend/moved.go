package recommend

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// This file has the advice for directories that are not where they last ran.

// needsIsolation tells whether resume must run before any server starts.
func (c *recommender) needsIsolation() bool { return c.joined && c.Location.HasMoved() }

// nextIsolation returns the next action for moved stores that need no repair.
func (c *recommender) nextIsolation() NextAction {
	if c.hasDeployment() {
		return do(Resume, "do not start any server yourself. This isolates the cluster, and "+
			"starts it", c.addIsolateFlag(c.resumeCommand()))
	}
	stores := slices.DeleteFunc(slices.Clone(c.StoreDirs), func(dir string) bool {
		return slices.ContainsFunc(c.unusable, func(u unusableDir) bool { return u.dir == dir })
	})
	if len(c.PDDirs) == 0 {
		return do(Resume, "ONLY if PD is lost", c.command("inspect", hint.Args("--pd-steps"),
			stores)).
			given(hint.Words("do not start any server yet: check again with the PD directories"))
	}
	var clean hint.Message
	if stale := c.Location.Names(relocation.Dir.HasStaleConfig); stale != nil {
		clean = hint.Say("unless a container mounts the stores at their old paths, set "+
			"last_tikv.toml aside: %s", c.command("clean", nil, stale))
	}
	member := "its newest member"
	if e := check.JoinMembers(c.PD); e != nil {
		member = e.Newest.Dir
	}
	resume := c.command("resume", relocation.URLFlag(""), slices.Concat(c.PDDirs, stores))
	return do(Resume, "do not start any server yet. This isolates the cluster, and tells you when "+
		"to start each", c.addIsolateFlag(resume)).
		given(clean, hint.Say("%s: the NEW address of %s", relocation.SetURL, member))
}

// adviseMovedStores returns the command that lets TiKV start at the paths of the deployment; nil if
// it has last run there. Without a deployment, TiKV may or may not see the present paths.
func (c *recommender) adviseMovedStores() hint.Message {
	if !c.hasDeployment() && c.Location.Names(relocation.Dir.HasStaleConfig) != nil {
		return hint.Words("unless a container mounts the stores at their old paths, " +
			"first follow " + relocation.Runbook)
	}
	moved := slices.DeleteFunc(slices.Clone(c.StoreDirs), func(dir string) bool {
		return !slices.ContainsFunc(c.setup.ofStores[dir], isOfMovedStore)
	})
	if len(moved) == 0 {
		return nil
	}
	return hint.Say("TiKV has last run at other paths, so first set last_tikv.toml aside: %s",
		c.command("clean", c.withoutFlag(c.Nodes.Gone.Without), moved))
}
