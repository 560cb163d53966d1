package htmlreport

import (
	"fmt"
	"html"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

const ms, second = time.Millisecond, time.Second

// noon returns the timestamp at some distance from 2026-02-03T12:00:00Z.
func noon(d time.Duration) mvcc.TS {
	return mvcc.FromTime(time.Date(2026, 2, 3, 12, 0, 0, 0, time.UTC).Add(d), false)
}

// ending returns the page of stores 1, 2, … with the given ends. made may be nil.
func ending(made *plan.Plan, ends ...mvcc.TS) *Page {
	p, in := newPage("recover"), &report.Input{}
	for i, end := range ends {
		in.Stores = append(in.Stores, &report.StoreReport{StoreID: uint64(i + 1),
			NewestCommit: end})
	}
	p.Reports(in)
	if made != nil {
		p.Plan(made)
	}
	return p
}

// every returns n ends at equal distances.
func every(n int, from, step time.Duration) (ends []mvcc.TS) {
	for i := range n {
		ends = append(ends, noon(from+time.Duration(i)*step))
	}
	return ends
}

func losing(ranges ...plan.LossRange) *plan.Losses {
	l := &plan.Losses{Ranges: ranges}
	for _, r := range ranges {
		l.Tables = append(l.Tables, plan.TableFate{Name: r.Name, Owner: r.Owner, Keys: r.Keys,
			MissingWrites: r.MissingWrites})
	}
	return l
}

func lacks(table int64, fate plan.Fate, since, until mvcc.TS) plan.LossRange {
	r := plan.LossRange{Table: table, Name: fmt.Sprint(evil, table), Owner: loss.User,
		MissingWrites: plan.MissingWrites{Fate: fate, Since: since, Until: until}}
	if table == 0 {
		r.Name, r.Owner, r.Keys = "", "", evil
	}
	return r
}

type timeCase struct {
	page        *Page
	tiles, want string
}

// timeLines returns pages with their tiles and time lines. The axis reaches from 14 to 94.
func timeLines() map[string]timeCase {
	rewound := ending(&plan.Plan{ToTS: noon(0), FailedStores: []uint64{7, 8},
		Losses: losing(lacks(80, plan.FatePossible, noon(-2*second), noon(0))),
		Consistency: &report.Consistency{State: report.TxnsConsistent, TS: noon(0),
			Time: noon(0).RFC3339()}},
		noon(6*second), noon(-second), noon(2*second))
	rewound.Loss(&repair.RewindEffect{Newest: noon(6 * second), Logical: repair.Counts{
		Versions: 1500,
		Rows:     700,
		Times: rewrite.Histogram{Shift: 9, Counts: map[int64]int64{
			noon(0).Physical() >> 9: 1200, noon(6*second).Physical() >> 9: 300}}}})
	partial := ending(&plan.Plan{Consistency: &report.Consistency{State: report.TxnsPartial,
		PartialCount: 1, TS: noon(0)},
		Losses: losing(lacks(80, plan.FateLost, noon(second), noon(4*second)),
			lacks(82, plan.FateLost, noon(2*second), 0), lacks(0, plan.FatePossible, 0, 0)),
		Problems: []problem.Record{{Name: "missing-report", Details: []byte(`{"store_id":9}`)}},
		Regions: []plan.RegionPlan{{Loss: plan.RegionLoss{Entries: []plan.LostEntries{
			{Versions: 10, MaxCommitTS: noon(3 * second)}}}}}},
		noon(second), noon(4*second), 0)
	idle := ending(&plan.Plan{ToTS: noon(0)}, noon(-3*day), noon(0), noon(0)+1, noon(4*ms))
	idle.Loss(&repair.RewindEffect{Newest: noon(16 * ms), Logical: repair.Counts{RawEntries: 1}})
	late := ending(&plan.Plan{ToTS: noon(0)}, noon(-time.Hour))
	late.Loss(&repair.RewindEffect{})
	thirty := ending(&plan.Plan{ToTS: noon(0), Consistency: &report.Consistency{
		TS: noon(-20 * time.Hour)}}, append(every(27, -13*ms, ms), noon(-20*time.Hour),
		noon(20*time.Hour), noon(20*time.Hour+ms))...)
	thousand := ending(&plan.Plan{ToTS: noon(0), Consistent: true,
		FailedStores: []uint64{1001, 1002, 1003, 1004}, Consistency: &report.Consistency{
			TS: noon(0), DeletedCommits: &report.DeletedCommits{Commits: 12345678,
				Estimated: true}}},
		every(1000, -1990*ms, 10*ms)...)
	const backToT = "; Recovery point T: 12:00:00.000 2026-02-03 UTC; Deleted after T: "
	return map[string]timeCase{
		"one": {ending(nil, noon(0)), "", `
			Time line 2026-02-03 UTC
			store 1 [kept 0+94] [end 94+0] 12:00:00.000
			[14] 11:59:59.000 [54] 11:59:59.500 [94] 12:00:00.000`},
		"late": {late, "Stores: 1" + backToT + "Nothing; Other data loss: None", `
			Time line 2026-02-03 UTC
			[flag t late 94] T
			store 1 [kept 0+14] [end 14+0] 11:00:00.000 1h0m before T
			[14] 11:00:00 [40.7] 11:20:00 [67.3] 11:40:00 [94] 12:00:00`},
		"rewound": {rewound, "Lost stores: 2 of 5" + backToT +
			"700 keys; Data may be lost in: 1 table; Transactions: Consistent", `
			Time line 2026-02-03 UTC
			[flag t 34] T
			store 2 [kept 0+24] [end 24+0] 11:59:59.000 1s before T
			store 3 [kept 0+34] [deleted 34+20] [end 54+0] 12:00:02.000 2s after T
			store 1 [kept 0+34] [deleted 34+60] [end 94+0] 12:00:06.000 6s after T
			stores 7, 8 [unknown 0+100] lost, end unknown
			deleted [versions 34+5.1^100] [versions 90.3+3.7^25] 1,500 versions
			may be lost [possible 14+20] 11:59:58.000 and the next 2s
			[14] 11:59:58 [34] 12:00:00 [54] 12:00:02 [74] 12:00:04 [94] 12:00:06`},
		"torn": {partial, "Stores: 4; Consistent time: 12:00:00.000 2026-02-03 UTC; " +
			"Data is lost in: 2 tables; Data may be lost in: 1 key range; Transactions: Inconsistent", `
			Time line 2026-02-03 UTC
			[flag offered 14] consistent
			store 1 [kept 0+34] [end 34+0] 12:00:01.000 3s earlier
			store 2 [kept 0+94] [end 94+0] 12:00:04.000 newest
			store 3 [unknown 0+100] no commit is known
			store 9 [unknown 0+100] not read, last commit unknown
			lost log entries [versions 74+0^100] 10 versions
			lost writes [certain 34+66] 12:00:01.000 and later
			may be lost [possible 0+100] of any age
			[14] 12:00:00 [34] 12:00:01 [54] 12:00:02 [74] 12:00:03 [94] 12:00:04`},
		"idle": {idle, "Stores: 4" + backToT + "1 key; Other data loss: None", `
			Time line UTC
			[flag t 14] T
			store 1 [early 0+2] 2026-01-31 12:00:00.000 3 days before T
			store 2 [kept 0+14] [end 14+0] 2026-02-03 12:00:00.000 at T
			store 3 [kept 0+14] [deleted 14+0] [end 14+0] 2026-02-03 12:00:00.000 under 1ms after T
			store 4 [kept 0+14] [deleted 14+20] [end 34+0] 2026-02-03 12:00:00.004 4ms after T
			[14] 12:00:00.000 [39] 12:00:00.005 [64] 12:00:00.010 [89] 12:00:00.015`},
		"milliseconds": {ending(nil, noon(0), noon(ms), noon(2*ms)), "", `
			Time line 2026-02-03 UTC
			store 1 [kept 0+14] [end 14+0] 12:00:00.000 2ms earlier
			store 2 [kept 0+54] [end 54+0] 12:00:00.001 1ms earlier
			store 3 [kept 0+94] [end 94+0] 12:00:00.002 newest
			[14] 12:00:00.000 [54] 12:00:00.001 [94] 12:00:00.002`},
		"days": {ending(&plan.Plan{}, noon(-8*day), noon(-3*ms), noon(0)),
			"Stores: 3; Data loss: None", `
			Time line UTC
			store 1 [kept 0+14] [end 14+0] 2026-01-26 12:00:00.000 8 days earlier
			store 2 [kept 0+94] [end 94+0] 2026-02-03 11:59:59.997 3ms earlier
			store 3 [kept 0+94] [end 94+0] 2026-02-03 12:00:00.000 newest
			[19] 2026-01-27 [39] 2026-01-29 [59] 2026-01-31 [79] 2026-02-02`},
		"thirty": {thirty, "Stores: 30" + backToT +
			"Not counted; Other data loss: None; Transactions: Likely consistent", `
			Time line UTC
			[flag offered 14] consistent
			[flag t late 54] T
			store 28 [kept 0+14] [end 14+0] 2026-02-02 16:00:00.000 20h0m before T
			14 stores [kept 0+54] [end 54+0] up to 13ms before T
			13 stores [kept 0+54] [deleted 54+0] [end 54+0] 1ms to 13ms after T
			stores 29, 30 [kept 0+54] [deleted 54+40] [end 94+0] 20h0m after T
			[30] Feb 3 00:00 [54] Feb 3 12:00 [78] Feb 4 00:00`},
		"thousand": {thousand, "Lost stores: 4 of 1,004" + strings.TrimSuffix(backToT, ": ") +
			", about: 12,345,678 commits; Other data loss: None; Transactions: Likely consistent", `
			Time line 2026-02-03 UTC
			[flag t 29.9] T
			200 stores [kept 0+29.9] [end 14+0] [end 29.9+0] up to 2s before T
			800 stores [kept 0+29.9] [deleted 29.9+64.1] [end 30+0] [end 94+0] 10ms to 8s after T
			4 stores [unknown 0+100] lost, end unknown
			[29.9] 12:00:00 [46] 12:00:02 [62] 12:00:04 [78] 12:00:06 [94] 12:00:08`},
	}
}

var (
	tags   = regexp.MustCompile(`<[^>]*>`)
	styled = regexp.MustCompile(
		`<(?:[ib]\s+class="([^"]*)"|time) style="left: ([\d.]+)%(?:; width: ([\d.]+)%)?` +
			`(?:; height: (\d+)%)?"[^>]*>`)
)

// between returns the parts of a page that begin with start, each up to end.
func between(page, start, end string) (out []string) {
	for _, s := range strings.Split(page, start)[1:] {
		s, _, _ = strings.Cut(s, end)
		out = append(out, start+s)
	}
	return out
}

// words returns the text of some HTML. A positioned element becomes [class left+width^height].
func words(s string) string {
	s = styled.ReplaceAllString(s, " [$1 $2+$3^$4] ")
	s = strings.NewReplacer("+^]", "]", "^]", "]", "[ ", "[").Replace(s)
	return strings.Join(strings.Fields(html.UnescapeString(tags.ReplaceAllString(s, " "))), " ")
}

func tilesOf(page string) (out []string) {
	for _, dl := range between(page, `<dl class="tiles">`, "</dl>") {
		for _, tile := range between(dl, "<dt>", "</dd>") {
			out = append(out, words(strings.Replace(tile, "</dt>", ":", 1)))
		}
	}
	return out
}

func TestTimeLine(t *testing.T) {
	for name, c := range timeLines() {
		page, _ := written(t, c.page)
		got := "\n" + words(between(page, `<h2 id="h-time">`, "</h2>")[0])
		for _, lane := range between(page, `<div class="lane"`, "<p ") {
			got += "\n" + words(lane)
		}
		if diff := cmp.Diff(strings.ReplaceAll(c.want, "\t", ""), got); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
		if got := strings.Join(tilesOf(page), "; "); got != c.tiles {
			t.Errorf("%s: the tiles are\n%s, want\n%s", name, got, c.tiles)
		}
		if strings.Contains(page, evil) {
			t.Errorf("%s: the name of a table is not escaped", name)
		}
	}
	if page, _ := written(t, ending(nil, 0, 0)); strings.Contains(page, "h-time") {
		t.Error("stores without a commit have a time line")
	}
}

// The data of both stores ends 29 s after T.
func TestBarsReachTheDeletedCommits(t *testing.T) {
	write := func(index uint64, at time.Duration) report.LogGroup {
		return report.LogGroup{First: index, Last: index, Kind: report.GroupWrite,
			Write: &raftstate.WriteSum{MaxCommitTS: noon(at)}}
	}
	for name, change := range map[string]func(*report.Input){
		"locks": func(in *report.Input) { in.Stores[0].MaxTS = noon(70 * second) },
		"unapplied entries": func(in *report.Input) {
			peer := &report.PeerReport{PeerRecords: &report.PeerRecords{Region: new(
				raftstate.Region)}}
			// An earlier rewind has deleted the commit of the applied entry.
			peer.StoreID, peer.Applied = 1, 6
			peer.Log = []report.LogGroup{write(6, 90*second), write(7, 68*second)}
			in.Peers = append(in.Peers, peer)
		},
	} {
		p := ending(&plan.Plan{ToTS: noon(0)}, noon(29*second), noon(29*second))
		change(p.reports)
		p.Loss(&repair.RewindEffect{Newest: noon(68 * second)})
		page, _ := written(t, p)
		lanes := between(page, `<div class="lane"`, "<p ")
		want := []string{
			"store 2 [kept 0+14] [deleted 14+34.1] [end 48.1+0] 12:00:29.000 29s after T",
			"store 1 [kept 0+14] [deleted 14+80] [end 94+0] 12:01:08.000 1m8s after T"}
		if diff := cmp.Diff(want, []string{words(lanes[1]), words(lanes[2])}); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}

func TestOneFigureInEachTile(t *testing.T) {
	figure := regexp.MustCompile(`^[A-Za-z ]+(, about)?: ([A-Z][a-z]+( [a-z]+)?|` +
		`[\d,]+( of [\d,]+| [a-z, ]+)?|[\d:.]{12} [\d-]{10} UTC)$`)
	cases := timeLines()
	cases["real"] = timeCase{page: recovered(t, 1, 5, 9)}
	for name, c := range cases {
		page, _ := written(t, c.page)
		tiles := tilesOf(page)
		if (len(tiles) > 0) != (c.page.plan != nil) {
			t.Errorf("%s: %d tiles", name, len(tiles))
		}
		for _, tile := range tiles {
			if !figure.MatchString(tile) {
				t.Errorf("%s: the tile %q is not one figure", name, tile)
			}
		}
	}
}

func TestSentences(t *testing.T) {
	p := timeLines()["rewound"].page
	for i := range int64(7) {
		p.plan.Losses.Tables = append(p.plan.Losses.Tables, plan.TableFate{Owner: loss.User,
			Name: fmt.Sprint("shop.t", i), MissingWrites: plan.MissingWrites{Fate: plan.FateLost}})
	}
	page, _ := written(t, p)
	for _, want := range []string{"<dd>the changes of 700 rows, the last 6s</dd>",
		"<dd>7 tables (shop.t0, shop.t1, shop.t2 and 4 more): ",
		"<summary>8 more</summary><p>Lost: shop.t0: ",
		" from <time>2026-02-03T11:59:58.000Z</time>",
		"<dd>Proven consistent</dd>",
		"<dd>It is the recovery point T. A rewind to it deletes all later commits</dd>"} {
		if !strings.Contains(page, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
	if n := strings.Count(words(page), "12:00:00.000"); n != 1 {
		t.Errorf("the page has T %d times", n)
	}
}
