package main

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A real TiDB has written these rows: see load.sql of the fixture.
func TestMVCCFindsRowsByTheirPrimaryKey(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-tables")
	for _, c := range []struct {
		status              int
		table, handle, want string
	}{
		{0, "shop.by_range", "12", "partition p1"},
		{0, "132", "id=35", "partition p3"},
		{0, "`Shop`.By_Range", "21", "id=21 d=NULL n=4"},
		{0, "134", "35", "nothing is stored"}, // the id of p1
		{0, "shop.by_hash", "1", "a=1 b='a'"},
		{0, "shop.key_text", "trail,mixed É", "b='MiXed é'"},
		{0, "shop.key_text", "g=中", "b='MiXed é'"},
		{0, "shop.key_text", "12345678,b,😀,123456789,g,é", "n=3"},
		{0, "shop.key_text", ",,,,,", "n=NULL"},
		{0, "shop.key_mixed", `-12.5,2020-02-03,2020-02-02 20:05:06.78,-01:02:03.4,2020,0.1,-0.1,` +
			`q,"x,y",0x0101,18446744073709551615,a`, "de=-12.500"},
		{0, "shop.key_short", "9.90", "d=9.9"},
		{0, "shop.key_prefix", "abcdefgh", "n=1"},
		{0, "shop.key_apart", "z", "id='a' n=1"},
		{0, "shop.key_apart", "5", "read as a _tidb_rowid"},
		{16, "shop.by_range", "99", "no row in these stores matches 99"},
		{16, "shop.key_prefix", "abcd", "no row"},
		{16, "shop.key_short", "1,2", "no row"},
		{16, "shop.key_text", "1,2,3,4,5,6,7", "only 6 columns"},
		{16, "shop.key_text", "b=1,2", "column b has two values"},
		{16, "shop.by_hash", "a", "no primary key"},
		{16, "shop.numbers", "x", `column id cannot have the value "x"`},
		{16, "shop.numbers", "99999999999", "column id cannot have the value 99999999999"},
		{16, "other.numbers", "1", "no definition of table other.numbers"},
		{16, "numbers", "1", "db.table or an id"},
	} {
		out, said := runOn(t, mem, c.status, "mvcc", "--table", c.table, "--handle", c.handle,
			"/data")
		contains(t, out+said, c.want)
	}
	for key, why := range map[string]string{
		"t_132_r_12":             "the table is partitioned",
		"t_120_r_5":              "under the columns of its primary key",
		"t_112_r_03800000000000": "under one integer",
		"t_112":                  "only the beginning of a key",
		"t_112_i_99_00":          "no index 99",
		"t_120_i_2_0380":         "not have all columns of index n",
	} {
		_, said := runOn(t, mem, 16, "mvcc", "--key", key, "/data")
		contains(t, said, why, "--handle ")
	}

	// The same row id in a second partition has only a lock.
	twin := describe.TableRowKey(144, 1)
	putInto(t, mem, []string{"/data"}, prewrite(twin, twin))
	_, said := runOn(t, mem, 16, "mvcc", "--table", "shop.by_hash", "--handle", "1", "/data")
	contains(t, said, "several rows match 1", "(`p0`)", "(`p1`)")
}

func TestMVCCListsTheNewestVersionsAndJudgesAll(t *testing.T) {
	t.Parallel()
	const versions = 100
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	row := describe.TableRowKey(121, 1e6)
	value := func(start mvcc.TS, text string) report.Record {
		return report.Record{CF: "default", Key: mvcc.DataKey(row, start), Value: []byte(text)}
	}
	// As with pessimistic transactions, each second version has begun before the one below it.
	var all []report.Record
	for i := range mvcc.TS(versions) {
		start := 1000 + 10*i - 15*(i%2)
		all = append(all, writeRecord(row, mvcc.WritePut, start, 1001+10*i), value(start, "v"))
	}
	putInto(t, mem, storeTrio, all...)
	look := func(status int, flags ...string) (r describe.KeyReport, out string) {
		t.Helper()
		out, _ = runOn(t, mem, status, slices.Concat([]string{"mvcc", "--json", "--table",
			"shop.items", "--handle", "1000000"}, flags, storeTrio)...)
		if err := json.Unmarshal([]byte(out), &r); err != nil {
			t.Fatal(err)
		}
		return r, out
	}
	for limit, want := range map[string]int{"--limit=20": 20, "--limit=1": 1, "--limit=0": 100} {
		r, _ := look(0, limit)
		if len(r.Writes) != want || len(r.Values) != want || r.Total.Writes != versions ||
			r.Total.Values != versions || r.Writes[0].CommitTS != 1991 {
			t.Errorf("%s: %d writes and %d values of %+v", limit, len(r.Writes), len(r.Values),
				r.Total)
		}
	}
	out, _ := runOn(t, mem, 0, "mvcc", "--key", "t_121_r_1000000", "/store0")
	contains(t, out, "20 of 100 records; --limit 0 prints all")

	putInto(t, mem, storeTrio[:1], value(1000, "other"))
	_, out = look(0)
	contains(t, out, "older-versions-differ")

	// Locks of SELECT FOR UPDATE hide the version that clients read.
	putInto(t, mem, storeTrio, writeRecord(row, mvcc.WriteLock, 3000, 3001))
	putInto(t, mem, storeTrio[:1], value(1975, "other"))
	_, out = look(1, "--limit=1")
	contains(t, out, `"different"`)

	putInto(t, mem, storeTrio, writeRecord(row, mvcc.WritePut, 7, 8))
	if r, _ := look(2); r.Total.Unreadable != 1 {
		t.Errorf("an old version has no value, and the total is %+v", r.Total)
	}
}

func playRunningPD(t *testing.T) *replay {
	pd := playPD(t)
	const members = "GET /pd/api/v1/members"
	pd.answers[members] = pd.answers[members][1:] // the first says that PD is starting
	return pd
}

// Region 6 has voters on the stores 4, 8 and 9, and region 10 on 5, 8 and 9. h1 has 4 and 8.
func TestRegionTellsTheQuorum(t *testing.T) {
	pd := playRunningPD(t)
	p := newLostSite(t, pd.URL)
	p.want(0, "region --region 6", "left out: h2, h3:5 (no answer)",
		"A quorum once TiKV runs: region 6. Voters missing: store 9; stopped: stores 4, 8")
	p.running = []string{"/store"}
	p.want(0, "region --region 6",
		"A quorum: region 6. Voters missing: store 9; running: stores 4, 8")
	p.want(1, "region --region 10", "Voters missing: stores 5, 9", "no quorum for region 10")
	p.want(1, "region --region 10 --json", `"state": "no"`, `"missing_stores": [ 5, 9 ]`)
	p.want(8, "region --region 99999", "it may be on h2:3, h2:4, h3:5")
	for _, some := range []string{"h1:2", "--without h2,h3"} {
		p.want(0, "region --region 10 "+some,
			"Quorum unknown: region 10. Voters not seen: stores 5, 9")
	}

	p.runUnits()
	pd.answer("stores", `{"stores":[{"store":{"id":5,"state_name":"Down"}}]}`)
	p.want(1, "region --region 10 --without h2,h3", "Voters missing: stores 5, 9")
	const request = "GET /pd/api/v1/stores"
	pd.answers[request] = nil
	for _, heartbeat := range []string{"1", "2"} {
		pd.answers[request] = append(pd.answers[request], exchange{Status: 200,
			Answer: `{"stores":[{"store":{"id":5,"state_name":"Up"},` +
				`"status":{"capacity":"1TiB","last_heartbeat_ts":"` + heartbeat + `"}}]}`})
	}
	p.want(0, "region --region 10",
		"A quorum: region 10. Voters missing: store 9; running: stores 5, 8")
}

func TestReadOnlyCommandsAdviseNoStopThatCostsAQuorum(t *testing.T) {
	p := newLostSite(t, playRunningPD(t).URL)
	p.runUnits()
	p.running = []string{"/store"}
	withholdsStop := func(status int, line string, texts ...string) {
		t.Helper()
		out, _ := p.want(status, line, texts...)
		if strings.Contains(out, "cluster stop") || strings.Contains(out, "systemctl") ||
			strings.Contains(out, "clean --space") {
			t.Errorf("%s advises a stop: %s", line, out)
		}
	}
	withholdsStop(0, "inspect --space h1:1", "TiKV is running", "The database has")
	withholdsStop(11, "clean --dry-run h1:1", "not known to run on h2:3, h2:4, h3:5")
	withholdsStop(11, "mend --dry-run h1:1 --without h2,h3", "not known to run on h2:3, h2:4, h3:5")
	withholdsStop(11, "clean --dry-run --without h2,h3", "the cluster may still serve")

	sst := must(many.AddSST(memfs.New(p.far), "/store1", 6, time.Now(), []report.Record{
		{CF: "default", Key: mvcc.DataKey([]byte("u"), 1), Value: []byte("v")}}))
	hurt(t, p.far, sst, func(b []byte) []byte { b[10] ^= 1; return b })
	withholdsStop(1, "check --checksums h1:2", "do not stop", "not known to run on h2:3")

	p.down = nil
	p.want(1, "check --checksums h1:2", "stop its TiKV")
	p.want(11, "clean --dry-run h1:1", "tiup cluster stop prod -y -N h1:1")
	withholdsStop(11, "clean --dry-run h1:1 h1:2", "regions of h1:1 would have no quorum")
	p.running = []string{"/store0", "/store1", "/store2", "/store3"}
	withholdsStop(11, "clean --dry-run h1:1", "not known to run on h3:5")
	p.running = []string{"/pd"}
	withholdsStop(11, "clean --dry-run h1:2379", "PD would lose its quorum")
}
