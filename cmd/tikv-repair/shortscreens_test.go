package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/tests/fakepd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/screens"
)

// newThreeHosts returns a cluster of tiup of which only h1 answers.
func newThreeHosts(t *testing.T, s screens.LostSite) prod {
	stopped := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(stopped.Close)
	return newThreeHostsWithPD(t, s, stopped.URL)
}

func newThreeHostsWithPD(t *testing.T, s screens.LostSite, pdURL string) prod {
	p := prod{newTwoSides(t, s.Fixture), t, t.TempDir(), []string{"h2", "h3"}, nil, false}
	t.Setenv("TIUP_HOME", "/tiup")
	t.Setenv("PATH", p.bin)
	p.program("tiup", `echo "$*" >> "$0.log"`)
	p.ofTiup("meta.yaml", fmt.Sprintf(`
topology:
  pd_servers: [{host: h1, data_dir: /pd, deploy_dir: /deploy, advertise_client_addr: %q}]
  tidb_servers: [{host: h1}]
  tikv_servers:
  - {host: h1, data_dir: /store0, advertise_addr: %q}
  - {host: h2, data_dir: /store1, advertise_addr: %q}
  - {host: h3, data_dir: /store2, advertise_addr: %q}`,
		pdURL, s.Addresses[0], s.Addresses[1], s.Addresses[2]))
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

// outage is repaired by a command, while some hosts are down.
type outage struct {
	screens.LostSite
	command string
	down    []string
}

func listOrdinaryOutages() map[string]outage {
	intact := func(fixture string, ports ...int) (s screens.LostSite) {
		s.Fixture = fixture
		for i, port := range ports {
			s.Addresses[i] = fmt.Sprint("127.0.0.1:", port)
		}
		return s
	}
	lost := []string{"h2", "h3"}
	return map[string]outage{
		"a lost site": {screens.LostSites[0], "recover " + screens.LostSites[0].Flags, lost},
		"no rewind":   {screens.LostSites[0], "recover --failed-stores 1,4", lost},
		"a power failure": {intact("v857-power3-tocommit", 45010, 45020, 45030),
			"recover", nil},
		"snapshots": {intact("v857-restored3", 48010, 48020, 48030),
			"recover --to-ts consistent", nil},
		"a rewind": {intact("tidb-mistakes", 20160, 20161, 20162),
			"reset --to-ts 2026-12-30T12:48:31.647Z", nil},
	}
}

// newOutage returns a cluster whose PD answers once tiup has started it.
func newOutage(t *testing.T, o outage) (p prod) {
	var pd *fakepd.PD
	front := fakepd.Serve(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(p.ran(), "start") {
			pd.ServeHTTP(w, r)
		} else {
			http.NotFound(w, r)
		}
	}))
	t.Cleanup(front.Close)
	p = newThreeHostsWithPD(t, o.LostSite, front.URL)
	p.down = o.down
	id := clusterID.FindStringSubmatch(says(t, p.far, 0, "inspect --json /store0"))[1]
	pd = fakepd.New(must(strconv.ParseUint(id, 10, 64)), time.Now())
	t.Cleanup(pd.Close)
	return p
}

func TestOrdinaryOutagesEndWithOneNextCommand(t *testing.T) {
	for name, o := range listOrdinaryOutages() {
		t.Run(name, func(t *testing.T) {
			p := newOutage(t, o)
			wantEnd := func(end string, commands ...string) {
				t.Helper()
				if got := screens.ListCommands(end); !slices.Equal(got, commands) {
					t.Errorf("the commands are %q, want %q", got, commands)
				}
				if rows := screens.CountRows(end); rows > screens.Lines {
					t.Errorf("the result has %d lines", rows)
				}
			}
			repaired := screens.Result(p.onSmallTerminal(o.command + " --yes"))
			want := []string{"resume", "undo"} // undo is the way back
			if strings.Contains(repaired, "List the transactions that may be partially") {
				want = slices.Insert(want, 0, "history") // part of the loss, and no step
			}
			wantEnd(repaired, want...)
			if strings.Contains(repaired, "not compared") {
				t.Error("the verdict contradicts itself")
			}

			steps, end, _ := strings.Cut(p.onSmallTerminal("resume --yes"), "\nData loss")
			wantEnd("Data loss"+end, "status")
			manual, _, _ := strings.Cut(steps, "resume does these steps itself")
			for _, own := range []string{"Stop TiDB", "Start PD", "Start TiKV", "Tell PD"} {
				if strings.Contains(manual, own) {
					t.Errorf("resume tells the operator: %s", own)
				}
			}
			loss, _, _ := strings.Cut(end, "\nLeft for you")
			status := p.onSmallTerminal("status")
			for line := range strings.Lines(loss) {
				if strings.HasPrefix(line, "  ") && !strings.Contains(status, line) {
					t.Errorf("only resume has %q", line)
				}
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
