package kubesim

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"flag"
	"fmt"
	"io"
	"math/big"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"
)

// Isolate runs the test again as the first process of new namespaces for processes, mounts and the
// network. It returns true there, and false when that run has ended. All servers end with it.
func Isolate(t *testing.T) bool {
	const inside = "TIKV_REPAIR_KUBESIM"
	if os.Getenv(inside) != "" && os.Getpid() == 1 {
		return true
	}
	t.Parallel()
	_, subtests, _ := strings.Cut(flag.Lookup("test.run").Value.String(), "/")
	cmd := exec.Command("/proc/self/exe",
		append(slices.Clone(os.Args[1:]), "-test.v", "-test.run=^"+t.Name()+"$/"+subtests)...)
	cmd.Env = append(os.Environ(), inside+"=1", "NO_PROXY=*", "no_proxy=*")
	cmd.Stdout = t.Output()
	cmd.Stderr = cmd.Stdout
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL,
		Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNET, Unshareflags: syscall.CLONE_NEWNS}
	runtime.LockOSThread() // Pdeathsig follows the thread
	must(t, cmd.Run())
	return false
}

// IsRoot tells whether this process may become any user. Start needs that for the containers.
func IsRoot() bool {
	users, _ := os.ReadFile("/proc/self/uid_map")
	return os.Geteuid() == 0 && !strings.HasSuffix(string(users), " 1\n")
}

// Cluster is one Kubernetes.
type Cluster struct {
	t   *testing.T
	dir string
	// image has the files of all containers: the path on this machine, by the path there.
	image map[string]string
	api   *http.Client

	mu sync.Mutex
	// containers are those that the kubelet has taken, by the uid of their pod.
	containers map[string]*container
	// starts has NAMESPACE/POD for each start of a container.
	starts []string
	// addresses has the address of each NAMESPACE/POD, and services the services that listen.
	addresses map[string]string
	services  map[string]bool
	// volumes has the directory of each NAMESPACE/CLAIM, and provided the uid of that claim.
	volumes  map[string]string
	provided map[string]string
	// dead are the nodes whose kubelet is silent.
	dead map[string]bool
	// full are the nodes whose kubelet rejects each pod that requests CPU.
	full map[string]bool
	// newVolumesOn has the node for the new claims of a namespace, if a test has chosen one.
	newVolumesOn map[string]string
}

// gateway is the address of this machine in the network of the pods.
const gateway = "10.88.0.1"

// Contexts of kubectl. User has only the rights that a test gives to the user "repair".
const Admin, User = "admin", "arn:test/user@site"

// Start starts the programs of the directory bin, and sets PATH and KUBECONFIG. It needs root.
func Start(t *testing.T, bin string, image map[string]string) *Cluster {
	if os.Getpid() != 1 {
		t.Fatal("call Isolate first: Start changes mounts and the network")
	}
	c := &Cluster{t: t, dir: "/run/kubesim", image: image, containers: map[string]*container{},
		addresses: map[string]string{}, services: map[string]bool{}, volumes: map[string]string{},
		provided: map[string]string{}, dead: map[string]bool{}, full: map[string]bool{},
		newVolumesOn: map[string]string{}}
	must(t, os.Setenv("PATH", bin+":"+os.Getenv("PATH")))
	must(t, os.Setenv("KUBECONFIG", c.path("kubeconfig")))
	must(t, os.Setenv("KUBECACHEDIR", c.path("cache")))
	must(t, shell(`mount -t proc proc /proc; mount -t tmpfs -o mode=755 none /run
		mkdir $1; cd $1; mkdir hosts
		echo 127.0.0.1 localhost > hosts/all; mount --bind hosts/all /etc/hosts
		echo nameserver 127.0.0.1 > resolv.conf
		[ ! -e /etc/resolv.conf ] || mount --bind resolv.conf /etc/resolv.conf
		ip link set lo up; ip link add pods address 02:00:00:00:00:01 up type bridge
		ip address add $2/16 dev pods; ip route add local 10.96.0.0/24 dev lo
		printf 'admin,admin,1,system:masters\nrepair,repair,2\n' > tokens`, c.dir, gateway))
	certificate, key := NewCertificate(t, gateway)
	c.write("tls.crt", certificate)
	c.write("tls.key", key)
	c.write("kubeconfig", fmt.Sprintf(kubeconfig, Admin, User, gateway, c.path("tls.crt")))
	authorities := x509.NewCertPool()
	authorities.AppendCertsFromPEM([]byte(certificate))
	trust := &tls.Config{RootCAs: authorities}
	c.api = &http.Client{Transport: &http.Transport{TLSClientConfig: trust}}

	c.Spawn("etcd", "--data-dir=etcd", "--unsafe-no-fsync")
	c.Spawn("kube-apiserver", "--etcd-servers=http://127.0.0.1:2379",
		"--advertise-address="+gateway,
		"--tls-cert-file=tls.crt", "--tls-private-key-file=tls.key", "--token-auth-file=tokens",
		"--authorization-mode=RBAC", "--service-cluster-ip-range=10.96.0.0/24",
		"--service-account-issuer=test", "--service-account-key-file=tls.key",
		"--service-account-signing-key-file=tls.key",
		"--disable-admission-plugins=ServiceAccount,TaintNodesByCondition")
	Await(t, "the API server", func() bool { return c.request("GET", "/readyz", "", nil) == nil })
	common := []string{"--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0"}
	c.Spawn("kube-scheduler", common...)
	c.Spawn("kube-controller-manager", append(common, "--pvclaimbinder-sync-period=2s",
		"--kube-api-qps=200", "--controllers=statefulset,deployment,replicaset,garbagecollector,"+
			"pvc-protection,pv-protection,persistentvolume-binder,endpoint")...)
	c.addNode(spareNode)
	must(t, c.request("POST", "/apis/storage.k8s.io/v1/storageclasses", `{provisioner: `+provisioner+`,
		metadata: {name: local, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}}`, nil))
	go func() {
		t.Error(http.ListenAndServeTLS(":10250", c.path("tls.crt"), c.path("tls.key"), c.streams()))
	}()
	go repeat(t, c.sync)
	return c
}

const kubeconfig = `{apiVersion: v1, kind: Config, current-context: %[1]q,
  clusters: [{name: c, cluster: {server: "https://%[3]s:6443", certificate-authority: %[4]q}}],
  users: [{name: admin, user: {token: admin}}, {name: repair, user: {token: repair}}],
  contexts: [{name: %[1]q, context: {cluster: c, user: admin}},
    {name: %[2]q, context: {cluster: c, user: repair}}]}`

// Spawn starts a program that runs until the end of the test.
func (c *Cluster) Spawn(program string, args ...string) {
	cmd := exec.Command(program, args...)
	log := c.openLog(filepath.Base(program))
	defer log.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, log, log
	must(c.t, cmd.Start())
}

func (c *Cluster) openLog(name string) *os.File {
	f, err := os.OpenFile(c.path(name+".log"), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o666)
	must(c.t, err)
	return f
}

// KeepLogs copies the output of all programs and containers into a directory.
func (c *Cluster) KeepLogs(dir string) {
	must(c.t, shell(`mkdir -p "$2"; cp $1/*.log "$2"`, c.dir, dir))
}

func (c *Cluster) path(names ...string) string {
	return filepath.Join(c.dir, filepath.Join(names...))
}

func (c *Cluster) write(name, text string) {
	must(c.t, os.MkdirAll(filepath.Dir(c.path(name)), 0o755))
	must(c.t, os.WriteFile(c.path(name), []byte(text), 0o755))
}

// request calls the API server. A body is YAML, or the JSON of a merge patch.
func (c *Cluster) request(method, path, body string, answer any) error {
	req, err := http.NewRequest(method, "https://"+gateway+":6443"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer admin")
	req.Header.Set("Content-Type", "application/yaml")
	if method == "PATCH" {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := c.api.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= 300 {
		return fmt.Errorf("%s %s: %s", method, path, b)
	}
	if err != nil || answer == nil {
		return err
	}
	return json.Unmarshal(b, answer)
}

// quickStart has variables that save kubectl two fifths of its start: it collects no garbage while
// it is small, and it parses its few French help texts instead of all English ones.
const quickStart = "GOGC=off GOMEMLIMIT=256MiB GOMAXPROCS=1 LANG=fr_FR.UTF-8"

// Kubectl runs kubectl as Admin, and returns its output.
func Kubectl(t testing.TB, input string, args ...string) string {
	t.Helper()
	var said strings.Builder
	cmd := exec.Command("kubectl", args...)
	cmd.Env = append(os.Environ(), strings.Fields(quickStart)...)
	cmd.Stdin, cmd.Stderr = strings.NewReader(input), &said
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("kubectl %s: %v: %s", strings.Join(args, " "), err, &said)
	}
	return string(out)
}

// DeletePods deletes pods, and waits until they are gone or replaced. It does not let kubectl wait:
// if a StatefulSet replaces a pod just before kubectl begins to watch it, kubectl never returns.
func DeletePods(t testing.TB, namespace string, pods ...string) {
	t.Helper()
	listUIDs := func(names ...string) []string {
		get := []string{"-n", namespace, "get", "pods", "-o=custom-columns=:.metadata.uid"}
		return strings.Fields(Kubectl(t, "", append(get, names...)...))
	}
	old := listUIDs(pods...)
	Kubectl(t, "", append([]string{"-n", namespace, "delete", "pods", "--wait=false"}, pods...)...)
	Await(t, "the end of the deleted pods", func() bool {
		return !slices.ContainsFunc(listUIDs(), func(uid string) bool {
			return slices.Contains(old, uid)
		})
	})
}

// Await waits for something that takes seconds, also on a busy machine.
func Await(t testing.TB, what string, done func() bool) {
	t.Helper()
	for end := time.Now().Add(3 * time.Minute); !done(); time.Sleep(tick) {
		if time.Now().After(end) {
			t.Fatalf("waited in vain for %s", what)
		}
	}
}

const tick = 300 * time.Millisecond

// repeat calls f until the test ends.
func repeat(t testing.TB, f func()) {
	for ; t.Context().Err() == nil; time.Sleep(tick) {
		f()
	}
}

func shell(script string, args ...string) error {
	out, err := exec.Command("sh",
		append([]string{"-ec", script, "sh"}, args...)...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return nil
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// NewCertificate returns a certificate for servers and clients that is its own authority, and its
// key, as PEM.
func NewCertificate(t testing.TB, hosts ...string) (certificate, key string) {
	own := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "test"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(24 * time.Hour),
		IsCA: true, BasicConstraintsValid: true,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}}
	for _, host := range hosts {
		if ip := net.ParseIP(host); ip != nil {
			own.IPAddresses = append(own.IPAddresses, ip)
		} else {
			own.DNSNames = append(own.DNSNames, host)
		}
	}
	private, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	signed, err := x509.CreateCertificate(rand.Reader, own, own, private.Public(), private)
	must(t, err)
	secret, err := x509.MarshalECPrivateKey(private)
	must(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: signed})),
		string(pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: secret}))
}
