package tiup

import (
	"context"
	"path"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// deployment implements deploy.Deployment and deploy.Systemd for a cluster that tiup manages. tiup
// stores no state of a repair, so KeepResume and Close do nothing.
type deployment struct {
	*Cluster
	console deploy.Console
	// units has the nodes whose hosts have answered AskUnits.
	units map[deploy.Node]deploy.Unit
}

// Open returns the cluster with this name.
func Open(_ context.Context, fs fsys.FS, name string, console deploy.Console) (deploy.Deployment,
	error) {
	c, err := Load(fs, homeDir(), name)
	if err != nil {
		return nil, err
	}
	return deployment{Cluster: c, console: console, units: map[deploy.Node]deploy.Unit{}}, nil
}

func (d deployment) Topology() deploy.Topology {
	return deploy.Topology{Name: d.Name, Nodes: d.Nodes, Tool: "tiup", Source: d.Meta,
		Flag: hint.Flag{Name: "tiup", Value: d.Name}}
}

var _ deploy.Systemd = deployment{}

// Capabilities has ChecksSQL, because "tiup cluster start" waits for the port of each server.
func (deployment) Capabilities() deploy.Capabilities { return deploy.Capabilities{ChecksSQL: true} }

func (d deployment) State() deploy.State {
	return deploy.State{Running: d.Nodes.Where(func(n deploy.Node) bool { return d.units[n].Runs })}
}

func (d deployment) Recall(nodes deploy.Nodes) { d.forgotten = nodes }

func (deployment) KeepResume(context.Context, []byte) error { return nil }

func (deployment) Close() error { return nil }

// Route returns the flags of ssh for a host. A host that may be lost gets a short timeout.
func (d deployment) Route(_ context.Context, at transport.Address, doubted bool) (transport.Route,
	error) {
	flags := d.SSHFlags(at)
	if doubted {
		flags = append(flags, "-o", "ConnectTimeout=3")
	}
	// The old system accepts tiup's key. A rebuilt one does not even have tiup's user, so nobody
	// could answer a prompt for its password.
	if doubted && d.SSHKey != "" {
		flags = append(flags, "-o", "PasswordAuthentication=no",
			"-o", "KbdInteractiveAuthentication=no")
	}
	return transport.Route{SSHFlags: flags}, nil
}

func (d deployment) ReachPD(_ context.Context, url string) (pdclient.Options, error) {
	if !strings.HasPrefix(url, "https:") {
		return pdclient.Options{URL: url}, nil
	}
	return pdclient.Options{URL: url, CACert: d.CACert, Cert: d.Cert, Key: d.Key}, nil
}

func (d deployment) Curl(deploy.Node) string {
	if d.CACert == "" {
		return "curl"
	}
	return "curl --cacert " + hint.Quote(d.CACert) + " --cert " + hint.Quote(d.Cert) +
		" --key " + hint.Quote(d.Key)
}

func (deployment) Tools(deploy.Node) restart.Tools { return restart.Tools{Tiup: true} }

// change returns the change that runs "tiup cluster VERB" on the nodes, for each verb in turn.
func (d deployment) change(nodes deploy.Nodes, verbs ...string) (c deploy.Change) {
	if len(nodes) == 0 {
		return c
	}
	for _, verb := range verbs {
		c.Commands = append(c.Commands, d.Command(verb, nodes).String())
	}
	c.EnablesUnits = slices.Contains(verbs, deploy.Enable)
	c.Do = func(ctx context.Context) error {
		for _, verb := range verbs {
			command := d.Command(verb, nodes)
			d.console.Say("%s", command)
			if err := command.Run(ctx); err != nil {
				return err
			}
		}
		return nil
	}
	return c
}

func (d deployment) CheckStart() error {
	if !d.Locked {
		return nil
	}
	return &errs.Error{Class: errs.ErrProblems, Op: "resume",
		Reason: "tiup starts no server while a scale-out is unfinished; nothing was started",
		Advice: hint.Words("set its lock aside, and run the same command again\n    " +
			d.Unlock())}
}

func (d deployment) StopClients(clients deploy.Nodes) deploy.Change {
	return d.change(clients, "stop", "disable")
}

// JoinMembers has nothing to do: the operator gets the steps of Rejoin.
func (deployment) JoinMembers(context.Context) error { return nil }

// GiveUp has nothing to do: tiup starts only the nodes that it is given.
func (deployment) GiveUp(context.Context, []deploy.LostServer) error { return nil }

func (d deployment) Start(nodes deploy.Nodes) deploy.Change { return d.change(nodes, "start") }

func (d deployment) Restart(nodes deploy.Nodes) deploy.Change { return d.change(nodes, "restart") }

func (d deployment) Finish(nodes deploy.Nodes) deploy.Change {
	return d.change(nodes, deploy.Enable)
}

// Server returns where tiup has put the program, the configuration and the certificates of a PD
// member.
func (d deployment) Server(n deploy.Node) resume.Server {
	home := n.Deploy
	in := func(file string) string { return path.Join(home, file) }
	s := resume.Server{Name: n.Name, PeerURL: n.PeerURL, Home: home,
		Program: in("bin/pd-server"), Config: in("conf/pd.toml")}
	if strings.HasPrefix(n.PeerURL, "https:") {
		s.CACert, s.Cert, s.Key = in("tls/ca.crt"), in("tls/pd.crt"), in("tls/pd.pem")
	}
	return s
}

// HasMoved cannot tell by one URL: a host has many names. Package pdmembers compares all members.
func (deployment) HasMoved(string) bool { return false }

// ProvidePD returns the steps that install a PD member by hand, because tiup cannot scale out
// without a PD. If its host does not answer, the first step asks for a new machine.
func (d deployment) ProvidePD(n deploy.Node, answers bool) (steps []restart.Step) {
	if !answers {
		steps = append(steps, restart.Step{
			What: "Give a new machine the address " + n.Host + ", and the user " + n.Data.User +
				" with tiup's key and rights. To use another host, such as one of TiKV, change the " +
				"host of " + n.Name + " in " + d.Meta + ", and run resume again for its lines",
			Why: "no host of PD answers"})
	}
	return append(steps, d.Install(deploy.Nodes{n}))
}
