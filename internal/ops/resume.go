package ops

import (
	"cmp"
	"context"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

// This file has what resume needs of the cluster, besides the start of PD.

// SplitAtClients separates the steps that come before the start of TiFlash and TiCDC from the rest.
func SplitAtClients(steps []restart.Step) (before, after []restart.Step) {
	for _, step := range steps {
		if step.NeedsClients {
			after = append(after, step)
		} else {
			before = append(before, step)
		}
	}
	return before, after
}

// WithClientSteps returns the steps that are left for people, together with those for the clients
// that resume has not started.
func (c *Cluster) WithClientSteps(left []restart.Step) []restart.Step {
	steps, afterStart := SplitAtClients(left)
	out := c.Nodes.Of(deploy.Clients...).Among(c.LeftOut)
	if len(out) > 0 && !c.Capabilities().MovesClients {
		what := "Keep these clients stopped, or restart them: "
		if c.HasBan(NoTiDB) {
			what = "Keep these clients stopped, and disable them: "
		}
		steps = append(steps, restart.Step{What: what + strings.Join(out.IDs(), ", "),
			Why: "resume has left them out, so they may have their state from before the repair"})
	}
	if rest := c.ClientsToStart(deploy.LateClients...); len(rest) > 0 {
		step := c.StartByHand("After the steps above, start the other clients", c.Start(rest),
			c.Finish(rest))
		if c.IsHolding() {
			step.Warnings = []string{"the operator stays paused until then"}
		}
		steps = append(steps, step)
	}
	return append(steps, afterStart...)
}

// StartByHand returns a step with the title what, and the shell commands of changes. On Kubernetes,
// a change has no such commands. The step then says to run resume again.
func (c *Cluster) StartByHand(what string, changes ...deploy.Change) restart.Step {
	step := restart.Step{What: what}
	for _, c := range changes {
		step.Commands = append(step.Commands, c.Commands...)
		step.EnablesUnits = step.EnablesUnits || c.EnablesUnits
	}
	if step.Commands == nil {
		step.Run, step.RunsResume = c.Command("resume"), true
		step.Commands = []string{step.Run.String()}
	}
	return step
}

// AdaptCurlCommands rewrites the curl commands in a result, so that they work on the control host.
// On Kubernetes, for example, curl has to run in the pod of PD.
func (c *Cluster) AdaptCurlCommands(res *resume.Result) {
	for _, step := range res.Left {
		if len(step.Tasks) == 0 { // FindTools has served these
			c.adaptCurl(step.Commands)
		}
	}
}

func (c *Cluster) adaptCurl(lines []string) {
	curl := c.Curl(c.FirstMember())
	for i, line := range lines {
		if rest, ok := strings.CutPrefix(line, "curl"); ok && curl != "curl" {
			// A request with a condition has a second curl.
			rest = strings.Replace(rest, "&& curl"+restart.Certificates, "&& curl", 1)
			rest = strings.Replace(rest, "&& curl", "&& "+curl, 1)
			lines[i] = curl + strings.TrimPrefix(rest, restart.Certificates)
		}
	}
}

// ClientsToStart returns the remaining clients of these roles that may start. It skips a banned
// client, and one that a scale-out has not started yet (New). It also skips a client that a
// scale-in is removing (Offline): a start would bring such a Pump or Drainer back. TiFlash is the
// exception, because it has to run until PD has moved its replicas away.
func (c *Cluster) ClientsToStart(roles ...deploy.Role) deploy.Nodes {
	clients := c.Remaining(roles...)
	if c.Capabilities().MovesClients {
		clients = c.Nodes.Of(roles...)
	}
	return clients.Without(c.ListBannedClients()).Where(func(n deploy.Node) bool {
		return !n.New && (!n.Offline || n.Role == deploy.TiFlash)
	})
}

// FindTools says how the operator runs br and curl, and which servers need no step of their own.
// The first member of PD can change while resume reads the directories, so resume calls it late.
func (c *Cluster) FindTools() restart.Tools {
	tools := c.Tools(c.FirstMember())
	tools.StartsClients, tools.StartsNewStores = true, c.Capabilities().StartsServers
	return tools
}

// SetPDConnection gives resume the address of PD and the certificates, unless flags have done so.
func (c *Cluster) SetPDConnection(ctx context.Context, o *resume.Options) (err error) {
	o.URL, o.Tools = cmp.Or(o.URL, c.FirstMember().Advertised), c.FindTools
	o.AdaptCurl = c.adaptCurl
	if o.Way, err = c.ReachPD(ctx, o.URL); err != nil {
		return err
	}
	if o.CACert+o.Cert+o.Key == "" {
		o.CACert, o.Cert, o.Key = o.Way.CACert, o.Way.Cert, o.Way.Key
	}
	return nil
}
