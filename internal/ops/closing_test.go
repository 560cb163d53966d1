package ops

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/ops/closing"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

type forgetful struct{ deploy.Deployment }

func (forgetful) State() deploy.State { return deploy.State{} }

func (forgetful) Capabilities() deploy.Capabilities { return deploy.Capabilities{} }

func (forgetful) Replace(lost deploy.Nodes) restart.Step {
	return restart.Step{Commands: []string{fmt.Sprint("in", lost.IDs())}}
}

type withPD struct {
	*Cluster
	pd *pdstate.ClusterState
}

func (c withPD) AskPD(context.Context) (*pdstate.ClusterState, error) { return c.pd, nil }

func (withPD) FindShortfall(context.Context, *pdstate.ClusterState) (s pdclient.Shortfall,
	_ error) {
	return s, nil
}

// nodesOn gives each host, a letter, a member, a store and a TiDB.
func nodesOn(hosts string) (nodes deploy.Nodes) {
	for host := range strings.SplitSeq(hosts, "") {
		for i, role := range []deploy.Role{deploy.PD, deploy.TiKV, deploy.TiDB} {
			nodes = append(nodes, deploy.Node{Role: role, Host: host, Port: i + 1, Name: host,
				Advertised: fmt.Sprint(host, ":", i+1)})
		}
	}
	return nodes
}

// The hosts b and c are lost.
func TestOpenClosingSteps(t *testing.T) {
	notes, lost := closing.Notes{FS: memfs.New(vfs.NewMem()), Dir: "/cache"}, nodesOn("bc").IDs()
	subject := closing.Subject{Deployment: "prod"}
	if err := notes.Save(closing.Note{ClusterID: 7, Subject: subject, Steps: []restart.Step{
		{Kind: restart.KindRestore, Commands: []string{"three"},
			Relaxed: []restart.Relaxation{{Effect: "one", MaxReplicas: 1}}},
		{Kind: restart.KindScaleOut, Nodes: lost, Commands: []string{"out"}},
		{Kind: restart.KindForget, Nodes: lost}}}, nodesOn("abc")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		listed, serving string
		replicas        int
		want            string
	}{
		{"abc", "a", 1, "in[b:1 b:2 b:3 c:1 c:2 c:3] three out"},
		{"abc", "ab", 1, "in[c:1 c:2 c:3] three out"},
		{"a", "a", 1, "three out"},
		{"a", "a", 3, "out"},
		{"abc", "abc", 1, "three"},
		{"axy", "axy", 1, "three"},
		{"abc", "abc", 5, ""},
		{"ab", "ab", 1, ""}, // the operator's own choice, after all was back
	} {
		pd := &pdstate.ClusterState{ClusterID: 7, MaxReplicas: c.replicas,
			Stores: []pdstate.Store{{ID: 9, Address: "b:2", State: pdstate.StoreTombstone}}}
		for _, n := range nodesOn(c.serving).Of(deploy.TiKV) {
			pd.Stores = append(pd.Stores, pdstate.Store{ID: 1, Address: n.Advertised})
			pd.EtcdMembers = append(pd.EtcdMembers, pdstate.EtcdMember{Name: n.Name})
		}
		now := &Cluster{Deployment: forgetful{},
			Topology: deploy.Topology{Nodes: nodesOn(c.listed)}}
		var got []string
		for _, note := range notes.Find(subject) {
			open, _ := notes.FindOpen(t.Context(), note, withPD{now, pd}, now.Nodes)
			for _, step := range open.Steps {
				got = append(got, step.Commands...)
			}
		}
		warning := notes.DescribeRelaxed(pd)
		if strings.Join(got, " ") != c.want || (warning != "") != (c.replicas == 1) {
			t.Errorf("%+v: %q, and check says %q", c, got, warning)
		}
	}
}

func TestNoWithoutAfterScaleIn(t *testing.T) {
	steps := closing.PrefixStatus([]restart.Step{{Kind: restart.KindForget,
		Commands: []string{"in"}}, {Kind: restart.KindScaleOut, Commands: []string{"out"}}},
		hint.Message{{Command: []hint.Arg{{Text: "status"}, {Text: "--without"}, {Text: "b"}}}},
		func(t hint.Message) hint.Message { return t })
	if got := fmt.Sprint(steps[0].Commands, steps[2].Commands); got !=
		"[tikv-repair status --without b && in] [tikv-repair status && out]" {
		t.Error(got)
	}
}
