package main

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/resume"
)

// member is what the host of a node of PD tells.
type member struct {
	State     resume.MemberState // empty: unknown
	Installed bool               // it has the program and its configuration
}

var askMember = ask.New("deploy/member",
	func(j look.Job, _ context.Context, servers map[string]resume.Server) (m member, err error) {
		program, _ := base.Exists(j.FS, servers[j.Name].Program)
		config, _ := base.Exists(j.FS, servers[j.Name].Config)
		m.Installed = program && (config || servers[j.Name].Config == "")
		m.State, err = resume.StateOf(j.FS, j.Dir)
		return m, err
	})

// askMembers asks nodes of PD for their state. The result lacks those that cannot tell.
func (a *app) askMembers(ctx context.Context, nodes deploy.Nodes) map[deploy.Node]member {
	stores, servers := a.TryReach(nodes.Dirs()), map[string]resume.Server{}
	for i, n := range nodes {
		servers[stores[i].Name] = a.deployed.Server(n)
	}
	all := map[deploy.Node]member{}
	for i, o := range askMember.Try(ctx, a.AtAll(stores), servers) {
		if o.Err == nil {
			all[nodes[i]] = o.Answer
		}
	}
	return all
}

// findLostMajority returns the members that are left and have no usable data, such as those that a
// supervisor has started on new volumes. lost is false, and there are none, if PD has a majority
// without them and without the silent ones.
func (a *app) findLostMajority(ctx context.Context) (useless deploy.Nodes, lost bool) {
	t := a.deployed
	left := t.remaining(deploy.PD)
	if live := a.askRunningPD(ctx); live.New {
		return left, true
	} else if live.ClusterID != 0 {
		return nil, false
	}
	members, seen := a.askMembers(ctx, left), a.probe(ctx, left, false)
	useless = left.Where(func(n deploy.Node) bool { return members[n].State.Lost() })
	usable := left.Without(useless).Where(
		func(n deploy.Node) bool { return !seen[n].Gone || seen[n].Refuses })
	if 2*len(usable) > len(t.Nodes.Of(deploy.PD)) {
		return nil, false
	}
	return useless, true
}

// revival is the argument of askRevive. Without a Server, the member is only retired.
type revival struct {
	Server *resume.Server
	restart.Revival
	Now time.Time
}

var askRevive = ask.New("deploy/revive", revive)

func revive(j look.Job, ctx context.Context, r revival) (string, error) {
	if r.Server == nil {
		return resume.Retire(j.FS, j.Dir, r.Now)
	}
	return resume.Revive(ctx, j.FS, j.Dir, *r.Server, r.Revival, r.Now)
}

// deployedPD is the PD of --tiup or --kube, which resume starts. If PD has lost its majority, it
// first needs a revival: one member becomes the only one. The other members are retired: their
// files move aside, so that they cannot start.
type deployedPD struct {
	*app
	ctx     context.Context
	members map[deploy.Node]member // all that --without does not name
	// revival is nil if a normal start is enough. Otherwise it runs on soleMember, and the members
	// in toRetire must not start. choose sets all three.
	revival    *restart.Revival
	soleMember deploy.Node
	toRetire   deploy.Nodes
}

// newDeployedPD asks the members for their state, and leaves out those that have no data. It does
// neither if PD has been started already.
func (a *app) newDeployedPD(ctx context.Context) *deployedPD {
	p, t := &deployedPD{app: a, ctx: ctx}, a.deployed
	if t.State().HasStarted(deploy.PD) {
		return p
	}
	p.members = a.askMembers(ctx, t.Nodes.Of(deploy.PD).Without(t.excluded))
	for _, n := range t.remaining(deploy.PD) {
		if state := p.members[n].State; state.Lost() {
			a.Say("left out: %s, whose directory is %s", n.ID(), state)
			t.leftOut = append(t.leftOut, n)
		}
	}
	if len(t.remaining(deploy.PD)) == 0 { // an interrupted run may have made a new PD
		p.readmitMembers()
	}
	return p
}

// readmitMembers takes members back into the run that were left out, and still have data. It
// returns whether there were any.
func (p *deployedPD) readmitMembers() bool {
	back := p.deployed.leftOut.Where(func(n deploy.Node) bool {
		state := p.members[n].State
		return state != "" && !state.Lost()
	})
	p.deployed.leftOut = p.deployed.leftOut.Without(back)
	if len(back) > 0 {
		p.Say("these members of PD are not lost: %s", strings.Join(back.IDs(), ", "))
	}
	return len(back) > 0
}

// readStoppedMembers reads the directories of the remaining members. If these are no majority, it
// readmits the members that still have data, and reads again.
func (p *deployedPD) readStoppedMembers() (*pdstate.Summary, error) {
	e, err := p.ReadPD(p.deployed.remaining(deploy.PD).Dirs())
	switch {
	case e == nil:
		return nil, err
	case !e.Majority() && p.readmitMembers():
		return p.readStoppedMembers()
	}
	return &e.Summary, nil
}

// choose selects the member for a revival, and leaves out all others. It returns the directory and
// the URL of that member.
func (p *deployedPD) choose(r restart.Revival) (dir, url string, err error) {
	t := p.deployed
	fit := t.remaining(deploy.PD).Named(r.Dir)
	if r.Dir == "" {
		fit = t.Nodes.Where(func(n deploy.Node) bool { return p.members[n].State.Lost() })
	}
	ready := fit.Where(func(n deploy.Node) bool { return p.members[n].Installed })
	if len(ready) == 0 {
		n := slices.Concat(fit, t.Nodes.Of(deploy.PD).Without(t.excluded), t.Nodes)[0]
		p.ShowDoc(look.RestartDoc(t.ProvidePD(n, len(fit) > 0)))
		return "", "", &base.Error{Class: base.ErrProblems, Op: "resume",
			Reason: "no host can run PD; nothing was started",
			Advice: advice.Say("do the steps above, and then: %s", t.command("resume"))}
	}
	p.revival, p.soleMember = &r, ready[0]
	p.toRetire = t.remaining(deploy.PD).Without(ready[:1])
	t.leftOut = slices.Concat(t.leftOut.Without(ready[:1]), p.toRetire)
	return p.soleMember.Data.String(), p.soleMember.Advertised, nil
}

// giveUp keeps the old data of the nodes that are left out from starting.
func (p *deployedPD) giveUp(ctx context.Context) error {
	t := p.deployed
	if !t.stopsServers() || t.State().HasStarted(deploy.PD) {
		return nil
	}
	// Old members could be a second PD, or bring the regions from before the repair.
	var dangerous deploy.Nodes
	if p.revival != nil || t.lastRepair.InPlace {
		dangerous = t.leftOut.Of(deploy.PD).Without(p.toRetire)
	}
	// A store that only this run leaves out is still a part of the cluster.
	lost := dangerous
	if t.lastRepair.InPlace {
		lost = slices.Concat(lost, t.nodesLostAt(t.lastRepair).Of(deploy.TiKV).Among(t.leftOut))
	}
	if p.revival != nil && p.revival.Dir == "" { // a new PD would accept any store
		dangerous = lost
	}
	seen := p.probe(ctx, lost, false)
	return t.GiveUp(ctx, lost.Where(func(n deploy.Node) bool { return !seen[n].Empty }), dangerous)
}

// revive carries out the revival, if there is one. It retires the other members first: together
// with a lost member that returns, they could be a majority of the old PD.
func (p *deployedPD) revive(ctx context.Context) error {
	if p.revival == nil {
		return nil
	}
	nodes := append(slices.Clone(p.toRetire), p.soleMember)
	stores, err := p.Reach(nodes.Dirs())
	if err != nil {
		return err
	}
	for i, n := range nodes {
		r := revival{Revival: *p.revival, Now: p.Now()}
		if n == p.soleMember {
			r.Server = new(p.deployed.Server(n))
			p.Say("making %s the only member of PD", n.ID())
		}
		kept, err := askRevive.Of(ctx, p.At(stores[i]), r)
		if err != nil {
			return err
		}
		if kept != "" {
			p.Say("the old files of this member are in %s", n.Data.Path(kept))
		}
	}
	return nil
}
