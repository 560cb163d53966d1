package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// This file finds the servers of a cluster that tidb-operator 1.x runs; a 1 in a name means that
// version. The operator keeps a cluster in one TidbCluster object, and makes a StatefulSet for each
// component, such as pd or tikv.
//
// Pods and StatefulSets may be absent, as in a suspended cluster. So this file derives names,
// addresses and volumes as the operator does. For example, the third TiKV of the cluster "db" has
// the pod db-tikv-2 and the PersistentVolumeClaim tikv-db-tikv-2. The rules are those of the
// operator's package pkg/manager/member, in 1.5 and 1.6.

const tidbClusters = "tidbclusters.pingcap.com"

type tidbCluster struct {
	object
	// Spec has the settings of all components, and those of each component under its name.
	Spec   json.RawMessage
	Status struct{ PD, TiKV, TiFlash foreignServers }
}

// component1 is the spec of one component, laid over that of the TidbCluster.
type component1 struct {
	podSettings
	containerSettings
	Replicas                                                      int
	BaseImage, Version, ServiceAccount, DataSubDir, ClusterDomain string
	AcrossK8s                                                     bool
	TLSCluster                                                    struct{ Enabled bool }
	PodSecurityContext, Config                                    json.RawMessage
	Limits                                                        amounts
	StorageVolumes                                                []struct{ Name, MountPath string }
	AdditionalVolumes                                             []volume
	AdditionalVolumeMounts                                        []mount
}

// componentSpecs returns the specs of the components that a repair concerns, by their names.
func (t *tidbCluster) componentSpecs() map[string]json.RawMessage {
	specs := map[string]json.RawMessage{}
	for name := range roles {
		if spec := fieldOf(t.Spec, name); spec != nil {
			specs[name] = spec
		}
	}
	var microservices []json.RawMessage
	if stringOf(fieldOf(t.Spec, "pd", "mode")) == "ms" {
		_ = json.Unmarshal(fieldOf(t.Spec, "pdms"), &microservices) // it may have none
	}
	for _, spec := range microservices {
		specs[keyOf(spec)] = spec // by its field "name", such as tso
	}
	return specs
}

func isTrue(value json.RawMessage) bool { return string(value) == "true" }

func suspends(spec json.RawMessage) bool {
	return isTrue(fieldOf(spec, "suspendAction", "suspendStatefulSet"))
}

// readOperator1 adds the servers of a TidbCluster to c.servers. It also notes whether the cluster
// is paused or suspended, and in c.outside the parts of the cluster that t does not run.
func (c *cluster) readOperator1(ctx context.Context, t *tidbCluster) error {
	c.resource, c.paused = tidbClusters, isTrue(fieldOf(t.Spec, "paused"))
	c.reclaimPolicy = cmp.Or(stringOf(fieldOf(t.Spec, "pvReclaimPolicy")), retain)
	if err := c.readSets(ctx); err != nil {
		return err
	}
	specs := t.componentSpecs()
	// wake is the JSON merge patch that ends the suspension: a null deletes a field. A component
	// other than PD and TiKV that is suspended by its own spec stays so: the cluster serves without
	// it.
	wake := map[string]json.RawMessage{}
	if suspends(t.Spec) {
		wake["suspendAction"] = nil
	}
	for name, role := range roles {
		var component component1
		if specs[name] != nil {
			// The second call replaces the lists and adds to the maps, as the operator does.
			err := errors.Join(json.Unmarshal(t.Spec, &component),
				json.Unmarshal(specs[name], &component))
			if err != nil {
				return errs.IO("read", "the TidbCluster "+c.name, err)
			}
		}
		if suspends(specs[name]) && (role == deploy.PD || role == deploy.TiKV) {
			wake[name] = json.RawMessage(`{"suspendAction":null}`)
		} else if suspends(specs[name]) {
			component.Replicas = 0
		}
		for _, ordinal := range c.findOrdinals(t, name, component.Replicas) {
			c.servers = append(c.servers, c.newServer1(name, ordinal, component))
		}
	}
	if len(wake) > 0 {
		c.wakePatch = string(encode(wake))
	}
	others, err := c.listTidbClusters(ctx)
	c.outside = c.findOutside(t, others)
	return err
}

// readSets reads the StatefulSets. There are none while the cluster is suspended, before its first
// start, and with the feature AdvancedStatefulSet.
func (c *cluster) readSets(ctx context.Context) error {
	if c.resource != tidbClusters {
		return nil
	}
	sets, err := get[statefulSet](ctx, c.kubectl, "statefulsets.apps")
	c.sets = byName(slices.DeleteFunc(sets, func(s statefulSet) bool { return s.Deleted != "" }))
	return err
}

// findOrdinals returns the numbers of the pods of a component. Each claim with data counts, also if
// a failover has added it, or if someone has scaled its StatefulSet down.
func (c *cluster) findOrdinals(t *tidbCluster, component string, replicas int) (all []int) {
	name := c.name + "-" + component
	if set := c.sets[name]; set != nil {
		// If this tool has scaled the set to 0 to stop its pods, c.record has the earlier size.
		replicas = cmp.Or(set.Spec.Replicas, c.record.Replicas[name], replicas)
	}
	// An AdvancedStatefulSet can skip ordinals. Most clusters have no such annotation: Unmarshal
	// then fails, and the list stays empty.
	var skipped []int
	_ = json.Unmarshal([]byte(t.Annotations[component+".tidb.pingcap.com/delete-slots"]), &skipped)
	for i := 0; len(all) < replicas; i++ {
		if !slices.Contains(skipped, i) {
			all = append(all, i)
		}
	}
	// Add the numbers of the pods and claims that exist.
	add := func(object, prefix string) {
		number, found := strings.CutPrefix(object, prefix)
		if i, err := strconv.Atoi(number); found && err == nil {
			all = append(all, i)
		}
	}
	for pod := range c.pods {
		add(pod, name+"-")
	}
	for _, claim := range c.claims {
		isScaledIn := claim.Annotations["tidb.pingcap.com/pvc-defer-deleting"] != ""
		if claim.hasVolume() && !isScaledIn {
			add(claim.Name, component+"-"+name+"-")
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(all)))
}

// newServer1 returns one server of a component. name is that of the component, such as tikv.
func (c *cluster) newServer1(name string, ordinal int, spec component1) *server {
	set := c.name + "-" + name
	s := newServer(roles[name], fmt.Sprintf("%s-%d", set, ordinal))
	s.set, s.ordinal = set, ordinal
	if !s.hasData() {
		return s
	}
	domain := strings.TrimSuffix(
		fmt.Sprintf("%s.%s-peer.%s.svc.%s", s.Host, set, c.namespace, spec.ClusterDomain), ".")
	s.advertise(domain, ports{}, spec.TLSCluster.Enabled)
	if s.Role == deploy.PD {
		s.Name, s.settings = s.Host, stringOf(spec.Config)
		if spec.ClusterDomain != "" || spec.AcrossK8s {
			s.Name = domain
		}
	}
	if c.sets[set] != nil {
		s.takeTemplate(c.sets[set])
	} else {
		s.takeComponent(spec)
	}
	s.Data.Dir = path.Join(s.Data.Dir, spec.DataSubDir)
	return s
}

// takeTemplate gives a server the pod that its StatefulSet would make.
func (s *server) takeTemplate(set *statefulSet) {
	s.spec = set.Spec.Template.Spec
	s.spec.Volumes = slices.Clone(s.spec.Volumes)
	for _, claim := range set.Spec.VolumeClaimTemplates {
		s.attach(newVolume(claim.Name, fromClaim, claim.Name+"-"+s.Host))
	}
}

// takeComponent gives a server the pod that the operator would make, without its ConfigMap.
func (s *server) takeComponent(spec component1) {
	role := string(s.Role)
	own := container{containerSettings: spec.containerSettings, Name: role,
		Resources: resources{Limits: spec.Limits},
		Mounts:    slices.Clone(spec.AdditionalVolumeMounts)}
	if spec.BaseImage != "" || own.Image == "" {
		own.Image = strings.TrimSuffix(cmp.Or(spec.BaseImage, "pingcap/"+role)+":"+spec.Version,
			":")
	}
	s.spec = podSpec{podSettings: spec.podSettings, SecurityContext: spec.PodSecurityContext,
		ServiceAccount: spec.ServiceAccount, Containers: []container{own},
		Volumes: slices.Clone(spec.AdditionalVolumes)}
	s.attach(newVolume(role, fromClaim, role+"-"+s.Host), mount{Path: s.Data.Dir})
	for _, v := range spec.StorageVolumes {
		var mounts []mount // without a path, AdditionalVolumeMounts has the volume
		if v.MountPath != "" {
			mounts = []mount{{Path: v.MountPath}}
		}
		name := role + "-" + v.Name
		s.attach(newVolume(name, fromClaim, name+"-"+s.Host), mounts...)
	}
	if spec.TLSCluster.Enabled {
		s.attach(newVolume(role+"-tls", fromSecret, s.set+"-cluster-secret"),
			mount{Path: s.tlsDir(), ReadOnly: true})
	}
}
