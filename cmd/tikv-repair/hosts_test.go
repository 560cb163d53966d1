package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// twoSides is a control host without stores, and other hosts that share the files of a fixture.
type twoSides struct{ control, far *vfs.MemFS }

func newTwoSides(t *testing.T, fixture string) twoSides {
	return twoSides{vfs.NewMem(), fixtures.Mem(t, fixture, fixtures.WithPD())}
}

// env returns the control host. Each question gets this answer.
func (s twoSides) env(n *hosts.Net, out io.Writer, answer string) term.Env {
	n.Far = func(_ transport.Address, pipes io.ReadWriteCloser) {
		term.ServeFar(context.Background(), memEnv(s.far, nil, nil), addCommands, pipes)
	}
	e := memEnv(s.control, out, out)
	e.CacheDir = "/cache/tikv-repair"
	return answering(overNet(e, n), answer)
}

type repeated string

func (r repeated) Read(p []byte) (int, error) { return copy(p, r), nil }

func answering(e term.Env, answer string) term.Env {
	e.Answers, e.Stdin = true, repeated(answer+"\n")
	return e
}

func (s twoSides) run(t *testing.T, line, answer string) (int, string) {
	var out strings.Builder
	n := new(hosts.Net)
	status := newApp(s.env(n, &out, answer)).Run(t.Context(), strings.Fields(line))
	n.Wait()
	return status, out.String()
}

var (
	hostName = regexp.MustCompile(`\bh\d: ?`)
	// A suggested command with a directory of the fixture that lacks its host.
	hostless = regexp.MustCompile(`tikv-repair [a-z-]+ (--[a-z-]+ [^ /]\S* |--[a-z=-]+ )*/(store|pd|data)`)
	duration = regexp.MustCompile(`\d+\.\d+ s\b|"seconds\w*": [-.\de]+|\d+ MB/s|"ended": "\S+|` +
		`hash": "\w{64}`) // a plan names the directories
)

// usual are the messages that every store causes. Hosts work at the same time, so any may be first.
var usual = regexp.MustCompile(`(?m)^(warning: .* was written for|note: ).*`)

// withoutHosts returns the words of an output that do not depend on where the stores are.
func withoutHosts(out string) []string {
	out = duration.ReplaceAllString(hostName.ReplaceAllString(out, ""), "")
	return strings.Fields(usual.ReplaceAllString(out, "usual"))
}

// sameAsLocal runs each line with HOST:DIR and, on a copy, with DIR. A line starts with its status.
// * is any status. After status 32, the answer is no.
func sameAsLocal(t *testing.T, fixture string, lines ...string) twoSides {
	t.Helper()
	s, local := newTwoSides(t, fixture), fixtures.Mem(t, fixture, fixtures.WithPD())
	for _, l := range lines {
		want, line, _ := strings.Cut(l, " ")
		answer := map[bool]string{true: "no", false: "yes"}[want == "32"]
		var here strings.Builder
		localStatus := newApp(answering(memEnv(local, &here, &here), answer)).Run(t.Context(),
			strings.Fields(hostName.ReplaceAllString(line, "")))
		status, there := s.run(t, line, answer)
		if fmt.Sprint(status) != want && want != "*" || localStatus != status {
			t.Errorf("%s: status %d, locally %d\n%s", l, status, localStatus, there)
		}
		if diff := cmp.Diff(withoutHosts(here.String()), withoutHosts(there)); diff != "" {
			t.Errorf("%s: -local +remote\n%s", l, diff)
		}
		if m := hostless.FindString(there); m != "" {
			t.Errorf("%s suggests %s", l, m)
		}
	}
	// All new files outside the stores are on the control host.
	got := fixtures.Tree(t, s.far, "/", "")
	own := fixtures.Tree(t, s.control, "/", "")
	maps.Copy(got, own)
	delete(got, "/tmp") // emptied at the end of each run
	if diff := cmp.Diff(slices.Sorted(maps.Keys(fixtures.Tree(t, local, "/", ""))),
		slices.Sorted(maps.Keys(got))); diff != "" {
		t.Errorf("files: -local +remote\n%s", diff)
	}
	return s
}

func TestOneStoreCommandsOnAHost(t *testing.T) {
	fixtures.Long(t)
	sameAsLocal(t, "single-levels",
		"0 scan --cf write --limit 3 h1:/data",
		"0 raft-log --region 4 --json h1:/data",
		"10 scan --cf write h1:/nowhere",
		"1 tombstone --regions 4 h1:/data",
		"32 tombstone --regions 4 --force=last-replica h1:/data",
		"0 set-peers --regions 4 --peer 5@1 --peer 900@77:learner --force=multi-store h1:/data",
		"0 tombstone --regions 4 --force=last-replica,rows-not-compared h1:/data",
		"0 cut-tail --all -n h1:/data",
		"0 apply-tail -y h1:/data",
		"0 mend h1:/data",
		"0 clean --space -n h1:/data",
		"32 clean h1:/data",
		"0 clean h1:/data")
}

func TestStepsOnHosts(t *testing.T) {
	fixtures.Long(t)
	const both = " h1:/store0 h2:/store1"
	s := sameAsLocal(t, "multi5-lost3",
		"0 collect -o /r"+both,
		"0 plan /r --failed-stores 1,5,9 -o /plan",
		"0 collect --answer /plan -o /a"+both,
		"8 apply --plan /missing h1:/store0",
		"1 verify --plan /plan --html /verify.html"+both,
		"0 apply --plan /plan -o /result h1:/store0",
		"12 release --plan /plan h1:/store0",
		"0 apply --plan /plan h2:/store1",
		"0 verify --plan /plan --html /one.html -o /proof h1:/store0",
		"0 verify --plan /plan --hash"+both,
		"32 release --plan /plan /result h2:/store1",
		"0 release --plan /plan"+both,
		"0 clean -y h3:/pd"+both)
	for _, name := range []string{"/result", "/proof", "/one.html", "/verify.html"} {
		if ok, _ := fsys.Exists(memfs.New(s.control), name); !ok {
			t.Errorf("the control host lacks %s", name)
		}
	}
}

func TestMendLooksAtOtherHosts(t *testing.T) {
	fixtures.Long(t)
	s := newTwoSides(t, "multi3-lost2")
	// The first records of the log have the identity of the store.
	fs := memfs.New(s.far)
	const log = "/store0/db/000004.log"
	b, err := fsys.ReadFile(fs, log, fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	clear(b[:4096])
	if err := fsys.WriteFileSync(fs, log, b, ""); err != nil {
		t.Fatal(err)
	}
	const line = "mend -n h1:/store0 --pd h4:/pd --other-store h2:/store1 --other-store h3:/store2"
	// mend gives up regions only if it has seen that other stores serve them.
	if status, out := s.run(t, line, ""); status != 0 || !strings.Contains(out, "it is store 1") ||
		!strings.Contains(out, "10 regions: delete this replica") {
		t.Errorf("status %d\n%s", status, out)
	}
}

func TestSuggestionsRepeatTheWayToTheHost(t *testing.T) {
	_, out := newTwoSides(t, "single-levels").run(t,
		"verify --rsh my-ssh --quick --to-ts 470610466663301130 root@h1:/data", "")
	if !strings.Contains(out, "tikv-repair reset --rsh my-ssh --to-ts 470610466663301130 root@h1:/data") {
		t.Error(out)
	}
}

func TestClosedOutputDoesNotStopRemoteRepair(t *testing.T) {
	s, n := newTwoSides(t, "single-levels"), new(hosts.Net)
	e := s.env(n, io.Discard, "yes")
	e.Stdout = term.WriterFunc(func([]byte) error { return syscall.EPIPE })
	const line = "tombstone --regions 4 --force=last-replica h1:/data"
	if status := newApp(e).Run(t.Context(), strings.Fields(line)); status != 141 {
		t.Errorf("status %d", status)
	}
	if _, out := s.run(t, line, "no"); !strings.Contains(out, "Nothing to do") {
		t.Error(out)
	}
}

func TestSameCommandFinishesAfterCutLink(t *testing.T) {
	fixtures.Long(t)
	const line = "tombstone --regions 4 --force=last-replica h1:/data"
	for i := 2; ; i++ {
		s, n := newTwoSides(t, "single-levels"), &hosts.Net{CutAt: i / 2, CutAfter: i%2 == 1}
		var out strings.Builder
		status := newApp(s.env(n, &out, "yes")).Run(t.Context(), strings.Fields(line))
		_, cut := n.Wait()
		if cut == nil {
			return
		}
		want, late := map[string]int{"store/fence": 3, "store/commit": 3, "store/release": 3,
			"region/close": 0, "end": 0}[cut.Name]
		if !late {
			want = 8 // nothing was written
		}
		if status != want {
			t.Errorf("cut at %s: status %d\n%s", cut.Name, status, &out)
		}
		if status, out := s.run(t, line, "yes"); status != 0 {
			t.Errorf("after the cut at %s: status %d\n%s", cut.Name, status, out)
		}
	}
}
