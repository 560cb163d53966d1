package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// open returns the cluster ns/basic of a kubectl that has these objects, by their resources.
func open(t *testing.T, objects map[string]string) (*cluster, error) {
	t.Helper()
	bin := t.TempDir()
	files := map[string]string{"kubectl": `#!/bin/sh
case $5 in
  api-resources) echo tikvs.core.pingcap.com tikvgroups.core.pingcap.com ;;
  get) [ ! -e "$0.$6" ] || cat "$0.$6" ;;
esac`}
	for resource, text := range objects {
		var items []any
		if err := yaml.Unmarshal([]byte(text), &items); err != nil {
			t.Fatal(err)
		}
		files["kubectl."+resource] = string(encode(map[string]any{"items": items}))
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(bin, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", bin+":"+os.Getenv("PATH"))
	d, err := Open(t.Context(), fsys.NewOS(), "ns/basic@c",
		deploy.Console{Say: t.Logf, Memory: 512 << 20})
	c, _ := d.(*cluster)
	return c, err
}

func mustOpen(t *testing.T, objects map[string]string) *cluster {
	t.Helper()
	c, err := open(t, objects)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func wantAll(t *testing.T, got string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(got, part) {
			t.Errorf("%s\nlacks %s", got, part)
		}
	}
}

const suspended = `
- metadata: {name: basic, annotations: {tikv.tidb.pingcap.com/delete-slots: "[1]"}}
  spec:
    version: v8.5.7
    clusterDomain: east.test
    tlsCluster: {enabled: true}
    suspendAction: {suspendStatefulSet: true}
    serviceAccount: kms
    nodeSelector: {site: a}
    tolerations: [{key: all}]
    affinity: {nodeAffinity: {x: 1}, podAntiAffinity: {y: 2}}
    pd: {replicas: 1, mode: ms}
    pdms: [{name: tso, replicas: 1}]
    ticdc: {replicas: 2, suspendAction: {suspendStatefulSet: true}}
    tikv:
      replicas: 2
      baseImage: registry.invalid:5000/tikv
      dataSubDir: data
      limits: {cpu: 8, memory: 32Gi, storage: 1Ti}
      nodeSelector: {disk: fast}
      tolerations: [{key: tikv}]
      env: [{name: POD, valueFrom: {fieldRef: {fieldPath: metadata.name}}}]
      storageVolumes: [{name: wal, mountPath: /wal}]
      additionalVolumes: [{name: all, persistentVolumeClaim: {claimName: backups}}]
      additionalVolumeMounts: [{name: all, mountPath: /backups}]`

func TestServersOfASuspendedCluster(t *testing.T) {
	c := mustOpen(t, map[string]string{tidbClusters: suspended, "persistentvolumeclaims": `
- metadata: {name: tikv-basic-tikv-0}
- metadata: {name: tikv-basic-tikv-3}
- metadata: {name: tikv-basic-tikv-4, annotations: {tidb.pingcap.com/pvc-defer-deleting: x}}
- metadata: {name: tikv-basic-tikv-other-tikv-5}`})
	const pods = "basic-pd-0, basic-tikv-0, basic-tikv-2, basic-tikv-3, basic-tso-0"
	if got := listOf(c.allNodes().IDs()); got != pods {
		t.Error(got)
	}
	s, member := c.serverOf("basic-tikv-0"), c.serverOf("basic-pd-0")
	wantAll(t, fmt.Sprintln(s.Advertised, s.Data, s.ownClaims(), member.Name, member.PeerURL),
		"basic-tikv-0.basic-tikv-peer.ns.svc.east.test:20160 basic-tikv-0:/var/lib/tikv/data",
		"[tikv-basic-tikv-0 tikv-wal-basic-tikv-0] basic-pd-0.basic-pd-peer.ns.svc.east.test https://")
	wantAll(t, string(c.newHelper(s, roomy)), `"image":"registry.invalid:5000/tikv:v8.5.7"`,
		`"nodeSelector":{"disk":"fast","site":"a"}`, `"tolerations":[{"key":"tikv"},`,
		`"affinity":{"nodeAffinity":{"x":1},`, `"serviceAccountName":"kms"`,
		`"limits":{"cpu":8,"memory":"2048Mi"}`, `{"name":"POD","value":"basic-tikv-0"}`,
		`"secretName":"basic-tikv-cluster-secret"`)

	wantAll(t, string(c.newHelper(s, tight)), `"limits":{"cpu":"1","memory":"768Mi"}`)

	// Only the claim with the data makes a store lost.
	if err := c.checkReachable(s); !transport.Refused(err) {
		t.Error("without the claim for its log:", err)
	}
	err := c.checkReachable(c.serverOf("basic-tikv-2"))
	if transport.Refused(err) || !errors.Is(err, deploy.ErrNoVolume) {
		t.Error("without claims:", err)
	}
	for url, moved := range map[string]bool{
		member.PeerURL: false,
		"http://basic-pd-0.basic-pd-peer.ns.svc:2380":           false,
		"http://127.0.0.1:2380":                                 false,
		"https://basic-pd-0.basic-pd-peer.n.svc.east.test:2380": true,
		"https://old-pd-0.old-pd-peer.ns.svc.east.test:2380":    true,
		"http://10.0.1.1:2380":                                  true,
	} {
		if c.HasMoved(url) != moved {
			t.Errorf("%s has moved: %t", url, !moved)
		}
	}
}

func TestServersOfOperator2(t *testing.T) {
	t.Setenv(templatesVariable, t.TempDir())
	for _, name := range []string{"/tikv.yaml", "/pd.yaml"} {
		const job = `spec: {template: {metadata: {annotations: {vault: "on"}},
  spec: {containers: [{name: repair, image: own}, {name: agent}]}}}`
		if err := os.WriteFile(os.Getenv(templatesVariable)+name, []byte(job), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := mustOpen(t, map[string]string{clustersV2: "[{spec: {}}]", "tikvs.core.pingcap.com": `
- metadata: {name: my-kv-a1, labels: {pingcap.com/component: tikv}}
  status: {id: "7"}
  spec:
    image: registry.invalid:5000/tikv
    version: v8.5.7
    subdomain: peers
    server: {ports: {client: {port: 1}}}
    volumes: [{name: data, mounts: [{type: data, mountPath: /disk/}]}]
    overlay: {pod: {spec: {volumes: [{name: key, secret: {secretName: key}}],
      containers: [{name: tikv, volumeMounts: [{name: key, mountPath: /keys}]}]}}}`})
	s := c.servers[0]
	wantAll(t, fmt.Sprintln(s.Data, s.Advertised, s.StoreID, s.dataClaim(), s.container().Image),
		"my-kv-tikv-a1:/disk my-kv-tikv-a1.peers.ns:1 7 data-my-kv-tikv-a1 registry.invalid:5000/tikv:v8.5.7")
	wantAll(t, string(c.newHelper(s, roomy)), `"vault":"on"`, `"image":"own"`, `{"name":"agent"}`,
		`"mountPath":"/keys"`, `"mountPath":"/disk"`, `"secretName":"key"`)
}

// A hold of some stores never stops another server.
func TestHoldIsAsSmallAsItsCommand(t *testing.T) {
	c := mustOpen(t, map[string]string{
		tidbClusters: "[{spec: {pd: {replicas: 1}, tikv: {replicas: 3}, tidb: {replicas: 1}}}]",
		"pods":       "[{metadata: {name: basic-pd-0}}]"})
	servers := c.allNodes().Of(deploy.Servers...)
	for mask := 1; mask < 1<<len(servers); mask++ {
		named := servers.Where(func(n deploy.Node) bool {
			return mask>>slices.Index(servers, n)&1 == 1
		})
		isEntire, want := len(named.Of(deploy.TiKV)) == 3, named
		if isEntire {
			want = c.allNodes()
		}
		r, err := c.planHold(deploy.Scope{Nodes: named, Named: named, IsEntire: isEntire})
		if err != nil || r.IsEntire != isEntire || !slices.Equal(r.Pods, want.IDs()) {
			t.Errorf("%s: %+v, %v", named.IDs(), r, err)
		}
	}
}

func TestHoldRefusesAPartOfACluster(t *testing.T) {
	const joins = `cluster: {name: basic}`
	const rests = joins + `, suspendAction: {suspendStatefulSet: true}`
	for _, c := range []struct{ spec, status, otherSpec, outside string }{
		{},
		{spec: `cluster: {name: first}`, outside: "TidbCluster ns/first"},
		{spec: `pdAddresses: [a]`, outside: "spec.pdAddresses"},
		{spec: `acrossK8s: true`, outside: "spec.acrossK8s"},
		{otherSpec: joins, outside: "TidbCluster ns/other"},
		{otherSpec: `cluster: {name: basic, namespace: elsewhere}`},
		{otherSpec: rests + `, tidb: {replicas: 1}`},
		{otherSpec: rests + `, tikv: {replicas: 1}`, outside: "TidbCluster ns/other"},
		{status: `tikv: {peerStores: {"9": {ip: far-tikv-0, state: Up}}}`, outside: "far-tikv-0"},
		{status: `tikv: {peerStores: {"9": {ip: old-tikv-0, state: Down}}}`},
		{status: `pd: {peerMembers: {far-pd-0: {health: true}}}`, outside: "far-pd-0"},
		{status: `pd: {peerMembers: {basic-pd-0: {health: true}, old-pd-1: {health: false}}}`},
	} {
		cluster := mustOpen(t, map[string]string{tidbClusters: fmt.Sprintf(`
- metadata: {name: basic, namespace: ns}
  spec: {pd: {replicas: 1}, tikv: {replicas: 3}, %s}
  status: {%s}
- metadata: {name: other, namespace: ns}
  spec: {%s}`, c.spec, c.status, c.otherSpec)})
		_, err := cluster.planHold(deploy.Scope{IsEntire: true})
		if says(err, c.outside) != (c.outside != "") {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestRecords(t *testing.T) {
	for data, want := range map[string]error{
		`{members: "[]"}`:                        nil, // of repair.sh 0.4.0
		`{hold: '{"format":2}'}`:                 errs.ErrUnsupported,
		`{hold: '{"format":1,"resume":"AAAA"}'}`: errs.ErrUnsupported,
	} {
		_, err := open(t, map[string]string{tidbClusters: suspended,
			"configmaps": "[{metadata: {name: tikv-repair-basic}, data: " + data + "}]"})
		if !errors.Is(err, want) {
			t.Errorf("%s: %v", data, err)
		}
	}
}

func FuzzOverlay(f *testing.F) {
	f.Add(`{"a":[{"name":"x","b":1}],"c":[1]}`, `{"a":[{"name":"x","d":null},{"name":"y"}],"c":[2]}`)
	f.Add(`null`, `{"a":{}}`)
	f.Fuzz(func(t *testing.T, under, over string) {
		if json.Valid([]byte(under)) && json.Valid([]byte(over)) &&
			!json.Valid(overlay([]byte(under), []byte(over))) {
			t.Error("the result is no JSON")
		}
	})
}
