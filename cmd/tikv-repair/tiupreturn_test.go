package main

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestTiupHostReturnsBeforeResume(t *testing.T) {
	pd := playPD(t)
	p := newLostSite(t, pd.URL)
	p.want(0, recoverSite)
	p.down = []string{"h2"}
	before := fixtures.Tree(t, p.far, "/", "")
	for _, line := range []string{"check", "status", "resume", "resume -n", "resume --without h3"} {
		p.want(1, line, "living-store", "h3:5 (store 9) has its data",
			"tikv-repair undo --tiup prod")
	}
	fixtures.SameTree(t, "after the refusals", fixtures.Tree(t, p.far, "/", ""), before)
	if p.ran() != "" || len(pd.writes) > 0 {
		t.Fatalf("resume has begun: %s %q", p.ran(), pd.writes)
	}
	p.want(0, "undo")
	p.want(0, "status")
}

func TestTiupAcceptsOnlyTheStoresThatHadAnswered(t *testing.T) {
	p := newProd(t, playPD(t).URL)
	p.want(0, recoverProd)
	p.want(0, "clean")
	p.want(0, "status")
	p.down = nil
	p.runUnits()
	p.want(1, "resume", "are back: h3:5 (store 9) has its data. The repaired stores are missing")
	p.wantKilled()
	p.want(0, "resume --force=living-store", "are missing their commits after",
		"all regions have a leader")
	p.wantKilled("tidb-4000", "tikv-3", "tikv-4", "tikv-5")
}

// An interrupted resume has revived PD. With the returned members, there would be two.
func TestTiupUndoTakesARevivalBack(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	p.runUnits()
	p.want(0, recoverSite+" --yes --force=running-servers")
	for _, year := range []string{"2000", "2998", "2999"} {
		p.write("/pd/before-resume-"+year+"/member/file", "")
	}
	p.want(0, "undo", "1. First restore PD's old members", "test -d before-resume-2998/member",
		startAndEnable)
}

// commitOn writes a row into some stores, as their TiKV would after the outage.
func (p prod) commitOn(value string, dirs ...string) {
	start := mvcc.TS(fixtures.Facts(p.t, "multi5-lost3").END) + 1<<40
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: start}
	for _, dir := range dirs {
		err := many.Put(memfs.New(p.far), dir,
			report.Record{CF: scan.CFWrite, Key: mvcc.DataKey([]byte("k"), start+1),
				Value: w.Append(nil)},
			report.Record{CF: scan.CFDefault, Key: mvcc.DataKey([]byte("k"), start),
				Value: []byte(value)})
		if err != nil {
			p.t.Fatal(err)
		}
	}
}

func TestTiupHostsReturnAfterResume(t *testing.T) {
	p := newLostSite(t, playPD(t).URL)
	lost := []string{"/store2", "/store3", "/store4"}
	p.want(0, recoverSite)
	p.want(0, "clean")
	p.want(0, "resume")
	for _, dir := range []string{"/store0", "/store1"} {
		if err := many.Start(memfs.New(p.far), dir); err != nil {
			t.Fatal(err)
		}
	}
	p.commitOn("\xAB\xCD\xEF", lost...)
	wantSteps := func(line string) {
		t.Helper()
		out, _ := p.want(1, line, "1. Immediately stop", "tidb@h3 'set -- tidb-4000 tikv-5;",
			"mv -T /store4 /store4.lost-at-recover-", "undo is impossible",
			"boot no other host", "--format sql -o returned-tables-")
		save := regexp.MustCompile(`diff --tiup prod (.*) >>returned-rows`).FindStringSubmatch(out)
		if save == nil {
			t.Fatal(out)
		}
		const incomplete = 2 // these three of five stores are no quorum of all regions
		p.want(incomplete, "diff "+strings.ReplaceAll(save[1], `\`, ""), `"after":"ABCDEF"`)
	}
	p.down = []string{"h1"} // only the control host knows the repair
	wantSteps("status")
	p.down = nil
	wantSteps("check")
	p.editMeta(func(meta string) string { // the scale-in
		return strings.Replace(meta[:strings.Index(meta, "  - {host: h2")], ", {host: h3}", "", 1)
	})
	wantSteps("status")
	p.want(0, "discard --force=old-data-unread")
	wantSteps("status")
	p.empty(lost...)
	p.want(0, "status")
}

func TestTiupIsInServiceOnlyWithSQL(t *testing.T) {
	p := newProd(t, playPD(t).URL)
	p.editMeta(func(meta string) string { return strings.Replace(meta, "{host: h1}, ", "", 1) })
	p.down = []string{"h2", "h3"}
	p.want(0, recoverProd)
	p.want(3, "resume", "Add a TiDB")
	for _, dir := range []string{"/store0", "/store1"} {
		if err := many.Start(memfs.New(p.far), dir); err != nil {
			t.Fatal(err)
		}
	}
	p.want(0, "status", "SQL is NOT available", "Add a TiDB")
}
