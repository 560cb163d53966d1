package kubesim

import (
	_ "embed"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"text/template"
	"time"

	"go.yaml.in/yaml/v3"
)

//go:embed objects.yaml
var objectsText string

var objects = template.Must(template.New("").Parse(objectsText))

// TiDB describes the cluster "basic" in a namespace of the Pod Security level "restricted".
type TiDB struct {
	Namespace string
	// Operator is 1 or 2. Real: that operator runs, and its CRDs are installed.
	Operator int
	Real     bool
	// Components have at least PD and TiKV.
	Components                []Component
	Paused, TLS, ReadOnlyRoot bool
	// Spread: each node takes only one TiKV and one PD, and the clients have two nodes of their
	// own.
	Spread bool
}

// Component is a group of servers.
type Component struct {
	Name     string // pd, tikv, tidb or ticdc
	Replicas int
	Config   string
}

// HasData tells whether its pods have claims. Those of TiKV have a second one, at /var/lib/raft.
func (c Component) HasData() bool { return c.Name == "pd" || c.Name == "tikv" }

// Kind is that of its instances under operator 2.
func (c Component) Kind() string {
	return map[string]string{"pd": "PD", "tikv": "TiKV", "tidb": "TiDB", "ticdc": "TiCDC"}[c.Name]
}

// part is the argument of the templates for one component, or for one of its servers.
type part struct {
	TiDB
	Component
	Ordinal int
}

// Parts returns the components.
func (d TiDB) Parts() (all []part) {
	for _, c := range d.Components {
		all = append(all, part{TiDB: d, Component: c})
	}
	return all
}

// Servers returns each server of a component.
func (p part) Servers() (all []part) {
	for p.Ordinal = range p.Replicas {
		all = append(all, p)
	}
	return all
}

// Pod returns the name of a server. The stand-in uses the same names for both operators.
func (p part) Pod() string { return fmt.Sprintf("basic-%s-%d", p.Name, p.Ordinal) }

func (d TiDB) render(t testing.TB, name string) string {
	var text strings.Builder
	must(t, objects.ExecuteTemplate(&text, name, d))
	return text.String()
}

// InstallCRDs makes the resources of both operators known, without their schemas.
func InstallCRDs(t testing.TB) {
	var all strings.Builder
	for _, kind := range []string{"TidbCluster", "Backup", "Cluster", "PD", "TiKV", "TiDB",
		"TiCDC"} {
		group := "core.pingcap.com"
		if kind == "TidbCluster" || kind == "Backup" {
			group = "pingcap.com"
		}
		must(t, objects.ExecuteTemplate(&all, "crd",
			map[string]string{"Group": group, "Kind": kind, "Plural": strings.ToLower(kind) + "s"}))
	}
	Kubectl(t, all.String(), "create", "-f", "-")
	AwaitCRDs(t)
}

// AwaitCRDs waits until the API server serves all CRDs. It does not use "kubectl wait", which fails
// at once on a CRD that has no conditions yet.
func AwaitCRDs(t testing.TB) {
	t.Helper()
	type condition struct{ Type, Status string }
	Await(t, "the CRDs", func() bool {
		var crds struct {
			Items []struct {
				Status struct{ Conditions []condition }
			}
		}
		must(t, json.Unmarshal([]byte(Kubectl(t, "", "get", "crd", "-o", "json")), &crds))
		for _, crd := range crds.Items {
			if !slices.Contains(crd.Status.Conditions, condition{"Established", "True"}) {
				return false
			}
		}
		return true
	})
}

// Deploy makes a cluster. secrets has the files of each Secret. The pods of TiKV mount "key".
func (c *Cluster) Deploy(t testing.TB, d TiDB, secrets map[string]map[string]string) {
	text := d.render(t, "namespace") + RenderSecrets(t, secrets)
	text += d.render(t, fmt.Sprint("cluster", d.Operator))
	if d.Spread {
		c.addNode(NodeOf(d.Namespace, "client-0"))
		c.addNode(NodeOf(d.Namespace, "client-1"))
	}
	if d.Paused { // as after a restore
		text += d.render(t, "claims")
	}
	Kubectl(t, text, "create", "--validate=false", "-n", d.Namespace, "-f", "-")
	if !d.Real {
		made := strings.Split(d.render(t, fmt.Sprint("made", d.Operator)), "\n---\n")[1:]
		go repeat(t, func() { c.operate(d, made) })
	}
}

// TLSSecrets returns the certificate of a cluster, under all names that the operators use.
func (d TiDB) TLSSecrets(t testing.TB) map[string]map[string]string {
	hosts := []string{"basic-pd"}
	for _, name := range []string{"basic-pd", "*.basic-pd-peer", "*.basic-tikv-peer",
		"*.basic-tidb-peer"} {
		hosts = append(hosts, name+"."+d.Namespace, name+"."+d.Namespace+".svc")
	}
	// etcd compares a peer's address with these names. For a wildcard, it would need reverse DNS.
	for i := range 3 {
		hosts = append(hosts, fmt.Sprintf("basic-pd-%d.basic-pd-peer.%s.svc", i, d.Namespace))
	}
	certificate, key := NewCertificate(t, hosts...)
	files := map[string]string{"ca.crt": certificate, "tls.crt": certificate, "tls.key": key}
	return map[string]map[string]string{"basic-cluster-client-secret": files,
		"basic-pd-cluster-secret": files, "basic-tikv-cluster-secret": files,
		"basic-tidb-cluster-secret": files}
}

// operate is one round of the stand-in for an operator. It makes what is missing, all at once.
func (c *Cluster) operate(d TiDB, made []string) {
	in := "/namespaces/" + d.Namespace + "/"
	url := "/apis/pingcap.com/v1alpha1" + in + "tidbclusters/basic"
	if d.Operator == 2 {
		url = "/apis/core.pingcap.com/v1alpha1" + in + "clusters/basic"
	}
	var cluster struct {
		Spec struct {
			Paused        bool
			SuspendAction *struct{}
		}
	}
	if c.request("GET", url, "", &cluster) != nil || cluster.Spec.Paused {
		return
	}
	for _, text := range made {
		var o struct {
			Kind     string
			Metadata struct{ Name string }
		}
		must(c.t, yaml.Unmarshal([]byte(text), &o))
		resource := "/api/v1" + in + strings.ToLower(o.Kind) + "s"
		if o.Kind == "StatefulSet" {
			resource = "/apis/apps/v1" + in + "statefulsets"
		}
		// The next round repeats a request that has lost a race.
		own := resource + "/" + o.Metadata.Name
		exists, isServer := c.request("GET", own, "", nil) == nil, o.Kind == "StatefulSet" ||
			o.Kind == "Pod"
		if suspended := cluster.Spec.SuspendAction != nil; suspended && exists && isServer {
			_ = c.request("DELETE", own, "", nil)
		} else if !suspended && !exists {
			_ = c.request("POST", resource, text, nil)
		}
	}
	// The real operators let an empty first member begin a PD only if no other member has data.
	if _, err := os.Stat(c.Volume(d.Namespace, "pd-basic-pd-1") + "/member"); err == nil {
		_ = c.request("PATCH", "/api/v1"+in+"configmaps/basic-pd", `{"data":{"bootstrapped":""}}`, nil)
	}
	time.Sleep(3 * tick)
}

// Remove ends the pods of a namespace, and deletes its volumes, so that they cost later tests no
// time and no memory.
func (c *Cluster) Remove(t testing.TB, namespace string) {
	in := "/namespaces/" + namespace
	for _, all := range []string{"/apis/apps/v1" + in + "/statefulsets", "/api/v1" + in + "/pods",
		"/api/v1" + in + "/persistentvolumeclaims"} {
		must(t, c.request("DELETE", all, "{gracePeriodSeconds: 0}", nil))
	}
	c.deleteVolumes(namespace)
}

// RenderSecrets returns Secrets as further documents of YAML.
func RenderSecrets(t testing.TB, secrets map[string]map[string]string) (text string) {
	for name, files := range secrets {
		data, err := json.Marshal(files)
		must(t, err)
		text += fmt.Sprintf("\n---\n{apiVersion: v1, kind: Secret, metadata: {name: %s}, stringData: %s}\n",
			name, data)
	}
	return text
}
