package main

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// afterOutage is some minutes after the last commit of multi5-lost3.
var afterOutage = time.Date(2026, 11, 21, 5, 10, 0, 0, time.UTC)

// wantAt runs a command at a time, and answers no to all questions.
func wantAt(t *testing.T, now time.Time, env func(out *strings.Builder) term.Env, status int,
	line string, texts ...string) {
	t.Helper()
	var out strings.Builder
	e := env(&out)
	e.Now = func() time.Time { return now }
	if got := newApp(e).Run(t.Context(), strings.Fields(line)); got != status {
		t.Fatalf("%s: status %d, want %d\n%s", line, got, status, &out)
	}
	inOrder(t, out.String(), texts...)
}

func (p prod) declining(out *strings.Builder) term.Env {
	return p.env(&hosts.Net{Down: p.down}, out, "no")
}

func TestFutureTIsRefused(t *testing.T) {
	disk := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	env := func(out *strings.Builder) term.Env { return memEnv(disk, out, out) }
	const lost, shanghai = " --failed-stores 1,5,9 --pd /pd", " --to-ts 2026-11-21T13:00:00Z"
	wantAt(t, afterOutage, env, 0, "collect --to-ts consistent -o /reports"+twoStores)
	for _, line := range []string{"reset --yes --pd /pd /store0", "plan /reports" + lost,
		"recover --yes --quick" + lost + twoStores, "collect -o /r /store1", "verify /store1"} {
		wantAt(t, afterOutage, env, 16, line+shanghai, "is in the future", "7h50m0s", "UTC+08:00")
	}
	const dryRun = "recover -n --quick" + lost + twoStores + " --to-ts "
	wantAt(t, afterOutage, env, 16, dryRun+"2026-11-21T10:30:00Z", "UTC+05:30")
	wantAt(t, afterOutage, env, 16, dryRun+"2027-11-21T05:00:00Z", "check the date")
	wantAt(t, afterOutage, env, 0, dryRun+"2026-11-21T13:00:00+08:00")

	slowClock := afterOutage.AddDate(0, 0, -3)
	wantAt(t, slowClock, env, 0, dryRun+"2026-11-21T04:58:57Z")
	wantAt(t, slowClock, env, 0, "collect -o /r /store0 --to-ts 2026-11-21T04:58:57Z")
	wantAt(t, slowClock, env, 16, dryRun+"2026-11-21T13:00:00Z", "newest timestamp of the cluster")
}

// newServing returns a prod in which all servers run.
func newServing(t *testing.T) prod { return servedBy(t, playPD(t)) }

func servedBy(t *testing.T, pd *replay) prod {
	const members = "GET /pd/api/v1/members"
	pd.answers[members] = pd.answers[members][1:] // the first says that PD is starting
	p := newProd(t, pd.URL)
	p.down = nil
	p.runUnits()
	return p
}

func TestNoServerIsStoppedForNothing(t *testing.T) {
	p := newServing(t)
	for _, command := range []string{"reset", "recover"} {
		line := command + " --tiup prod --yes --force=running-servers --to-ts "
		wantAt(t, afterOutage, p.declining, 16, line+"2026-11-21T13:00:00Z", "is in the future")
		wantAt(t, afterOutage, p.declining, 16, line+"2026-11-21T05:09:00Z", "would delete nothing",
			"no server was stopped")
	}
	const declined = 32
	wantAt(t, afterOutage, p.declining, declined, "reset --tiup prod --to-ts 2026-11-21T04:58:57Z",
		"Rewind T 2026-11-21T04:58:", "), 11m3s", "ago deletes about ",
		" commits, up to 2026-11-21T04:5", "until the stop", "Stop these servers?")
	wantAt(t, afterOutage, p.declining, declined,
		"recover --tiup prod --failed-stores h2,h3 --force=living-store --to-ts consistent",
		"Rewind T ", "Stop these servers?")
	p.wantKilled()
}

// A DDL job is open at T.
func TestNoServerIsStoppedForARefusal(t *testing.T) {
	p := newProd(t, "")
	p.far, p.down = fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD()), nil
	pd := playPD(t)
	p.editMeta(func(string) string {
		return `
topology:
  pd_servers: [{host: h1, data_dir: /pd, advertise_client_addr: "` + pd.URL + `"}]
  tikv_servers:
  - {host: h1, port: 1, data_dir: /store0, advertise_addr: "127.0.0.1:20160"}
  - {host: h2, port: 2, data_dir: /store1, advertise_addr: "127.0.0.1:20161"}
  - {host: h3, port: 3, data_dir: /store2, advertise_addr: "127.0.0.1:20162"}`
	})
	p.runUnits()
	const reset = "reset --tiup prod --to-ts "
	now := time.Date(2026, 12, 30, 13, 0, 0, 0, time.UTC)
	wantAt(t, now, p.declining, 1, reset+"2026-12-30T12:51:00Z", "job-at-t",
		"no server was stopped")
	// The recorded PD is that of another cluster. Without it, PD's directory counts.
	pd.Close()
	wantAt(t, now, p.declining, 32, reset+"471501350278791169", "ago deletes about",
		"Stop these servers?")
	// The dry run gets to its end on the locked stores of a real TiDB.
	out := runningProd{prod: p}.want(32, reset+"471501350278791169 --verbose")
	if strings.Contains(out, "only after the stop") {
		t.Error(out)
	}
}

func TestNoServerIsStoppedForDeletedCommits(t *testing.T) {
	p := newProd(t, "")
	p.down = nil
	p.want(0, "reset --quick --to-ts 2026-11-21T04:58:57Z")
	p.runUnits()
	wantAt(t, afterOutage, p.declining, 1, "reset --tiup prod --to-ts 2026-11-21T04:58:59Z",
		"rewound-before", "no server was stopped")
	p.wantKilled()
}

func TestStatusOfAStoppedCluster(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	p.want(0, recoverSite)
	for _, dir := range strings.Fields(twoStores) {
		if err := many.Start(memfs.New(p.far), dir); err != nil {
			t.Fatal(err)
		}
	}
	p.program("systemctl", "echo ActiveState=inactive; echo UnitFileState=disabled")
	out, _ := p.want(0, "status", "is STOPPED now", "tikv-repair check --tiup prod")
	if strings.Contains(out, "Start TiDB") || strings.Contains(out, "TiKV has started") {
		t.Error(out)
	}
}
