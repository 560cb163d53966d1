package kinds

import (
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

// This file is the contract of deploy.Deployment: what the commands may expect of each kind.

// sample is a stopped cluster with one PD member, three stores and one TiDB.
type sample struct {
	name, unknownName string
	// files are written below a directory that is both TIUP_HOME and the start of PATH. A program
	// among them appends each call that would change the cluster to the file "changes".
	files map[string]string
}

var samples = map[string]sample{
	"tiup": {name: "prod", unknownName: "other", files: map[string]string{
		"tiup": "#!/bin/sh\necho \"$*\" >> \"$TIUP_HOME/changes\"",
		"storage/cluster/clusters/prod/meta.yaml": `
tidb_version: v8.5.7
topology:
  pd_servers: [{host: a.test, name: first}]
  tikv_servers: [{host: a.test}, {host: a.test, port: 20161}, {host: b.test, data_dir: /my data}]
  tidb_servers: [{host: b.test}]`}},
	"kube": {name: "ns/prod@site", unknownName: "ns/other@site", files: map[string]string{
		"kubectl": `#!/bin/sh
shift 4 # the context and the namespace
case "$*" in
  "get tidbclusters"*" other "*) ;;
  "get tidbclusters"*) echo '{"items": [{"metadata": {"name": "prod", "namespace": "ns"},
    "spec": {"version": "v8.5.7", "suspendAction": {"suspendStatefulSet": true},
    "pd": {"replicas": 1}, "tikv": {"replicas": 3}, "tidb": {"replicas": 1}}}]}' ;;
  get* | api-resources*) ;;
  *--dry-run*) cat ;;
  create*) grep -q AccessReview || echo "$*" >> "$TIUP_HOME/changes" ;;
  *) echo "$*" >> "$TIUP_HOME/changes" ;;
esac`}},
}

// trial is the sample of one kind, installed for one test.
type trial struct {
	*testing.T
	kind Kind
	sample
	dir string
}

func install(t *testing.T, kind Kind) trial {
	s, ok := samples[kind.Flag]
	if !ok {
		t.Fatal("add a sample for this kind")
	}
	dir := t.TempDir()
	for name, text := range s.files {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("TIUP_HOME", dir)
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return trial{t, kind, s, dir}
}

func (t trial) open(name string) (deploy.Deployment, error) {
	return t.kind.Open(t.Context(), fsys.NewOS(), name, deploy.Console{Command: "recover",
		Memory: 1 << 30, Say: t.Logf, Warn: t.Logf,
		Reach: func(deploy.Nodes) []rpc.Client { return nil }})
}

func TestContract(t *testing.T) {
	clauses := map[string]func(trial, deploy.Deployment){
		"names its cluster":       checkNameOfCluster,
		"names its nodes":         checkNamesOfNodes,
		"describes its members":   checkMembers,
		"prints steps":            checkSteps,
		"ignores an empty list":   checkEmptyChanges,
		"keeps servers stopped":   checkStop,
		"has usable capabilities": checkCapabilities,
	}
	for _, kind := range All {
		for name, check := range clauses {
			t.Run(kind.Flag+"/"+name, func(t *testing.T) {
				installed := install(t, kind)
				d, err := installed.open(installed.name)
				if err != nil {
					t.Fatal(err)
				}
				check(installed, d)
				if err := d.Close(); err != nil {
					t.Error(err)
				}
				// No clause runs a Change that has something to do.
				if calls, _ := os.ReadFile(filepath.Join(installed.dir, "changes")); calls != nil {
					t.Errorf("the cluster has changed:\n%s", calls)
				}
			})
		}
	}
}

func checkNameOfCluster(t trial, d deploy.Deployment) {
	topology := d.Topology()
	if topology.Flag.Name != t.kind.Flag || topology.Tool == "" || topology.Source == "" {
		t.Errorf("%+v", topology)
	}
	// Suggested commands repeat this flag.
	again, err := t.open(topology.Flag.Value)
	if err != nil || !slices.Equal(again.Topology().Nodes, topology.Nodes) {
		t.Errorf("%v names another cluster: %v", topology.Flag, err)
	}
	if _, err := t.open(t.unknownName); err == nil || len(errs.Advice(err)) == 0 {
		t.Errorf("an unknown cluster must fail with a next step: %v", err)
	}
}

func checkNamesOfNodes(t trial, d deploy.Deployment) {
	nodes := d.Topology().Nodes
	for role, want := range map[deploy.Role]int{deploy.PD: 1, deploy.TiKV: 3, deploy.TiDB: 1} {
		if got := len(nodes.Of(role)); got != want {
			t.Errorf("%d nodes of %s, want %d", got, role, want)
		}
	}
	for _, n := range nodes.Of(deploy.Servers...) {
		for _, name := range []string{n.ID(), n.Advertised, n.Data.String()} {
			if got := nodes.Named(name); !slices.Equal(got, deploy.Nodes{n}) {
				t.Errorf("%q names %s, want %s", name, got.IDs(), n.ID())
			}
		}
	}
	for _, n := range nodes.Of(deploy.TiKV) {
		if got := d.Installed(n).Release; got != "v8.5.7" {
			t.Errorf("%s has release %q", n.ID(), got)
		}
	}
}

func checkMembers(t trial, d deploy.Deployment) {
	member := d.Topology().Nodes.Of(deploy.PD)[0]
	server := d.Server(member)
	if server.Name != member.Name || server.PeerURL != member.PeerURL || server.Program == "" {
		t.Errorf("%+v does not run %+v", server, member)
	}
	if d.HasMoved(member.PeerURL) {
		t.Error("a member at its own URL has moved")
	}
	if way, err := d.ReachPD(t.Context(), member.Advertised); err != nil ||
		way.URL != member.Advertised {
		t.Errorf("%+v, %v", way, err)
	}
	if reflect.DeepEqual(d.Tools(member), restart.Tools{}) ||
		!strings.Contains(d.Curl(member), "curl") {
		t.Errorf("no way to call PD: %+v, %q", d.Tools(member), d.Curl(member))
	}
}

// checkSteps wants each step for people to say what it does, in lines that a shell can read.
func checkSteps(t trial, d deploy.Deployment) {
	nodes := d.Topology().Nodes
	member, stores := nodes.Of(deploy.PD)[0], nodes.Of(deploy.TiKV)
	steps := append(d.ProvidePD(member, false), d.Upgrade(stores, "v8.5.8"), d.Replace(stores),
		d.Rejoin(member, member, true), d.Rejoin(member, member, false),
		d.StartSQL(nodes.Of(deploy.TiDB)), restart.Step{What: "Halt", Commands: d.Halt(stores)})
	for _, step := range steps {
		if step.What == "" || len(step.Commands) == 0 && step.Why == "" {
			t.Errorf("an empty step: %+v", step)
		}
		for _, line := range step.Commands {
			if out, err := exec.Command("sh", "-nc", line).CombinedOutput(); err != nil {
				t.Errorf("%s: %s", line, out)
			}
		}
	}
}

// checkEmptyChanges matters because "tiup cluster start" without nodes would start all of them.
func checkEmptyChanges(t trial, d deploy.Deployment) {
	for name, change := range map[string]deploy.Change{"Start": d.Start(nil),
		"Restart": d.Restart(nil), "StopClients": d.StopClients(nil), "Finish": d.Finish(nil)} {
		if change.Do != nil || len(change.Commands)+len(change.Effects) > 0 {
			t.Errorf("%s of no nodes: %+v", name, change)
		}
	}
}

func checkStop(t trial, d deploy.Deployment) {
	if state := d.State(); state.Holds || len(state.Running) > 0 {
		t.Errorf("a stopped cluster without a repair: %+v", state)
	}
	scope := deploy.Scope{Nodes: d.Topology().Nodes.Of(deploy.Servers...), IsEntire: true,
		IsRepair: true}
	stop, err := d.Stop(t.Context(), scope)
	if err != nil {
		t.Fatal(err)
	}
	// Stopped servers need a change only for a hold, and the operator is told of it first.
	holds := d.Capabilities().HoldsServers
	if (stop.Do != nil) != holds || (len(stop.Effects) > 0) != holds {
		t.Errorf("HoldsServers is %t, but Stop returns %+v", holds, stop)
	}
	if d.AdviseStop(scope) == nil {
		t.Error("no advice on running servers")
	}
}

// checkCapabilities has the combinations on which the callers rely.
func checkCapabilities(t trial, d deploy.Deployment) {
	can := d.Capabilities()
	_, hasUnits := d.(deploy.Systemd)
	for rule, holds := range map[string]bool{
		"servers stay stopped in exactly one way":   can.HoldsServers != hasUnits,
		"servers that start by themselves are held": !can.StartsServers || can.HoldsServers,
		"people can start the other servers":        can.StartsServers || hasUnits,
		"a returned server is replaced or shelved":  can.ReplacesVolumes || hasUnits,
	} {
		if !holds {
			t.Errorf("%+v breaks the rule: %s", can, rule)
		}
	}
}

func TestSelect(t *testing.T) {
	for flags, want := range map[string]string{
		"":                 "",
		"rsh":              "",
		"tiup rsh without": "tiup",
		"kube without":     "kube",
		"without":          "--without needs --tiup CLUSTER, or --kube NAMESPACE/CLUSTER",
		"kube tiup":        "a cluster has one deployment: omit --tiup or --kube",
		"kube rsh":         "--kube reaches the pods with kubectl: omit --rsh",
	} {
		var got string
		kind, err := Select(func(flag string) bool {
			return slices.Contains(strings.Fields(flags), flag)
		})
		if err != nil {
			got = err.Error()
		} else if kind != nil {
			got = kind.Flag
		}
		if got != want {
			t.Errorf("%q: %q, want %q", flags, got, want)
		}
	}
}
