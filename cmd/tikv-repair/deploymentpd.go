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
	left := t.left(deploy.PD)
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

// deployedPD is the PD that resume starts.
type deployedPD struct {
	*app
	ctx     context.Context
	members map[deploy.Node]member // all that --without does not name
	// revival is nil if a start as usual is enough. It runs on whole; the others must not start.
	revival *restart.Revival
	whole   deploy.Node
	others  deploy.Nodes
}

// newDeployedPD leaves out the members that have no data.
func (a *app) newDeployedPD(ctx context.Context) *deployedPD {
	p, t := &deployedPD{app: a, ctx: ctx}, a.deployed
	if t.State().HasStarted(deploy.PD) {
		return p
	}
	p.members = a.askMembers(ctx, t.Nodes.Of(deploy.PD).Without(t.excluded))
	for _, n := range t.left(deploy.PD) {
		if state := p.members[n].State; state.Lost() {
			a.Say("left out: %s, whose directory is %s", n.ID(), state)
			t.out = append(t.out, n)
		}
	}
	if len(t.left(deploy.PD)) == 0 { // an interrupted run may have made a new PD
		p.takeBack()
	}
	return p
}

// takeBack counts the members again that the last repair has taken for lost, and that have data.
func (p *deployedPD) takeBack() bool {
	back := p.deployed.out.Where(func(n deploy.Node) bool {
		state := p.members[n].State
		return state != "" && !state.Lost()
	})
	p.deployed.out = p.deployed.out.Without(back)
	if len(back) > 0 {
		p.Say("these members of PD are not lost: %s", strings.Join(back.IDs(), ", "))
	}
	return len(back) > 0
}

// stopped reads the members that are left. If they are no majority, each other one counts, too.
func (p *deployedPD) stopped() (*pdstate.Summary, error) {
	e, err := p.ReadPD(p.deployed.left(deploy.PD).Dirs())
	switch {
	case e == nil:
		return nil, err
	case !e.Majority() && p.takeBack():
		return p.stopped()
	}
	return &e.Summary, nil
}

// choose finds the member for a revival.
func (p *deployedPD) choose(r restart.Revival) (dir, url string, err error) {
	t := p.deployed
	fit := t.left(deploy.PD).Named(r.Dir)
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
	p.revival, p.whole = &r, ready[0]
	p.others = t.left(deploy.PD).Without(ready[:1])
	t.out = slices.Concat(t.out.Without(ready[:1]), p.others)
	return p.whole.Data.String(), p.whole.Advertised, nil
}

// giveUp keeps the old data of the nodes that are left out from starting.
func (p *deployedPD) giveUp(ctx context.Context) error {
	t := p.deployed
	if !t.stops() || t.State().HasStarted(deploy.PD) {
		return nil
	}
	// Old members could be a second PD, or bring the regions from before the repair.
	var dangerous deploy.Nodes
	if p.revival != nil || t.last.InPlace {
		dangerous = t.out.Of(deploy.PD).Without(p.others)
	}
	// A store that only this run leaves out is still a part of the cluster.
	lost := dangerous
	if t.last.InPlace {
		lost = slices.Concat(lost, t.givenUp(t.last).Of(deploy.TiKV).Among(t.out))
	}
	if p.revival != nil && p.revival.Dir == "" { // a new PD would accept any store
		dangerous = lost
	}
	seen := p.probe(ctx, lost, false)
	return t.GiveUp(ctx, lost.Where(func(n deploy.Node) bool { return !seen[n].Empty }), dangerous)
}

// revive retires the other members first: together with a lost one that returns, they could be a
// majority of the old PD.
func (p *deployedPD) revive(ctx context.Context) error {
	if p.revival == nil {
		return nil
	}
	nodes := append(slices.Clone(p.others), p.whole)
	stores, err := p.Reach(nodes.Dirs())
	if err != nil {
		return err
	}
	for i, n := range nodes {
		r := revival{Revival: *p.revival, Now: p.Now()}
		if n == p.whole {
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
