// Package tiup reads what tiup knows of a cluster, and runs tiup to start its servers.
//
// The rules for files and defaults are those of pingcap/tiup, pkg/cluster/spec.
package tiup

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Cluster is one cluster of tiup.
type Cluster struct {
	Name, Version string
	Meta          string // the file with the topology
	// SSHKey is the path of the private key for ssh to all hosts. The other files are for the API
	// of PD; they are empty without TLS.
	SSHKey, CACert, Cert, Key string
	// UserUnits: the servers are units of systemctl --user.
	UserUnits bool
	Nodes     deploy.Nodes
	// ScaleOut is the path of the lock file of an unfinished scale-out; "" if there is none. While
	// Locked is true, tiup refuses start, stop and restart. Otherwise the operator has set it
	// aside: see Unlock.
	ScaleOut string
	Locked   bool

	// tikvRelease is "" if someone has replaced the program of a store: tiup cluster patch.
	tikvRelease string
	// topology is that of meta.yaml.
	topology topology
	// forgotten are lost nodes that a scale-in has removed from Nodes.
	forgotten deploy.Nodes
}

// asideSuffix ends the name of the lock of a scale-out while tiup is not to see it.
const asideSuffix = ".aside"

// Unlock returns the shell command with which the operator sets the lock of a scale-out aside.
func (c *Cluster) Unlock() string {
	return "mv " + hint.Quote(c.ScaleOut) + " " + hint.Quote(c.ScaleOut+asideSuffix)
}

// SSHFlags returns the arguments with which ssh reaches a host of the cluster. They leave the rest
// of the user's configuration in force, and so the check of host keys.
func (c *Cluster) SSHFlags(at transport.Address) (flags []string) {
	nodes := slices.Concat(c.Nodes, c.forgotten)
	i := slices.IndexFunc(nodes, func(n deploy.Node) bool { return n.Data.Host == at.Host })
	// Behind NAT, several hosts have one name and different ports.
	exact := slices.IndexFunc(nodes, func(n deploy.Node) bool { return n.Data == at })
	if exact >= 0 {
		i = exact
	}
	if i < 0 {
		return nil
	}
	if c.SSHKey != "" {
		flags = []string{"-i", c.SSHKey}
	}
	if port := nodes[i].SSHPort; port != 22 {
		flags = append(flags, "-p", strconv.Itoa(port))
	}
	return flags
}

// homeDir returns the directory of tiup's files.
func homeDir() string {
	home, _ := os.UserHomeDir() // Load names the path that is missing
	return cmp.Or(os.Getenv("TIUP_HOME"), path.Join(home, ".tiup"))
}

// maxMeta bounds a topology. That of 1,000 stores has 1 MB, and the parser can need 200 times the
// size in memory.
const maxMeta = 2 << 20

// meta is meta.yaml.
type meta struct {
	User     string
	Version  string `yaml:"tidb_version"`
	Topology topology
}

type topology struct {
	Global struct {
		instance    `yaml:",inline"`
		User        string
		TLS         bool   `yaml:"enable_tls"`
		SystemdMode string `yaml:"systemd_mode"`
	}
	Versions struct{ TiKV, PD string } `yaml:"component_versions"`
	// Monitored has the directories of the exporters, which run on each host.
	Monitored instance

	PD          []instance `yaml:"pd_servers"`
	TSO         []instance `yaml:"tso_servers"`
	Scheduling  []instance `yaml:"scheduling_servers"`
	Router      []instance `yaml:"router_servers"`
	Resources   []instance `yaml:"resource_manager_servers"`
	TiKV        []instance `yaml:"tikv_servers"`
	TiDB        []instance `yaml:"tidb_servers"`
	TiFlash     []instance `yaml:"tiflash_servers"`
	CDC         []instance `yaml:"cdc_servers"`
	KVCDC       []instance `yaml:"kvcdc_servers"`
	Pump        []instance `yaml:"pump_servers"`
	Drainer     []instance `yaml:"drainer_servers"`
	SparkMaster []instance `yaml:"tispark_masters"`
	SparkWorker []instance `yaml:"tispark_workers"`
}

// instance is one server in meta.yaml. An empty field means the global value, or tiup's default.
type instance struct {
	Host       string
	Name       string
	Port       int
	ClientPort int    `yaml:"client_port"` // of PD
	PeerPort   int    `yaml:"peer_port"`
	PeerAddr   string `yaml:"advertise_peer_addr"`
	TCPPort    int    `yaml:"tcp_port"` // of TiFlash
	ManageHost string `yaml:"manage_host"`
	SSHPort    int    `yaml:"ssh_port"`
	Addr       string `yaml:"advertise_addr"`
	ClientAddr string `yaml:"advertise_client_addr"`
	DeployDir  string `yaml:"deploy_dir"`
	DataDir    string `yaml:"data_dir"`
	LogDir     string `yaml:"log_dir"`
	NoExporter bool   `yaml:"ignore_exporter"`
	Offline    bool
	Patched    bool
}

// Load reads the cluster with this name from the files of tiup in home.
func Load(fs fsys.FS, home, name string) (*Cluster, error) {
	all := path.Join(home, "storage/cluster/clusters")
	dir := path.Join(all, name)
	file := path.Join(dir, "meta.yaml")
	b, err := fsys.ReadText(fs, file, maxMeta)
	if errors.Is(err, os.ErrNotExist) {
		e := &errs.Error{Class: errs.ErrUsage, Op: "read", Path: file,
			Reason: "tiup has no cluster " + name,
			Advice: hint.Words("run the command as the user who runs tiup, or set TIUP_HOME")}
		if names, _ := fs.List(all); len(names) > 0 {
			slices.Sort(names)
			e.Advice = hint.Words("specify one of its clusters: " + strings.Join(names, ", "))
		}
		return nil, e
	} else if err != nil {
		return nil, err
	}
	c := &Cluster{Name: name, Meta: file}
	m, err := c.parseMeta(b)
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "read", Path: file,
			Err:    fsys.WithHidden(b, err),
			Advice: hint.Say("omit --tiup, and specify each directory as USER@HOST:DIR")}
	}
	if ok, _ := fsys.Exists(fs, path.Join(dir, "ssh/id_rsa")); ok {
		c.SSHKey = path.Join(dir, "ssh/id_rsa")
	}
	c.UserUnits = m.Topology.Global.SystemdMode == "user"
	if m.Topology.Global.TLS {
		c.CACert, c.Cert, c.Key = dir+"/tls/ca.crt", dir+"/tls/client.crt", dir+"/tls/client.pem"
	}
	c.readScaleOut(fs, path.Join(dir, ".scale-out.yaml"))
	return c, nil
}

// parseMeta decodes meta.yaml, and sets the version and the nodes of the cluster.
func (c *Cluster) parseMeta(b []byte) (m meta, err error) {
	if err := fsys.UnmarshalYAML(b, &m); err != nil {
		return m, err
	}
	c.Version, c.topology = m.Version, m.Topology
	if !slices.ContainsFunc(m.Topology.TiKV, func(i instance) bool { return i.Patched }) {
		c.tikvRelease = cmp.Or(m.Topology.Versions.TiKV, m.Version)
	}
	if c.Nodes, err = m.nodes(); err != nil {
		return m, err
	}
	if len(c.Nodes.Of(deploy.TiKV)) == 0 {
		return m, errors.New("the cluster has no TiKV")
	}
	return m, nil
}

// readScaleOut marks the nodes that the lock of a scale-out lists. tiup has added them to meta.yaml
// before. If the lock cannot be read, they count as all other nodes.
func (c *Cluster) readScaleOut(fs fsys.FS, lock string) {
	file := lock
	if c.Locked, _ = fsys.Exists(fs, lock); !c.Locked {
		file += asideSuffix
	}
	b, err := fsys.ReadText(fs, file, maxMeta)
	if err != nil && !c.Locked {
		return
	}
	c.ScaleOut = lock
	var m meta
	if fsys.UnmarshalYAML(b, &m.Topology) != nil {
		return
	}
	added, _ := m.nodes()
	for i, n := range c.Nodes {
		c.Nodes[i].New = slices.Contains(added.IDs(), n.ID())
	}
}

// nodes returns all servers of the topology, and where each is installed, by node ID. It refuses a
// user or a host that is not safe to give to ssh.
func (m *meta) nodes() (all deploy.Nodes, err error) {
	t := &m.Topology
	for _, group := range []struct {
		role      deploy.Role
		port      int
		instances []instance
	}{
		{deploy.PD, 2379, t.PD},
		{deploy.TSO, 3379, t.TSO},
		{deploy.Scheduling, 3379, t.Scheduling},
		{deploy.Router, 3379, t.Router},
		{deploy.Resources, 3379, t.Resources},
		{deploy.TiKV, 20160, t.TiKV},
		{deploy.TiDB, 4000, t.TiDB},
		{deploy.TiFlash, 9000, t.TiFlash},
		{deploy.CDC, 8300, t.CDC},
		{deploy.KVCDC, 8600, t.KVCDC},
		{deploy.Pump, 8250, t.Pump},
		{deploy.Drainer, 8249, t.Drainer},
		{deploy.SparkMaster, 7077, t.SparkMaster},
		{deploy.SparkWorker, 7078, t.SparkWorker},
	} {
		for _, i := range group.instances {
			n := m.node(group.role, cmp.Or(i.ClientPort, i.TCPPort, i.Port, group.port), i)
			if transport.Parse(n.Data.String()) != n.Data || !n.Data.Remote() {
				return nil, fmt.Errorf("%q is not a user and a host", n.Data.Login())
			}
			all = append(all, n)
		}
	}
	return all, nil
}

// node converts one server, and fills in tiup's defaults. A relative deploy_dir is below the home
// of the user, and a relative data_dir is below the deploy_dir.
func (m *meta) node(role deploy.Role, port int, i instance) deploy.Node {
	g := m.Topology.Global
	user, sub := cmp.Or(m.User, g.User, "tidb"), fmt.Sprintf("%s-%d", role, port)
	home := below(path.Join("/", "home", user),
		cmp.Or(i.DeployDir, path.Join(cmp.Or(g.DeployDir, "deploy"), sub)))
	data := cmp.Or(g.DataDir, "data")
	if path.IsAbs(data) {
		data = path.Join(data, sub)
	}
	n := deploy.Node{Role: role, Host: i.Host, Port: port,
		Data: transport.Address{User: user, Host: cmp.Or(i.ManageHost, i.Host),
			Dir: below(home, cmp.Or(i.DataDir, data))}, Offline: i.Offline}
	switch role {
	case deploy.TiKV:
		n.Advertised = cmp.Or(i.Addr, n.ID())
	case deploy.PD:
		scheme := "http://"
		if g.TLS {
			scheme = "https://"
		}
		n.Name = cmp.Or(i.Name, fmt.Sprintf("pd-%s-%d", i.Host, port))
		n.Advertised = cmp.Or(i.ClientAddr, scheme+n.ID())
		n.PeerURL = cmp.Or(i.PeerAddr,
			scheme+net.JoinHostPort(i.Host, strconv.Itoa(cmp.Or(i.PeerPort, 2380))))
	}
	n.Deploy, n.SSHPort = home, cmp.Or(i.SSHPort, g.SSHPort, 22)
	return n
}

// below returns dir, or its place below parent if it is relative.
func below(parent, dir string) string {
	if dir = strings.TrimSpace(dir); path.IsAbs(dir) {
		return path.Clean(dir)
	}
	return path.Join(parent, dir)
}
