package tiup

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/remote"
)

func TestLostHostAsksForNoPassword(t *testing.T) {
	for _, c := range []struct {
		key           string
		doubted, asks bool
	}{{"id_rsa", true, false}, {"id_rsa", false, true}, {"", true, true}, {"", false, true}} {
		d := deployment{Cluster: &Cluster{SSHKey: c.key}}
		route, err := d.Route(t.Context(), remote.Address{Host: "h2"}, c.doubted)
		for _, ban := range []string{"PasswordAuthentication=no",
			"KbdInteractiveAuthentication=no"} {
			if err != nil || slices.Contains(route.SSHFlags, ban) == c.asks {
				t.Errorf("%+v: ssh gets %q; error: %v", c, route.SSHFlags, err)
			}
		}
	}
}
