package main

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/cmd/look"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/resume"
	"github.com/tikv-repair/tikv-repair/tiup"
)

// member is what the host of a node of PD tells.
type member struct {
	State     resume.MemberState // empty: unknown
	Installed bool               // it has the program and its configuration
}

var askMember = ask.New("tiup/member",
	func(j look.Job, _ context.Context, servers map[string]resume.Server) (m member, err error) {
		program, _ := base.Exists(j.FS, servers[j.Name].Program)
		config, _ := base.Exists(j.FS, servers[j.Name].Config)
		m.Installed = program && config
		m.State, err = resume.StateOf(j.FS, j.Dir)
		return m, err
	})

// askMembers asks nodes of PD for their state. The result lacks those that cannot tell.
func (a *app) askMembers(ctx context.Context, nodes tiup.Nodes) map[tiup.Node]member {
	stores, servers := a.TryReach(nodes.Dirs()), map[string]resume.Server{}
	for i, n := range nodes {
		servers[stores[i].Name] = serverOf(n)
	}
	all := map[tiup.Node]member{}
	for i, o := range askMember.Try(ctx, a.AtAll(stores), servers) {
		if o.Err == nil {
			all[nodes[i]] = o.Answer
		}
	}
	return all
}

// serverOf returns the files that tiup deploys for a member of PD.
func serverOf(n tiup.Node) resume.Server {
	in := func(file string) string { return path.Join(n.Deploy, file) }
	s := resume.Server{Name: n.Name, PeerURL: n.PeerURL, Home: n.Deploy,
		Program: in("bin/pd-server"), Config: in("conf/pd.toml")}
	if strings.HasPrefix(n.PeerURL, "https:") {
		s.CACert, s.Cert, s.Key = in("tls/ca.crt"), in("tls/pd.crt"), in("tls/pd.pem")
	}
	return s
}

// revival is the argument of askRevive. Without a Server, the member is only retired.
type revival struct {
	Server *resume.Server
	restart.Revival
	Now time.Time
}

var askRevive = ask.New("tiup/revive", revive)

func revive(j look.Job, ctx context.Context, r revival) (string, error) {
	if r.Server == nil {
		return resume.Retire(j.FS, j.Dir, r.Now)
	}
	return resume.Revive(ctx, j.FS, j.Dir, *r.Server, r.Revival, r.Now)
}

// tiupPD is the PD that resume starts.
type tiupPD struct {
	*app
	ctx     context.Context
	members map[tiup.Node]member // all that --without does not name
	// revival is nil if a start as usual is enough. It runs on whole; the others must not start.
	revival *restart.Revival
	whole   tiup.Node
	others  tiup.Nodes
}

// newTiupPD leaves out the members that have no data.
func (a *app) newTiupPD(ctx context.Context) *tiupPD {
	p, t := &tiupPD{app: a, ctx: ctx}, a.tiup
	p.members = a.askMembers(ctx, t.Nodes.Of(tiup.PD).Without(t.excluded))
	for _, n := range t.left(tiup.PD) {
		if state := p.members[n].State; state.Lost() {
			a.Say("left out: %s, whose directory is %s", n.ID(), state)
			t.out = append(t.out, n)
		}
	}
	if len(t.left(tiup.PD)) == 0 { // an interrupted run may have made a new PD
		p.takeBack()
	}
	return p
}

// takeBack counts the members again that the last repair has taken for lost, and that have data.
func (p *tiupPD) takeBack() bool {
	back := p.tiup.out.Where(func(n tiup.Node) bool {
		state := p.members[n].State
		return state != "" && !state.Lost()
	})
	if p.tiup.out = p.tiup.out.Without(back); len(back) > 0 {
		p.Say("these members of PD are not lost: %s", strings.Join(back.IDs(), ", "))
	}
	return len(back) > 0
}

// stopped reads the members that are left. If they are no majority, each other one counts, too.
func (p *tiupPD) stopped() (*pdstate.Summary, error) {
	e, err := p.ReadPD(p.tiup.left(tiup.PD).Dirs())
	switch {
	case e == nil:
		return nil, err
	case !e.Majority() && p.takeBack():
		return p.stopped()
	}
	return &e.Summary, nil
}

// choose finds the member for a revival.
func (p *tiupPD) choose(r restart.Revival) (dir, url string, err error) {
	t := p.tiup
	fit := t.left(tiup.PD).Named(r.Dir)
	if r.Dir == "" {
		fit = t.Nodes.Where(func(n tiup.Node) bool { return p.members[n].State.Lost() })
	}
	ready := fit.Where(func(n tiup.Node) bool { return p.members[n].Installed })
	if len(ready) == 0 {
		n := slices.Concat(fit, t.Nodes.Of(tiup.PD).Without(t.excluded), t.Nodes)[0]
		p.ShowDoc(look.RestartDoc(t.deploySteps(n, len(fit) > 0)))
		return "", "", &base.Error{Class: base.ErrProblems, Op: "resume",
			Reason: "no host can run PD; nothing was started",
			Advice: advice.Say("do the steps above, and then: `resume --tiup %s`", t.Name)}
	}
	p.revival, p.whole = &r, ready[0]
	p.others = t.left(tiup.PD).Without(ready[:1])
	t.out = slices.Concat(t.out.Without(ready[:1]), p.others)
	return p.whole.Data.String(), p.whole.Advertised, nil
}

// revive retires the other members first: together with a lost one that returns, they could be a
// majority of the old PD.
func (p *tiupPD) revive(ctx context.Context) error {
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
			r.Server = new(serverOf(n))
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

// deploySteps give a node of PD a machine and its files. tiup cannot scale out without a PD.
func (t *tiupRun) deploySteps(n tiup.Node, answers bool) (steps []restart.Step) {
	if !answers {
		steps = append(steps, restart.Step{
			What: "Give a new machine the address " + n.Host + ", and the user " + n.Data.User +
				" with tiup's key and rights. To use another host, such as one of TiKV, change the " +
				"host of " + n.Name + " in " + t.Meta + ", and run resume again for its lines",
			Why: "no host of PD answers"})
	}
	ssh := strings.Join(slices.Concat([]string{"ssh"}, t.SSHFlags(n.Data),
		[]string{n.Data.Login()}), " ")
	in := func(file string) string { return advice.Quote(path.Join(n.Deploy, file)) }
	server := in("bin/pd-server")
	return append(steps, restart.Step{What: "Install PD on that host, and do not start it",
		Commands: []string{
			tiup.Command{"install", "pd:" + t.Version}.String(),
			ssh + " " + advice.Quote("mkdir -p "+strings.Join([]string{in("bin"), in("conf"),
				in("log"), in("scripts"), advice.Quote(n.Data.Dir)}, " ")+
				" && cat > "+server+" && chmod +x "+server) + " < " +
				advice.Quote(path.Join(tiup.Home(), "components/pd", t.Version, "pd-server")),
			tiup.Command{"cluster", "reload", t.Name, "-y", "--skip-restart", "--force"}.String()},
		Why: "reload writes the configuration, the script and the unit. It passes over lost hosts"})
}
