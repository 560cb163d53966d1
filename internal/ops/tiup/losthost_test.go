package tiup

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
)

func TestLostHostAsksForNoPassword(t *testing.T) {
	for _, c := range []struct {
		key           string
		doubted, asks bool
	}{{"id_rsa", true, false}, {"id_rsa", false, true}, {"", true, true}, {"", false, true}} {
		d := deployment{Cluster: &Cluster{SSHKey: c.key}}
		route, err := d.Route(t.Context(), transport.Address{Host: "h2"}, c.doubted)
		for _, ban := range []string{"PasswordAuthentication=no",
			"KbdInteractiveAuthentication=no"} {
			if err != nil || slices.Contains(route.SSHFlags, ban) == c.asks {
				t.Errorf("%+v: ssh gets %q; error: %v", c, route.SSHFlags, err)
			}
		}
	}
}

func TestScaleInNamesTheRiskOfWaiting(t *testing.T) {
	pd, tikv := deploy.Node{Role: deploy.PD}, deploy.Node{Role: deploy.TiKV}
	for _, lost := range []deploy.Nodes{{pd}, {tikv}, {pd, tikv}} {
		said := strings.Join(deployment{Cluster: &Cluster{}}.Replace(lost).Warnings, "\n")
		if strings.Contains(said, "can destroy the commits") != (len(lost) == 2) {
			t.Errorf("for %v, the step warns: %s", lost, said)
		}
	}
}
