package discover

import (
	"regexp"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/engine"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
)

// Cluster has the directories of one cluster on this machine.
type Cluster struct {
	Stores []string `json:"stores"`
	PDs    []string `json:"pd"`

	addresses []string // of PD
}

// groupByCluster puts directories together whose PD has a common address. TiKV writes the addresses
// into last_tikv.toml, and PD into the log of its etcd. A directory without an address forms a
// group of its own. But if there is exactly one other group, the two count as one cluster.
func groupByCluster(fs fsys.FS, f Found) []Cluster {
	out := []Cluster{}
	// add merges a cluster with all clusters that share an address with it.
	add := func(one Cluster) {
		isShared := func(address string) bool { return slices.Contains(one.addresses, address) }
		var rest []Cluster
		for _, c := range out {
			if !slices.ContainsFunc(c.addresses, isShared) {
				rest = append(rest, c)
				continue
			}
			one.Stores = append(c.Stores, one.Stores...)
			one.PDs = append(c.PDs, one.PDs...)
			one.addresses = append(one.addresses, c.addresses...)
		}
		out = append(rest, one)
	}
	for _, dir := range f.PDs {
		add(Cluster{Stores: []string{}, PDs: []string{dir},
			addresses: hosts(pd.Addresses(fs, dir))})
	}
	for _, dir := range f.Stores {
		path := fs.PathJoin(dir, engine.LastConfig)
		settings, err := engine.Settings(path, []byte(read(fs, path)))
		if err != nil {
			settings = nil
		}
		add(Cluster{Stores: []string{dir}, PDs: []string{},
			addresses: hosts(addressPattern.FindAllString(settings["pd.endpoints"], -1))})
	}
	if len(out) == 2 && (out[0].addresses == nil || out[1].addresses == nil) {
		out = []Cluster{{Stores: f.Stores, PDs: f.PDs}}
	}
	return out
}

// addressPattern matches one address in the TOML list pd.endpoints.
var addressPattern = regexp.MustCompile(`[^"',\[\]\s]+`)

// hosts returns host and port of URLs.
func hosts(urls []string) []string {
	var out []string
	for _, u := range urls {
		_, host, found := strings.Cut(u, "://")
		if !found {
			host = u
		}
		out = append(out, strings.TrimSuffix(host, "/"))
	}
	return out
}
