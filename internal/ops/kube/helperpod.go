package kube

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
)

// The tool reaches a data directory through kubectl exec, but a stopped TiKV or PD has no container
// for that. So the tool starts a helper: an idle pod that mounts the volumes of the server. This
// file builds the helper's manifest from the server's pod spec.

// helperPrefix begins the name of a helper. Its container is helperContainer.
const helperPrefix, helperContainer = "repair-", "repair"

// templatesVariable names a directory with tikv.yaml and pd.yaml: see docs/fleet/kubernetes.
const templatesVariable = "TIKV_REPAIR_POD_TEMPLATES"

// readTemplates reads the user's optional additions to the helpers. Each file is the manifest
// of a Job, and newHelper lays its pod template over the generated pod.
func (h *helpers) readTemplates(fs fsys.FS) error {
	dir := os.Getenv(templatesVariable)
	if dir == "" {
		return nil
	}
	h.templates = map[deploy.Role]json.RawMessage{}
	for _, role := range []deploy.Role{deploy.TiKV, deploy.PD} {
		file := path.Join(dir, string(role)+".yaml")
		text, err := fsys.ReadText(fs, file, 1<<20)
		if err != nil {
			return err
		}
		var job struct {
			Spec struct{ Template map[string]any }
		}
		if err = fsys.UnmarshalYAML(text, &job); err == nil {
			h.templates[role], err = json.Marshal(job.Spec.Template)
		}
		if err != nil {
			return &errs.Error{Class: errs.ErrUsage, Op: "read", Path: file,
				Err: fsys.WithHidden(text, err)}
		}
	}
	return nil
}

// smallRequests satisfy most LimitRanges.
var smallRequests = amounts{CPU: encode("100m"), Memory: encode("256Mi")}

// newIdlePod returns a pod that does nothing, with the image, the user and the limits of a server.
// It has none of its labels, so that neither a Service nor the operator takes it for that server.
// It has no init container and no sidecar either: they may write to the store.
func (c *cluster) newIdlePod(name string, like *server) pod {
	own := like.container()
	own.Name, own.Command = helperContainer, []string{"tail", "-f", "/dev/null"}
	own.Resources.Requests, own.Mounts = smallRequests, nil
	return pod{object: c.newObject("Pod", name), Spec: podSpec{podSettings: like.spec.podSettings,
		SecurityContext: like.spec.SecurityContext, ServiceAccount: like.spec.ServiceAccount,
		GraceSeconds: 1, Containers: []container{own}}}
}

// helperSize selects the requests and the limits of a helper.
type helperSize int

const (
	// unreserved requests nothing. So it fits on a full node, and leaves room for its server.
	unreserved helperSize = iota
	roomy                 // for a namespace whose LimitRange demands requests
	tight                 // for a namespace whose quota has no room for more
)

// memoryAnnotation has the --memory from which the limit of a helper is derived, in bytes.
const memoryAnnotation = "tikv-repair/memory"

// limitsOfHelper returns the limits of a helper. A quota counts them beside those of a server that
// crashes, so the memory follows --memory instead. A limit that the server lacks stays absent.
func (c *cluster) limitsOfHelper(s *server, size helperSize) amounts {
	limits := s.container().Resources.Limits
	// Some lists can exceed --memory: see docs/limits.md.
	memory := 2*c.console.Memory + 1<<30
	if size == tight {
		memory = c.console.Memory + 256<<20
	}
	needsMemoryOfPD := s.Role == deploy.PD && size != tight // a revival runs PD in the helper
	if limits.Memory != nil && !needsMemoryOfPD {
		limits.Memory = encode(fmt.Sprint(memory>>20, "Mi"))
	}
	if limits.CPU != nil && size == tight {
		limits.CPU = encode("1")
	}
	return limits
}

// newHelper returns the pod that has the volumes of a server: its data, logs, keys and
// certificates.
func (c *cluster) newHelper(s *server, size helperSize) json.RawMessage {
	p := c.newIdlePod(helperPrefix+s.Host, s)
	p.Labels["app"] = "tikv-repair"
	p.Annotations = maps.Clone(keepNode)
	p.Spec.NodeName = c.findNodeOfVolume(s)
	p.Spec.Affinity.AntiPod = c.reserveNode(s, p.Spec.NodeName)
	// A cordoned node still has its volumes.
	p.Spec.Tolerations = append(slices.Clip(p.Spec.Tolerations),
		json.RawMessage(`{"key":"node.kubernetes.io/unschedulable","operator":"Exists"}`))
	// A PD that runs in the helper calls itself, and verifies its certificate. So the host name of
	// its peer URL (Loopback) must resolve to the helper.
	if name := c.Server(s.Node).Loopback; name != "" {
		p.Spec.HostAliases = append(slices.Clip(p.Spec.HostAliases),
			hostAlias{"127.0.0.1", []string{name}})
	}

	// The root file system may be read-only, so add an emptyDir for temporary files.
	files := mount{Name: "repair-files", Path: "/repair"}
	p.Spec.Volumes = append(s.volumes(),
		volume{"name": encode(files.Name), "emptyDir": json.RawMessage("{}")})
	own := &p.Spec.Containers[0]
	if own.Resources.Limits = c.limitsOfHelper(s, size); own.Resources.Limits.Memory != nil {
		p.Annotations[memoryAnnotation] = fmt.Sprint(c.console.Memory)
	}
	if size == unreserved {
		own.Resources.Requests = amounts{CPU: encode("0"), Memory: encode("0")}
	}
	own.Mounts = append(slices.Clone(s.container().Mounts), files)
	own.Env = []variable{{Name: "TMPDIR", Value: files.Path}}
	// Copy the server's environment. A mount may have the pod's name in its subPathExpr. So a
	// variable whose value is the pod's name must keep that of the server's pod, s.Host.
	for _, v := range s.container().Env {
		if stringOf(fieldOf(v.ValueFrom, "fieldRef", "fieldPath")) == "metadata.name" {
			v = variable{Name: v.Name, Value: s.Host}
		}
		// Drop a resourceFieldRef: it may name the server's container, which the helper lacks.
		if v.Name != "TMPDIR" && fieldOf(v.ValueFrom, "resourceFieldRef") == nil {
			own.Env = append(own.Env, v)
		}
	}
	return overlay(encode(p), c.helpers.templates[s.Role])
}

// findNodeOfVolume returns the node on which a pod has the data of a server; "" if there is none.
// Most volumes can be attached to only one node at a time.
func (c *cluster) findNodeOfVolume(s *server) (name string) {
	claim := s.dataClaim()
	hasClaim := func(v volume) bool { return v.objectOf(fromClaim) == claim }
	for _, p := range c.pods {
		if p.Spec.NodeName == "" || c.isOnDeadNode(p) ||
			!slices.ContainsFunc(p.Spec.Volumes, hasClaim) {
			continue
		}
		if !p.hasEnded() {
			return p.Spec.NodeName
		}
		if c.nodes[p.Spec.NodeName] != nil { // the volume may still be attached there
			name = p.Spec.NodeName
		}
	}
	return name
}
