package ops

import (
	"context"
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
)

// disabledUnits is a deployment whose servers are all stopped and disabled.
type disabledUnits struct {
	forgetful
	Hosts
}

func (disabledUnits) Start(nodes deploy.Nodes) deploy.Change  { return changeOf("start", nodes) }
func (disabledUnits) Finish(nodes deploy.Nodes) deploy.Change { return changeOf("enable", nodes) }

func (disabledUnits) ReadRepairState(context.Context, []string) undo.State {
	return undo.State{}
}

func changeOf(verb string, nodes deploy.Nodes) (c deploy.Change) {
	for _, n := range nodes {
		c.Commands = append(c.Commands, verb+" "+string(n.Role))
	}
	return c
}

type disablingSystemd struct{ deploy.Systemd }

func (disablingSystemd) AskUnits(context.Context, deploy.Nodes) {}

func (disablingSystemd) Unit(deploy.Node) deploy.Unit { return deploy.Unit{Disabled: true} }

func TestBansLimitTheClosingSteps(t *testing.T) {
	for ban, want := range map[Ban][]string{
		0: {"start pd", "start tikv", "start tidb",
			"enable pd", "enable tikv", "enable tidb"},
		NoServerYet: {"enable pd", "enable tikv", "enable tidb"},
		NoTiDB:      {"start pd", "start tikv", "enable pd", "enable tikv"},
	} {
		nodes := nodesOn("a")
		c := &Cluster{Deployment: disabledUnits{}, systemd: disablingSystemd{},
			Topology: deploy.Topology{Nodes: nodes}, env: Env{Hosts: disabledUnits{}},
			request: Request{Command: "status"}}
		c.ArgNodes, c.facts.Operator.EntireCluster = nodes.Of(deploy.TiKV), true
		c.ForbidStart(ban)
		var got []string
		for _, step := range c.StepsForDisabledUnits(t.Context(), func() bool { return true }) {
			got = append(got, step.Commands...)
		}
		if !slices.Equal(got, want) {
			t.Errorf("ban %d: %q, want %q", ban, got, want)
		}
	}
}
