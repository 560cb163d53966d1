package main

import (
	"encoding/json"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// partFlags name a part of one store. Each is tried with each command that has it.
var partFlags = []string{"wal-dir", "raft-dir", "raft-wal-dir", "titan-dir", "look-in"}

// Every command takes HOST:DIR, and so does every flag that names a directory of TiKV or PD. The
// control host has no store, so a path that loses its host is not found.
func TestEveryDirectoryOnHosts(t *testing.T) {
	t.Parallel()
	const (
		both = " h1:/store0 h2:/store1"
		pd   = " --pd h3:/pd"
		lost = " --failed-stores 1,5,9"
		t1   = " 2020-01-01T00:00:00Z"
		t2   = " 2030-01-01T00:00:00Z"
	)
	lines := []string{
		"0 inspect --limits" + pd + both,
		"1 check --for 8.5.7" + pd + both,
		"0 region" + both,
		"0 raft-log --region 61 h2:/store1",
		"0 mvcc --table 80 --handle 1" + both,
		"0 scan --cf lock h1:/store0",
		"0 compare" + pd + both,
		"2 dump --at" + t2 + both,
		"16 tables" + both,
		"2 history --since" + t1 + " --until" + t2 + both,
		"2 diff --safe-point 1 --from" + t1 + " --to" + t2 + both,
		"1 reset -n --to-ts consistent" + pd + both,
		"0 mend -n --other-store h2:/store1" + pd + " h1:/store0",
		"0 apply-tail -n --from h4:/store3 h2:/store1",
		"0 cut-tail -n --regions 61 --force=multi-store,raft-tail h2:/store1",
		"0 tombstone -n --regions 61 --force=rows-not-compared h2:/store1",
		"1 set-peers -n --regions 61 --peer 7@8 h2:/store1",
		"0 clean -n h3:/pd" + both,
		"0 collect -o /report" + pd + both,
		"0 plan /report -o /plan" + lost + pd,
		"0 apply -n --plan /plan" + pd + both,
		"0 apply -n --plan /plan h1:/store0",
		"1 verify --plan /plan" + both,
		"12 release --plan /plan" + both,
		"0 recover --json" + lost + pd + both,
		"0 status" + both,
		"12 deleted-rows" + both, // that was no rewind; see TestLaterFileOnHosts
		"0 undo" + both,
		"0 discard" + both,
		"* resume -n --pd-url " + playPD(t).URL + both + " h3:/nowhere", // see TestResumeOnHosts
	}
	var parts []string
	for _, cmd := range newApp(memEnv(vfs.NewMem(), io.Discard, io.Discard)).Root.Commands() {
		i := slices.IndexFunc(lines,
			func(l string) bool { return strings.Fields(l)[1] == cmd.Name() })
		if i < 0 {
			if !slices.Contains([]string{"version", "help", "reenter"}, cmd.Name()) { // no store
				t.Errorf("%s has no line", cmd.Name())
			}
			continue
		}
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			switch kind, _ := pflag.UnquoteUsage(f); {
			case f.Name == "output" || f.Value.Type() != "directory" && kind != "directory":
			case slices.Contains(partFlags, f.Name):
				// The part is not there: a command that needs it must say so as it does locally.
				line, _, _ := strings.Cut(lines[i][2:], " h3:/nowhere")
				line = strings.Replace(line, both, " h1:/store0", 1)
				host := line[strings.LastIndex(line, " h"):][:4]
				parts = append(parts, "* "+line+" --"+f.Name+host+"/nowhere")
			case !strings.Contains(lines[i], "--"+f.Name+" h"):
				t.Errorf("the line of %s lacks --%s HOST:DIR", cmd.Name(), f.Name)
			}
		})
	}
	t.Run("same as local", func(t *testing.T) {
		fixtures.Long(t)
		sameAsLocal(t, "multi5-lost3", append(lines, fixtures.Some(len(parts)/8, parts)...)...)
	})
}

func TestPartOfStoreOnAnotherHost(t *testing.T) {
	t.Parallel()
	s := newTwoSides(t, "single-default")
	if err := s.far.Rename("/data/raft-engine", "/raft"); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]int{
		"region h1:/data --raft-dir h1:/raft": 0, "region h1:/data --raft-dir /raft": 0,
		"region h1:/data --raft-dir h2:/raft": 16, "region /data --raft-dir h1:/raft": 16,
		"raft-log --region 4 h1:/data --raft-dir h2:/raft": 16,
	} {
		if status, out := s.run(t, line, ""); status != want {
			t.Errorf("%s: status %d\n%s", line, status, out)
		}
	}
}

// The results have the fingerprints of the changed stores.
func TestApplyTailFromOtherHosts(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const from = " --from h3:/store3 --from h4:/store4 "
	lines := []string{
		"0 apply-tail --json" + from + "h1:/store1",
		"0 apply-tail" + from + "h1:/store1",
		"16 apply-tail --from h1:/store1 h1:/store1",
		"10 apply-tail --from h1:/nowhere h1:/store1",
		"16 apply-tail --regions 61 --from h2:/store0 h1:/store1",
		"16 apply-tail --from h1:/pd --to-index 3 h1:/store1",
	}
	sameAsLocal(t, "multi5-lost3", lines...)
}

// A store fetches the SST that an entry ingests, from wherever the other store is.
func TestApplyTailFetchesIngestedFiles(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const line = "apply-tail -y --json --regions 10 --to-index 24 --force=not-committed --from "
	prepare := func() twoSides {
		s := newTwoSides(t, "multi3-ingest")
		for _, name := range must(s.far.List("/store2/import")) {
			if !strings.HasPrefix(name, "00000000-29b9") { // the other store lacks this one
				_ = s.far.Remove("/store2/import/" + name)
			}
		}
		must(vfs.Clone(s.far, s.control, "/", "/"))
		return s
	}
	result := func(dirs string) (r struct {
		After   string `json:"fingerprint_after"`
		Regions []struct{ Tail map[string]any }
	}) {
		s, n := prepare(), new(hosts.Net)
		var out, errs strings.Builder
		e := s.env(n, &errs, "")
		e.Stdout = &out
		status := newApp(e).Run(t.Context(), strings.Fields(line+dirs))
		n.Wait()
		if status != 0 || json.Unmarshal([]byte(out.String()), &r) != nil {
			t.Fatalf("%s: status %d\n%s", dirs, status, &errs)
		}
		if source := strings.Fields(dirs)[0]; !slices.Contains(
			slices.Collect(maps.Values(r.Regions[0].Tail)), any(source)) {
			t.Errorf("%s: the source is not named: %v", dirs, r.Regions[0].Tail)
		}
		return r
	}
	want := result("/store0 /store2")
	all := []string{"/store0 h2:/store2", "h1:/store0 h2:/store2", "h1:/store0 /store2"}
	for _, dirs := range all {
		if got := result(dirs); got.After != want.After {
			t.Errorf("%s: fingerprint %s, locally %s", dirs, got.After, want.After)
		}
	}

	// The file is not taken for absent if its host stops to answer.
	for i := 1; ; i++ {
		s, n := prepare(), &hosts.Net{CutAt: i}
		before := fixtures.Tree(t, s.control, "/store2", "")
		var out strings.Builder
		status := newApp(s.env(n, &out, "")).Run(t.Context(), strings.Fields(line+all[2]))
		if _, cut := n.Wait(); cut == nil || cut.Name == "region/close" {
			break
		} else if status != 8 || !maps.Equal(before, fixtures.Tree(t, s.control, "/store2", "")) {
			t.Errorf("cut at %s: status %d\n%s", cut.Name, status, &out)
		}
	}
}

// The other host goes away after some bytes of its session.
func TestSourceIsCut(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	s := newTwoSides(t, "multi5-lost3")
	before := fixtures.Tree(t, s.far, "/store1", "")
	for limit := int64(1); ; limit *= 8 {
		var out strings.Builder
		n := new(hosts.Net)
		e := s.env(n, &out, "")
		link := e.Remote.Link
		e.Remote.Link = func(at transport.Address) (io.ReadWriteCloser, error) {
			pipes, err := link(at)
			if at.Host != "h3" {
				return pipes, err
			}
			return struct {
				io.Reader
				io.WriteCloser
			}{io.LimitReader(pipes, limit), pipes}, err
		}
		status := newApp(e).Run(t.Context(),
			strings.Fields("apply-tail -y --from h3:/store3 h1:/store1"))
		n.Wait()
		if status == 0 && limit > 512 {
			return
		}
		if status != 8 || !strings.Contains(out.String(), "talk to h3:/store3") ||
			!maps.Equal(before, fixtures.Tree(t, s.far, "/store1", "")) {
			t.Fatalf("after %d bytes: status %d\n%s", limit, status, &out)
		}
	}
}

// Nothing is written if the other host is silent, and the error names only that host.
func TestSilentSource(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	var out strings.Builder
	s, n := newTwoSides(t, "multi3-lagging"), &hosts.Net{Down: []string{"h2"}}
	status := newApp(s.env(n, &out, "yes")).Run(t.Context(),
		strings.Fields("apply-tail --from h2:/store1 h1:/store0"))
	n.Wait()
	if status != 8 || !strings.Contains(out.String(), "error: reach h2:/store1") {
		t.Errorf("status %d\n%s", status, &out)
	}
}

// mend refuses to delete a replica with rows that the other stores lack.
func TestMendComparesRowsOnOtherHosts(t *testing.T) {
	t.Parallel()
	version := func(ts mvcc.TS) report.Record {
		w := mvcc.Write{Type: mvcc.WritePut, StartTS: ts - 1, HasShortValue: true,
			ShortValue: []byte("v")}
		return report.Record{CF: "write", Key: mvcc.DataKey([]byte("trow"), ts),
			Value: w.Append(nil)}
	}
	mem := withRecords(t, "multi3-lost2", "/store0", version(20), version(10),
		report.Record{CF: "lock", Key: []byte("ztodd"), Value: []byte{'?'}})
	for _, dir := range []string{"/store1", "/store2"} {
		if err := many.Put(memfs.New(mem), dir, version(10)); err != nil {
			t.Fatal(err)
		}
	}
	const line = "mend -n --key all --other-store h2:/store1 --other-store h3:/store2 h1:/store0"
	var here strings.Builder
	want := newApp(memEnv(mem, &here, &here)).Run(t.Context(),
		strings.Fields(hostName.ReplaceAllString(line, "")))
	status, there := twoSides{vfs.NewMem(), mem}.run(t, line, "")
	if status != 1 || want != 1 || !strings.Contains(there, "rows-deleted") ||
		!slices.Equal(withoutHosts(here.String()), withoutHosts(there)) {
		t.Errorf("status %d\n%s\nlocally %d\n%s", status, there, want, &here)
	}
}

var (
	barePath  = regexp.MustCompile(`[ "]/(data|store\d|pd)\b`)
	suggested = regexp.MustCompile(`tikv-repair [a-z-]+ [^"\n]*h\d:/[^"\n]*`)
)

func TestJSONNamesTheHost(t *testing.T) {
	t.Parallel()
	s := newTwoSides(t, "single-levels")
	fs := memfs.New(s.far)
	lines := []string{"tombstone -y --regions 4 --force=last-replica", "status", "undo -y",
		"verify --quick --to-ts 470610466663301130", "", "cut-tail --all -n", "mend -n", "check",
		"scan --cf write --limit 1", "region", "inspect --space", "clean --space -n", "recover -n"}
	for _, line := range lines {
		if line == "" { // from here on, the store has problems
			for path := range fixtures.Tree(t, s.far, "/data/db", "") {
				if strings.HasSuffix(path, ".sst") {
					_ = fs.Remove(path)
				}
			}
			continue
		}
		var out, errs strings.Builder
		n := new(hosts.Net)
		e := s.env(n, &errs, "")
		e.Stdout = &out
		newApp(e).Run(t.Context(), strings.Fields(line+" --json --rsh my-ssh h1:/data"))
		n.Wait()
		if m := barePath.FindStringIndex(out.String()); m != nil {
			t.Errorf("%s: a path lacks its host: %.200s", line, out.String()[max(m[0]-100, 0):])
		}
		for _, command := range suggested.FindAllString(out.String()+errs.String(), -1) {
			if !strings.Contains(command, "--rsh my-ssh") {
				t.Errorf("%s suggests %s", line, command)
			}
		}
		if m := hostless.FindString(errs.String()); m != "" {
			t.Errorf("%s suggests %s", line, m)
		}
	}
}

func TestRowsKeepPathsOfTheStore(t *testing.T) {
	t.Parallel()
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: 9, HasShortValue: true,
		ShortValue: []byte("/data/db")}
	s := twoSides{vfs.NewMem(), withRecords(t, "single-levels", "/data",
		report.Record{CF: "write", Key: mvcc.DataKey([]byte("/data"), 10), Value: w.Append(nil)})}
	for _, line := range []string{"scan --cf write --limit 1", "mvcc --key 2F64617461"} {
		var here strings.Builder
		newApp(memEnv(s.far, &here, io.Discard)).Run(t.Context(),
			strings.Fields(line+" --json /data"))
		_, there := s.run(t, line+" --json --rsh my-ssh h1:/data", "")
		value := regexp.MustCompile(`(?i)"[a-z_]*(key|value)[a-z_]*": ?"[^"]*"`)
		want := value.FindAllString(here.String(), -1)
		if len(want) == 0 || !slices.Equal(want, value.FindAllString(there, -1)) {
			t.Errorf("%s:\n%s\nlocally:\n%s", line, there, &here)
		}
	}
}

// The operator names only the stores, and one host after the other is silent.
func TestAfterRepairWithSilentHosts(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const stores = " --rsh my-ssh h1:/store0 h2:/store1"
	s := newTwoSides(t, "multi5-lost3")
	want := func(down string, status int, line string, texts ...string) string {
		t.Helper()
		var out strings.Builder
		n := &hosts.Net{Down: []string{down}}
		got := newApp(s.env(n, &out, "yes")).Run(t.Context(), strings.Fields(line))
		n.Wait()
		if got != status {
			t.Fatalf("%s: status %d\n%s", line, got, &out)
		}
		contains(t, out.String(), texts...)
		return out.String()
	}
	hasMeta := func() bool { return must(fsys.Exists(memfs.New(s.far), "/pd/region-meta")) }
	want("", 0, "recover --failed-stores 1,5,9 --pd h3:/pd"+stores)
	if out := want("h2", 8, "status"+stores, "h2:/store1: could not be read", "done", "h1:/store0",
		"Not reached: h2:/store1. Do not start TiKV",
		"error: reach h2:/store1"); strings.Contains(out,
		"resume") {
		t.Errorf("status advises a start:\n%s", out)
	}
	want("h2", 8, "status --json"+stores, `"h1:/store0": [`)
	want("h2", 8, "undo"+stores)
	out := want("h3", 0, "undo"+stores, "h3:/pd keeps its old region-meta")
	if !regexp.MustCompile(`tikv-repair undo --rsh my-ssh --plan-id \S+ h3:/pd`).MatchString(out) ||
		hasMeta() {
		t.Errorf("undo without h3:\n%s", out)
	}
	want("", 0, "undo"+stores, "PD's region cache (region-meta) is restored: h3:/pd")
	want("", 0, "discard"+stores)
	if !hasMeta() || must(fsys.Exists(memfs.New(s.far), "/pd/tikv-repair")) {
		t.Error("PD lacks its region-meta, or keeps the undo directory")
	}
}

// The jobs of TiDB are found on another host, too.
func TestJobsOnHosts(t *testing.T) {
	fixtures.Long(t)
	s := twoSides{vfs.NewMem(), fixtures.Mem(t, "tidb-tables")}
	for line, want := range map[string]int{"inspect --limits h1:/data": 0,
		"reset --yes --to-ts 471397456751099905 --safe-point 1 h1:/data": 1} {
		if status, out := s.run(t, line, ""); status != want ||
			!strings.Contains(out, "DDL job 179 (TRUNCATE TABLE) on shop.truncated") {
			t.Errorf("%s: status %d\n%s", line, status, out)
		}
	}
}
