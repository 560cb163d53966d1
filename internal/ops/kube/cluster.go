package kube

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// cluster is one cluster of tidb-operator, for one run of a command. Route may be called for
// several servers at once, and so may the Dial of ReachPD. All other methods are called in turn.
type cluster struct {
	kubectl
	console deploy.Console
	name    string

	// resource is tidbClusters or clustersV2.
	resource string
	// paused is spec.paused of that object. wakePatch is the patch of its spec that ends its
	// suspension; "": it is not suspended. The run updates both when it changes them.
	paused    bool
	wakePatch string
	// outside names the parts of the cluster that this object does not run: see findOutside.
	outside []string
	servers []*server
	record  record
	// lostWithClaims are the lost servers whose claims the user has chosen to keep, in this run.
	lostWithClaims []deploy.LostServer
	// staleMembers are the members that this run has left out, and that PD still counts.
	staleMembers deploy.Nodes
	// unjoined are the members that this run has started, and that have not joined PD.
	unjoined deploy.Nodes
	// reclaimPolicy is the one that tidb-operator 1 gives to all volumes; "" under operator 2.
	reclaimPolicy string

	// The objects of the namespace, as the run has last read them.
	pods   map[string]*pod
	claims map[string]*claim
	sets   map[string]*statefulSet
	// nodes is nil if the user may not read them.
	nodes map[string]*node
	// opened is the time at which the run has first read the pods.
	opened time.Time

	// hasNoPDLeader is that of the scope of Stop.
	hasNoPDLeader bool

	watch   podWatch
	helpers helpers
	tunnels tunnels
}

// clusterName matches NAMESPACE/CLUSTER, with or without @CONTEXT.
var clusterName = regexp.MustCompile(`^([a-z0-9][-a-z0-9]*)/([a-z0-9][-a-z0-9.]*)(?:@(.+))?$`)

// Open reads the cluster NAMESPACE/CLUSTER[@CONTEXT]. It changes nothing.
func Open(ctx context.Context, fs fsys.FS, name string, console deploy.Console) (deploy.Deployment,
	error) {
	parts := clusterName.FindStringSubmatch(name)
	if parts == nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "usage",
			Reason: fmt.Sprintf("--kube is NAMESPACE/CLUSTER, not %q", name),
			Advice: hint.Words("to list the clusters: kubectl get -A " + tidbClusters)}
	}
	namespace, shortName, kubeContext := parts[1], parts[2], parts[3]
	c := &cluster{kubectl: kubectl{namespace: namespace, context: kubeContext}, name: shortName,
		console: console, opened: time.Now(), helpers: helpers{absent: map[string]error{}}}
	if c.context == "" { // all later calls name it, because another terminal may change it
		out, err := c.call(ctx, nil, "config", "current-context")
		if err != nil && !says(err, "current-context is not set") {
			return nil, err
		}
		c.context = strings.TrimSpace(string(out))
	}
	console.Say("context %s, cluster %s/%s", cmp.Or(c.context, "(none)"), c.namespace, c.name)
	if err := c.helpers.readTemplates(fs); err != nil {
		return nil, err
	}
	return c, c.read(ctx)
}

// read finds the servers, and the record of a hold.
func (c *cluster) read(ctx context.Context) error {
	all, err := get[configMap](ctx, c.kubectl, "configmaps")
	if err != nil {
		return err
	}
	configMaps := byName(all)
	if err := c.readRecord(configMaps[c.recordName()]); err != nil {
		return err
	}
	for _, read := range []func(context.Context) error{c.readPods, c.readClaims, c.readServers,
		c.readNodes} {
		if err := read(ctx); err != nil {
			return err
		}
	}
	for _, s := range c.servers {
		if p := c.pods[s.Host]; p != nil && !p.isPlaceholder() {
			s.spec = p.Spec
			s.noteStoreID(p.Labels["tidb.pingcap.com/store-id"])
		}
		s.readConfig(configMaps)
	}
	slices.SortFunc(c.servers, func(a, b *server) int {
		return cmp.Or(cmp.Compare(a.Role, b.Role), a.ordinal-b.ordinal, cmp.Compare(a.Host, b.Host))
	})
	if len(c.allNodes().Of(deploy.TiKV)) == 0 {
		return &errs.Error{Class: errs.ErrUsage, Op: "read", Path: c.namespace + "/" + c.name,
			Reason: "the cluster has no TiKV",
			Advice: hint.Words("specify the cluster that has the stores")}
	}
	return nil
}

// readServers finds the cluster as an object of tidb-operator v1, or else of tidb-operator v2, and
// reads its servers. An error of one lookup counts only if neither finds the cluster: the user may
// have the rights for only one operator.
func (c *cluster) readServers(ctx context.Context) error {
	ofV1, err1 := get[tidbCluster](ctx, c.kubectl, tidbClusters, c.name)
	if len(ofV1) > 0 {
		return c.readOperator1(ctx, &ofV1[0])
	}
	ofV2, err2 := get[cluster2](ctx, c.kubectl, clustersV2, c.name)
	if len(ofV2) > 0 {
		return c.readOperator2(ctx, &ofV2[0])
	}
	for _, err := range []error{err2, err1} {
		if err != nil && !says(err, "doesn't have a resource type") {
			return err
		}
	}
	// An error that is left means that this operator is not installed.
	e := &errs.Error{Class: errs.ErrUsage, Op: "read", Path: c.namespace + "/" + c.name,
		Reason: "there is no such cluster"}
	switch {
	case err1 == nil:
		e.Advice = hint.Words("to list the clusters: " + c.spell("get", "-A", tidbClusters))
	case err2 == nil:
		e.Advice = hint.Words("to list the clusters: " + c.spell("get", "-A", clustersV2))
	default:
		e.Reason = "tidb-operator is not installed in this context"
		e.Advice = hint.Words("specify another context: --kube NAMESPACE/CLUSTER@CONTEXT")
	}
	return e
}

func (c *cluster) readPods(ctx context.Context) error {
	pods, err := get[pod](ctx, c.kubectl, "pods")
	if err == nil {
		c.pods = byName(pods)
	}
	return err
}

func (c *cluster) readClaims(ctx context.Context) error {
	claims, err := get[claim](ctx, c.kubectl, "persistentvolumeclaims")
	c.claims = byName(claims)
	return err
}

func (c *cluster) readNodes(ctx context.Context) error {
	nodes, err := get[node](ctx, c.kubectl, "nodes")
	if isForbidden(err) { // a Role cannot allow it
		return nil
	}
	c.nodes = byName(nodes)
	return err
}

// isOnDeadNode tells whether the kubelet of a pod is silent.
func (c *cluster) isOnDeadNode(p *pod) bool {
	if p == nil || p.Spec.NodeName == "" {
		return false
	}
	if n := c.nodes[p.Spec.NodeName]; n != nil {
		return !n.isReady()
	}
	// The node is deleted, or the user may not read it, so judge by the pods on it.
	for _, other := range c.pods {
		if other.Spec.NodeName == p.Spec.NodeName && other.wasMarkedUnready() {
			return p.Status.Conditions.find("Ready").Status != "True"
		}
	}
	// A client that was unready before its node died shows only that it never ends. TiKV and PD do
	// not count: a dead disk can keep them from ending on a living node.
	const margin = 30 * time.Second
	due, err := time.Parse(time.RFC3339, p.Deleted)
	isOverdue := err == nil && !p.hasEnded() && time.Since(due) > margin
	s := c.serverOf(p.Name)
	return p.wasMarkedUnready() || isOverdue && s != nil && !s.hasData()
}

// wasMarkedUnready recognizes the trace of a silent kubelet. Kubernetes then sets Ready to false
// without a message, and leaves ContainersReady true. A living kubelet would give a reason.
func (p *pod) wasMarkedUnready() bool {
	ready := p.Status.Conditions.find("Ready")
	return ready.Status == "False" && ready.Message == "" &&
		p.Status.Conditions.find("ContainersReady").Status == "True"
}

// settled is how long a container that has crashed before must run to count as running.
const settled = time.Minute

// runs tells whether the container of a server runs, and has not just crashed.
func (c *cluster) runs(s *server) bool {
	p := c.pods[s.Host]
	if p == nil || p.Deleted != "" || c.isOnDeadNode(p) {
		return false
	}
	if !s.hasData() {
		return p.Status.Phase == "Running"
	}
	status := p.statusOf(string(s.Role))
	return status.State.Running != nil &&
		(status.RestartCount == 0 || c.opened.Sub(status.State.Running.StartedAt) > settled)
}

// serverOf returns the server with a pod of this name; nil if there is none.
func (c *cluster) serverOf(pod string) *server {
	return first(c.servers, func(s *server) bool { return s.Host == pod })
}

func (c *cluster) allNodes() (nodes deploy.Nodes) {
	for _, s := range c.servers {
		nodes = append(nodes, s.Node)
	}
	return nodes
}

func (c *cluster) Topology() deploy.Topology {
	name := c.namespace + "/" + c.name
	return deploy.Topology{Name: name, Nodes: c.allNodes(), Tool: "kubectl", Source: c.context,
		Flag: hint.Flag{Name: "kube", Value: strings.TrimSuffix(name+"@"+c.context, "@")}}
}

func (c *cluster) Capabilities() deploy.Capabilities {
	return deploy.Capabilities{HoldsServers: true, StopsInOrder: true, StopEndsSessions: true,
		StartsServers: true, JoinsMembers: true, MovesClients: true, ReplacesVolumes: true}
}

func (c *cluster) State() deploy.State {
	all, r := c.allNodes(), c.record
	return deploy.State{Holds: len(r.Pods) > 0, Outside: c.outside,
		Running: all.Where(func(n deploy.Node) bool { return c.runs(c.serverOf(n.Host)) }),
		Scope: deploy.Scope{Nodes: all.Named(r.Pods...), Out: all.Named(r.Out...),
			IsEntire: r.IsEntire},
		Held: c.heldBy(r), Finishing: r.Finishing, Resume: r.resume}
}

func (c *cluster) Close() error {
	c.tunnels.close()
	return c.tidyHelpers(context.Background())
}

// listOf names some objects in a sentence.
func listOf(names []string) string { return strings.Join(names, ", ") }
