package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http/httptest"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/resume/steps"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The hosts of this file are as long as 127.0.0.1, so that they can replace it in PD's database.
const (
	originalIP, otherIP = "192.0.2.1", "192.0.2.2"
	originalName        = "db1.local"
)

// playMachine gives this machine one address. originalName resolves to nameIP, unless that is "".
// The test must not be parallel.
func playMachine(t *testing.T, ownIP, nameIP string) {
	before := steps.ThisMachine
	t.Cleanup(func() { steps.ThisMachine = before })
	steps.ThisMachine = steps.Machine{
		LookUp: func(_ context.Context, _, name string) ([]netip.Addr, error) {
			if name != originalName || nameIP == "" {
				return nil, errors.New("no such host")
			}
			return []netip.Addr{netip.MustParseAddr(nameIP)}, nil
		},
		Interfaces: func() ([]net.Addr, error) {
			return []net.Addr{&net.IPNet{IP: net.IPv4(127, 0, 0, 1), Mask: net.CIDRMask(8, 32)},
				&net.IPNet{IP: net.ParseIP(ownIP), Mask: net.CIDRMask(24, 32)}}, nil
		}}
}

// placed is v857-power3, which needs no repair, on the host h1. Its PD last ran at a port of this
// test, on which nothing listens.
type placed struct {
	prod
	pdPort string
}

// newPlaced lets the stores have last run on a host, at their present paths or at others.
func newPlaced(t *testing.T, host string, hasOldPaths bool) placed {
	closed := httptest.NewServer(nil)
	closed.Close()
	p := placed{prod{twoSides: newTwoSides(t, "v857-power3"), t: t, bin: t.TempDir()},
		fmt.Sprint(closed.Listener.Addr().(*net.TCPAddr).Port)}
	replace := func(file, old, new string) {
		content := must(fsys.ReadFile(memfs.New(p.far), file, fsys.LargeFile))
		if !bytes.Contains(content, []byte(old)) {
			t.Fatalf("%s has no %s", file, old)
		}
		p.write(file, strings.ReplaceAll(string(content), old, new))
	}
	const database = "/pd/member/snap/db"
	replace(database, "127.0.0.1:45000", "127.0.0.1:"+p.pdPort)
	for i := range 3 {
		config, port := fmt.Sprintf("/store%d/last_tikv.toml", i), fmt.Sprint(":", 45010+10*i)
		replace(database, "127.0.0.1"+port, host+port)
		replace(config, "127.0.0.1"+port, host+port)
		if hasOldPaths {
			replace(config, "/tmp/fx857/w/power3/tikv", "/store")
		}
	}
	return p
}

// deployAt makes the directories a cluster of tiup whose stores advertise a host.
func (p placed) deployAt(host string) {
	p.t.Setenv("TIUP_HOME", "/tiup")
	p.t.Setenv("PATH", p.bin)
	p.write("/deploy/bin/pd-server", "")
	p.write("/deploy/conf/pd.toml", "")
	meta := `
topology:
  pd_servers:
  - {host: h1, data_dir: /pd, deploy_dir: /deploy, name: pd,
     advertise_client_addr: "http://127.0.0.1:` + p.pdPort + `",
     advertise_peer_addr: "http://127.0.0.1:45001"}
  tikv_servers:`
	for i := range 3 {
		meta += fmt.Sprintf("\n  - {host: h1, port: %d, data_dir: /store%d, advertise_addr: %q}",
			i+1, i, fmt.Sprint(host, ":", 45010+10*i))
	}
	p.ofTiup("meta.yaml", meta)
}

const placedDirs = " h1:/pd h1:/store0 h1:/store1 h1:/store2"

// say runs a command whose questions get the answer no. The output has single spaces.
func (p placed) say(line string) (status int, out string) {
	var b strings.Builder
	status = newApp(p.env(new(hosts.Net), &b, "no")).Run(p.t.Context(), strings.Fields(line))
	return status, strings.Join(strings.Fields(b.String()), " ")
}

// No copy is simply told to start, unless nothing distinguishes it from its original. No cluster in
// its own place is isolated unasked, and one that is proven to be there gets no warning.
func TestLocationOfEachCluster(t *testing.T) {
	// isCopy: the machine is not the original. shows: its addresses tell which of the two it is.
	type machine struct {
		name, advertised, ownIP, nameIP string
		isCopy, shows                   bool
	}
	const debian = "127.0.1.1"
	round := 0
	for _, m := range []machine{
		{"own address", originalIP, originalIP, "", false, true},
		{"own name", originalName, originalIP, originalIP, false, true},
		{"own localhost", "localhost", originalIP, "", false, true},
		{"own name on loopback", originalName, originalIP, debian, false, false},
		{"own name without DNS", originalName, originalIP, "", false, false},
		{"copy of an address", originalIP, otherIP, "", true, true},
		{"copy of a name", originalName, otherIP, originalIP, true, true},
		{"clone with the name on loopback", originalName, otherIP, debian, true, false},
		{"copy without DNS", originalName, otherIP, "", true, false},
	} {
		for _, hasOldPaths := range []bool{true, false} {
			for _, hasTiup := range []bool{false, true} {
				if round++; !fixtures.Takes(round, 7) {
					continue
				}
				name := fmt.Sprintf("%s,old paths %t,tiup %t", m.name, hasOldPaths, hasTiup)
				t.Run(name, func(t *testing.T) {
					playMachine(t, m.ownIP, m.nameIP)
					p, args, shows := newPlaced(t, m.advertised, hasOldPaths), placedDirs, m.shows
					if hasTiup { // its file has the addresses, so no name needs to resolve
						p.deployAt(map[bool]string{true: otherIP, false: m.advertised}[m.isCopy])
						args, shows = " --tiup prod", true
					}
					// A copy at the same addresses, in another network, is one of the rows "own".
					want := "unknown"
					if shows && m.isCopy {
						want = "moved"
					} else if shows && hasOldPaths {
						want = "unchanged"
					}
					p.wantLocation(args, want)
				})
			}
		}
	}
}

func (p placed) wantLocation(args, want string) {
	t := p.t
	status, screen := p.say("check --quick" + args)
	for text, isWanted := range map[string]bool{
		"start the cluster Result": want == "unchanged",
		"has MOVED":                want == "moved",
		"cannot tell whether":      want == "unknown",
		"--isolate":                want == "unknown",
		"unless it is a copy":      want == "unknown",
		"tikv-repair resume":       want != "unchanged",
	} {
		if status != 0 || strings.Contains(screen, text) != isWanted {
			t.Fatalf("%s: status %d, and %q is wrong in: %s", want, status, text, screen)
		}
	}
	var got struct{ Location map[string]string }
	_, out := p.say("check --quick --json --quiet" + args)
	err := json.Unmarshal([]byte(out[max(0, strings.Index(out, "{")):]), &got)
	if l := got.Location; err != nil || l["state"] != want || want == "unknown" &&
		(!strings.Contains(screen, l["doubt"]+" IF") ||
			!strings.Contains(l["if_in_place"], "start the cluster") ||
			!strings.Contains(l["if_copy"], "--isolate")) {
		t.Fatalf("%s: %q, %v", want, l, err)
	}

	// Without the flag, a spelling of the old URL isolates only a cluster that has moved.
	if args == placedDirs {
		args = " --pd-url http://localhost:" + p.pdPort + args
	}
	if _, out := p.say("resume -n --isolate" + args); !strings.Contains(out, "Isolate PD") {
		t.Fatalf("%s: resume --isolate: %s", want, out)
	}
	if out := p.previewResume(args); strings.Contains(out, "Isolate PD") != (want == "moved") {
		t.Fatalf("%s: resume: %s", want, out)
	}
}

// previewResume returns the output of a dry run. It interrupts a run that waits for PD.
func (p placed) previewResume(args string) string {
	if strings.Contains(args, "--tiup") { // resume would start PD itself
		_, out := p.say("resume -n" + args)
		return out
	}
	ctx, cancel := context.WithCancel(p.t.Context())
	defer cancel()
	silent := must(net.Listen("tcp", "127.0.0.1:"+p.pdPort))
	defer silent.Close()
	go func() {
		defer cancel()
		for range 4 { // the first request, which is sent three times, only asks whether PD runs
			if c, err := silent.Accept(); err == nil {
				c.Close()
			}
		}
	}()
	var out strings.Builder
	newApp(p.env(new(hosts.Net), &out, "no")).Run(ctx, strings.Fields("resume -n"+args))
	return out.String()
}

// undo and status also advise a start.
func TestUndoStatesAnUnknownLocation(t *testing.T) {
	for nameIP, isUnknown := range map[string]bool{"": true, originalIP: false} {
		playMachine(t, originalIP, nameIP)
		p := newPlaced(t, originalName, true)
		const stores = " h1:/store0 h1:/store1 h1:/store2"
		const reset = "reset --yes --to-ts min-resolved-ts --deleted-rows none " +
			"--force=most-rows-lost --pd h1:/pd"
		if status, out := p.say(reset + stores); status != 0 {
			t.Fatal(status, out)
		}
		for _, command := range []string{"undo --yes", "status"} {
			if _, out := p.say(command + stores); !strings.Contains(out, "as usual") ||
				strings.Contains(out, "cannot tell whether this cluster is a copy") != isUnknown {
				t.Errorf("%s with the name at %q: %s", command, nameIP, out)
			}
		}
	}
}

func TestOnlyIsolateConfirmsANewURL(t *testing.T) {
	playMachine(t, originalIP, "")
	p, published := newPlaced(t, originalIP, false), httptest.NewServer(nil)
	published.Close()
	args := " --pd-url " + published.URL + placedDirs
	for _, command := range []string{"resume", "resume --yes", "resume --dry-run"} {
		status, out := p.say(command + args)
		if status != 32 || strings.Contains(out, "Type yes") {
			t.Errorf("%s: status %d: %s", command, status, out)
		}
		inOrder(t, out, "no PD member has had it", "add --isolate")
	}
	_, out := p.say("resume --isolate" + args)
	inOrder(t, out, "Isolate PD", "Type yes")
	if names := must(p.far.List("/pd")); slices.ContainsFunc(names,
		func(name string) bool { return strings.HasPrefix(name, "before-resume") }) {
		t.Errorf("PD has the files %q", names)
	}
}

func TestIsolateNamesWhatIsMissing(t *testing.T) {
	playMachine(t, originalIP, "")
	p := newPlaced(t, originalIP, true)
	if _, err := vfs.Clone(fixtures.Mem(t, "pd/states"), p.far, "/new", "/new"); err != nil {
		t.Fatal(err)
	}
	for args, want := range map[string]string{
		"h1:/store0":            "no argument is the data directory of a PD member",
		"":                      "no argument is the data directory of a PD member",
		"h1:/pd":                "missing argument: the data directories of the stores",
		"h1:/absent h1:/store0": "/absent: there is no such directory",
		"h1:/new h1:/store0":    "no given PD member can start with the data of this cluster",
		"--plan plan":           "pass them instead of --plan",
	} {
		status, out := p.say("resume --isolate -y --pd-url 127.0.0.1:" + p.pdPort + " " + args)
		if status == 0 || !strings.Contains(out, want) {
			t.Errorf("%s: status %d: %s", args, status, out)
		}
	}
	p.deployAt(originalIP)
	p.want(16, "resume --isolate h1:1", "only on the entire cluster")
}

// The operator notices late that the cluster is a copy. The saved steps have no isolation.
func TestIsolateReplacesStepsWithoutAnIsolation(t *testing.T) {
	pd := playPD(t)
	const members = "GET /pd/api/v1/members"
	pd.answers[members] = pd.answers[members][1:] // the first says that PD is starting
	p, resume := newProd(t, pd.URL), "resume --state /state"
	p.want(0, recoverProd)
	pd.refuse = 4
	p.want(3, resume)
	pd.answer("stores", `{"stores":[{"store":{"id":4,"address":"127.0.0.1:24010"}}]}`)
	p.want(0, resume+" -n", "continuing from")
	p.want(0, resume+" -n --isolate", "Isolate PD")
}
