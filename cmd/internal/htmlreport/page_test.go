package htmlreport

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/verify"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/repairs"
)

// evil is a name that would end a script, and start another one.
const evil = `</script><script>document.title="broken"</script>`

func newPage(command string, args ...string) *Page {
	return &Page{Command: command, Args: append([]string{command}, args...), Version: "v1.0.0",
		Made: time.Date(2026, 2, 3, 4, 5, 6, 0, time.UTC)}
}

// recovered is the page of recover --dry-run on two of five stores.
func recovered(t *testing.T, failed ...uint64) *Page {
	t.Helper()
	p := newPage("recover", "--failed-stores", "1,5,9", "--dry-run", "/data/tikv-4", "/data/tikv-8")
	fs := memfs.New(fixtures.Mem(t, "multi5-lost3"))
	_, err := repair.Cluster(t.Context(), repairs.Local(fs, []string{"/store0", "/store1"},
		scan.Options{Memory: 64 << 20}),
		repair.ClusterOptions{Command: "recover", DryRun: true,
			Threads: 1, Memory: 64 << 20, Show: func(s *repair.Overview) {
				in := s.Reports
				in.Tables = map[int64]report.TableName{80: {ID: 80, DB: "shop", Name: "orders"},
					83: {ID: 83, DB: "shop", Name: evil}, 84: {ID: 84, DB: "shop", Name: "small"},
					86: {ID: 86, DB: "shop", Name: "customers"}}
				p.Reports(in)
				// With these, the page recommends a rewind.
				s.Plan.Verdict().Outage.Consistent = report.Tradeoff{Cures: 30, Others: 200}
				p.Plan(s.Plan)
			}, Plan: plan.Options{PlanID: "recover-1", Made: "m", FailedStores: failed}})
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// large is the page of a plan for many regions. Their keys and indexes are random, so that they do
// not compress well. Three of ten stores are lost.
func large(t *testing.T, regions int) *Page {
	t.Helper()
	r := rand.New(rand.NewPCG(1, 2))
	in := report.Input{Tables: map[int64]report.TableName{}}
	for s := range uint64(7) {
		in.Stores = append(in.Stores, &report.StoreReport{ClusterID: 1, StoreID: s + 1,
			Engine: report.EngineV1, APIVersion: "V1", MaxID: 1 << 40})
	}
	const tables = 200
	var keys []raftstate.Key
	for i := range regions - 1 {
		id := int64(i%tables)*2 + 101
		in.Tables[id] = report.TableName{ID: id, DB: "shop",
			Name: "orders_" + string(rune('a'+id%26))}
		user := binary.BigEndian.AppendUint64([]byte("t"), uint64(id)^1<<63)
		user = binary.BigEndian.AppendUint64(append(user, "_r"...), r.Uint64())
		keys = append(keys, mvcc.EncodeBytes(nil, user))
	}
	slices.SortFunc(keys, func(a, b raftstate.Key) int { return bytes.Compare(a, b) })
	keys = append(append([]raftstate.Key{nil}, keys...), nil)
	for i := range regions {
		id := uint64(i)*4 + 1000 + r.Uint64N(4)
		region := raftstate.Region{ID: id, StartKey: keys[i], EndKey: keys[i+1],
			Epoch: raftstate.Epoch{ConfVer: 5, Version: r.Uint64N(9) + 1}}
		for _, s := range r.Perm(10)[:3] {
			region.Peers = append(region.Peers, raftstate.Peer{ID: id<<3 + uint64(s),
				StoreID: uint64(s) + 1})
		}
		last := r.Uint64N(1<<22) + 200
		for _, q := range region.Peers {
			if q.StoreID > 7 {
				continue
			}
			in.AddPeer(&report.PeerReport{StoreID: q.StoreID, PeerRecords: &report.PeerRecords{
				RegionID: id, Region: &region, Usable: true, RaftNumbers: report.RaftNumbers{
					Truncated: raftstate.TruncatedState{Index: last, Term: 6}, Applied: last,
					AppliedTerm: 6, Last: last, LastTerm: 6, Commit: last, CommitTerm: 6,
					HardTerm: 6, HardCommit: last}}})
		}
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	made, err := repairs.MakePlan(in, plan.Options{PlanID: "p", FailedStores: []uint64{8, 9, 10}})
	if err != nil {
		t.Fatal(err)
	}
	p := newPage("plan", "--failed-stores", "8,9,10", "a.report")
	p.Reports(&in)
	p.Plan(made)
	return p
}

// written returns the file of a page, and the map in it.
func written(t *testing.T, p *Page) (string, regionMap) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "page.html")
	if err := p.Write(fsys.NewOS(), file, nil); err != nil {
		t.Fatal(err)
	}
	st, err := os.Stat(file)
	if err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("mode %v, %v", st.Mode(), err)
	}
	html, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	data := regexp.MustCompile(`<pre id="data" hidden>([\w-]*)</pre>`).FindSubmatch(html)
	if data == nil {
		t.Fatal("the page has no data")
	}
	packed, err := base64.RawURLEncoding.DecodeString(string(data[1]))
	if err != nil {
		t.Fatal(err)
	}
	z, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		t.Fatal(err)
	}
	var m regionMap
	if err := json.NewDecoder(z).Decode(&m); err != nil {
		t.Fatal(err)
	}
	return string(html), m
}

func TestPageOfLostStores(t *testing.T) {
	html, m := written(t, recovered(t, 1, 5, 9))
	if strings.Contains(html, evil) || !strings.Contains(html, "&lt;/script&gt;") {
		t.Error("the name of a table is not escaped")
	}
	if m := regexp.MustCompile(`(src|href)=|https?://|@import|url\(`).FindString(html); m != "" {
		t.Errorf("the page loads something: %s", m)
	}
	for _, want := range []string{"Dry run, nothing was written; the last writes may be lost",
		"not the recommended choice", " --to-ts consistent</code>",
		"only the lost stores are not counted"} {
		if !strings.Contains(html, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	counts := map[string]int{}
	for _, is := range m.Is {
		counts[m.States[is]]++
	}
	if diff := cmp.Diff(map[string]int{"healthy": 2, "repaired": 26}, counts); diff != "" {
		t.Error(diff)
	}
	// 84 has no region of its own. It lies in the last region of 83.
	i := slices.IndexFunc(m.Tables, func(t table) bool { return t.Name == "shop.small" })
	if i < 1 || m.Tables[i].End != m.Tables[i-1].End || m.Tables[i].First != m.Tables[i].End-1 {
		t.Errorf("%+v", m.Tables)
	}
}

func TestPageOfManyRegions(t *testing.T) {
	n := fixtures.Sample(10_000, 100_000)
	html, m := written(t, large(t, n))
	if len(m.ID) < n*99/100 || len(html) > 2_000_000 {
		t.Errorf("%d regions in %d bytes", len(m.ID), len(html))
	}
	t.Logf("%d bytes", len(html))
}

func TestCommands(t *testing.T) {
	p := newPage("recover", "/my data", "--yes")
	var got string
	for _, x := range p.completeCommands(
		hint.Say("see `region --region 5 DIR`; else: `tombstone --regions "+
			"5 DIR`; or add `--pd PD-DIR`; or accept: `--force=empty-region`"), "/s") {
		if x.Command != nil {
			got += "[" + x.String() + "]"
		} else {
			got += x.String()
		}
	}
	if got != "see [tikv-repair region --region 5 /s]; else: [tikv-repair tombstone --regions 5 "+
		"DIR]; or add --pd PD-DIR; or accept: [tikv-repair recover '/my data' "+
		"--force=empty-region]" {
		t.Error(got)
	}
}

func TestNoPage(t *testing.T) {
	var p *Page
	p.Reports(nil)
	p.Problems([]problem.Record{{}})
	p.Violations([]verify.Violation{{}})
	p.Loss(nil)
}
