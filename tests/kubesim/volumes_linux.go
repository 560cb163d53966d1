package kubesim

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// spareNode has the pods without a volume, and the new volumes of pods whose node is dead.
const spareNode = "spare"

// provisioner is the one that provision stands in for. Kubernetes notes it in each claim that it
// finds without a volume, but provision is often faster.
const provisioner = "rancher.io/local-path"

// NodeOf returns the node with the first volumes of a pod. Each pod has its own.
func NodeOf(namespace, pod string) string { return namespace + "-" + pod }

func (c *Cluster) addNode(name string) {
	_ = c.request("POST", "/api/v1/nodes", fmt.Sprintf(`{
		metadata: {name: %[1]s, labels: {kubernetes.io/hostname: %[1]s}},
		status: {allocatable: {cpu: 64, memory: 1Ti, pods: 500},
			conditions: [{type: Ready, status: "True"}], addresses: [{type: InternalIP, address: %s}],
			daemonEndpoints: {kubeletEndpoint: {Port: 10250}}}}`, name, gateway), nil) // it may exist
}

// Volume returns the directory of a claim. A test may fill it before the claim exists.
func (c *Cluster) Volume(namespace, claim string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	key := namespace + "/" + claim
	if c.volumes[key] == "" {
		dir, err := os.MkdirTemp(c.dir, "volume")
		must(c.t, err)
		c.volumes[key] = dir
	}
	return c.volumes[key]
}

// deleteVolumes deletes the directories of the claims of a namespace.
func (c *Cluster) deleteVolumes(namespace string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, dir := range c.volumes {
		if strings.HasPrefix(key, namespace+"/") {
			_ = os.RemoveAll(dir) // a pod that is ending may still write a file
		}
	}
}

// PutNewVolumesBeside gives all later claims a volume on the node of a pod.
func (c *Cluster) PutNewVolumesBeside(namespace, pod string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.newVolumesOn[namespace] = NodeOf(namespace, pod)
}

var podOfClaim = regexp.MustCompile(`\w+-(tikv|pd)-\w+$`)

// provision gives each new claim a local volume.
func (c *Cluster) provision() {
	var claims struct{ Items []struct{ Metadata metadata } }
	// The next round tries again.
	_ = c.request("GET", "/api/v1/persistentvolumeclaims", "", &claims)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, item := range claims.Items {
		m := item.Metadata
		if c.provided[m.key()] == m.UID {
			continue
		}
		node := NodeOf(m.Namespace, podOfClaim.FindString(m.Name))
		if c.provided[m.key()] != "" {
			delete(c.volumes, m.key())
			node = spareNode
		}
		node = cmp.Or(c.newVolumesOn[m.Namespace], node)
		c.provided[m.key()] = m.UID
		c.addNode(node)
		_ = c.request("PATCH", "/api/v1/namespaces/"+m.Namespace+"/persistentvolumeclaims/"+m.Name,
			`{"metadata":{"annotations":{"volume.kubernetes.io/storage-provisioner":"`+provisioner+
				`"}}}`, nil) // the claim may be deleted already
		must(c.t, c.request("POST", "/api/v1/persistentvolumes", fmt.Sprintf(`{
			metadata: {name: pv-%[1]s},
			spec: {capacity: {storage: 1Gi}, accessModes: [ReadWriteOnce], local: {path: /volume},
				storageClassName: local, claimRef: {uid: %[1]q, namespace: %s, name: %s},
				nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [
					{key: kubernetes.io/hostname, operator: In, values: [%s]}]}]}}}}`,
			m.UID, m.Namespace, m.Name, node), nil))
	}
}

type volume struct {
	Name                  string
	PersistentVolumeClaim *struct{ ClaimName string }
	Secret                *struct{ SecretName string }
	DownwardAPI           *struct{}
	ConfigMap             *struct {
		Name  string
		Items []struct{ Key, Path string }
	}
}

// prepareVolume returns the directory for a volume of a pod. It belongs to the user of that pod.
func (c *Cluster) prepareVolume(p *pod, name string) (dir string, err error) {
	v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v volume) bool {
		return v.Name == name
	})]
	own, objects := filepath.Join("pods", p.UID, name), "/api/v1/namespaces/"+p.Namespace
	dir = c.path(own)
	switch {
	case v.PersistentVolumeClaim != nil:
		dir = c.Volume(p.Namespace, v.PersistentVolumeClaim.ClaimName)
	case v.DownwardAPI != nil:
		c.write(own+"/annotations", "")
	case v.Secret != nil:
		var secret struct{ Data map[string][]byte }
		err = c.request("GET", objects+"/secrets/"+v.Secret.SecretName, "", &secret)
		for file, content := range secret.Data {
			c.write(own+"/"+file, string(content))
		}
	case v.ConfigMap != nil:
		var m struct{ Data map[string]string }
		err = c.request("GET", objects+"/configmaps/"+v.ConfigMap.Name, "", &m)
		for file, content := range m.Data {
			c.write(own+"/"+file, content)
		}
		for _, item := range v.ConfigMap.Items {
			c.write(own+"/"+item.Path, m.Data[item.Key])
		}
	}
	user := p.Spec.SecurityContext.RunAsUser
	return dir, errors.Join(err, os.MkdirAll(dir, 0o755),
		filepath.WalkDir(dir, func(file string, _ os.DirEntry, _ error) error {
			_ = os.Lchown(file, user, user) // a running server may have deleted it
			return nil
		}))
}

// deadDiskMark is a file in a volume that no kubelet can mount.
const deadDiskMark = "/unmountable"

// KillDisk makes the volume of a claim unmountable. Its node stays alive.
func (c *Cluster) KillDisk(t testing.TB, namespace, claim string) {
	must(t, os.WriteFile(c.Volume(namespace, claim)+deadDiskMark, nil, 0o644))
}

// awaitMounts returns at once, unless the pod has a dead disk. It then names the cause in an event,
// as a kubelet does, and waits for the deletion of the pod.
func (c *Cluster) awaitMounts(k *container) {
	for _, v := range k.Spec.Volumes {
		if v.PersistentVolumeClaim == nil {
			continue
		}
		claim := v.PersistentVolumeClaim.ClaimName
		if _, err := os.Stat(c.Volume(k.Namespace, claim) + deadDiskMark); err != nil {
			continue
		}
		c.mu.Lock()
		volume := "pv-" + c.provided[k.Namespace+"/"+claim]
		c.mu.Unlock()
		must(c.t, c.request("POST", "/api/v1/namespaces/"+k.Namespace+"/events", fmt.Sprintf(`{
			metadata: {name: e-%s}, type: Warning, reason: FailedMount,
			involvedObject: {kind: Pod, uid: %[1]q, namespace: %s, name: %s},
			message: 'MountVolume.MountDevice failed for volume %q : cannot read superblock'}`,
			k.UID, k.Namespace, k.Name, volume), nil))
		k.delete(<-k.deleted)
		return
	}
}
