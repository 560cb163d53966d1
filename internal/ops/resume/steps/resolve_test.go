package steps

import (
	"context"
	"net"
	"net/netip"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/relocation"
)

// machine has the address 192.0.2.1.
var machine = Machine{
	LookUp: func(_ context.Context, _, name string) (ips []netip.Addr, _ error) {
		for ip := range strings.FieldsSeq(map[string]string{"own": "::ffff:192.0.2.1",
			"other": "192.0.2.2", "alias": "192.0.2.2", "debian": "127.0.1.1",
			"both-own": "127.0.1.1 192.0.2.1", "both-other": "127.0.1.1 192.0.2.2"}[name]) {
			ips = append(ips, netip.MustParseAddr(ip))
		}
		return ips, nil
	},
	Interfaces: func() ([]net.Addr, error) {
		return []net.Addr{&net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)},
			&net.IPNet{IP: net.IPv6loopback, Mask: net.CIDRMask(128, 128)},
			&net.IPNet{IP: net.IPv4(192, 0, 2, 1), Mask: net.CIDRMask(24, 32)}}, nil
	}}

func TestFindOwner(t *testing.T) {
	for want, hosts := range map[relocation.Owner]string{
		relocation.ThisHost:       "192.0.2.1 own both-own localhost LOCALHOST. 127.0.0.9 [::1]",
		relocation.OtherHost:      "192.0.2.2 other both-other 172.31.0.5",
		relocation.Container:      "172.17.0.2 10.88.0.2",
		relocation.UnresolvedName: "gone",
		relocation.LoopbackName:   "debian",
		relocation.UnknownOwner:   "::1",
	} {
		for host := range strings.FieldsSeq(hosts) {
			if got := machine.FindOwner(t.Context(), host+":1"); got != want {
				t.Errorf("%s: owner %d, want %d", host, got, want)
			}
		}
	}
}

func TestIsSameServer(t *testing.T) {
	for _, c := range []struct{ recorded, same, others string }{
		{"127.0.0.1:1", "localhost:1 127.0.0.1:01 [::1]:1 0.0.0.0:1 own:1 debian:1",
			"localhost:2 127.0.0.9:1 other:1 gone:1"},
		{"192.0.2.1:1", "own:1 localhost:1 debian:1", "own:2 other:1"},
		{"other:80", "192.0.2.2:80 alias OTHER.:80", "localhost:80 own:80"},
		{"gone:1", "Gone:1", "localhost:1 lost:1"},
		{"debian:1", "127.0.1.1:1 localhost:1", "own:1 127.0.0.9:1"},
	} {
		for want, all := range map[bool]string{true: c.same, false: c.others} {
			for given := range strings.FieldsSeq(all) {
				got := machine.IsSameServer(t.Context(), "http://"+given, "https://"+c.recorded)
				if got != want {
					t.Errorf("%s for %s: want %t", given, c.recorded, want)
				}
			}
		}
	}
}
