package readcmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/cmd/internal/term"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// screen returns a document as a terminal of 100 columns shows it. It must fit 40 lines.
func screen(t *testing.T, d *term.Doc) string {
	t.Helper()
	text := d.Text(term.Format{Width: 100, Terminal: true, Lines: term.Lines})
	if n := strings.Count(text, "\n"); n > 40 {
		t.Errorf("%d lines:\n%s", n, text)
	}
	return text
}

func verbose(d *term.Doc) string { return d.Text(term.Format{Verbose: true}) }

func has(t *testing.T, text string, count int, pattern string) {
	t.Helper()
	if n := len(regexp.MustCompile("(?m)"+pattern).FindAllString(text, -1)); n != count {
		t.Errorf("%q is there %d times, want %d:\n%s", pattern, n, count, text)
	}
}

func dirOf(store uint64) string { return fmt.Sprintf("/data/my tikv-%d", store) }

// checked30 returns the check of 30 stores. change fills in each result.
func checked30(change func(r *check.CheckResult)) *checkRun {
	c := new(checkRun)
	for id := uint64(1); id <= 30; id++ {
		r := check.OfRegions(dirOf(id), raftstate.StoreIdent{ClusterID: 7, StoreID: id}, nil, nil)
		r.Counts = check.CheckCounts{Regions: 4000, Files: 9000, BlobFiles: 70, Snapshots: 3,
			Writes: 1e9, Values: 1e8, Locks: 100, LogEntries: 1e6}
		change(r)
		problem.Sort(r.Problems)
		c.Stores, c.StoreDirs = append(c.Stores, r), append(c.StoreDirs, r.Dir)
	}
	c.GivenDirs = c.StoreDirs
	c.FlagsSharedWith = func(string) []hint.Arg { return nil }
	return c
}

// tooLong gives up each dry run of recover.
type tooLong struct{ recommend.Planner }

func (tooLong) Examine(recommend.RecoverArgs) repair.Found { return repair.Found{} }

func (tooLong) Plan([]uint64, choice.RecoverFlags) choice.DryRun {
	return choice.UnknownOutcome()
}

func (tooLong) Survey(recommend.RecoverArgs) *plan.Plan { return nil }

func decidedDoc(t *testing.T, c *checkRun) *term.Doc {
	v, err := recommend.Decide(c.Facts, tooLong{})
	if err != nil {
		t.Fatal(err)
	}
	return render.CheckDoc(c.Facts, v, c.coverage)
}

func TestCheckOf30DamagedStores(t *testing.T) {
	long := strings.Repeat("a long reason, ", 9)
	c := checked30(func(r *check.CheckResult) {
		for i := range uint64(3) {
			r.Problems = append(r.Problems,
				&problem.DamagedFile{Path: fmt.Sprintf("%s/db/%d.sst", r.Dir, i), Reason: long},
				&problem.RegionStart{Store: r.StoreID, Region: i + 2, Reason: long,
					Others: []uint64{31}})
		}
		r.Problems = append(r.Problems, &problem.Fenced{Store: r.StoreID})
		r.More = map[string]uint64{"damaged-file": 10}
		r.NotChecked = []string{long + r.Dir}
		r.Dropped = []string{r.Dir + ": " + long}
	})
	c.FlagsSharedWith = func(string) []hint.Arg {
		return []hint.Arg{{Text: "--look-in"}, {Text: "/old files", Kind: hint.Value}}
	}
	d := decidedDoc(t, c)
	text := screen(t, d)
	has(t, text, 1, `tikv-repair `)
	has(t, text, 1, `^    tikv-repair recover --look-in '/old files' `+
		`'/data/my tikv-1' .* '/data/my tikv-30'$`)
	has(t, text, 1, `^error damaged-file(.*\n)+error region-start`)
	has(t, text, 1, `^/data/my tikv-1 +store 1 +16 +1$`)
	has(t, text, 1, `^Result: errors in all 30 stores.\n\z`)
	has(t, verbose(d), 90, `^error damaged-file`)
	has(t, verbose(d), 1, `^Only counted: 300 damaged-file$`)
}

// One error is not hidden by the warnings of other stores, and a fence is not called sound.
func TestCheckVerdict(t *testing.T) {
	c := checked30(func(r *check.CheckResult) {
		r.Problems = []problem.Problem{&problem.Fenced{Store: r.StoreID}}
		if r.StoreID == 30 {
			r.Problems = []problem.Problem{&problem.DamagedFile{Path: r.Dir + "/db/1.sst"}}
		}
	})
	text := screen(t, decidedDoc(t, c))
	has(t, text, 1, `\ACheck 30 directories of cluster 7\n\nerror damaged-file, /data/my tikv-30/`)
	has(t, text, 1, `^directory .*\n/data/my tikv-30 `)
	has(t, text, 1, `^Result: errors in 1 of 30 stores; TiKV cannot start on 29 of 30 stores`)

	c.Stores[29].Problems = nil
	has(t, screen(t, decidedDoc(t, c)), 1,
		`^Result: TiKV cannot start on 29 of 30 stores, because a repair is unfinished`)
	has(t, screen(t, decidedDoc(t, c)), 1, `^    tikv-repair status '/data/my tikv-1' `)

	c = checked30(func(*check.CheckResult) {})
	has(t, screen(t, decidedDoc(t, c)), 1, `^Result: no errors were found.\n\z`)
	c.GivenDirs, c.Failed = append(c.GivenDirs, "/x"), []string{"/x"}
	has(t, screen(t, decidedDoc(t, c)), 1, `^Result: 1 of 31 directories could not be checked.$`)
}

func TestInspectOf30Stores(t *testing.T) {
	var in inspectResult
	for id := uint64(1); id <= 30; id++ {
		in.Stores = append(in.Stores, &describe.Inspection{Dir: dirOf(id), ClusterID: 7,
			StoreID:  id,
			Warnings: []string{strings.Repeat("a long warning, ", 9)}})
	}
	in.Stores[29].PanicMark = &describe.PanicMarkInfo{PlanID: "reset-1"}
	has(t, screen(t, render.InspectDoc(in.Stores, in.PD, nil)), 1, `\A30 stores of cluster 7\n\nstore 30, fenced: `)
	has(t, verbose(render.InspectDoc(in.Stores, in.PD, nil)), 30, `^cluster, store `)
}

func TestRegionsOf30Stores(t *testing.T) {
	var stores []render.StoreRegions
	for id := uint64(1); id <= 30; id++ {
		s := render.StoreRegions{Dir: dirOf(id), StoreID: id}
		for region := range uint64(50) {
			r := &describe.RegionInfo{RegionID: region + 2, Local: new(raftstate.RegionLocalState),
				Verdict: describe.StartVerdict{Starts: describe.StartsYes}}
			if region == 49 {
				r.Verdict = describe.StartVerdict{Starts: describe.StartsNo,
					Violations: make([]raftstate.Violation, 1), Text: strings.Repeat("why, ", 30)}
			}
			s.Regions = append(s.Regions, r)
		}
		stores = append(stores, s)
	}
	text := screen(t, render.RegionsDoc(stores, false, false))
	has(t, text, 20, `^51 .* does-not-start$`)
	has(t, text, 1, `^Result: TiKV would not start because of 30 of 1500 replicas.\n\z`)
	has(t, render.RegionsDoc(stores, true, false).String(), 1500, `^\d+ `)
}

func TestHistoryText(t *testing.T) {
	h := &cluster.History{Buckets: make([]cluster.Bucket, buckets)}
	for i := range h.Buckets {
		h.Buckets[i].From = mvcc.TS(i) * 1000 << 18 // a second each
	}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	typed := hint.FlagArgs(hint.Flag{Name: hint.SecretFlag, Value: "echo secret"},
		hint.Flag{Name: "master-key-file", Value: "a b"},
		hint.Flag{Name: "master-key-file", Value: "c"})
	doc := func() *term.Doc {
		return render.HistoryDoc(render.HistoryOutput{History: h, DiffFlags: typed},
			[]*export.Table{}, flags, []string{"/d"})
	}
	has(t, screen(t, doc()), 1,
		`\AResult: your tables and the keys of other applications have no commit of this time.\n\z`)

	h.Buckets[3].Puts, h.Buckets[12].Puts = 1000, 1
	for i := range int64(largestTxns) { // in the order of time
		h.Largest = append(h.Largest,
			cluster.Transaction{Commit: mvcc.TS(100 + i), Writes: cluster.Writes{Puts: i * 7 % 20}})
	}
	text := screen(t, doc())
	has(t, text, 1, `^  from .*\n.*:03.000Z +1000 .* #{40}\n.*:04.000Z +0 +0 +-\n`+
		`.*:12.000Z +1 .* #\n.*:13.000Z +0 +0 +-\n\n`)
	has(t, text, 1, `^  time .*\n.* 117 +19 .*\n.* 114 +18 .*\n.* 111 +17 `)
	has(t, text, 1, `tikv-repair diff --master-key-command … --master-key-file 'a b' `+
		`--master-key-file c --transaction 117 /d$`)

	for i := range h.Buckets {
		h.Buckets[i].Deletes, h.Buckets[i].FirstDelete = 5, &cluster.FirstDelete{Commit: 9}
	}
	screen(t, doc())
}
