package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// This file decides whether a helper without a node means a lost volume, or only an obstacle.
//
// The scheduler's message cannot tell. It counts the first objection of each node, and names
// neither the nodes nor, in some releases, their taints. "1 node(s) had untolerated taint(s), 2
// node(s) didn't match PersistentVolume's node affinity" has three meanings: the volume's node has
// a taint, or it is dead, or it is deleted and another node has a taint.
//
// So the tool asks again with probes, which need no right to read nodes or volumes. A probe is a
// pod with the claim, and with an affinity to a pod that does not exist. It never gets a node. The
// scheduler tests that affinity last, so its message counts the nodes that could mount the volume.

// errUnscheduled is among the causes if the scheduler refuses a helper whose volume may be intact.
var errUnscheduled = errors.New("the scheduler refuses the helper")

// probePatience bounds the wait for the scheduler's answers.
const probePatience = 30 * time.Second

// deadNodeTaints are the taints that Kubernetes, or its administrator, gives to a dead node.
var deadNodeTaints = []string{"node.kubernetes.io/unreachable", "node.kubernetes.io/not-ready",
	"node.kubernetes.io/out-of-service", "node.cloudprovider.kubernetes.io/shutdown"}

// These match objections in a message of the scheduler, each with its number of nodes.
var (
	canMount    = regexp.MustCompile(`(\d+) node\(s\) didn't match pod affinity rules`)
	notSelected = regexp.MustCompile(`(\d+) node\(s\) didn't match Pod's node affinity/selector`)
	cannotMount = regexp.MustCompile(`(\d+) node\(s\) (had volume node affinity conflict|` +
		`didn't match PersistentVolume's node affinity|had no available volume zone|` +
		`didn't satisfy plugin\(s\) \[VolumeBinding\])`)
)

// countNodes returns how many nodes have an objection in a refusal.
func countNodes(objection *regexp.Regexp, refusal string) (nodes int) {
	for _, found := range objection.FindAllStringSubmatch(refusal, -1) {
		n, _ := strconv.Atoi(found[1]) // it has only digits
		nodes += n
	}
	return nodes
}

// hasOnly tells whether a refusal lists objections, and all of them are of some kinds.
func hasOnly(refusal string, kinds ...*regexp.Regexp) bool {
	_, list, _ := strings.Cut(refusal, " nodes are available: ")
	return !slices.ContainsFunc(strings.Split(list, ", "), func(objection string) bool {
		return !slices.ContainsFunc(kinds,
			func(kind *regexp.Regexp) bool { return kind.MatchString(objection) })
	})
}

// judgeUnscheduled returns the error for a helper that has waited in vain for a node. The server
// counts as gone only if its claim is new, or if its volume is tied to a node that does not live.
func (c *cluster) judgeUnscheduled(ctx context.Context, s *server, helper *pod,
	place placement) error {
	refusal, data := helper.findRefusal(), c.claims[s.dataClaim()]
	// Some releases of the scheduler look up the node of a local volume first.
	hasNoNode := data.isBlank() || place.isOnOneNode &&
		(strings.Contains(refusal, "nodeinfo not found") || hasOnly(refusal, cannotMount))
	var probeErr error
	if !hasNoNode && refusal != "" {
		var answers probeAnswers
		answers, probeErr = c.probe(ctx, s, helper)
		hasNoNode = probeErr == nil && answers.showNoLivingNode(len(c.findDeadNodes()))
	}
	if err := errs.Interrupted(ctx); err != nil {
		return err
	}
	if hasNoNode {
		return s.lacksNode(data, place)
	}
	refusal = strings.TrimSuffix(cmp.Or(refusal, "no scheduler has answered"), ".")
	if probeErr != nil {
		refusal += ". The search for the volume's node has failed: " + errs.Reason(probeErr)
	}
	describe := c.spell("describe", "pvc", data.Name)
	if data.Spec.VolumeName != "" {
		describe = c.spell("describe", "pv", data.Spec.VolumeName)
	}
	return s.cannotReach("the scheduler refuses a pod for its volume, which may be intact: "+refusal,
		fixAndRepeat+". To see where the volume is: "+describe, transport.ErrRefused,
		errUnscheduled)
}

// lacksNode returns the error for a server whose volume no living node can mount.
func (s *server) lacksNode(data *claim, place placement) error {
	const ifLost = ", and run the same command again. If the volume is permanently lost: " +
		"docs/runbooks/kubernetes.md"
	switch {
	case data.isBlank() || place.isOnOneNode:
		return s.cannotReach("no living node has its volume", volumeMayLive,
			transport.ErrUnreachable)
	case place.labels != "":
		return s.cannotReach("its volume is not tied to one node, and its zone has no living node",
			"add a node with "+place.labels+ifLost, transport.ErrRefused, errUnscheduled)
	}
	return s.cannotReach("no living node can mount its volume, which may be intact: you cannot "+
		"read whether it is a network volume", "add a node in its zone, or ask for the permission "+
		"to get persistentvolumes"+ifLost, transport.ErrRefused, errUnscheduled)
}

// probeAnswers are the scheduler's refusals of three probes. They tolerate the taints that the
// helper does, also those of a dead node, and all taints.
type probeAnswers struct{ asHelper, withDead, withAll string }

// showNoLivingNode tells whether all nodes that could mount the volume are dead, or there are none.
// The probes have avoided a number of nodes, which were known to be dead.
func (a probeAnswers) showNoLivingNode(avoided int) bool {
	// A node with another objection, such as too many pods, may have the volume.
	isComplete := hasOnly(a.withAll, canMount, cannotMount, notSelected) &&
		countNodes(notSelected, a.withAll) <= avoided
	return isComplete && countNodes(canMount, a.asHelper) == 0 &&
		countNodes(canMount, a.withDead) == countNodes(canMount, a.withAll)
}

// probe creates the probes for the data of a server, waits for their refusals, and deletes them.
func (c *cluster) probe(ctx context.Context, s *server, helper *pod) (probeAnswers, error) {
	withDead := slices.Clone(helper.Spec.Tolerations)
	for _, key := range deadNodeTaints {
		withDead = append(withDead, encode(map[string]string{"key": key, "operator": "Exists"}))
	}
	var names []string
	var probes []json.RawMessage
	for i, tolerations := range [][]json.RawMessage{helper.Spec.Tolerations, withDead,
		{json.RawMessage(`{"operator":"Exists"}`)}} {
		names = append(names, fmt.Sprint(helper.Name, "-probe", i))
		probes = append(probes, c.newProbe(names[i], s, helper, tolerations))
	}
	// A killed run may have left probes, with old answers.
	if err := c.deletePods(ctx, names); err != nil {
		return probeAnswers{}, err
	}
	// After Ctrl-C, the pods must exist before Close looks for them.
	_, err := send(context.WithoutCancel(ctx), c.kubectl, probes, "create")
	var a probeAnswers
	if began := time.Now(); err == nil {
		err = c.await(ctx, func(pods map[string]*pod) (string, error) {
			a = probeAnswers{pods[names[0]].findRefusal(), pods[names[1]].findRefusal(),
				pods[names[2]].findRefusal()}
			switch {
			case a.asHelper != "" && a.withDead != "" && a.withAll != "":
				return "", nil
			case time.Since(began) > probePatience:
				return "", errors.New("the scheduler has not answered")
			}
			return "the scheduler to look for the volume of " + s.Host, nil
		})
	}
	_ = c.deletePods(ctx, names) // if this fails, tidyHelpers tries again
	return a, err
}

// newProbe returns a probe. It has no node selector, so only taints and the volume count.
func (c *cluster) newProbe(name string, s *server, helper *pod,
	tolerations []json.RawMessage) json.RawMessage {
	p := c.newIdlePod(name, s)
	p.Labels["app"] = "tikv-repair"
	p.Spec.NodeSelector, p.Spec.Tolerations = nil, tolerations
	p.Spec.Affinity = podSettings{}.Affinity
	p.Spec.Volumes = []volume{newVolume("data", fromClaim, s.dataClaim())}
	// The helper's requests have passed a LimitRange.
	p.Spec.Containers[0].Resources = resources{Limits: smallRequests,
		Requests: helper.Spec.Containers[0].Resources.Requests}
	// A dead node can have further taints, and would then pass for a living one.
	var living []requirement
	for _, node := range c.findDeadNodes() {
		living = append(living, requirement{"metadata.name", "NotIn", []string{node}})
	}
	if living != nil {
		p.Spec.Affinity.Node = fmt.Appendf(nil, `{"requiredDuringSchedulingIgnoredDuringExecution":
			{"nodeSelectorTerms":[{"matchFields":%s}]}}`, encode(living))
	}
	nobody := selector{Labels: map[string]string{"tikv-repair/no-such-pod": "true"}}
	return overlay(encode(p), fmt.Appendf(nil, `{"spec":{"affinity":{"podAffinity":%s}}}`,
		encode(podAffinity{[]affinityTerm{{hostnameKey, nobody}}})))
}

// findDeadNodes returns the nodes that are not ready; none if the user may not read nodes.
func (c *cluster) findDeadNodes() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(c.nodes)),
		func(name string) bool { return c.nodes[name].isReady() })
}

// findUnscheduled returns the error of a server whose helper the scheduler has refused in this run,
// although its volume may be intact; nil for any other server.
func (c *cluster) findUnscheduled(server string) error {
	c.helpers.mu.Lock()
	defer c.helpers.mu.Unlock()
	if err := c.helpers.absent[helperPrefix+server]; errors.Is(err, errUnscheduled) {
		return err
	}
	return nil
}
