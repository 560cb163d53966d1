package deploy

import (
	"fmt"
	"net"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// Role is a kind of server, by its name in tiup.
type Role string

// The roles that a repair concerns.
const (
	PD          Role = "pd"
	TSO         Role = "tso"
	Scheduling  Role = "scheduling"
	Router      Role = "router"
	Resources   Role = "resource-manager"
	TiKV        Role = "tikv"
	TiDB        Role = "tidb"
	TiFlash     Role = "tiflash"
	CDC         Role = "cdc"
	KVCDC       Role = "tikv-cdc"
	Pump        Role = "pump"
	Drainer     Role = "drainer"
	SparkMaster Role = "tispark-master"
	SparkWorker Role = "tispark-worker"
)

var (
	// EarlyClients start as soon as TiKV serves. A TiDB that writes a binlog needs Pump.
	EarlyClients = []Role{Pump, TiDB}
	// LateClients have copies or jobs from before the repair, so the operator starts them.
	LateClients = []Role{TiFlash, CDC, KVCDC, Drainer, SparkMaster,
		SparkWorker}
	// Clients are the roles that read or write the data of TiKV. TiProxy reaches only TiDB.
	Clients = slices.Concat(EarlyClients, LateClients)

	// OfPD are PD and its microservices.
	OfPD = []Role{PD, TSO, Scheduling, Router, Resources}
	// Servers are the roles that hold the data.
	Servers = append(slices.Clone(OfPD), TiKV)
)

// Node is one server.
type Node struct {
	Role Role
	// Host and Port name the server. A pod has only one server, so its Port is 0.
	Host string
	Port int
	// Name and PeerURL are those of a member of PD.
	Name, PeerURL string
	// Advertised is the address of a store as PD knows it, or the client URL of a member of PD.
	Advertised string
	// StoreID is the id of its store, as the deployment has last seen it; 0: unknown.
	StoreID uint64
	// Data is the data directory, with the user and the host for Deployment.Route.
	Data transport.Address
	// Offline: a scale-in has begun to remove the node. New: a scale-out has yet to start it.
	Offline, New bool
	// Deploy is the directory in which tiup has installed the server, and SSHPort is that of its
	// host. A pod has neither.
	Deploy  string
	SSHPort int
}

// Unit returns the name in systemd of a server that tiup has installed.
func (n Node) Unit() string { return fmt.Sprintf("%s-%d.service", n.Role, n.Port) }

// ID returns HOST:PORT, as tiup cluster display prints it, or the name of a pod.
func (n Node) ID() string {
	if n.Port == 0 {
		return n.Host
	}
	return net.JoinHostPort(n.Host, strconv.Itoa(n.Port))
}

// HasAddress tells whether PD may know the store by this address. A pod keeps its name if its
// volumes are restored into another namespace.
func (n Node) HasAddress(address string) bool {
	if address == n.Advertised {
		return true
	}
	isPod := n.Port == 0
	return isPod && strings.HasPrefix(address, n.Host+".")
}

// IsStore tells whether a store of PD is, or was, that of the node.
func (n Node) IsStore(s pdstate.Store) bool { return n.StoreID == s.ID || n.HasAddress(s.Address) }

func (n Node) isCurrentStore(s pdstate.Store) bool {
	return n.IsStore(s) && s.State != pdstate.StoreTombstone
}

// AddressIn returns the address by which PD knows the store of the node.
func (n Node) AddressIn(known []pdstate.Store) string {
	if i := slices.IndexFunc(known, n.isCurrentStore); i >= 0 {
		return known[i].Address
	}
	return n.Advertised
}

// OnHost tells whether name is a name of the node's host.
func (n Node) OnHost(name string) bool {
	name = strings.Trim(name, "[]")
	host, _, _ := net.SplitHostPort(n.Advertised)
	return name != "" && (name == n.Host || name == n.Data.Host || name == host)
}

// Is tells whether name is the node's id, address, host, role or directory. With ROLE@ in front, it
// names only nodes of that role.
func (n Node) Is(name string) bool {
	name = strings.TrimPrefix(name, string(n.Role)+"@")
	at := transport.Parse(name)
	isAddress := name != "" && name == n.Advertised
	isDir := n.OnHost(at.Host) && path.Clean(at.Dir) == n.Data.Dir
	return name == n.ID() || name == string(n.Role) || n.OnHost(name) || isAddress || isDir
}

// Nodes is a list of servers.
type Nodes []Node

// Where returns the nodes for which f is true.
func (ns Nodes) Where(f func(Node) bool) Nodes {
	return slices.DeleteFunc(slices.Clone(ns), func(n Node) bool { return !f(n) })
}

// Of returns the nodes that have one of the roles.
func (ns Nodes) Of(roles ...Role) Nodes {
	return ns.Where(func(n Node) bool { return slices.Contains(roles, n.Role) })
}

// Named returns the nodes that have one of the names; see Node.Is.
func (ns Nodes) Named(names ...string) Nodes {
	return ns.Where(func(n Node) bool { return slices.ContainsFunc(names, n.Is) })
}

// Without returns the nodes that are not among the others.
func (ns Nodes) Without(others Nodes) Nodes {
	return ns.Where(func(n Node) bool { return !slices.Contains(others, n) })
}

// Among returns the nodes that are among the others.
func (ns Nodes) Among(others Nodes) Nodes { return ns.Without(ns.Without(others)) }

// IDs returns the ids of the nodes.
func (ns Nodes) IDs() (ids []string) {
	for _, n := range ns {
		ids = append(ids, n.ID())
	}
	return ids
}

// Dirs returns the data directories as USER@HOST:DIR.
func (ns Nodes) Dirs() (dirs []string) {
	for _, n := range ns {
		dirs = append(dirs, n.Data.String())
	}
	return dirs
}

// CurrentStores returns the nodes that PD knows as stores, and not as tombstones. A deployment may
// still list a node after a scale-in. known are the stores of PD. If there are none, PD could not
// tell, and all nodes of TiKV are returned.
func (ns Nodes) CurrentStores(known []pdstate.Store) Nodes {
	return ns.Of(TiKV).Where(func(n Node) bool {
		return len(known) == 0 || slices.ContainsFunc(known, n.isCurrentStore)
	})
}
