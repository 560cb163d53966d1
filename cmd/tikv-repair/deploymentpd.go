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

// This file prepares the members of PD for their start by resume, under --tiup or --kube. PD can
// start as usual if more than half of its members still have their data. Otherwise it needs a
// revival. For example, if two of three members are lost, the third becomes the only member.
//
// A node is left out (deployed.leftOut) if this run does not use it, for any reason. All other
// nodes are the remaining ones. MemberState.Lost is only about a member's directory: that is empty
// or broken, so the member has no usable data.

// member describes one member of PD, as its host sees it.
type member struct {
	// State is stopped, running, empty or broken. It is "" if the member has not answered.
	State resume.MemberState
	// Installed is true if the host has pd-server, and its configuration file if it needs one.
	Installed bool
}

var askMember = ask.New("deploy/member",
	func(j look.Job, _ context.Context, servers map[string]resume.Server) (m member, err error) {
		program, _ := base.Exists(j.FS, servers[j.Name].Program)
		config, _ := base.Exists(j.FS, servers[j.Name].Config)
		m.Installed = program && (config || servers[j.Name].Config == "")
		m.State, err = resume.StateOf(j.FS, j.Dir)
		return m, err
	})

// askMembers asks nodes of PD for their state. A node that does not answer, or answers with an
// error, has no entry in the result.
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

// findLostMajority finds out whether PD has lost its majority. A member counts for the majority
// unless it is left out, has no usable data, or its host is silent.
//
// If PD still has a majority, the result is nil and false. Otherwise lacksMajority is true, and
// withoutData lists the remaining members that have no usable data. Silent members are not listed,
// because they may still have their data.
func (a *app) findLostMajority(ctx context.Context) (withoutData deploy.Nodes, lacksMajority bool) {
	t := a.deployed
	remaining := t.remaining(deploy.PD)
	// If PD runs, its own answer decides. New means that it knows no cluster, as after a start on
	// new volumes: then no member has the old data. Any other PD that tells its cluster id has a
	// leader, and so a majority.
	if live := a.askRunningPD(ctx); live.New {
		return remaining, true
	} else if live.ClusterID != 0 {
		return nil, false
	}
	// No running PD has answered, so look at the directories.
	members := a.askMembers(ctx, remaining)
	seen := a.probe(ctx, remaining, onlyListDirs)
	withoutData = remaining.Where(func(n deploy.Node) bool { return members[n].State.Lost() })
	// Gone means that the directory is empty, or cannot be reached. But a host that only refuses
	// the login is alive, so its member still counts.
	usable := remaining.Without(withoutData).Where(
		func(n deploy.Node) bool { return !seen[n].Gone || seen[n].Refuses })
	if 2*len(usable) > len(t.Nodes.Of(deploy.PD)) {
		return nil, false
	}
	return withoutData, true
}

// revival is the argument of askRevive. Without a Server, the member is only retired.
type revival struct {
	Server *resume.Server
	restart.Revival
	Now time.Time
}

var askRevive = ask.New("deploy/revive", revive)

// revive runs on the host of a member, and retires or revives that member. It returns the directory
// that keeps the member's old files; "" if there were none.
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
	ctx context.Context
	// members has the answers of askMembers. newDeployedPD also asks members that are left out,
	// except those that --without names.
	members map[deploy.Node]member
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
	p.members = a.askMembers(ctx, t.Nodes.Of(deploy.PD).Without(t.namedByWithout))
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

// readmitMembers takes the members back into the run that are left out, but have answered and have
// usable data. An example is a host that was down during the repair, and is up again. It returns
// whether it has taken any member back.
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
	if err != nil || e == nil { // e is nil if no member remains
		return nil, err
	}
	if !e.Majority() {
		readmitted := p.readmitMembers()
		if readmitted {
			return p.readStoppedMembers()
		}
	}
	return &e.Summary, nil
}

// choose selects the member on which the revival r will run, and returns its directory and its URL.
// It leaves all other members out, and notes them for retirement. It changes no file.
//
// If no suitable member has PD installed, choose prints the steps that provide one, and fails.
func (p *deployedPD) choose(r restart.Revival) (dir, url string, err error) {
	t := p.deployed
	// r.Dir is the directory of the member with the newest data, which is then the only candidate.
	// It is "" if no member has data. A new PD is then made in any empty or broken directory.
	candidates := t.remaining(deploy.PD).Named(r.Dir)
	if r.Dir == "" {
		candidates = t.Nodes.Where(func(n deploy.Node) bool { return p.members[n].State.Lost() })
	}
	installed := candidates.Where(func(n deploy.Node) bool { return p.members[n].Installed })
	if len(installed) == 0 {
		// The steps are for a candidate, if there is one; else for another member, or any node. The
		// second argument of ProvidePD says that the directory of this node can be reached.
		n := slices.Concat(candidates, t.Nodes.Of(deploy.PD).Without(t.namedByWithout), t.Nodes)[0]
		p.ShowDoc(look.RestartDoc(t.ProvidePD(n, len(candidates) > 0)))
		return "", "", &base.Error{Class: base.ErrProblems, Op: "resume",
			Reason: "no host can run PD; nothing was started",
			Advice: advice.Say("do the steps above, and then: %s", t.command("resume"))}
	}
	p.revival, p.soleMember = &r, installed[0]
	p.toRetire = t.remaining(deploy.PD).Without(installed[:1])
	t.leftOut = slices.Concat(t.leftOut.Without(installed[:1]), p.toRetire)
	return p.soleMember.Data.String(), p.soleMember.Advertised, nil
}

// giveUpLostVolumes keeps lost servers from starting with their old data. On Kubernetes, their pods
// would start together with the others. So Deployment.GiveUp offers to delete their volumes.
// giveUpLostVolumes passes it two lists:
//   - lost are the servers whose old data the cluster no longer wants.
//   - dangerous are those of them that PD could not refuse. If the operator keeps their volumes,
//     GiveUp fails.
//
// giveUpLostVolumes does nothing under tiup, or if resume has already begun to start PD.
func (p *deployedPD) giveUpLostVolumes(ctx context.Context) error {
	t := p.deployed
	if !t.stopsServers() || t.State().HasStarted(deploy.PD) {
		return nil
	}
	// Members that are left out are dangerous in two cases. After a revival, they could form a
	// second PD. After a repair, they could bring the old regions back. InPlace means that there is
	// a repair, and TiKV has not run since. The members in toRetire are safe, because revive moves
	// their files aside.
	var dangerous deploy.Nodes
	if p.revival != nil || t.lastRepair.InPlace {
		dangerous = t.leftOut.Of(deploy.PD).Without(p.toRetire)
	}
	// A store is lost only if the repair has given it up. A store that only this run leaves out is
	// still a part of the cluster.
	lost := dangerous
	if t.lastRepair.InPlace {
		lost = slices.Concat(lost, t.nodesLostAt(t.lastRepair).Of(deploy.TiKV).Among(t.leftOut))
	}
	// A revival without a Dir makes a new PD. That PD would accept the lost stores, too.
	if p.revival != nil && p.revival.Dir == "" {
		dangerous = lost
	}
	// A server with an empty directory has no old data to delete.
	seen := p.probe(ctx, lost, onlyListDirs)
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
