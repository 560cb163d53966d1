package ops

import (
	"cmp"
	"context"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file asks PD: its running leader, or the directories of its members.
//
// MemberState.Lost is only about a member's directory: that is empty or broken, so the member has
// no usable data.

// member describes one member of PD, as its host sees it.
type member struct {
	// State is stopped, running, empty or broken. It is "" if the member has not answered.
	State resume.MemberState
	// refusal is set if its host answers, and does not let the run ask.
	refusal error
	// Installed is true if the host has pd-server, and its configuration file if it needs one.
	Installed bool
}

var askMember = rpc.New("deploy/member",
	func(d Dir, _ context.Context, servers map[string]resume.Server) (m member, err error) {
		program, _ := fsys.Exists(d.FS, servers[d.Name].Program)
		config, _ := fsys.Exists(d.FS, servers[d.Name].Config)
		m.Installed = program && (config || servers[d.Name].Config == "")
		m.State, err = resume.StateOf(d.FS, d.Path)
		return m, err
	})

// askMembers asks nodes of PD for their state. A node that does not tell it has the State "".
func (c *Cluster) askMembers(ctx context.Context, nodes deploy.Nodes) map[deploy.Node]member {
	dirs, _ := c.env.Connect(nodes.Dirs())
	servers := map[string]resume.Server{}
	for i, n := range nodes {
		servers[dirs[i].Dir()] = c.Server(n)
	}
	all := map[deploy.Node]member{}
	for i, o := range askMember.Try(ctx, dirs, servers) {
		if o.Err == nil {
			all[nodes[i]] = o.Answer
		} else if transport.Refused(o.Err) || transport.IsCut(o.Err) {
			all[nodes[i]] = member{refusal: o.Err}
		}
	}
	return all
}

// findMembers returns those of some members whose directories are in a state.
func (c *Cluster) findMembers(ctx context.Context, nodes deploy.Nodes,
	state resume.MemberState) deploy.Nodes {
	known := c.askMembers(ctx, nodes)
	return nodes.Where(func(n deploy.Node) bool { return known[n].State == state })
}

// findLostMajority finds out whether PD has lost its majority. A member counts for the majority
// unless it is left out, has no usable data, or its host is silent.
//
// If PD still has a majority, the result is nil and false. Otherwise lacksMajority is true, and
// withoutData lists the remaining members that have no usable data. Silent members are not listed,
// because they may still have their data.
func (c *Cluster) findLostMajority(ctx context.Context) (withoutData deploy.Nodes,
	lacksMajority bool) {
	remaining := c.Remaining(deploy.PD)
	// If PD runs, its own answer decides. New means that it knows no cluster, as after a start on
	// new volumes: then no member has the old data. Any other PD that tells its cluster id has a
	// leader, and so a majority.
	if live := c.askRunningPD(ctx); live.New {
		return remaining, true
	} else if live.ClusterID != 0 {
		return nil, false
	}
	// No running PD has answered, so look at the directories.
	members := c.askMembers(ctx, remaining)
	c.look(ctx, remaining, listDir)
	withoutData = remaining.Where(func(n deploy.Node) bool { return members[n].State.Lost() })
	usable := remaining.Without(withoutData).Where(
		func(n deploy.Node) bool { return !c.Sight(n).State().IsGone() })
	if 2*len(usable) > len(c.Nodes.Of(deploy.PD)) {
		return nil, false
	}
	return withoutData, true
}

// ReadPDSummary returns PD's knowledge of the cluster. It asks the running PD, or else reads the
// directories of the members. If both fail, the result is empty. It ignores errors: a command that
// needs a member reports them itself.
func (c *Cluster) ReadPDSummary(ctx context.Context) pdstate.ClusterState {
	if live := c.askRunningPD(ctx); live.ClusterID != 0 {
		return live.ClusterState
	}
	return c.ReadStoppedPD(ctx).ClusterState
}

// ReadStoppedPD is readStoppedPD for the remaining members.
func (c *Cluster) ReadStoppedPD(ctx context.Context) *pd.Evidence {
	return c.readStoppedPD(ctx, c.Remaining(deploy.PD))
}

// readStoppedPD returns what the directories of some members know; empty if none can be read.
func (c *Cluster) readStoppedPD(ctx context.Context, nodes deploy.Nodes) *pd.Evidence {
	var members []*pd.MemberState
	dirs, _ := c.env.Connect(nodes.Dirs())
	for _, dir := range dirs {
		if m, err := describe.AskPDMember(ctx, dir); err == nil {
			members = append(members, m)
		}
	}
	if len(members) > 0 {
		if _, evidence, err := pd.Join(members); err == nil {
			return evidence
		}
	}
	return new(pd.Evidence)
}

// AskPDNow returns a new answer of the running PD; nil if there is none. runs tells whether any
// member runs. GC continues during a command, so an earlier answer is of no use to a reader.
func (c *Cluster) AskPDNow(ctx context.Context) (answer *pd.Evidence, runs bool) {
	c.livePD = nil
	if live := c.askRunningPD(ctx); live.ClusterID != 0 {
		return live, true
	}
	return nil, len(c.State().Running.Of(deploy.PD)) > 0
}

// askRunningPD asks PD over the network, and caches the answer for the run. The answer is empty,
// with ClusterID 0, if no member that runs has a leader.
func (c *Cluster) askRunningPD(ctx context.Context) *pd.Evidence {
	if c.livePD != nil {
		return c.livePD
	}
	c.livePD = new(pd.Evidence)
	if c.systemd != nil { // do not wait for a host that has been silent
		silent := c.States.In(nodestate.Silent)
		c.systemd.AskUnits(ctx, c.Remaining(deploy.PD).Where(
			func(n deploy.Node) bool { return len(silent.Named(n.Host)) == 0 }))
	}
	running := c.State().Running.Of(deploy.PD)
	// After a revival, the deployment still lists the lost members, but PD does not.
	members := c.Nodes.Of(deploy.PD).Without(c.States.In(nodestate.Lost))
	isMajority := 2*len(running) > len(members)
	asked := running.Without(c.LeftOut)
	if isMajority && len(asked) == 0 {
		asked = running
	}
	for _, n := range asked {
		// The members on silent nodes may run all the same, so even a minority is asked.
		if !isMajority && !deploy.HasLeader(ctx, c.env.FS, c.Deployment, n) {
			continue
		}
		live, err := deploy.AskRunningPD(ctx, c.env.FS, c.Deployment, n)
		if err != nil {
			c.env.Warn("%s runs, and does not answer: %v", n.ID(), err)
		} else if isMajority || !live.New { // one emptied member does not speak for the others
			live.Newest.ClientURLs = []string{n.Advertised}
			c.livePD, c.liveMember = live, n
			break
		}
	}
	return c.livePD
}

// FirstMember returns the member of PD that gets the requests. It prefers a remaining member that
// runs, then any remaining one. If all are left out, it takes one of those: a new PD has the
// address of an old member. Without any member, it returns the zero Node.
func (c *Cluster) FirstMember() deploy.Node {
	remaining := c.Remaining(deploy.PD)
	return cmp.Or(slices.Concat(remaining.Among(deploy.Nodes{c.liveMember}),
		remaining.Among(c.State().Running), remaining, c.Nodes.Of(deploy.PD))...)
}

// UseRunningPD is for a check of the entire cluster. It takes the running members out of the
// arguments, because their files cannot be read, and asks PD over the network instead. The answer
// is nil if there is none.
func (c *Cluster) UseRunningPD(ctx context.Context) (answer *pdstate.ClusterState, runs bool) {
	if !c.IsEntire() {
		return nil, false
	}
	running := c.findMembers(ctx, c.ArgNodes.Of(deploy.PD), resume.MemberRunning)
	c.ArgNodes = c.ArgNodes.Without(running)
	if len(running) > 0 && c.askRunningPD(ctx).ClusterID != 0 {
		answer = &c.livePD.ClusterState
	}
	return answer, len(running) > 0
}
