package main

import (
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// restoreAgain replaces a directory by its snapshot.
func restoreAgain(t *testing.T, mem, snapshot *vfs.MemFS, dir string) {
	t.Helper()
	if err := mem.RemoveAll(dir); err != nil {
		t.Error(err)
	}
	must(vfs.Clone(snapshot, mem, dir, dir))
}

const (
	recoverFive = "recover --yes --quick --failed-stores=1,5,9 --pd /pd" + twoStores
	startNow    = "Start TiKV now"
)

// repairedFive returns multi5-lost3 after its repair, and a snapshot from before that.
func repairedFive(t *testing.T) (withPDs, *vfs.MemFS) {
	w := withPDs{t, fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())}
	snapshot := fixtures.Clone(t, w.mem)
	w.run(0, recoverFive, `resume --pd-url "${PD_URL:?}"`+twoStores)
	return w, snapshot
}

// A rewind changes no raft index, so that the store alone has no error.
func TestUnrewoundCopyIsRewoundAgain(t *testing.T) {
	w := newPower3(t)
	snapshot := fixtures.Clone(t, w.mem)
	const dump = "dump --at 2030-01-01T00:00:00Z" + threeStores
	w.run(0, "reset --yes --to-ts min-resolved-ts --force=most-rows-lost --pd /pd"+threeStores)
	rewound := string(w.run(0, dump))
	restoreAgain(t, w.mem, snapshot, "/store1")
	resume := "resume -n --isolate --pd-url " + silentURL() + " /pd"
	w.run(1, resume+threeStores, "stores-unfit", "is missing on /store1")
	w.run(1, resume+" /store0", "is missing on /store1")
	w.run(0, "inspect --pd-steps /pd"+threeStores, "!Start TiKV")
	checked := w.run(1, "check --quick /pd"+threeStores, "!tikv-repair resume", "!PD-DIR")
	const repeat = "recover --to-ts 471206265361530883 --force=most-rows-lost --pd /pd" + threeStores
	contains(t, string(checked), "tikv-repair "+repeat+"\n")
	w.run(0, repeat+" --yes", "!not the recommended choice")
	if string(w.run(0, dump)) != rewound {
		t.Error("the second repair has left other rows than the first")
	}
	w.run(0, resume+threeStores)
}

func TestEachResumeRefusesAnUnrepairedStore(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, args string
		continues  bool
		replaced   string
	}{
		{"all stores", twoStores, false, "/store1"},
		{"only the other store", " /store0", false, "/store1"},
		{"a plan and its stores", " --plan /fleet/plan.json" + twoStores, false, "/store1"},
		{"a plan and its results", " --plan /fleet/plan.json", false, "/store1"},
		{"a plan, and no repaired store", " --plan /fleet/plan.json", false, twoStores},
		{"continued", twoStores, true, "/store1"},
		{"continued without arguments", "", true, "/store1"},
		{"continued, and no repaired store", twoStores, true, twoStores},
	} {
		t.Run(c.name, func(t *testing.T) {
			w, snapshot := repairedFive(t)
			w.must(w.mem.MkdirAll("/fleet", 0o700))
			for _, dir := range strings.Fields(twoStores) {
				undoFiles := dir + "/tikv-repair/" + must(w.mem.List(dir + "/tikv-repair"))[0]
				w.must(vfs.Copy(w.mem, undoFiles+"/plan.json", "/fleet/plan.json"))
				w.must(vfs.Copy(w.mem, undoFiles+"/result.json", "/fleet"+dir+".result"))
			}
			pd := playPD(t)
			resume := "resume --yes --state /state --pd-url " + pd.URL
			if c.continues {
				pd.refuse = 2
				w.run(3, resume+twoStores)
				pd.writes = nil
				pd.tikvStopped()
			}
			for _, dir := range strings.Fields(c.replaced) {
				restoreAgain(t, w.mem, snapshot, dir)
			}
			w.run(1, resume+c.args, "stores-unfit", "is missing on", "!"+startNow)
			if len(pd.writes) > 0 {
				t.Errorf("it has sent %q", pd.writes)
			}
		})
	}
}

func TestResumeChecksAgainBeforeTheStart(t *testing.T) {
	t.Parallel()
	w, snapshot := repairedFive(t)
	pd := playPD(t)
	pd.wrote = func(n int) {
		if n == 4 {
			restoreAgain(t, w.mem, snapshot, "/store1")
		}
	}
	w.run(1, "resume --yes --pd-url "+pd.URL+twoStores, "is missing on /store1",
		"tikv-repair recover --failed-stores 1,5,9", "!"+startNow, "!it continues",
		"restore them")
}

func TestResumeAdvisesNoStartOfAStoreThatItHasNotSeen(t *testing.T) {
	t.Parallel()
	w, _ := repairedFive(t)
	w.must(w.mem.Rename("/store1", "/on-another-host"))
	w.run(0, "resume --yes --pd-url "+playPD(t).URL+" /store0", startNow+" on store 4,",
		"resume has not checked store 8")
}

func TestReleaseAdvisesNoStartOfADamagedStore(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())}
	w.run(0, recoverFive+" -n -o /plan")
	w.run(0, "apply --yes --plan /plan /store0")
	w.run(0, "apply --yes --plan /plan /store1")
	const release = "release --yes --plan /plan" + twoStores
	withPDs{t, fixtures.Clone(t, w.mem)}.run(0, release, `resume --pd-url "${PD_URL:?}"`+twoStores)
	lose := func(sst string) withPDs {
		damaged := withPDs{t, fixtures.Clone(t, w.mem)}
		damaged.remove("/store1/db/" + sst)
		return damaged
	}
	lose("000018.sst").run(1, release, "TiKV must not start", "damaged-file", "!tikv-repair resume")

	// Without its region records, the store does not open, and keeps its fence.
	w = lose("000019.sst")
	w.run(3, release, "start no store", "tikv-repair undo"+twoStores, "!tikv-repair resume")
	w.run(0, "undo --yes"+twoStores)
	w.run(0, "check --quick /pd"+twoStores, "tikv-repair recover")
}

// TiKV has started. Then one store is stopped, and gets its snapshot again.
func TestTiupChecksTheStoppedStoresWhileOthersRun(t *testing.T) {
	snapshot := fixtures.Mem(t, "multi5-lost3")
	p, pd := withClients(t)
	pd.refuse = 12
	p.want(3, "resume")
	playStart(t, p.far, twoStores)
	p.running = []string{"/store0"}
	p.want(0, "resume -n", "continuing from")

	p.write("/store1/panic_mark_file", "")
	p.want(1, "resume", "panic-mark")
	restoreAgain(t, p.far, snapshot, "/store1")
	before := strings.Count(p.ran(), "cluster ")
	p.want(1, "resume", "is missing on tidb@h1:/store1", "next: repeat the repair on all stores: "+
		"tikv-repair recover --tiup prod --failed-stores 1,5,9 --force=living-store")
	if strings.Count(p.ran(), "cluster ") != before {
		t.Errorf("tiup has run: %s", p.ran())
	}
}

// resume has reduced PD to one member. The others are empty, and are neither lost nor unmounted.
func TestRepairAfterResumeHasEmptiedMembers(t *testing.T) {
	pd := playPD(t)
	const members = "GET /pd/api/v1/members"
	pd.answers[members] = pd.answers[members][1:] // the first says that PD is starting
	p := newProd(t, pd.URL)
	p.editMeta(func(meta string) string {
		return strings.Replace(meta, "  tidb_servers",
			"  - {host: h1, client_port: 2479, name: b, data_dir: /pd2, deploy_dir: /deploy2}\n"+
				"  tidb_servers", 1)
	})
	p.empty("/pd2")
	p.want(10, recoverProd, "mount the disks")
	p.write("/pd2/before-resume-20260102T150405.000Z/member/snap/db", "")
	withPDs{t, p.far}.run(0, "recover -n --quick --failed-stores=1,5,9 --pd /pd --pd /pd2"+twoStores)
	p.want(0, recoverProd)
	p.want(0, "resume", "Let h1:2479 join PD again")
}
