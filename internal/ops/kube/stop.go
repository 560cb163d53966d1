package kube

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file begins a hold, which keeps servers stopped for a repair. It gives each pod a finalizer,
// and deletes the pod. The containers end, but the object stays, so nobody can make a new pod of
// that name. A server without a pod gets a placeholder: a dummy pod that is held in the same way.
//
// A hold of the entire cluster (IsEntire) also pauses tidb-operator, and scales the StatefulSets to
// 0. The record, a ConfigMap, is saved before any change, so that resume can take all of it back.

const (
	// finalizer keeps the pod of a held server from being replaced.
	finalizer = "tikv-repair/hold"
	// noScheduler is the scheduler of a placeholder. It does not exist, so that pod gets no node.
	noScheduler = "tikv-repair-placeholder"
	// graceSeconds is the time that a server gets to shut down. Operator 2 would give TiKV hours to
	// move its leaders, which it cannot do without a quorum.
	graceSeconds = 30
	// shortGraceSeconds replaces it if PD has no leader, for which the servers would wait in vain.
	shortGraceSeconds = 1
)

// Stop returns the change that holds the servers of scope. It changes nothing itself. The change is
// empty if these servers are held already, and the record is up to date.
func (c *cluster) Stop(ctx context.Context, scope deploy.Scope) (deploy.Change, error) {
	c.hasNoPDLeader = scope.HasNoPDLeader
	r, err := c.planHold(scope)
	if err != nil {
		return deploy.Change{}, err
	}
	change := deploy.Change{Effects: c.describeHold(r)}
	if change.Effects == nil && bytes.Equal(encode(r), encode(c.record)) {
		return change, nil
	}
	if err := c.checkHold(ctx, r, scope.Nodes); err != nil {
		return deploy.Change{}, err
	}
	if r.IsEntire && !c.record.IsEntire {
		c.warnOfUpgrades(r)
	}
	change.Do = func(ctx context.Context) error {
		if err := c.saveRecord(ctx, r); err != nil {
			return err
		}
		if err := c.protectNodes(ctx); err != nil {
			return err
		}
		return c.hold(ctx)
	}
	return change, nil
}

// warnOfUpgrades names the StatefulSets whose last change has not reached all pods. That change may
// be the cause of the outage.
func (c *cluster) warnOfUpgrades(r record) {
	for _, name := range slices.Sorted(maps.Keys(r.Replicas)) {
		if status := c.sets[name].Status; status.CurrentRevision != status.UpdateRevision {
			c.console.Warn("an upgrade of %s is unfinished. resume starts the pods as they are "+
				"now, but tidb-operator then continues the upgrade. If it has caused the outage, "+
				"first revert it: %s", name, c.spell("edit", c.resource, c.name))
		}
	}
}

// planHold returns the record of the hold that a command needs. Servers that are held already stay
// held.
func (c *cluster) planHold(scope deploy.Scope) (record, error) {
	r := c.record
	if isNewHold := len(r.Pods) == 0; isNewHold { // note the present state, which resume restores
		r.WasPaused = c.paused
		r.Existed = append(r.Existed, c.podsToRestore()...)
	}
	// Forget the progress of resume, so that the servers that it has started are held again.
	r.Started, r.Finishing = nil, false

	asksForCluster, holdsCluster := scope.IsEntire, r.IsEntire
	// If the cluster is down, a repaired store cannot start alone: it needs PD to start, too.
	if asksForCluster || holdsCluster || c.isDown() {
		return c.extendToCluster(r, scope)
	}
	return c.extendToNamedPods(r, scope)
}

// extendToCluster returns r as a hold of all servers.
func (c *cluster) extendToCluster(r record, scope deploy.Scope) (record, error) {
	if len(c.outside) > 0 {
		return r, c.refuse("it cannot stop these parts of the cluster: "+listOf(c.outside),
			"see \"Several TidbClusters\" in docs/runbooks/kubernetes.md")
	}
	asksForCluster, holdsCluster := scope.IsEntire, r.IsEntire
	resumeHasBegun := len(c.record.Started) > 0 || c.record.Finishing
	if resumeHasBegun && !asksForCluster {
		return r, c.refuse("resume has begun to start the cluster",
			"let resume finish first; or specify no pod, to stop the entire cluster again")
	}

	nodes := c.allNodes()
	if !holdsCluster { // count before the hold scales the StatefulSets to 0
		r.Replicas = c.countReplicas(nodes)
	}
	if asksForCluster { // later commands leave out the same servers
		r.Out = nodes.Among(scope.Out).IDs()
	}
	r.IsEntire, r.Pods = true, nodes.IDs()
	return r, nil
}

// extendToNamedPods returns r with the servers that the user has named. It refuses if the command
// also needs other servers, such as PD.
func (c *cluster) extendToNamedPods(r record, scope deploy.Scope) (record, error) {
	needed := scope.Nodes
	if unnamed := needed.Without(scope.Named); len(unnamed) > 0 {
		return r, c.refuse("it would stop "+listOf(unnamed.IDs())+", while other stores may serve",
			"to repair the entire cluster, specify no pod. For one store, check its pod")
	}
	r.Pods = c.allNodes().Named(append(needed.IDs(), r.Pods...)...).IDs()
	return r, nil
}

// podsToRestore returns the pods that exist now, and must exist again after the hold.
func (c *cluster) podsToRestore() []string {
	if suspended := c.wakePatch != ""; suspended { // by suspendAction of tidb-operator
		return nil
	}
	return c.allNodes().Where(func(n deploy.Node) bool { return c.hasUndeletedPod(n.Host) }).IDs()
}

// isDown tells whether all pods of TiKV and PD are missing or deleted.
func (c *cluster) isDown() bool {
	return !slices.ContainsFunc(c.allNodes().Of(deploy.Servers...),
		func(n deploy.Node) bool { return c.hasUndeletedPod(n.Host) })
}

func (c *cluster) hasUndeletedPod(name string) bool {
	p := c.pods[name]
	return p != nil && p.Deleted == ""
}

func (c *cluster) refuse(reason, next string) error {
	return &errs.Error{Class: errs.ErrUsage, Op: c.console.Command,
		Reason: reason + "; nothing was changed", Advice: hint.Words(next)}
}

// countReplicas returns the StatefulSets of some servers that have replicas, with their number.
func (c *cluster) countReplicas(nodes deploy.Nodes) map[string]int {
	replicas := map[string]int{}
	for _, n := range nodes {
		if set := c.sets[c.serverOf(n.Host).set]; set != nil && set.Spec.Replicas > 0 {
			replicas[set.Name] = set.Spec.Replicas
		}
	}
	return replicas
}

// heldBy returns the servers that a record keeps stopped: its pods, except those of the roles that
// resume has started.
func (c *cluster) heldBy(r record) deploy.Nodes {
	nodes := c.allNodes().Named(r.Pods...)
	return nodes.Without(nodes.Of(r.Started...))
}

// describeHold returns what hold would change for a record; nil if nothing.
func (c *cluster) describeHold(r record) (effects []string) {
	add := func(format string, names []string) {
		if len(names) > 0 {
			effects = append(effects, fmt.Sprintf(format, listOf(names)))
		}
	}
	if r.IsEntire && !c.paused {
		add("pause the operator: spec.paused of %s", []string{c.name})
	}
	var running, absent []string
	for _, name := range c.heldBy(r).IDs() {
		if p := c.pods[name]; p == nil {
			absent = append(absent, name)
		} else if !c.isStopped(p) {
			running = append(running, name)
		}
	}
	add("stop these pods, which then stay Terminating: %s", running)
	add("create placeholders, so that these pods cannot start: %s", absent)
	if r.IsEntire {
		add("scale these StatefulSets to 0: %s",
			slices.Sorted(maps.Keys(c.countReplicas(c.heldBy(r)))))
	}
	if effects == nil {
		return nil
	}
	return append(effects, "mount the volumes in pods named "+helperPrefix+"POD",
		"record these changes in the ConfigMap "+c.recordName()+", so that resume can revert them")
}

// checkHold returns an error if the hold r would destroy data, or if the repair could not be
// finished. It runs before any server stops, so that such an obstacle costs no outage. needed are
// the servers whose directories the command uses.
func (c *cluster) checkHold(ctx context.Context, r record, needed deploy.Nodes) error {
	if err := c.checkRights(ctx, r.IsEntire); err != nil {
		return err
	}
	for name := range r.Replicas {
		if set := c.sets[name]; set != nil && set.Spec.Retention.WhenScaled == "Delete" {
			return c.refuse("the StatefulSet "+name+" deletes its claims when it is scaled",
				"set its persistentVolumeClaimRetentionPolicy to Retain")
		}
	}
	if members := c.allNodes().Of(deploy.PD); len(members) > 0 { // resume needs its certificate
		if _, err := c.ReachPD(ctx, members[0].Advertised); err != nil {
			return err
		}
	}
	// Each server that still runs will need a helper pod that mounts its volumes. Ask the API
	// server whether it would accept these pods.
	var helpers []json.RawMessage
	for _, n := range needed {
		if s := c.serverOf(n.Host); c.runs(s) {
			helpers = append(helpers, c.newHelper(s, tight))
		}
	}
	_, err := send(ctx, c.kubectl, helpers, "create", "--dry-run=server")
	// An existing helper can be used. A full quota gets room when the servers stop.
	if says(err, "already exists") || says(err, "exceeded quota") {
		return nil
	}
	return err
}

// hold stops the servers of the record that resume has not started. It stops the clients, then
// TiKV, and then PD, because TiKV needs PD to shut down. It can be repeated.
func (c *cluster) hold(ctx context.Context) error {
	if err := c.setPaused(ctx, c.record.IsEntire || c.record.WasPaused); err != nil {
		return err
	}
	held := c.heldBy(c.record)
	for _, nodes := range []deploy.Nodes{held.Of(deploy.Clients...), held.Of(deploy.TiKV),
		held.Of(deploy.OfPD...)} {
		if len(nodes) == 0 {
			continue
		}
		err := c.await(ctx, func(pods map[string]*pod) (string, error) {
			c.pods = pods
			return c.holdPods(ctx, nodes)
		})
		if err != nil {
			return err
		}
	}
	if !c.record.IsEntire {
		return nil
	}
	if err := c.readSets(ctx); err != nil {
		return err
	}
	return c.scale(ctx, 0, slices.Sorted(maps.Keys(c.countReplicas(held)))...)
}

// holdPods stops the pods of nodes, and keeps them from being replaced. It gives each pod our
// finalizer and deletes it, so that it stays Terminating. A missing pod first gets a placeholder.
//
// It returns a description of the pods to wait for, or "" if all are stopped. await calls it until
// then, each time with a new list of pods. If a pod is replaced meanwhile, the next call holds the
// new one.
func (c *cluster) holdPods(ctx context.Context, nodes deploy.Nodes) (string, error) {
	grace := int64(graceSeconds)
	if c.hasNoPDLeader {
		grace = shortGraceSeconds
	}
	var placeholders []pod
	var withoutFinalizer, undeleted, waiting []string
	for _, name := range nodes.IDs() {
		p := c.pods[name]
		if c.isStopped(p) {
			continue
		}
		waiting = append(waiting, name)
		if p == nil {
			placeholders = append(placeholders, c.newPlaceholder(c.serverOf(name)))
		} else if p.Deleted == "" && !p.hasFinalizer() {
			withoutFinalizer = append(withoutFinalizer, name)
		}
		// Deleting a pod again shortens its grace period.
		if p == nil || p.Grace == nil || *p.Grace > grace {
			undeleted = append(undeleted, name)
		}
	}
	if waiting == nil {
		return "", nil
	}
	_, err := send(ctx, c.kubectl, placeholders, "create")
	if err == nil {
		err = c.patchFinalizers(ctx, withoutFinalizer, addFinalizer)
	}
	if err == nil {
		err = c.deletePods(ctx, undeleted, fmt.Sprint("--grace-period=", grace))
	}
	// These errors mean that a pod has changed since it was listed. The next step tries again.
	if says(err, "already exists") || says(err, "(NotFound)") || says(err, "no new finalizers") {
		err = nil
	}
	return "the end of " + listOf(waiting), err
}

// isPlaceholder tells whether p is our dummy pod, which occupies the name of a server.
func (p *pod) isPlaceholder() bool { return p != nil && p.Spec.SchedulerName == noScheduler }

func (p *pod) hasFinalizer() bool { return p != nil && slices.Contains(p.Finalizers, finalizer) }

func (p *pod) isHeld() bool { return p.hasFinalizer() && p.Deleted != "" }

// isStopped tells whether nothing is left to do for the hold of a pod. On a dead node, a pod never
// ends. It cannot start again either: a kubelet that returns finds it deleted.
func (c *cluster) isStopped(p *pod) bool {
	if p == nil || p.Deleted == "" {
		return false
	}
	// Nothing waits for a pod that the repair leaves out: a dead disk can keep it from ending.
	isLeftOut := slices.Contains(c.record.Out, p.Name)
	endedInHold := p.isHeld() && p.hasEnded()
	return endedInHold || c.isOnDeadNode(p) || isLeftOut
}

// newPlaceholder returns a pod that only takes the name of a server. It is like a pod of TiKV, so
// that it passes the same policies.
func (c *cluster) newPlaceholder(s *server) pod {
	p := c.newIdlePod(s.Host, c.serverOf(c.allNodes().Of(deploy.TiKV)[0].Host))
	maps.Copy(p.Labels, s.podIdentity.Labels)
	p.Owners, p.Finalizers, p.Spec.SchedulerName = s.podIdentity.Owners, []string{finalizer},
		noScheduler
	p.Spec.Containers[0].Resources.Limits = smallRequests
	return p
}

// These keys of a strategic merge patch add a finalizer, and take it away.
const addFinalizer, removeFinalizer = "finalizers", "$deleteFromPrimitiveList/finalizers"

// patchFinalizers changes our finalizer on pods. key is addFinalizer or removeFinalizer.
func (c *cluster) patchFinalizers(ctx context.Context, names []string, key string) error {
	if len(names) == 0 {
		return nil
	}
	return c.run(ctx, slices.Concat([]string{"patch", "pods"}, names,
		[]string{"-p", fmt.Sprintf(`{"metadata":{%q:[%q]}}`, key, finalizer)})...)
}

func (c *cluster) scale(ctx context.Context, replicas int, sets ...string) error {
	if len(sets) == 0 {
		return nil
	}
	return c.run(ctx,
		append([]string{"scale", "statefulsets.apps", fmt.Sprint("--replicas=", replicas)},
			sets...)...)
}

// patchSpec changes the spec of the cluster.
func (c *cluster) patchSpec(ctx context.Context, patch string) error {
	return c.run(ctx, "patch", c.resource, c.name, "--type=merge", "-p", `{"spec":`+patch+`}`)
}

func (c *cluster) setPaused(ctx context.Context, paused bool) error {
	if c.paused == paused {
		return nil
	}
	patch := `{"paused":null}`
	if paused {
		patch = `{"paused":true}`
	}
	if err := c.patchSpec(ctx, patch); err != nil {
		return err
	}
	c.paused = paused
	return nil
}

// AdviseStop returns the next step for a user whose command has met a running server.
func (c *cluster) AdviseStop(deploy.Scope) hint.Message {
	if c.console.Command == "resume" {
		return hint.Words("if a lost node still runs, power it off, and run the same command again")
	}
	return hint.Words("a read-only command stops no pod. A repair without --dry-run asks " +
		"before it stops the servers, and again after its preview")
}
