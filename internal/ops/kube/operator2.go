package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file finds the servers of a cluster under version 2 of tidb-operator. That version has one
// custom resource for each server, the instance, and creates a pod from it.
//
// The tool needs the volumes and the image of a server even while its pod does not exist. So it
// derives the pod from the instance, with the names and defaults of the operator's packages
// pkg/controllers and pkg/configs.

const (
	group2         = "core.pingcap.com"
	clustersV2     = "clusters." + group2
	clusterLabel   = "pingcap.com/cluster"
	componentLabel = "pingcap.com/component"
)

// cluster2 has the fields that the tool reads of the custom resource Cluster.
type cluster2 struct {
	Spec struct {
		Paused        bool
		SuspendAction struct{ SuspendCompute bool }
		TLSCluster    struct{ Enabled bool }
	}
}

// instance is the custom resource of one server, such as a TiKV or a PD.
type instance struct {
	object
	Status struct{ ID string }
	Spec   struct {
		Image, Version, Subdomain, Config string
		Offline                           bool
		Topology                          map[string]string
		Resources                         amounts
		Server                            struct{ Ports ports }
		Volumes                           []struct {
			Name   string
			Mounts []struct {
				mount
				Type string
			}
		}
		Overlay struct {
			Pod struct{ Spec json.RawMessage }
		}
	}
}

// instanceResources are the kinds of instances, from all releases of tidb-operator v2.
var instanceResources = []string{"pds", "tsos", "schedulings", "schedulers", "routers",
	"resourcemanagers", "tikvs", "tidbs", "tiflashes", "ticdcs"}

// readOperator2 finds the servers of a Cluster.
func (c *cluster) readOperator2(ctx context.Context, t *cluster2) error {
	c.resource, c.paused = clustersV2, t.Spec.Paused
	if t.Spec.SuspendAction.SuspendCompute {
		c.wakePatch = `{"suspendAction":null}` // the patch that will end the suspension
	}
	instances, err := c.readInstances(ctx)
	if err != nil {
		return err
	}
	for _, i := range instances {
		s, err := c.newServer2(i, t.Spec.TLSCluster.Enabled)
		if err != nil {
			return err
		}
		c.servers = append(c.servers, s)
	}
	// A pod of the cluster counts as a server even if its instance is gone.
	for _, p := range c.pods {
		role := roles[p.Labels[componentLabel]]
		if p.Labels[clusterLabel] == c.name && role != "" && c.serverOf(p.Name) == nil {
			s := newServer(role, p.Name)
			s.advertise(p.Name, ports{}, t.Spec.TLSCluster.Enabled)
			c.servers = append(c.servers, s)
		}
	}
	return nil
}

// readInstances returns the instances of the cluster. Their kinds depend on the operator's release,
// so it first asks which kinds the API server has.
func (c *cluster) readInstances(ctx context.Context) ([]instance, error) {
	out, err := c.call(ctx, nil, "api-resources", "--api-group", group2, "--cached", "-o=name")
	// kubectl also fails if another group does not answer, as after the loss of a node. So err
	// counts only if kubectl has listed no resource of instances.
	served := slices.DeleteFunc(strings.Fields(string(out)), func(name string) bool {
		return !slices.Contains(instanceResources, strings.TrimSuffix(name, "."+group2))
	})
	if len(served) == 0 {
		return nil, err
	}
	return get[instance](ctx, c.kubectl, strings.Join(served, ","), "-l", clusterLabel+"="+c.name)
}

// hasTag matches an image with a tag or a digest.
var hasTag = regexp.MustCompile(`[:@][^/]*$`)

// newServer2 returns a server with the pod that the operator would make, without its ConfigMap.
func (c *cluster) newServer2(inst instance, tls bool) (*server, error) {
	// The instance kv-a1b2 has the pod kv-tikv-a1b2.
	component := inst.Labels[componentLabel]
	afterDash := strings.LastIndexByte(inst.Name, '-') + 1
	prefix, suffix := inst.Name[:afterDash]+component, inst.Name[afterDash:]
	s := newServer(roles[component], prefix+"-"+suffix)
	// The operator recognizes its pod by these labels and this owner.
	s.podIdentity = metadata{Labels: inst.Labels, Owners: []owner{
		{APIVersion: inst.APIVersion, Kind: inst.Kind, Name: inst.Name, UID: inst.UID,
			Controller: true}}}
	if !s.hasData() {
		return s, nil
	}
	spec := inst.Spec
	s.Offline = spec.Offline
	s.noteStoreID(inst.Status.ID)
	s.advertise(s.Host+"."+spec.Subdomain+"."+c.namespace, spec.Server.Ports, tls)
	if s.Role == deploy.PD {
		s.Name, s.settings = inst.Name, spec.Config
	}
	own := container{Name: component, Resources: resources{Limits: spec.Resources}}
	own.Image = cmp.Or(spec.Image, "pingcap/"+component)
	if !hasTag.MatchString(own.Image) {
		own.Image += ":" + spec.Version
	}
	s.spec.Containers, s.spec.NodeSelector = []container{own}, spec.Topology
	for _, v := range spec.Volumes {
		var mounts []mount
		for _, m := range v.Mounts {
			if m.Type == "data" {
				m.Path = path.Clean(cmp.Or(m.Path, s.Data.Dir))
				s.Data.Dir = m.Path
			}
			mounts = append(mounts, m.mount)
		}
		s.attach(newVolume("ti-vol-"+v.Name, fromClaim, v.Name+"-"+s.Host), mounts...)
	}
	if tls && s.Role == deploy.PD {
		s.attach(newVolume("ti-tls", fromSecret, prefix+"-cluster-secret"),
			mount{Path: s.tlsDir(), ReadOnly: true})
	}
	// The instance can override any part of the pod. Merge the two in their JSON form.
	merged := overlay(encode(s.spec), spec.Overlay.Pod.Spec)
	s.spec = podSpec{}
	err := json.Unmarshal(merged, &s.spec)
	return s, errs.IO("read", "the overlay of "+inst.Name, err)
}
