package ops

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/nodestate"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file prepares the members of PD for their start by resume, under --tiup or --kube. PD can
// start as usual if more than half of its members still have their data. Otherwise it needs a
// revival. For example, if two of three members are lost, the third becomes the only member.

// revival is the argument of askRevive. Without a Server, the member is only retired.
type revival struct {
	Server *resume.Server
	restart.Revival
	Now time.Time
}

var askRevive = rpc.New("deploy/revive", Dir.revive)

// revive runs on the host of a member, and retires or revives that member. It returns the directory
// that keeps the member's old files; "" if there were none.
func (d Dir) revive(ctx context.Context, r revival) (string, error) {
	if r.Server == nil {
		return resume.Retire(d.FS, d.Path, r.Now)
	}
	return resume.Revive(ctx, d.FS, d.Path, *r.Server, r.Revival, r.Now)
}

// PDStart is the PD of --tiup or --kube, which resume starts. If PD has lost its majority, it
// first needs a revival: one member becomes the only one. The other members are retired: their
// files move aside, so that they cannot start.
type PDStart struct {
	cluster *Cluster
	// members has the answers of askMembers. NewPDStart also asks members that are left out,
	// except those that --without names.
	members map[deploy.Node]member
	// revival is nil if a normal start is enough. Otherwise it runs on soleMember, and the members
	// in toRetire must not start. Choose sets all three.
	revival    *restart.Revival
	soleMember deploy.Node
	toRetire   deploy.Nodes
	// retired are the members that an earlier run has retired.
	retired deploy.Nodes
	// moved is set by ReadStoppedMembers: the members cannot find each other at their addresses.
	moved bool
}

// NewPDStart asks the members for their state, and leaves out those that have no data. It does
// neither if PD has been started already.
func (c *Cluster) NewPDStart(ctx context.Context) *PDStart {
	p := &PDStart{cluster: c}
	if state := c.State(); state.HasStarted(deploy.PD) {
		// That run may have made a new PD on a member that the repair had lost.
		if state.Scope.IsEntire {
			p.readmit(c.LeftOut.Of(deploy.PD).Without(state.Scope.Out))
		}
		return p
	}
	p.members = c.askMembers(ctx, c.unexcludedMembers())
	for _, n := range c.Remaining(deploy.PD) {
		state := p.members[n].State
		switch {
		case !state.Lost():
			continue
		case c.Sight(n).IsRetired():
			p.retired = append(p.retired, n)
		default:
			c.env.Say("left out: %s, whose directory is %s", n.ID(), state)
		}
		c.LeftOut = append(c.LeftOut, n)
	}
	if len(c.Remaining(deploy.PD)) == 0 { // an interrupted run may have made a new PD
		p.readmitMembers()
	}
	return p
}

// unexcludedMembers returns all members but those of --without.
func (c *Cluster) unexcludedMembers() deploy.Nodes {
	return c.Nodes.Of(deploy.PD).Without(c.States.In(nodestate.Excluded))
}

// readmitMembers takes the members back into the run that are left out, but have answered and have
// usable data. An example is a host that was down during the repair, and is up again. It returns
// whether it has taken any member back.
//
// A member that has returned with a lost store stays out: it may know newer regions than the
// repair.
func (p *PDStart) readmitMembers() bool {
	back := p.cluster.LeftOut.Without(p.cluster.returns.Members).Where(func(n deploy.Node) bool {
		state := p.members[n].State
		return state != "" && !state.Lost()
	})
	p.readmit(back)
	return len(back) > 0
}

func (p *PDStart) readmit(back deploy.Nodes) {
	p.cluster.LeftOut = p.cluster.LeftOut.Without(back)
	if len(back) > 0 {
		p.cluster.env.Say("these PD members are not lost: %s", strings.Join(back.IDs(), ", "))
	}
}

// ReadStoppedMembers reads the directories of the remaining members. If these are no majority, it
// readmits the members that still have data, and reads again.
func (p *PDStart) ReadStoppedMembers() (*pdstate.ClusterState, error) {
	e, err := p.cluster.env.ReadPD(p.cluster.Remaining(deploy.PD).Dirs())
	if err != nil || e == nil { // e is nil if no member remains
		return nil, err
	}
	if !e.Majority() && p.readmitMembers() {
		return p.ReadStoppedMembers()
	}
	p.moved = p.cluster.CompareMembers(&e.ClusterState, nil).Moved
	return &e.ClusterState, nil
}

// HasMoved is for resume.Launcher. It answers for all members that ReadStoppedMembers has read.
func (p *PDStart) HasMoved(string) bool { return p.moved }

// LeftToDo returns the steps for the nodes that resume has left out. The retired members have sound
// hosts, and only have to join again, unless the deployment has done that already.
func (p *PDStart) LeftToDo() (steps []restart.Step) {
	c := p.cluster
	if c.Capabilities().JoinsMembers {
		return c.LeftToDo(c.LeftOut)
	}
	rejoining := slices.Concat(p.retired.Among(c.LeftOut), p.toRetire)
	for _, n := range rejoining {
		const hasFiles = false
		steps = append(steps, c.Rejoin(n, cmp.Or(p.soleMember, c.FirstMember()), hasFiles))
	}
	return append(steps, c.LeftToDo(c.LeftOut.Without(rejoining))...)
}

// Choose selects the member on which the revival r will run, and returns its directory and its URL.
// It leaves all other members out, and notes them for retirement. It changes no file.
//
// If no suitable member has PD installed, Choose prints the steps that provide one, and fails.
func (p *PDStart) Choose(r restart.Revival) (dir, url string, err error) {
	c := p.cluster
	if err := p.refuseHiddenMembers(); err != nil {
		return "", "", err
	}
	// r.Dir is the directory of the member with the newest data, which is then the only candidate.
	// It is "" if no member has data. A new PD is then made in any empty or broken directory.
	candidates := c.Remaining(deploy.PD).Named(r.Dir)
	if r.Dir == "" {
		candidates = c.Nodes.Where(func(n deploy.Node) bool { return p.members[n].State.Lost() })
	}
	installed := candidates.Where(func(n deploy.Node) bool { return p.members[n].Installed })
	if len(installed) == 0 {
		// The steps are for a candidate, if there is one; else for another member, or any node. The
		// second argument of ProvidePD says that the directory of this node can be reached.
		n := slices.Concat(candidates, c.unexcludedMembers(), c.Nodes)[0]
		c.env.ShowSteps(c.ProvidePD(n, len(candidates) > 0))
		return "", "", &errs.Error{Class: errs.ErrProblems, Op: "resume",
			Reason: "no host can run PD; nothing was started",
			Advice: hint.Say("do the steps above, and then: %s", c.Command("resume"))}
	}
	p.revival, p.soleMember = &r, installed[0]
	p.toRetire = c.Remaining(deploy.PD).Without(installed[:1])
	c.LeftOut = slices.Concat(c.LeftOut.Without(installed[:1]), p.toRetire)
	return p.soleMember.Data.String(), p.soleMember.Advertised, nil
}

// refuseHiddenMembers fails if the host of a lost member answers, and hides whether PD runs there.
// A revival would knock a running PD out.
func (p *PDStart) refuseHiddenMembers() error {
	c := p.cluster
	for _, n := range c.LeftOut {
		isAccepted := c.acceptsLivingStores() ||
			len(c.Nodes.Named(c.facts.Last.LivingNodes...).Named(n.Host)) > 0
		if err := p.members[n].refusal; err != nil && !isAccepted && !c.IsHolding() {
			return &errs.Error{Class: errs.ErrIO, Op: "resume",
				Reason: "PD may run on " + n.ID() + ": " + errs.Reason(err),
				Advice: hint.Say("%s; only if that member cannot start, add: `--without %s`",
					errs.Advice(err), n.ID())}
		}
	}
	return nil
}

// GiveUpLostVolumes keeps lost servers from starting with their old data. On Kubernetes, their pods
// would start together with the others. So Deployment.GiveUp offers to delete their volumes.
//
// GiveUpLostVolumes does nothing if the deployment replaces no volumes, or if resume has already
// begun to start PD.
func (p *PDStart) GiveUpLostVolumes(ctx context.Context) error {
	c := p.cluster
	if !c.Capabilities().ReplacesVolumes || c.State().HasStarted(deploy.PD) {
		return nil
	}
	// Members that are left out are dangerous in two cases. After a revival, they could form a
	// second PD. After a repair, they could bring the old regions back. InPlace means that there is
	// a repair, and TiKV has not run since. The members in toRetire are safe, because Revive moves
	// their files aside.
	var dangerous deploy.Nodes
	if p.revival != nil || c.facts.Last.InPlace {
		dangerous = c.LeftOut.Of(deploy.PD).Without(p.toRetire)
	}
	// A store is lost only if the repair has given it up. A store that only this run leaves out is
	// still a part of the cluster.
	lost := dangerous
	if c.facts.Last.InPlace {
		lost = slices.Concat(lost, c.lostAtLastRepair().Of(deploy.TiKV).Among(c.LeftOut))
	}
	// A revival without a Dir makes a new PD. That PD would accept the lost stores, too.
	if p.revival != nil && p.revival.Dir == "" {
		dangerous = lost
	}
	c.look(ctx, lost, listDir)
	c.look(ctx, lost.Of(deploy.TiKV), openStore)
	if err := c.refuseListeners(ctx, lost); err != nil {
		return err
	}
	var servers []deploy.LostServer
	for _, n := range lost {
		// A server with an empty directory has no old data to delete.
		if sight := c.Sight(n); sight.State() != nodestate.Empty {
			servers = append(servers, deploy.LostServer{Node: n, HasData: sight.Err == nil,
				Store: sight.Store, IsDangerous: slices.Contains(dangerous, n)})
		}
	}
	return c.GiveUp(ctx, servers)
}

// Revive carries out the revival, if there is one. It retires the other members first: together
// with a lost member that returns, they could be a majority of the old PD.
func (p *PDStart) Revive(ctx context.Context) error {
	if p.revival == nil {
		return nil
	}
	nodes := append(slices.Clone(p.toRetire), p.soleMember)
	dirs, errs := p.cluster.env.Connect(nodes.Dirs())
	if err := p.cluster.env.FirstError(errs); err != nil {
		return err
	}
	for i, n := range nodes {
		r := revival{Revival: *p.revival, Now: p.cluster.env.Now()}
		if n == p.soleMember {
			r.Server = new(p.cluster.Server(n))
			p.cluster.env.Say("making %s the only PD member", n.ID())
		}
		kept, err := askRevive.Of(ctx, dirs[i], r)
		if err != nil {
			return err
		}
		if kept != "" {
			p.cluster.env.Say("the old files of this member are in %s", n.Data.Path(kept))
		}
	}
	return nil
}
