package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops"
	"github.com/tikv-repair/tikv-repair/internal/ops/deploy"
	"github.com/tikv-repair/tikv-repair/internal/ops/tiup"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// prod is multi5-lost3 as a cluster of tiup. h2 has two of the lost stores, and h3 the third one
// and a TiDB.
type prod struct {
	twoSides
	t    *testing.T
	bin  string   // has tiup and systemctl
	down []string // the hosts that are silent
	// running are the stores whose locks TiKV holds.
	running []string
	// isLarge makes each reading of old data count as long.
	isLarge bool
}

func newProd(t *testing.T, pdURL string) prod {
	p := prod{newTwoSides(t, "multi5-lost3"), t, t.TempDir(), []string{"h3"}, nil, false}
	t.Setenv("TIUP_HOME", "/tiup")
	t.Setenv("PATH", p.bin)
	p.program("tiup", `echo "$*" >> "$0.log"`)
	p.program("sudo", `[ $1 != -n ] || shift; exec "$@"`)
	meta := `
topology:
  pd_servers:
  - {host: h1, data_dir: /pd, deploy_dir: /deploy, advertise_client_addr: "` + pdURL + `"}
  tidb_servers: [{host: h1}, {host: h3}]
  tikv_servers:
  - {host: h1, port: 1, data_dir: /store0, advertise_addr: "127.0.0.1:24010"}
  - {host: h1, port: 2, data_dir: /store1, advertise_addr: "127.0.0.1:24020"}
  - {host: h2, port: 3, data_dir: /store2, advertise_addr: "127.0.0.1:24030"}
  - {host: h2, port: 4, data_dir: /store3, advertise_addr: "127.0.0.1:24040"}
  - {host: h3, port: 5, data_dir: /store4, advertise_addr: "127.0.0.1:24050"}`
	p.ofTiup("meta.yaml", meta)
	return p
}

// recoverProd gives up h2, although that host answers.
const recoverProd = "recover --quick --failed-stores h2,h3 --force=living-store"

const prodDir = "/tiup/storage/cluster/clusters/prod/"

// ofTiup adds text to a file of the cluster.
func (p prod) ofTiup(name, text string) {
	fs := memfs.New(p.control)
	old, _ := fsys.ReadFile(fs, prodDir+name, fsys.LargeFile)
	if err := errors.Join(fs.MkdirAll(prodDir, 0o700),
		fsys.ReplaceFile(fs, prodDir+name, ".tmp", append(old, text...), "")); err != nil {
		p.t.Fatal(err)
	}
}

func (p prod) program(name, script string) {
	err := os.WriteFile(filepath.Join(p.bin, name), []byte("#!/bin/sh\n"+script), 0o700)
	if err != nil {
		p.t.Fatal(err)
	}
}

// ran returns the command lines that tiup has got.
func (p prod) ran() string {
	b, _ := os.ReadFile(filepath.Join(p.bin, "tiup.log"))
	return string(b)
}

// want runs a command with --tiup prod. It answers yes to one question. It returns the output,
// and the hosts that the command has tried to reach.
func (p prod) want(status int, line string, texts ...string) (string, []string) {
	p.t.Helper()
	var out strings.Builder
	network := &hosts.Net{Down: p.down}
	e := p.env(network, &out, "")
	network.Far = func(_ transport.Address, pipes io.ReadWriteCloser) {
		far := memEnv(p.far, nil, nil)
		if p.running != nil {
			far.FS = storesInUse{far.FS, p.running}
		}
		term.ServeFar(context.Background(), far, addCommands, pipes)
	}
	if p.isLarge {
		allAreLarge(&e)
	}
	var mu sync.Mutex
	var tried []string
	link := e.Remote.Link
	e.Remote.Link = func(at transport.Address) (io.ReadWriteCloser, error) {
		mu.Lock()
		defer mu.Unlock()
		tried = append(tried, at.Host)
		return link(at)
	}
	e.Stdin = io.MultiReader(strings.NewReader("yes\n"), repeated("no\n"))
	got := newApp(e).Run(p.t.Context(), strings.Fields(line+" --tiup prod"))
	words := strings.Join(strings.Fields(out.String()), " ")
	i := slices.IndexFunc(texts, func(s string) bool { return !strings.Contains(words, s) })
	if got != status || i >= 0 {
		p.t.Fatalf("%s: status %d, want %d and %q\n%s", line, got, status, texts[max(i, 0):], &out)
	}
	return words, slices.Compact(slices.Sorted(slices.Values(tried)))
}

func TestTiupRefuses(t *testing.T) {
	p := newProd(t, "")
	p.want(8, "recover", "reach tidb@h3:/store4", "add: --failed-stores h3:5")
	p.want(8, "status", "h3:/store4: could not be read", "Not reached: tidb@h3:/store4")
	p.want(8, "undo", "add: --without h3:5")
	for _, failed := range []string{"h2,h3", "1,5,9", "1,5,9 --without pd", "1,5,9 --without h2"} {
		p.want(1, "recover --failed-stores "+failed, "living-store: h2:3 (store 1)",
			"tikv-repair check --tiup prod", "--force=living-store")
	}
	p.want(16, "recover --without h9", "has no node h9")
	p.want(16, "mend", "works on one store: specify one of h1:1, h1:2")
	p.want(16, "mend h1", "specify one of h1:1, h1:2")
	p.want(0, "scan --cf raft --limit 1 h1:2")

	p.empty("/store3")
	p.want(8, "recover -n", "mount the disks of h2:4", "add: --failed-stores h2:4,h3:5")
	p.want(10, "compare --without h3", "add: --without h2:4")

	p.program("systemctl", `[ $3 = tikv-2.service ] && echo ActiveState=activating`)
	p.want(11, recoverProd, "keeps these servers running: h1:2", "may not run systemctl",
		"ssh -t tidb@h1 'set -- pd-2379 tikv-1 tikv-2 tidb-4000; sudo systemctl disable --now")
	p.want(11, "tombstone --regions 6 h1:2", "again tiup cluster stop prod -y -N h1:2")
	if p.ran() != "" {
		t.Errorf("tiup has run: %s", p.ran())
	}
}

func TestTiupFromStopToService(t *testing.T) {
	pd := playPD(t)
	p := newProd(t, pd.URL)
	p.want(0, recoverProd,
		"tikv-repair resume --tiup prod To revert", "tikv-repair undo --tiup prod")

	// PD answers once tiup has started it. The other requests must come before the start of TiKV.
	const members = "GET /pd/api/v1/members"
	recorded := pd.answers[members][1:] // the first says that PD is starting
	var before int
	pd.asked = func() {
		pd.answers[members] = recorded
		if !strings.Contains(p.ran(), "start") {
			pd.answers[members] = []exchange{{Status: 503}}
		}
		if !strings.Contains(p.ran(), "h1:1") {
			before = len(pd.writes)
		}
	}
	p.want(0, "resume --dry-run", "left out: h2, h3", "sets last_tikv.toml aside",
		"tiup cluster start prod -y -N h1:2379")
	if p.ran() != "" {
		t.Fatalf("tiup has run: %s", p.ran())
	}
	// h2 answers, and still has its old data.
	p.want(0, "resume", "all regions have a leader",
		"scale-in prod --force -N h2:3,h2:4,h3:5,h3:4000",
		"doing: Look for damage in the old data")
	p.want(0, "clean h1", "Nothing was written")
	p.want(0, "check --checksums", "Check 2 directories", "all checksums match")
	if want := `cluster stop prod -y -N h1:4000
cluster disable prod -y -N h1:4000
cluster start prod -y -N h1:2379
cluster start prod -y -N h1:1,h1:2
cluster restart prod -y -N h1:4000
cluster enable prod -y -N h1:2379,h1:1,h1:2,h1:4000
`; p.ran() != want {
		t.Errorf("tiup has run:\n%s", p.ran())
	}
	if !slices.Equal(pd.writes, resumeWrites) ||
		!strings.Contains(resumeWrites[before-1], `"true"`) {
		t.Errorf("%d requests before the start of TiKV, of %q", before, pd.writes)
	}
}

func (p prod) write(name, text string) {
	fs := memfs.New(p.far)
	if err := errors.Join(fs.MkdirAll(path.Dir(name), 0o700),
		fsys.WriteFileSync(fs, name, []byte(text), "")); err != nil {
		p.t.Fatal(err)
	}
}

func TestTiupWithAllOfPDLost(t *testing.T) {
	fixtures.Long(t)
	starting := httptest.NewServer(http.NotFoundHandler())
	defer starting.Close()
	p := newProd(t, starting.URL)
	if err := p.far.RemoveAll("/pd"); err != nil {
		t.Fatal(err)
	}
	const recover = recoverProd
	p.want(10, recover, "only if they are permanently lost, add: --without h1:2379")
	p.want(0, recover+" --without pd", "(lost: 5, 9)", "2 stores changed") // no region lists 1
	p.want(0, recover+" --without pd", "Nothing to do")
	p.want(0, "status", "left out: h1:2379, h2, h3")
	p.want(0, "clean")

	p.want(1, "resume", "ssh tidb@h1 'set -- /deploy /deploy/bin",
		"tiup cluster reload prod -y --skip-restart --force", "no host can run PD")
	p.write("/deploy/bin/pd-server", "")
	p.write("/deploy/conf/pd.toml", "")
	p.want(0, "resume -n", "Create a new PD with the id of this cluster, and start it: tidb@h1:/pd",
		"tiup cluster start prod -y -N h1:2379 tiup cluster start prod -y -N h1:1,h1:2")
	p.want(1, "resume -n --without pd", "no host can run PD")
	if p.ran() != "" {
		t.Errorf("tiup has run: %s", p.ran())
	}
}

func TestTiupGivesPDToAllThatReadIt(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "")
	p.want(1, "check --quick --for 8.5.7 h1:1", "cluster-version")

	const log = "/store1/db/000004.log" // it begins with the identity
	b, err := fsys.ReadFile(memfs.New(p.far), log, fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	p.write(log, strings.Repeat("\x00", 4096)+string(b[4096:]))
	p.want(1, "mend -n h1:2 --store-id 8 --without pd", "lost-identity")
	p.want(1, "mend -n h1:2 --store-id 8", "mend on store 8")
	p.write(log, string(b))

	// The directory of PD is of another cluster now, so a command that reads it says so.
	other := fixtures.Mem(t, "multi3-lost2", fixtures.WithPD())
	if err := p.far.RemoveAll("/pd"); err != nil {
		t.Fatal(err)
	}
	if _, err := vfs.Clone(other, p.far, "/pd", "/pd"); err != nil {
		t.Fatal(err)
	}
	p.want(16, "compare --without h3", "the PD directory to cluster")
}

func TestTiupShortensSuggestions(t *testing.T) {
	c, err := tiup.Load(memfs.New(newProd(t, "").control), "/tiup", "prod")
	if err != nil {
		t.Fatal(err)
	}
	run := ops.Cluster{Topology: deploy.Topology{Nodes: c.Nodes}}
	run.LeftOut = c.Nodes.Named("h2", "h3")
	both := []string{"tidb@h1:/store0", "tidb@h1:/store1"}
	for want, text := range map[string]hint.Message{
		"recover -n":               hint.Say("`recover --pd %D -n %D`", "tidb@h1:/pd", both),
		"inspect --pd-steps":       hint.Say("`inspect --pd-steps PD-DIR… DIR…`"),
		"check tidb@h1:/store0":    hint.Say("`check %D`", both[0]),
		"check tidb@h1:/pd":        hint.Say("`check %D`", "tidb@h1:/pd"),
		"check " + both[0] + " /x": hint.Say("`check %D /x`", both[0]),
	} {
		got := fmt.Sprint(hint.Part{Command: run.Shorten(text[0].Command)})
		if got != "tikv-repair "+want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
