package kube

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// A pod that has ended reserves nothing. An empty pod could take the node of the only surviving
// store, whose local volume then keeps it Pending for ever. So each helper has an anti-affinity to
// the pods that do not belong on its node. The scheduler applies that rule in both directions.

const hostnameKey = "kubernetes.io/hostname"

// podAffinity has the rules of a podAffinity or podAntiAffinity that the scheduler must follow.
type podAffinity struct {
	Required []affinityTerm `json:"requiredDuringSchedulingIgnoredDuringExecution,omitempty"`
}

type affinityTerm struct {
	TopologyKey string   `json:"topologyKey"`
	Selector    selector `json:"labelSelector"`
}

type selector struct {
	Labels       map[string]string `json:"matchLabels,omitempty"`
	Requirements []requirement     `json:"matchExpressions,omitempty"`
}

type requirement struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values,omitempty"`
}

// reserveNode returns the anti-affinity of the helper of a server. node is "" if the scheduler has
// yet to choose it.
func (c *cluster) reserveNode(s *server, node string) podAffinity {
	if slices.Contains(c.record.Out, s.Host) && slices.Contains(c.record.Started, s.Role) {
		return podAffinity{} // the cluster has started without it, so it needs no node
	}
	neighbours := slices.DeleteFunc(slices.Clone(c.servers),
		func(other *server) bool { return !c.mayShareNode(s, other, node) })
	terms := []affinityTerm{{hostnameKey, selector{Requirements: c.selectAllBut(neighbours...)}}}
	// The server may also need a zone for itself.
	for _, term := range s.spec.Affinity.AntiPod.Required {
		if node != "" && term.TopologyKey != hostnameKey {
			term.Selector.Requirements = slices.Concat(term.Selector.Requirements,
				c.selectAllBut(s))
			terms = append(terms, term)
		}
	}
	return podAffinity{terms}
}

// mayShareNode tells whether another server runs on the node of s, or may have its data there.
func (c *cluster) mayShareNode(s, other *server, node string) bool {
	p := c.pods[other.Host]
	switch {
	case other == s:
		return true
	case c.isOnDeadNode(p):
		return false
	case p != nil && p.Spec.NodeName != "":
		return node == "" || p.Spec.NodeName == node
	}
	isRival := node != "" && other.Role == s.Role && p != nil && !p.isPlaceholder()
	return other.hasData() && c.claims[other.dataClaim()].hasVolume() && !isRival &&
		!slices.Contains(c.record.Out, other.Host)
}

// selectAllBut selects the pods that a hold can stop, also future ones, except those of some
// servers. Other pods have the cluster's label too, such as those of a TidbMonitor or of TiProxy.
func (c *cluster) selectAllBut(servers ...*server) []requirement {
	clusterKey, componentKey, nameKey := "app.kubernetes.io/instance",
		"app.kubernetes.io/component", "statefulset.kubernetes.io/pod-name"
	if c.resource == clustersV2 {
		clusterKey, componentKey, nameKey = clusterLabel, componentLabel, "pingcap.com/instance"
	}
	instance, names := c.name, []string(nil)
	for _, s := range servers {
		names = append(names, cmp.Or(s.podIdentity.Labels[nameKey], s.Host))
		if p := c.pods[s.Host]; p != nil { // a label of the TidbCluster can override its name
			instance = cmp.Or(p.Labels[clusterKey], instance)
		}
	}
	return []requirement{{clusterKey, "In", []string{instance}},
		{componentKey, "In", slices.Sorted(maps.Keys(roles))},
		{nameKey, "Exists", nil}, {nameKey, "NotIn", names}}
}

// findRefusal returns why the scheduler finds no node for a pod; "" if it has not said so.
func (p *pod) findRefusal() string {
	if p == nil || p.Deleted != "" || p.Spec.NodeName != "" {
		return ""
	}
	reason, _, _ := strings.Cut(p.Status.Conditions.find("PodScheduled").Message, ". ")
	return reason
}

// isScheduled tells whether a pod has a node, and is not being deleted.
func (p *pod) isScheduled() bool { return p != nil && p.Deleted == "" && p.Spec.NodeName != "" }

// FindPending implements deploy.Setup.
func (c *cluster) FindPending(ctx context.Context, nodes deploy.Nodes) (all []*problem.PendingPod) {
	if !slices.ContainsFunc(nodes,
		func(n deploy.Node) bool { return c.pods[n.Host].findRefusal() != "" }) {
		return nil
	}
	// The helpers of this run show where the volumes are. Without them, the advice is less exact.
	_ = c.readPods(ctx)
	for _, n := range nodes {
		if s := c.serverOf(n.Host); c.pods[n.Host].findRefusal() != "" {
			all = append(all, c.describePending(s, c.findNodeOfVolume(s)))
		}
	}
	return all
}

// describePending finds the command that frees the node of a server. node is "" if it is unknown.
func (c *cluster) describePending(s *server, node string) *problem.PendingPod {
	p := &problem.PendingPod{Pod: s.Host, Node: node, Reason: c.pods[s.Host].findRefusal()}
	rivals := c.allNodes().Of(s.Role).Where(func(n deploy.Node) bool {
		return c.pods[n.Host].isScheduled() && c.pods[n.Host].Spec.NodeName == node
	})
	isCordoned := strings.Contains(p.Reason, "were unschedulable")
	if n := c.nodes[node]; n != nil {
		isCordoned = n.Spec.Unschedulable
	}
	switch {
	case node == "":
		p.Cure, p.Command = "see what it needs", c.spell("describe", "pod", s.Host)
	case len(rivals) == 1 && strings.Contains(p.Reason, "anti-affinity"):
		p.Cure = "stop the pod that has taken its node, which keeps its volume"
		p.Command = c.spellPodDeletion(rivals.IDs())
	case isCordoned:
		p.Cure, p.Command = "let its node take pods again", c.spell("uncordon", node)
	default:
		p.Cure, p.Command = "make room on its node", c.spell("describe", "node", node)
	}
	return p
}

// awaitNodes waits until the scheduler has placed some servers, and fails if it keeps refusing one.
// nodeOf has the node with the data of each.
func (c *cluster) awaitNodes(ctx context.Context, nodeOf map[string]string) error {
	began := time.Now()
	return c.await(ctx, func(pods map[string]*pod) (string, error) {
		c.pods = pods
		for _, name := range slices.Sorted(maps.Keys(nodeOf)) {
			refusal := pods[name].findRefusal()
			switch {
			case refusal == "":
			case time.Since(began) < handOverPatience:
				return "a node for " + name + ": " + refusal, nil
			default:
				p := c.describePending(c.serverOf(name), nodeOf[name])
				return "", &errs.Error{Class: errs.ErrPartial, Op: "resume",
					Reason: p.Name() + ": " + problem.What(p),
					Advice: hint.Say("%s, and run the same command again:\n    %s", p.Cure,
						p.Command)}
			}
		}
		return "", nil
	})
}
