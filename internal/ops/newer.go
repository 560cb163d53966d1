package ops

import (
	"slices"

	"github.com/tikv-repair/tikv-repair/core/compat"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// refuseNewerRelease fails if a repair meets a release line in the deployment that this tool does
// not know. It warns of a newer patch. The commands that finish or undo a repair always go on.
func (c *Cluster) refuseNewerRelease() error {
	r := c.request
	if !r.Writes || slices.Contains(afterRepair, r.Command) || r.Command == "release" {
		return nil
	}
	p := c.FindNewerRelease()
	if p == nil {
		return nil
	}
	if p.Patch || slices.Contains(r.Force, p.Name()) {
		c.env.Warn("%s: %s", p.Name(), problem.What(p))
		return nil
	}
	return commit.Refusal(r.Command, "", []problem.Problem{p}, nil)
}

// FindNewerRelease returns the worst problem with the releases of the remaining stores, or nil.
func (c *Cluster) FindNewerRelease() (worst *problem.NewerRelease) {
	for _, n := range c.Remaining(deploy.TiKV) {
		p := compat.CheckKnown(c.Installed(n).Release, "the deployment")
		if p != nil && (worst == nil || p.Severity() > worst.Severity()) {
			worst = p
		}
	}
	return worst
}
