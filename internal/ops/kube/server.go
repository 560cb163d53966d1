package kube

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

// server is one instance of TiKV, PD or another component in Kubernetes. It describes the pod and
// its volumes, also while the pod does not exist. Node.Host is the name of the pod.
//
// In this file, "operator 1" and "operator 2" are the major versions of tidb-operator, and a claim
// is a PersistentVolumeClaim.
type server struct {
	deploy.Node
	// spec is the spec of the pod, or of the pod that the operator would create. It may be empty
	// for a client of the cluster, such as TiDB.
	spec podSpec
	// set is its StatefulSet under operator 1, and ordinal its number there.
	set     string
	ordinal int
	// podIdentity has the labels and the owner by which operator 2 knows the pod.
	podIdentity metadata
	// settings is the text of its configuration file; "": unknown.
	settings string
}

// newServer returns a server with the operator's default for its data directory.
func newServer(role deploy.Role, pod string) *server {
	return &server{Node: deploy.Node{Role: role, Host: pod,
		Data: transport.Address{Host: pod, Dir: "/var/lib/" + string(role)}}}
}

// roles are the components that a repair concerns, by their names in both operators.
var roles = map[string]deploy.Role{"pd": deploy.PD, "tso": deploy.TSO,
	"scheduling": deploy.Scheduling, "scheduler": deploy.Scheduling, "router": deploy.Router,
	"resource-manager": deploy.Resources, "tikv": deploy.TiKV, "tidb": deploy.TiDB,
	"tiflash": deploy.TiFlash, "ticdc": deploy.CDC, "pump": deploy.Pump}

// hasData tells whether commands read the volumes of the server.
func (s *server) hasData() bool { return s.Role == deploy.TiKV || s.Role == deploy.PD }

// noteStoreID sets the StoreID of a TiKV from the decimal id that the operator has recorded. It
// ignores a text that is empty, or no number.
func (s *server) noteStoreID(text string) {
	if id, err := strconv.ParseUint(text, 10, 64); err == nil && s.Role == deploy.TiKV {
		s.StoreID = id
	}
}

// ports are those on which a server listens; 0: the default.
type ports struct{ Client, Peer struct{ Port int } }

// advertise sets the addresses of a server from its name in DNS.
func (s *server) advertise(domain string, p ports, tls bool) {
	scheme := "http"
	if tls {
		scheme = "https"
	}
	switch s.Role {
	case deploy.TiKV:
		s.Advertised = fmt.Sprintf("%s:%d", domain, cmp.Or(p.Client.Port, 20160))
	case deploy.PD:
		s.Advertised = fmt.Sprintf("%s://%s:%d", scheme, domain, cmp.Or(p.Client.Port, 2379))
		s.PeerURL = fmt.Sprintf("%s://%s:%d", scheme, domain, cmp.Or(p.Peer.Port, 2380))
	}
}

// container returns the main container of the pod, which is named after the role, such as "tikv".
// It returns the zero value if there is none.
func (s *server) container() container {
	return first(s.spec.Containers, func(c container) bool { return c.Name == string(s.Role) })
}

// attach adds a volume to a spec that has only the container of the server.
func (s *server) attach(v volume, mounts ...mount) {
	s.spec.Volumes = append(s.spec.Volumes, v)
	for _, m := range mounts {
		m.Name = v.name()
		s.spec.Containers[0].Mounts = append(s.spec.Containers[0].Mounts, m)
	}
}

// tlsDir is where both operators mount the certificate of a server.
func (s *server) tlsDir() string { return "/var/lib/" + string(s.Role) + "-tls" }

// volumes returns the volumes of the pod that its main container mounts.
func (s *server) volumes() []volume {
	mounts := s.container().Mounts
	return slices.DeleteFunc(slices.Clone(s.spec.Volumes), func(v volume) bool {
		return !slices.ContainsFunc(mounts, func(m mount) bool { return m.Name == v.name() })
	})
}

// claims returns the names of the claims that the main container mounts.
func (s *server) claims() (names []string) {
	for _, v := range s.volumes() {
		if name := v.objectOf(fromClaim); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// ownClaims returns the claims that belong to this pod alone. Their names end with the name of the
// pod, as tikv-basic-tikv-0 does for basic-tikv-0. Other claims were added by people, and other
// pods may share them.
func (s *server) ownClaims() []string {
	return slices.DeleteFunc(s.claims(),
		func(name string) bool { return !strings.HasSuffix(name, "-"+s.Host) })
}

// dataClaim returns the claim that has the data directory; "" if there is none.
func (s *server) dataClaim() string {
	// Mounts can be nested. Find the innermost one that contains the data directory.
	var nearest mount
	for _, m := range s.container().Mounts {
		if strings.HasPrefix(s.Data.Dir+"/", path.Clean(m.Path)+"/") &&
			len(m.Path) > len(nearest.Path) {
			nearest = m
		}
	}
	isNearest := func(v volume) bool { return v.name() == nearest.Name }
	return first(s.spec.Volumes, isNearest).objectOf(fromClaim)
}

// readConfig takes the data directory and the settings from the ConfigMap of the pod. They differ
// from the spec of the cluster if a change of that spec has not reached the pod.
func (s *server) readConfig(configMaps map[string]*configMap) {
	for _, v := range s.volumes() {
		m := configMaps[v.objectOf(fromConfigMap)]
		if m == nil {
			continue
		}
		// Operator 1 names it in the start script, and operator 2 in the configuration file.
		dirs := engine.DataDirsIn(m.Data["startup-script"] + "\n" + m.Data["config.toml"])
		if len(dirs) > 0 {
			s.Data.Dir = path.Clean(dirs[0])
			s.settings = cmp.Or(m.Data["config-file"], m.Data["config.toml"])
		}
	}
}
