package faults

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
)

// A pasted outage can have a cluster of tiup. Store N is then on the host hN, beside a TiDB. PD and
// one more TiDB have hosts of their own. All hosts share the file system of the site.
const (
	tiupHome    = "/tiup"
	clusterName = "prod"
	pdHost      = "hpd"
	clientHost  = "hdb"
)

func hostOf(store int) string { return fmt.Sprint("h", store) }
func nodeOf(store int) string { return hostOf(store) + ":20160" }

// Network has the hosts that a command cannot use.
type Network struct {
	// Silent hosts do not answer. Refusing ones answer, and refuse the operator's key.
	// Booting ones answer with a message that the program does not know.
	Silent, Refusing, Booting []string
	// CutAt is the call, from 1, at which a link breaks; 0: none does. With CutAfter, the host has
	// carried that call out. With StaysCut, the host takes no new link afterwards.
	CutAt              int
	CutAfter, StaysCut bool
	// Calls gets the number of calls that the command has made; it may be nil.
	Calls *int
}

// deploy gives the site its hosts, and writes their topology where tiup keeps it. A server that is
// lost has a silent host, or no directory. Any other host may refuse the key.
func (p *person) deploy(r *rand.Rand) {
	addHost := func(host string, lost bool) {
		switch {
		case lost && !oneIn(r, 3):
			p.network.Silent = append(p.network.Silent, host)
		case oneIn(r, 16):
			p.network.Refusing = append(p.network.Refusing, host)
		}
	}
	var stores, clients strings.Builder
	for i, dir := range p.life.dirs {
		addHost(hostOf(i), p.has(i, lostStore))
		fmt.Fprintf(&stores, "  - {host: %s, data_dir: %s, advertise_addr: %q}\n", hostOf(i), dir,
			p.life.addresses[p.life.ids[i]])
		fmt.Fprintf(&clients, "  - {host: %s}\n", hostOf(i))
	}
	addHost(pdHost, !p.withPD)
	if !p.withPD {
		must(p.t, p.mem.RemoveAll(pdDir))
	}
	if len(p.network.Silent) > 0 && oneIn(r, 2) {
		p.network.Silent = append(p.network.Silent, clientHost)
	}
	meta := fmt.Sprintf(`topology:
  pd_servers:
  - {host: %s, data_dir: %s, advertise_client_addr: %q}
  tikv_servers:
%s  tidb_servers:
%s  - {host: %s}
`, pdHost, pdDir, p.pdURL, &stores, &clients, clientHost)
	dir := path.Join(tiupHome, "storage/cluster/clusters", clusterName)
	must(p.t, p.mem.MkdirAll(dir, 0o700))
	store{p.t, p.mem, dir}.write(dir+"/meta.yaml", []byte(meta))
	p.tell("a cluster of tiup; silent: %v; refusing: %v", p.network.Silent, p.network.Refusing)
}

// installKey judges a check while some hosts refuse the key, and then lets them accept it.
func (p *person) installKey(checked screen) {
	if checked.status == 0 || !checked.says("Permission denied") {
		p.find(hostMistaken, "check ends with %d, and must name the refused key", checked.status)
	}
	words := strings.Fields(checked.stdout + checked.stderr)
	for _, name := range slices.Concat(valuesOf(words, "--failed-stores"),
		valuesOf(words, "--without")) {
		host, _, _ := strings.Cut(name, ":")
		if slices.Contains(p.network.Refusing, host) {
			p.find(hostMistaken, "check offers to go on without %s", name)
		}
	}
	p.network.Refusing = nil
}
