package target

import "github.com/tikv-repair/tikv-repair/plan/restart"

// FindTools says how the operator runs br and curl. The first member of PD can change while resume
// reads the directories, so resume calls it late.
func (c *Cluster) FindTools() restart.Tools {
	if c.Flag.Name == "tiup" {
		return restart.Tools{Tiup: true}
	}
	return restart.Tools{CurlInPod: c.Curl(c.FirstMember())}
}
