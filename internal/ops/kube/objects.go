package kube

import (
	"encoding/json"
	"slices"
	"time"
)

// These types have the fields of Kubernetes that this package reads or copies. A field that it only
// copies stays raw JSON.
//
// A "server" is a pod of the cluster, such as a TiKV. If a server does not run, the tool reaches
// its files through a "helper": a pod that the tool creates, and that mounts the same volumes.

type metadata struct {
	Name        string            `json:"name,omitempty"`
	Namespace   string            `json:"namespace,omitempty"`
	UID         string            `json:"uid,omitempty"`
	Labels      map[string]string `json:"labels,omitempty"`
	Annotations map[string]string `json:"annotations,omitempty"`
	Finalizers  []string          `json:"finalizers,omitempty"`
	Owners      []owner           `json:"ownerReferences,omitempty"`
	// Deleted is set while the object is being deleted. The kubelet sets Grace to 0 when the
	// containers of a pod have ended. So does kubectl delete --force.
	Deleted string `json:"deletionTimestamp,omitempty"`
	Grace   *int64 `json:"deletionGracePeriodSeconds,omitempty"`
}

// object is what all objects have.
type object struct {
	APIVersion string `json:"apiVersion,omitempty"`
	Kind       string `json:"kind,omitempty"`
	metadata   `json:"metadata"`
}

func (o object) name() string { return o.Name }

// first returns the first element that matches; the zero value if there is none.
func first[T any](all []T, matches func(T) bool) (found T) {
	if i := slices.IndexFunc(all, matches); i >= 0 {
		return all[i]
	}
	return found
}

// byName returns objects by their names.
func byName[T interface{ name() string }](objects []T) map[string]*T {
	all := map[string]*T{}
	for i, o := range objects {
		all[o.name()] = &objects[i]
	}
	return all
}

type owner struct {
	APIVersion string `json:"apiVersion"`
	Kind       string `json:"kind"`
	Name       string `json:"name"`
	UID        string `json:"uid"`
	Controller bool   `json:"controller"`
}

type pod struct {
	object
	Spec   podSpec   `json:"spec"`
	Status podStatus `json:"status,omitzero"`
}

// podSettings are the fields that a helper copies from its server, so that it can run on the same
// nodes and in the same way. tidb-operator's TidbCluster has most of them under the same names.
type podSettings struct {
	ImagePullSecrets  json.RawMessage   `json:"imagePullSecrets,omitempty"`
	AutomountToken    *bool             `json:"automountServiceAccountToken,omitempty"`
	NodeSelector      map[string]string `json:"nodeSelector,omitempty"`
	Tolerations       []json.RawMessage `json:"tolerations,omitempty"`
	PriorityClassName string            `json:"priorityClassName,omitempty"`
	RuntimeClassName  string            `json:"runtimeClassName,omitempty"`
	HostNetwork       bool              `json:"hostNetwork,omitempty"`
	HostUsers         *bool             `json:"hostUsers,omitempty"`
	HostAliases       []hostAlias       `json:"hostAliases,omitempty"`
	DNSPolicy         string            `json:"dnsPolicy,omitempty"`
	DNSConfig         json.RawMessage   `json:"dnsConfig,omitempty"`
	// Only the node affinity is copied. reserveNode gives a helper its own anti-affinity.
	Affinity struct {
		Node    json.RawMessage `json:"nodeAffinity,omitempty"`
		AntiPod podAffinity     `json:"podAntiAffinity,omitzero"`
	} `json:"affinity,omitzero"`
}

type hostAlias struct {
	IP    string   `json:"ip"`
	Names []string `json:"hostnames"`
}

type podSpec struct {
	podSettings
	SecurityContext json.RawMessage `json:"securityContext,omitempty"`
	ServiceAccount  string          `json:"serviceAccountName,omitempty"`
	NodeName        string          `json:"nodeName,omitempty"`
	SchedulerName   string          `json:"schedulerName,omitempty"`
	GraceSeconds    int64           `json:"terminationGracePeriodSeconds,omitempty"`
	Containers      []container     `json:"containers"`
	Volumes         []volume        `json:"volumes,omitempty"`
}

// containerSettings is podSettings for a container.
type containerSettings struct {
	Image           string          `json:"image"`
	ImagePullPolicy string          `json:"imagePullPolicy,omitempty"`
	SecurityContext json.RawMessage `json:"securityContext,omitempty"`
	Env             []variable      `json:"env,omitempty"`
	EnvFrom         json.RawMessage `json:"envFrom,omitempty"`
}

type container struct {
	containerSettings
	Name      string    `json:"name"`
	Command   []string  `json:"command,omitempty"`
	Resources resources `json:"resources,omitzero"`
	Mounts    []mount   `json:"volumeMounts,omitempty"`
}

// hasReadOnlyRoot tells whether the container may have no place for a copy of this program.
func (c container) hasReadOnlyRoot() bool {
	var security struct{ ReadOnlyRootFilesystem bool }
	err := json.Unmarshal(c.SecurityContext, &security)
	return err == nil && security.ReadOnlyRootFilesystem
}

type resources struct {
	Requests amounts `json:"requests,omitzero"`
	Limits   amounts `json:"limits,omitzero"`
}

// amounts are numbers or strings, such as 2 or "4Gi".
type amounts struct {
	CPU    json.RawMessage `json:"cpu,omitempty"`
	Memory json.RawMessage `json:"memory,omitempty"`
}

type variable struct {
	Name      string          `json:"name"`
	Value     string          `json:"value,omitempty"`
	ValueFrom json.RawMessage `json:"valueFrom,omitempty"`
}

type mount struct {
	Name        string `json:"name"`
	Path        string `json:"mountPath"`
	SubPath     string `json:"subPath,omitempty"`
	SubPathExpr string `json:"subPathExpr,omitempty"`
	ReadOnly    bool   `json:"readOnly,omitempty"`
}

// volume is an element of a pod's volumes, such as {"name": "tls", "secret": {"secretName": "x"}}.
// It is a map, so that a volume of any kind can be copied.
type volume map[string]json.RawMessage

// source is a kind of volume, with the field that names its object.
type source struct{ kind, field string }

var (
	fromClaim     = source{"persistentVolumeClaim", "claimName"}
	fromSecret    = source{"secret", "secretName"}
	fromConfigMap = source{"configMap", "name"}
)

func newVolume(name string, from source, object string) volume {
	return volume{"name": encode(name), from.kind: encode(map[string]string{from.field: object})}
}

func (v volume) name() string { return stringOf(v["name"]) }

// objectOf returns the name of the claim, Secret or ConfigMap; "" for a volume of another kind.
func (v volume) objectOf(from source) string { return stringOf(fieldOf(v[from.kind], from.field)) }

type condition struct{ Type, Status, Message string }

type conditions []condition

// find returns the condition of a type; it is zero if there is none.
func (all conditions) find(kind string) condition {
	return first(all, func(c condition) bool { return c.Type == kind })
}

type podStatus struct {
	Phase, Message    string
	Conditions        conditions
	ContainerStatuses []containerStatus
}

type containerStatus struct {
	Name         string
	RestartCount int
	State        struct {
		Running *struct{ StartedAt time.Time }
		Waiting struct{ Reason, Message string }
	}
}

// statusOf returns the status of a container; it is zero until a kubelet has seen the pod.
func (p *pod) statusOf(name string) containerStatus {
	return first(p.Status.ContainerStatuses, func(s containerStatus) bool { return s.Name == name })
}

// hasEnded tells whether no container of the pod runs, or ever will.
func (p *pod) hasEnded() bool {
	if p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" {
		return true
	}
	neverScheduled := p.Spec.NodeName == ""
	graceIsOver := p.Grace != nil && *p.Grace == 0
	return p.Deleted != "" && (neverScheduled || graceIsOver)
}

type node struct {
	object
	Spec   struct{ Unschedulable bool }
	Status struct{ Conditions conditions }
}

func (n *node) isReady() bool { return n.Status.Conditions.find("Ready").Status == "True" }

// claim is a PersistentVolumeClaim.
type claim struct {
	object
	Spec struct {
		AccessModes                         []string
		VolumeName                          string
		DataSourceRef, DataSource, Selector json.RawMessage
	}
	Status struct{ Phase string }
}

// hasVolume tells whether a pod may get data from the claim. One that is not bound yet may: a
// volume can be restored from its snapshot when the first pod needs it.
func (c *claim) hasVolume() bool { return c != nil && c.Deleted == "" && c.Status.Phase != "Lost" }

// isBlank tells whether the claim will get an empty volume, on the node of the first pod that uses
// it.
func (c *claim) isBlank() bool {
	return c.Status.Phase == "Pending" && c.Spec.VolumeName == "" && c.Spec.Selector == nil &&
		c.Spec.DataSource == nil && c.Spec.DataSourceRef == nil
}

type configMap struct {
	object
	Data map[string]string `json:"data"`
}

type statefulSet struct {
	object
	Spec struct {
		Replicas             int
		Template             pod
		VolumeClaimTemplates []object
		Retention            struct{ WhenScaled string } `json:"persistentVolumeClaimRetentionPolicy"`
	}
	// The revisions differ while an upgrade has not reached all pods.
	Status struct{ CurrentRevision, UpdateRevision string }
}
