package main

import (
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// runUnits gives all hosts a systemd whose units run, and are enabled.
func (p prod) runUnits() {
	p.program("systemctl", `case $1 in
show)
  unit=$0-${3%.service}
  [ -e $unit.kill ] || echo ActiveState=active
  [ -e $unit.disable ] && echo UnitFileState=disabled || echo UnitFileState=enabled ;;
disable | kill) for word; do case $word in ?*-[0-9]*) : > $0-$word.$1 ;; esac; done ;;
esac`)
}

// wantKilled fails unless exactly these units were disabled and killed. They must be sorted.
func (p prod) wantKilled(units ...string) {
	p.t.Helper()
	for _, action := range []string{".disable", ".kill"} {
		var got []string
		for _, file := range must(filepath.Glob(p.bin + "/*" + action)) {
			got = append(got, file[len(p.bin+"/systemctl-"):len(file)-len(action)])
		}
		if !slices.Equal(got, units) {
			p.t.Fatalf("%s: %s, not %s", action, got, units)
		}
	}
}

// newLostSite returns a prod without h2 and h3.
func newLostSite(t *testing.T, pdURL string) prod {
	p := newProd(t, pdURL)
	p.down = []string{"h2", "h3"}
	return p
}

const (
	recoverSite    = "recover --quick --failed-stores h2,h3"
	nodesOfH1      = "prod -y -N h1:2379,h1:1,h1:2,h1:4000"
	startAndEnable = "$ tiup cluster start " + nodesOfH1 + " $ tiup cluster enable " + nodesOfH1
)

var unitsOfH1 = []string{"pd-2379", "tidb-4000", "tikv-1", "tikv-2"}

func TestTiupStopsOnlyForAPersonOrANamedProblem(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	p.runUnits()
	p.want(8, "check --quick", "asks for confirmation, and then stops the entire cluster",
		"--failed-stores h2,h3")
	p.want(11, recoverSite+" --yes", "running-servers: ", "--force=running-servers")
	p.want(11, "clean --without h2,h3")
	p.want(16, recoverSite+" --yes --force=running-servers,typo")
	p.want(16, recoverSite+" --to-ts noon")
	p.want(0, recoverSite+" --dry-run --force=running-servers")
	p.wantKilled()

	out, _ := p.want(0, recoverSite+" --yes --force=running-servers", "tikv-repair resume")
	p.wantKilled(unitsOfH1...)
	cleaned, _ := p.want(0, "clean")
	if strings.Contains(out+cleaned, "cluster start") || p.ran() != "" {
		t.Errorf("only resume may start the servers:\n%s\n%s\n%s", out, cleaned, p.ran())
	}
}

// storesInUse is a file system in which TiKV holds the locks of some stores.
type storesInUse struct {
	fsys.FS
	prefixes []string // of their directories
}

func (fs storesInUse) LockFile(name string, kind fsys.LockKind, mode fsys.LockMode) (
	io.Closer, error) {
	isBelow := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	if slices.ContainsFunc(fs.prefixes, isBelow) && mode != fsys.LockProbe {
		return nil, &errs.Error{Class: errs.ErrInUse, Op: "lock", Path: name}
	}
	return fs.FS.LockFile(name, kind, mode)
}

func TestTiupAdvisesQuickWhileSurvivorsRun(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	p.runUnits()
	// The fixture has no SST that would take time to read.
	must(many.AddSST(memfs.New(p.far), "/store0", 6, time.Now(),
		[]report.Record{{CF: scan.CFDefault, Key: mvcc.DataKey([]byte("k"), 1),
			Value: []byte("v")}}))
	var out strings.Builder
	network := &hosts.Net{Down: p.down}
	e := p.env(network, &out, "")
	network.Far = func(_ transport.Address, pipes io.ReadWriteCloser) {
		far := memEnv(p.far, nil, nil)
		far.FS = storesInUse{far.FS, []string{"/store"}}
		term.ServeFar(t.Context(), far, addCommands, pipes)
	}
	e.LongRead = 1
	newApp(e).Run(t.Context(), []string{"check", "--tiup", "prod"})
	contains(t, lastCommand(t, out.String()), "recover ", " --quick")
}

func TestTiupSaysHowToEnableUnits(t *testing.T) {
	pd := playPD(t)
	const members = "GET /pd/api/v1/members"
	pd.answers[members] = pd.answers[members][1:] // the first says that PD is starting
	p := newLostSite(t, pd.URL)
	p.runUnits()
	const declined = 32 // the preview gets a no
	afterNo, _ := p.want(declined, recoverSite,
		"MAY STILL SERVE: PD and 2 of 5 stores run. Stop these servers?")
	p.wantKilled(unitsOfH1...)
	afterRefusal, _ := p.want(1, recoverSite+" --to-ts 2020-01-01T00:00:00Z")
	for _, out := range []string{afterNo, afterRefusal} {
		if !strings.HasSuffix(out,
			"cluster start "+nodesOfH1+" && tiup cluster enable "+nodesOfH1) {
			t.Errorf("the last line does not start the cluster: %s", out)
		}
	}
	p.want(0, recoverSite)
	if out, _ := p.want(0, "undo", startAndEnable); strings.Contains(out, "do not start any "+
		"server") {
		t.Errorf("undo contradicts itself: %s", out)
	}
	p.want(0, "status", startAndEnable)
}

// The advice on the units must not contradict the result, in whichever form that is printed.
func TestTiupAdvisesNoStartOfDamagedStores(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	p.runUnits()
	p.want(0, recoverSite+" --yes --force=running-servers")
	p.want(0, "undo", startAndEnable)
	logs, err := p.far.List("/store0/db")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range logs {
		if strings.HasSuffix(name, ".log") {
			withPDs{t, p.far}.must(fsys.ReplaceFile(memfs.New(p.far), "/store0/db/"+name, ".tmp",
				[]byte(strings.Repeat("damage", 20000)), ""))
		}
	}
	for _, line := range []string{"status", "status --json"} {
		out, _ := p.want(0, line, "do not start any server yet", "tiup cluster enable")
		if strings.Contains(out, "tiup cluster start") {
			t.Errorf("%s advises a start: %s", line, out)
		}
	}
}

func TestTiupPrintsLinesThatKill(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	p.runUnits()
	out, _ := p.want(11, recoverSite+" --yes")
	p.program("ssh", `exec /bin/sh -c "$3"`)
	line := exec.Command("/bin/sh", "-c", regexp.MustCompile(`ssh -t .*'`).FindString(out))
	line.Stderr = os.Stderr
	if err := line.Run(); err != nil {
		t.Fatal(err)
	}
	p.wantKilled(unitsOfH1...)
}
