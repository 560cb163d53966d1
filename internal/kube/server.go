package kube

import (
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/deploy"
	"github.com/tikv-repair/tikv-repair/remote"
)

// server is one pod of the cluster, also while that pod does not exist.
type server struct {
	deploy.Node
	// spec is that of its pod, or of the pod that the operator would make. A client needs none.
	spec podSpec
	// set is its StatefulSet under operator 1, and ordinal its number there.
	set     string
	ordinal int
	// marks are the labels and the owner by which operator 2 knows the pod.
	marks metadata
	// settings is the configuration file of a member of PD.
	settings string
}

// newServer returns a server with the operator's default for its data directory.
func newServer(role deploy.Role, pod string) *server {
	return &server{Node: deploy.Node{Role: role, Host: pod,
		Data: remote.Address{Host: pod, Dir: "/var/lib/" + string(role)}}}
}

// roles are the components that a repair concerns, by their names in both operators.
var roles = map[string]deploy.Role{"pd": deploy.PD, "tso": deploy.TSO,
	"scheduling": deploy.Scheduling, "scheduler": deploy.Scheduling, "router": deploy.Router,
	"resource-manager": deploy.Resources, "tikv": deploy.TiKV, "tidb": deploy.TiDB,
	"tiflash": deploy.TiFlash, "ticdc": deploy.CDC, "pump": deploy.Pump}

// hasData tells whether commands read the volumes of the server.
func (s *server) hasData() bool { return s.Role == deploy.TiKV || s.Role == deploy.PD }

// noteStoreID takes the id that the operator has noted for a store, if it has.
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

// container returns that of TiKV or PD among the containers of the pod.
func (s *server) container() container {
	for _, c := range s.spec.Containers {
		if c.Name == string(s.Role) {
			return c
		}
	}
	return container{}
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

// volumes returns those that the container of the server mounts.
func (s *server) volumes() []volume {
	mounts := s.container().Mounts
	return slices.DeleteFunc(slices.Clone(s.spec.Volumes), func(v volume) bool {
		return !slices.ContainsFunc(mounts, func(m mount) bool { return m.Name == v.name() })
	})
}

// claims returns the claims among these volumes.
func (s *server) claims() (names []string) {
	for _, v := range s.volumes() {
		if name := v.objectOf(fromClaim); name != "" {
			names = append(names, name)
		}
	}
	return names
}

// ownClaims leaves out the claims that people have added, and that other pods may share.
func (s *server) ownClaims() []string {
	return slices.DeleteFunc(s.claims(),
		func(name string) bool { return !strings.HasSuffix(name, "-"+s.Host) })
}

// dataClaim returns the claim that has the data directory; "" if there is none.
func (s *server) dataClaim() string {
	var nearest mount
	for _, m := range s.container().Mounts {
		if strings.HasPrefix(s.Data.Dir+"/", path.Clean(m.Path)+"/") &&
			len(m.Path) > len(nearest.Path) {
			nearest = m
		}
	}
	for _, v := range s.spec.Volumes {
		if v.name() == nearest.Name {
			return v.objectOf(fromClaim)
		}
	}
	return ""
}

// These find the data directory in the start script of operator 1, and in the configuration file
// of operator 2.
var (
	dataDirFlag    = regexp.MustCompile(`--data-dir=(/[^\s"]*)`)
	dataDirSetting = regexp.MustCompile(`(?m)^\s*data-dir *= *['"](/[^'"]*)`)
)

// readConfig takes the data directory and the settings from the ConfigMap of the pod. They differ
// from the spec of the cluster if a change of that spec has not reached the pod.
func (s *server) readConfig(configMaps map[string]*configMap) {
	for _, v := range s.volumes() {
		m := configMaps[v.objectOf(fromConfigMap)]
		if m == nil {
			continue
		}
		dir := dataDirFlag.FindStringSubmatch(m.Data["startup-script"])
		if dir == nil {
			dir = dataDirSetting.FindStringSubmatch(m.Data["config.toml"])
		}
		if dir != nil {
			s.Data.Dir = path.Clean(dir[1])
			s.settings = cmp.Or(m.Data["config-file"], m.Data["config.toml"])
		}
	}
}
