package real

import (
	"cmp"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv/client-go/v2/config"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/kubesim"
)

// pods is a bank on Kubernetes. Its stores are encrypted, and have a volume for their raft logs.
type pods struct {
	*cluster
	sim *kubesim.Cluster
	kubesim.TiDB
	person *kubesim.Person
	// members and kvs are the pods of PD and TiKV, in the order of cluster.stores.
	members, kvs []string
	// before describes the objects before the disaster.
	before string
}

const tikvInPod = `[raft-engine]
dir = "/var/lib/raft/engine"
[security.encryption]
data-encryption-method = "aes128-ctr"
[security.encryption.master-key]
type = "file"
path = "/keys/master"
`

// onKubernetes plays a scenario under an operator. Without OPERATOR_1 or OPERATOR_2, a stand-in
// takes its place, and the cluster has no TLS.
func onKubernetes(t *testing.T, d kubesim.TiDB, members int, scenario func(*pods)) {
	bin := needKubernetes(t)
	if !kubesim.Isolate(t) {
		return
	}
	operator := os.Getenv(fmt.Sprint("OPERATOR_", d.Operator))
	d.Namespace, d.Real = "tidb", operator != ""
	d.TLS = d.TLS && d.Real
	d.Components = []kubesim.Component{{Name: "pd", Replicas: members, Config: "lease = 15\n"},
		{Name: "tikv", Replicas: 3, Config: fmt.Sprintf(tikvConfig, "0MB", "") + tikvInPod}}
	p := &pods{cluster: newCluster(t, threeStores), TiDB: d,
		person: &kubesim.Person{T: t, Tool: *tool,
			Env: []string{"TIKV_REPAIR_REMOTE_PATH=/tools/tikv-repair"}}}

	// The start script of PD waits until one of these finds its name.
	check(t, os.WriteFile(p.path("lookup"), []byte("#!/bin/sh\ngetent hosts $1\n"), 0o755))
	image := map[string]string{"/pd-server": installed.pd, "/tikv-server": installed.tikv,
		"/tools/tikv-repair": *tool, "/tools/dig": p.path("lookup"),
		"/tools/nslookup": p.path("lookup")}
	if d.Real && d.Operator == 1 {
		image["/usr/local/bin/tidb-discovery"] = filepath.Join(operator, "discovery")
	}
	p.sim = kubesim.Start(t, bin, image)
	defer func() {
		if t.Failed() {
			p.sim.KeepLogs(filepath.Join(checkout, ".cache/real", t.Name()+"-pods"))
		}
	}()
	p.startOperator(operator)
	p.deploy()
	p.findServers()
	p.replicate(nil)
	if d.Real && d.Operator == 2 {
		// Until then, a member with a new volume would begin a PD of its own, and would not join.
		kubesim.Await(t, "the end of the bootstrap", func() bool {
			return !strings.Contains(p.kubectl("get", "pds", "-o=json"), "initial-cluster-num")
		})
	}
	p.limits = p.scheduleLimits()
	p.openBank()
	p.before = p.Describe(t)
	p.takeStarts()
	scenario(p)
}

// startOperator runs the programs of a folder, which also has the CRDs in crd/.
func (p *pods) startOperator(folder string) {
	if !p.Real {
		p.Log("a stand-in takes the place of the operator")
		kubesim.InstallCRDs(p.T)
		return
	}
	p.kubectl("create", "--validate=false", "-f", filepath.Join(folder, "crd")+"/")
	kubesim.AwaitCRDs(p.T)
	if p.Operator == 1 {
		p.sim.Spawn("env", "NAMESPACE=default", filepath.Join(folder, "controller-manager"),
			"-resync-duration=5s")
	} else {
		p.sim.Spawn(filepath.Join(folder, "tidb-operator"), "-leader-elect=false")
	}
}

func (p *pods) kubectl(args ...string) string {
	p.Helper()
	return kubesim.Kubectl(p.T, "", append([]string{"-n", p.Namespace}, args...)...)
}

func (p *pods) deploy() {
	secrets := p.TLSSecrets(p.T)
	secrets["key"] = map[string]string{"master": strings.Repeat("5e", 32) + "\n"}
	p.sim.Deploy(p.T, p.TiDB, secrets)
	if !p.TLS {
		return
	}
	// The scenario has its process for itself.
	for name, text := range secrets["basic-cluster-client-secret"] {
		p.write(name, text)
	}
	security := config.NewSecurity(p.path("ca.crt"), p.path("tls.crt"), p.path("tls.key"), nil)
	config.UpdateGlobal(func(c *config.Config) { c.Security = security })
	client, err := security.ToTLSConfig()
	check(p.T, err)
	direct.Transport = &http.Transport{DialContext: (&tls.Dialer{Config: client}).DialContext}
}

// findServers waits until PD has all its members, and three stores.
func (p *pods) findServers() {
	p.pdAddress = "basic-pd." + p.Namespace + ":2379"
	podOf := regexp.MustCompile(`(basic-\w+-\w+)\.[-\w]+\.` + p.Namespace + `\b`)
	p.await("all pods have joined", func() bool {
		var all struct {
			Members []struct {
				URLs []string `json:"client_urls"`
			}
			Stores []struct {
				Store struct {
					ID      uint64
					Address string
					State   string `json:"state_name"`
				}
			}
		}
		if p.get("members", &all) != nil || p.get("stores", &all) != nil {
			return false
		}
		p.members, p.kvs, p.stores = nil, nil, nil
		for _, m := range all.Members {
			if found := podOf.FindStringSubmatch(fmt.Sprint(m.URLs)); found != nil {
				p.members = append(p.members, found[1])
			}
		}
		for _, s := range all.Stores {
			if found := podOf.FindStringSubmatch(s.Store.Address); found != nil &&
				s.Store.State == "Up" {
				p.kvs = append(p.kvs, found[1])
				p.stores = append(p.stores,
					&store{id: s.Store.ID, address: s.Store.Address, zone: found[1]})
			}
		}
		return len(p.members) == p.Components[0].Replicas && len(p.kvs) == 3
	})
	slices.Sort(p.members)
}

// dataDir returns the directory of a store on this machine.
func (p *pods) dataDir(pod string) string {
	if p.Real && p.Operator == 2 {
		return p.sim.Volume(p.Namespace, "data-"+pod)
	}
	dir := p.sim.Volume(p.Namespace, "tikv-"+pod)
	if p.Operator == 1 {
		return filepath.Join(dir, "data")
	}
	return dir
}

func (p *pods) name() string { return p.Namespace + "/basic" }

// takeStarts returns the servers that have started since the last call.
func (p *pods) takeStarts() []string {
	return slices.DeleteFunc(p.sim.TakeStarts(p.Namespace), func(pod string) bool {
		return strings.HasPrefix(pod, "repair-") || strings.Contains(pod, "discovery")
	})
}

// staysDown gives the operator time for some rounds, in which it must start no server.
func (p *pods) staysDown() {
	p.Helper()
	p.takeStarts()
	time.Sleep(20 * time.Second)
	if started := p.takeStarts(); len(started) > 0 {
		p.Fatal("started before resume:", started)
	}
}

// believeBackup takes the claims of a repair from the plan on a store.
func (p *pods) believeBackup(pod string) {
	files, _ := filepath.Glob(filepath.Join(p.dataDir(pod), "tikv-repair/recover-*/plan.json"))
	if len(files) == 0 {
		p.Fatal("no backup on", pod)
	}
	for _, file := range files {
		made, err := agent.ReadPlan(fsys.NewOS(), file)
		check(p.T, err)
		text, err := made.Encode()
		check(p.T, err)
		p.believe(p.parse(`{"plan":` + string(text) + `}`))
	}
}

// judge holds the rows that each store serves against the ledger. It returns the lost commits.
func (p *pods) judge() int {
	p.Helper()
	p.findServers()
	client := p.connect()
	defer client.Close()
	rows := p.read(client)
	books, err := bank.Read(rows)
	check(p.T, err)
	v := books.Judge(p.bank.ledger(), p.disks, p.claims)
	for _, f := range v.Faults[:min(len(v.Faults), 5)] {
		p.Error(f)
	}
	if p.claims.MayBePartial {
		p.Error("the repair does not say that transactions are whole")
	}
	p.Logf("%s; %d of %d commits lost", books, len(v.Lost), len(p.bank.ledger()))
	if now := p.scheduleLimits(); !maps.Equal(now, p.limits) {
		p.Errorf("PD has the limits %v, and had %v", now, p.limits)
	}
	if now := p.Describe(p.T); now != p.before {
		p.Errorf("the objects are\n%s\nand were\n%s", now, p.before)
	}
	p.stopBalancing()
	p.eachStoreServes(client, rows)
	p.membersAgree()
	p.operatorIsBack()
	return len(v.Lost)
}

// membersAgree demands that all members of PD have the same revision at the same log index.
func (p *pods) membersAgree() {
	p.await("the PD members have the same revision", func() bool {
		type status struct {
			Header           struct{ Revision string }
			RaftAppliedIndex string
		}
		seen := map[status]bool{}
		for _, pod := range p.members {
			var s status
			answer, err := request(http.MethodPost, fmt.Sprintf(
				"http://%s.basic-pd-peer.%s.svc:2379/v3/maintenance/status", pod, p.Namespace), []byte("{}"))
			if err != nil || json.Unmarshal(answer, &s) != nil {
				return false
			}
			seen[s] = true
		}
		return len(seen) == 1
	})
}

// operatorIsBack demands that the operator makes a service again.
func (p *pods) operatorIsBack() {
	p.kubectl("delete", "service", "basic-pd")
	if p.Real && p.Operator == 2 { // it does not watch its services
		p.kubectl("annotate", "pdgroup", "basic", "look=again")
	}
	p.await("the operator has taken the cluster back", func() bool {
		time.Sleep(time.Second)
		return p.kubectl("get", "service", "basic-pd", "--ignore-not-found") != ""
	})
}

// needKubernetes returns the folder with its programs, or skips the scenario.
func needKubernetes(t *testing.T) string {
	if testing.Short() {
		t.Skip("needs real servers: make real")
	}
	bin, err := filepath.Abs(cmp.Or(os.Getenv("KUBE_BIN"), checkout+"/.cache/fleet/kubernetes/bin"))
	check(t, err)
	server, _ := exec.LookPath(filepath.Join(bin, "kube-apiserver"))
	need(t, "kube-apiserver", server)
	if !kubesim.IsRoot() {
		need(t, "root", "")
	}
	return bin
}
