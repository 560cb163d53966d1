package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/screens"
)

// newThreeHosts returns a cluster of tiup of which only h1 answers.
func newThreeHosts(t *testing.T, s screens.LostSite) prod {
	stopped := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(stopped.Close)
	p := prod{newTwoSides(t, s.Fixture), t, t.TempDir(), []string{"h2", "h3"}, nil}
	t.Setenv("TIUP_HOME", "/tiup")
	t.Setenv("PATH", p.bin)
	p.program("tiup", "")
	p.ofTiup("meta.yaml", fmt.Sprintf(`
topology:
  pd_servers: [{host: h1, data_dir: /pd, deploy_dir: /deploy, advertise_client_addr: %q}]
  tidb_servers: [{host: h1}]
  tikv_servers:
  - {host: h1, data_dir: /store0, advertise_addr: %q}
  - {host: h2, data_dir: /store1, advertise_addr: %q}
  - {host: h3, data_dir: /store2, advertise_addr: %q}`,
		stopped.URL, s.Addresses[0], s.Addresses[1], s.Addresses[2]))
	return p
}

// onSmallTerminal runs a command with --tiup prod, and returns all that the operator sees.
func (p prod) onSmallTerminal(line string) string {
	p.t.Helper()
	var out strings.Builder
	e := p.env(&hosts.Net{Down: p.down}, &out, "")
	e.OutColumns = func() int { return screens.Columns }
	status := newApp(e).Run(p.t.Context(), strings.Fields(line+" --tiup prod --progress=none"))
	p.t.Logf("%s\n%s", line, &out)
	if status != 0 {
		p.t.Fatalf("exit status %d", status)
	}
	return out.String()
}

func TestTiupResultFitsASmallTerminal(t *testing.T) {
	for i, s := range screens.LostSites {
		if !fixtures.Takes(i, 2) {
			continue
		}
		t.Run(s.Fixture, func(t *testing.T) {
			p := newThreeHosts(t, s)
			if err := s.Check(p.onSmallTerminal("recover --yes " + s.Flags)); err != nil {
				t.Error(err)
			}
		})
	}
}

// Without a preview, the result has the loss. Its details need --verbose, or --json.
func TestLossWithoutAPreview(t *testing.T) {
	s := screens.LostSites[0]
	p := newThreeHosts(t, s)
	out := p.onSmallTerminal("recover --yes --quiet " + s.Flags)
	_, result, hasLoss := strings.Cut("\n"+out, "\nData loss\n")
	if n := 1 + strings.Count(result, "\n"); !hasLoss || n > screens.Lines {
		t.Errorf("the result has %d lines", n)
	}
	for flag, details := range map[string][]string{
		"--verbose": {"unlikely", "table 281474976710655", "1m39s after the loss begins"},
		"--json":    {`"certainty": "unlikely"`, "table 281474976710655", "checkpoint_ts"},
	} {
		brief, full := p.onSmallTerminal("status"), p.onSmallTerminal("status "+flag)
		for _, detail := range details {
			if strings.Contains(brief, detail) ||
				!strings.Contains(strings.Join(strings.Fields(full), " "), detail) {
				t.Errorf("%q is not only in status %s", detail, flag)
			}
		}
	}
}
