package steps

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// This file tells which machine an address names, as this machine sees it. It looks names
// up, but sends nothing to an address.

// Machine has the two sources of this package.
type Machine struct {
	LookUp     func(ctx context.Context, network, name string) ([]netip.Addr, error)
	Interfaces func() ([]net.Addr, error)
}

// ThisMachine is the machine on which the program runs. Only tests replace it.
var ThisMachine = Machine{net.DefaultResolver.LookupNetIP, net.InterfaceAddrs}

// containerRanges are the default address pools of Docker and Podman.
var containerRanges = []netip.Prefix{netip.MustParsePrefix("172.16.0.0/12"),
	netip.MustParsePrefix("10.88.0.0/15")}

// awsRange is the default network of AWS, which lies within the pool of Docker.
var awsRange = netip.MustParsePrefix("172.31.0.0/16")

func isOfContainer(ip netip.Addr) bool {
	return !awsRange.Contains(ip) &&
		slices.ContainsFunc(containerRanges, func(p netip.Prefix) bool { return p.Contains(ip) })
}

// host is a resolved host name, or an IP address.
type host struct {
	ips []netip.Addr
	// isName is false for an IP address and for localhost, which mean the same on all machines.
	isName bool
}

func (m Machine) resolve(ctx context.Context, name string) host {
	if ip, err := netip.ParseAddr(name); err == nil {
		return host{ips: []netip.Addr{ip.Unmap().WithZone("")}}
	}
	if canonical(name) == "localhost" {
		return host{ips: []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()}}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	ips, _ := m.LookUp(ctx, "ip", name) // a name without an answer has no address
	h := host{isName: true}
	for _, ip := range ips {
		h.ips = append(h.ips, ip.Unmap().WithZone(""))
	}
	return h
}

func canonical(name string) string { return strings.TrimSuffix(strings.ToLower(name), ".") }

// hasInterface tells whether an interface of the machine has one of some addresses.
func (m Machine) hasInterface(ips []netip.Addr) (bool, error) {
	interfaces, err := m.Interfaces()
	return slices.ContainsFunc(interfaces, func(a net.Addr) bool {
		own, err := netip.ParsePrefix(a.String())
		return err == nil && slices.Contains(ips, own.Addr())
	}), err
}

// FindOwner returns who has the address HOST:PORT.
//
// Debian's /etc/hosts gives the name of a machine the address 127.0.1.1, and a clone of the machine
// inherits that line. So only the other addresses of a name count.
func (m Machine) FindOwner(ctx context.Context, address string) relocation.Owner {
	name, _, err := net.SplitHostPort(address)
	if err != nil {
		return relocation.UnknownOwner
	}
	h := m.resolve(ctx, name)
	ips := slices.DeleteFunc(slices.Clone(h.ips), netip.Addr.IsLoopback)
	switch isOwn, err := m.hasInterface(ips); {
	case len(h.ips) == 0:
		return relocation.UnresolvedName
	case len(ips) == 0 && h.isName:
		return relocation.LoopbackName
	case len(ips) == 0, isOwn:
		return relocation.ThisHost
	case err != nil:
		return relocation.UnknownOwner
	case slices.ContainsFunc(ips, isOfContainer):
		return relocation.Container
	}
	return relocation.OtherHost
}

// IsSameServer tells whether the URL given is a spelling of the URL recorded: it has the same port,
// and leads to the same host. The scheme does not matter.
func (m Machine) IsSameServer(ctx context.Context, given, recorded string) bool {
	givenName, givenPort := splitURL(given)
	recordedName, recordedPort := splitURL(recorded)
	if givenName == "" || givenPort != recordedPort {
		return false
	}
	if canonical(givenName) == canonical(recordedName) {
		return true
	}
	g, r := m.resolve(ctx, givenName), m.resolve(ctx, recordedName)
	if slices.ContainsFunc(g.ips, func(ip netip.Addr) bool { return slices.Contains(r.ips, ip) }) {
		return true
	}
	// A server that listens on all interfaces is also reached through loopback. But a recorded name
	// that resolves to loopback does not show that the other addresses of this machine are the old
	// ones: see FindOwner.
	isOwn := func(h host) bool {
		found, _ := m.hasInterface(h.ips) // without interfaces, no address is known to be own
		return found
	}
	isLoopback := func(h host) bool {
		return slices.ContainsFunc(h.ips, netip.Addr.IsLoopback) && (h.isName || isOwn(h)) ||
			slices.ContainsFunc(h.ips, netip.Addr.IsUnspecified)
	}
	return isLoopback(g) && (isLoopback(r) || isOwn(r)) || isOwn(g) && isLoopback(r) && !r.isName
}

// splitURL returns the host and the port of a URL; "" if it does not parse.
func splitURL(text string) (name, port string) {
	u, err := url.Parse(text)
	if err != nil {
		return "", ""
	}
	return u.Hostname(), cmp.Or(strings.TrimLeft(u.Port(), "0"),
		map[string]string{"http": "80", "https": "443"}[u.Scheme])
}
