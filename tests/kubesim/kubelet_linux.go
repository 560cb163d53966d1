package kubesim

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

type metadata struct {
	Name, Namespace, UID, DeletionTimestamp string
	DeletionGracePeriodSeconds              int
	Labels                                  map[string]string
}

func (m metadata) key() string { return m.Namespace + "/" + m.Name }

type pod struct {
	metadata `json:"metadata"`
	Spec     struct {
		NodeName, Subdomain string
		HostAliases         []struct {
			IP        string
			Hostnames []string
		}
		SecurityContext struct{ RunAsUser int }
		Containers      []containerSpec
		Volumes         []volume
	}
}

func (p *pod) url() string { return "/api/v1/namespaces/" + p.Namespace + "/pods/" + p.Name }

// main returns the only container that runs. The operator puts its sidecars first.
func (p *pod) main() containerSpec { return p.Spec.Containers[len(p.Spec.Containers)-1] }

type containerSpec struct {
	Name            string
	Command         []string
	Resources       struct{ Requests struct{ CPU string } }
	SecurityContext struct{ ReadOnlyRootFilesystem bool }
	VolumeMounts    []struct{ Name, MountPath string }
	Env             []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
}

// container is the state of one pod in the kubelet. Cluster.mu guards process.
type container struct {
	*pod
	address, root string
	process       *os.Process // nil: it does not run
	// deleted gets the grace period when the pod is being deleted.
	deleted chan time.Duration
}

// sync is one round of all stand-ins.
func (c *Cluster) sync() {
	c.provision()
	c.proxyServices()
	var pods struct{ Items []*pod }
	if c.request("GET", "/api/v1/pods", "", &pods) != nil {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	gone := maps.Clone(c.containers)
	for _, p := range pods.Items {
		delete(gone, p.UID)
		if p.Spec.NodeName == "" || c.dead[p.Spec.NodeName] {
			continue
		}
		k, known := c.containers[p.UID]
		if !known {
			k = &container{pod: p, root: c.path("pods", p.UID, "root"), address: c.connect(p),
				deleted: make(chan time.Duration, 1)}
			c.containers[p.UID] = k
		}
		if p.DeletionTimestamp != "" {
			k.delete(time.Duration(p.DeletionGracePeriodSeconds) * time.Second)
		}
		if !known {
			go c.supervise(k)
		}
	}
	for uid, k := range gone {
		k.delete(0)
		delete(c.containers, uid)
	}
}

func (k *container) delete(grace time.Duration) {
	select {
	case k.deleted <- grace:
	default:
	}
}

// The tests do not wait as long as a kubelet.
const longestGrace, backOff = 3 * time.Second, 5 * time.Second

// supervise runs a container again and again, until its pod is deleted.
func (c *Cluster) supervise(k *container) {
	c.mu.Lock()
	isFull := c.full[k.Spec.NodeName]
	c.mu.Unlock()
	if isFull && cmp.Or(k.main().Resources.Requests.CPU, "0") != "0" {
		c.report(k, "Failed", 0, `{"waiting":{"reason":"OutOfcpu"}}`)
		return
	}
	c.report(k, "Pending", 0, `{"waiting":{"reason":"ContainerCreating"}}`)
	c.awaitMounts(k)
	for restarts := 0; len(k.deleted) == 0; restarts++ {
		cmd, err := c.run(k)
		if err != nil {
			c.report(k, "Pending", 0, fmt.Sprintf(
				`{"waiting":{"reason":"CreateContainerConfigError","message":%q}}`, err))
		} else {
			c.report(k, "Running", restarts,
				fmt.Sprintf(`{"running":{"startedAt":%q}}`, time.Now().UTC().Format(time.RFC3339)))
			c.awaitEnd(k, cmd)
			c.report(k, "Running", restarts+1, `{"waiting":{"reason":"CrashLoopBackOff"}}`)
		}
		select {
		case <-k.deleted:
			k.delete(0)
		case <-time.After(backOff):
		}
	}
	if c.report(k, "Failed", 0, `{"terminated":{"exitCode":143}}`) {
		_ = c.request("DELETE", k.url(), // it may be gone
			fmt.Sprintf(`{gracePeriodSeconds: 0, preconditions: {uid: %q}}`, k.UID), nil)
	}
}

func (c *Cluster) awaitEnd(k *container, cmd *exec.Cmd) {
	ended := make(chan error)
	go func() { ended <- cmd.Wait() }()
	select {
	case <-ended:
	case grace := <-k.deleted:
		k.delete(0)
		_ = cmd.Process.Signal(syscall.SIGTERM)
		defer time.AfterFunc(min(grace/5, longestGrace), func() { _ = cmd.Process.Kill() }).Stop()
		<-ended
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	k.process = nil
}

// report writes the status of a pod. It returns false if its node is dead.
func (c *Cluster) report(k *container, phase string, restarts int, state string) bool {
	c.mu.Lock()
	dead := c.dead[k.Spec.NodeName]
	c.mu.Unlock()
	if dead {
		return false
	}
	runs, ready := strings.HasPrefix(state, `{"running"`), "False"
	if runs {
		ready = "True"
	}
	_ = c.request("PATCH", k.url()+"/status", fmt.Sprintf(`{"metadata":{"uid":%q},"status":{
		"phase":%q,"podIP":%q,"conditions":[{"type":"Ready","status":%[4]q,"lastTransitionTime":%[5]q},
			{"type":"ContainersReady","status":%[4]q}],
		"containerStatuses":[{"name":%[6]q,"ready":%t,"restartCount":%d,"state":%s}]}}`,
		k.UID, phase, k.address, ready, time.Now().UTC().Format(time.RFC3339), k.main().Name, runs,
		restarts, state), nil) // it may be gone
	return true
}

// makeRoot is the start of the first process of a container. The start scripts need bash as sh.
const makeRoot = `[ $$ = 1 ]; mount --make-rprivate /
mkdir -p $ROOT; cd $ROOT; mkdir -p usr etc dev proc tmp local; chmod $TMP_MODE tmp
for dir in bin lib lib64; do [ -h $dir ] || ln -s usr/$dir $dir; done
put() {
  if [ -d $1 ]; then mkdir -p .$2; elif [ ! -e .$2 ]; then mkdir -p .${2%/*}; : > .$2; fi
  mount --rbind $1 .$2
}
put /usr /usr; put local /usr/local/bin; put /dev /dev; put /etc/alternatives /etc/alternatives
put /bin/bash /bin/sh; mount -t proc proc proc
`

// run starts a container, and returns when its file system is ready.
func (c *Cluster) run(k *container) (*exec.Cmd, error) {
	spec, script := k.main(), makeRoot
	put := func(from, to string) { script += fmt.Sprintf("put %s %s\n", from, to) }
	for _, alias := range k.Spec.HostAliases { // such a pod knows no other name
		script += fmt.Sprintf("echo %s %s >> etc/hosts\n", alias.IP, alias.Hostnames[0])
	}
	if k.Spec.HostAliases == nil {
		put(c.path("hosts", k.Namespace), "/etc/hosts")
	}
	for to, from := range c.image {
		put(from, to)
	}
	const account = "/var/run/secrets/kubernetes.io/serviceaccount"
	put(c.path("tls.crt"), account+"/ca.crt")
	script += "printf admin > ." + account + "/token\n"
	for _, m := range spec.VolumeMounts {
		dir, err := c.prepareVolume(k.pod, m.Name)
		if err != nil {
			return nil, err
		}
		put(dir, m.MountPath)
	}
	script += `echo >&3; exec "$@" 3>&-`
	cmd := k.command([]string{"--net=" + k.network(), "sh", "-ec", script, "sh"}, spec.Command)
	cmd.Env = append(cmd.Env, "ROOT="+k.root, "TMP_MODE=1777")
	if spec.SecurityContext.ReadOnlyRootFilesystem {
		cmd.Env = append(cmd.Env, "TMP_MODE=555")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS}
	log := c.openLog(k.Namespace + "." + k.Name)
	defer log.Close()
	ready, signal, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer ready.Close()
	cmd.Stdout, cmd.Stderr, cmd.ExtraFiles = log, log, []*os.File{signal}
	if err := errors.Join(cmd.Start(), signal.Close()); err != nil {
		return nil, err
	}
	_, _ = ready.Read(make([]byte, 1)) // if the script has failed, the container has crashed
	c.mu.Lock()
	defer c.mu.Unlock()
	k.process, c.starts = cmd.Process, append(c.starts, k.key())
	return cmd, nil
}

// command returns a program of the container, behind some arguments of nsenter.
func (k *container) command(enter, program []string) *exec.Cmd {
	user := fmt.Sprintf("--userspec=%[1]d:%[1]d", k.Spec.SecurityContext.RunAsUser)
	cmd := exec.Command("nsenter",
		slices.Concat(enter, []string{"chroot", user, k.root}, program)...)
	cmd.Env = []string{"PATH=/tools:/usr/local/bin:/usr/sbin:/usr/bin", "HOSTNAME=" + k.Name,
		"KUBERNETES_SERVICE_HOST=" + gateway, "KUBERNETES_SERVICE_PORT=6443",
		"GRPC_DNS_RESOLVER=native"} // TiKV's own resolver would wait for a name server
	fields := map[string]string{"metadata.name": k.Name, "metadata.namespace": k.Namespace}
	for _, v := range k.main().Env {
		cmd.Env = append(cmd.Env,
			v.Name+"="+cmp.Or(v.Value, fields[v.ValueFrom.FieldRef.FieldPath]))
	}
	return cmd
}

// findRunning returns the container of a pod and its process; both are nil unless it runs.
func (c *Cluster) findRunning(namespace, pod string) (*container, *os.Process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, k := range c.containers {
		if k.Namespace == namespace && k.Name == pod && k.process != nil {
			return k, k.process
		}
	}
	return nil, nil
}

// Process returns the first process of a pod; nil unless it runs.
func (c *Cluster) Process(namespace, pod string) *os.Process {
	_, process := c.findRunning(namespace, pod)
	return process
}

// TakeStarts returns a pod for each container of a namespace that has started since the last call.
func (c *Cluster) TakeStarts(namespace string) (pods []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.starts = slices.DeleteFunc(c.starts, func(key string) bool {
		pod, found := strings.CutPrefix(key, namespace+"/")
		if found {
			pods = append(pods, pod)
		}
		return found
	})
	return pods
}

// FillNode leaves no CPU on the node of a pod.
func (c *Cluster) FillNode(namespace, pod string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.full[NodeOf(namespace, pod)] = true
}

// KillNodes powers the nodes of some pods off.
func (c *Cluster) KillNodes(t testing.TB, namespace string, pods ...string) {
	c.cutOff(t, namespace, pods, func(k *container) {
		if k.process != nil {
			_ = k.process.Kill()
		}
		k.delete(0)
	})
}

// SilenceKubelets lets some pods run on, although their nodes are not ready.
func (c *Cluster) SilenceKubelets(t testing.TB, namespace string, pods ...string) {
	c.cutOff(t, namespace, pods, func(*container) {})
}

// cutOff calls strike for the containers of some pods, and does what the node controller would do.
func (c *Cluster) cutOff(t testing.TB, namespace string, pods []string, strike func(*container)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var struck []*container
	for _, k := range c.containers {
		if k.Namespace == namespace && slices.Contains(pods, k.Name) {
			c.dead[k.Spec.NodeName], struck = true, append(struck, k)
			strike(k)
		}
	}
	for _, k := range struck {
		must(t, c.request("PATCH", k.url()+"/status", `{"status":{"conditions":[
			{"type":"Ready","status":"False"},{"type":"ContainersReady","status":"True"}]}}`, nil))
		c.markNode(t, k.Spec.NodeName, "Unknown",
			`[{"key":"node.kubernetes.io/unreachable","effect":"NoSchedule"}]`)
	}
}

// ReviveNode powers the node of a pod on again.
func (c *Cluster) ReviveNode(t testing.TB, namespace, pod string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := NodeOf(namespace, pod)
	c.markNode(t, name, "True", "[]")
	delete(c.dead, name)
	maps.DeleteFunc(c.containers, func(_ string, k *container) bool {
		return k.Spec.NodeName == name
	})
}

func (c *Cluster) markNode(t testing.TB, name, ready, taints string) {
	must(t, c.request("PATCH", "/api/v1/nodes/"+name, `{"spec":{"taints":`+taints+`}}`, nil))
	must(t, c.request("PATCH", "/api/v1/nodes/"+name+"/status",
		`{"status":{"conditions":[{"type":"Ready","status":"`+ready+`"}]}}`, nil))
}
