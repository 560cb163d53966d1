package main

import (
	"bytes"
	"encoding/json"
	"reflect"
	"runtime/debug"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// newPower3 returns three stores and their PD after a power failure that has done no harm.
func newPower3(t *testing.T) withPDs {
	t.Parallel()
	return withPDs{t, fixtures.Mem(t, "v857-power3", fixtures.WithPD())}
}

func (w withPDs) flip(file string, at int) {
	hurt(w.t, w.mem, file, func(b []byte) []byte {
		for i := range 64 {
			b[at+i] ^= 0xFF
		}
		return b
	})
}

// paste runs check, and then its last command.
func (w withPDs) paste(status int, check string, parts ...string) {
	w.t.Helper()
	screen := w.run(status, check, parts...)
	w.run(0, lastCommand(w.t, string(screen))+" --yes", "Done")
}

func TestCheckGoesOnWithoutAnEmptyVolume(t *testing.T) {
	w := newPower3(t)
	w.remove("/store2")
	w.must(w.mem.MkdirAll("/store2/lost+found", 0o700))
	w.run(10, "check /pd"+threeStores, "/store2 has no data", "nothing to repair",
		"/pd/api/v1/store/5?force")
	w.remove("/store1/db")
	w.paste(10, "check /pd"+threeStores, "/store1 has no data", "mount their volumes",
		"--failed-stores 4,5", "--pd /pd /store0\n")
}

func TestCheckNamesANewStore(t *testing.T) {
	w := newPower3(t)
	fs := memfs.New(w.mem)
	old, err := scan.Open(fs, "/store2", scan.Options{})
	w.must(err)
	var records []report.Record
	for _, r := range old.Regions {
		records = append(records, report.Record{CF: scan.CFRaft,
			Key: raftstate.RegionStateKey(r.ID)})
	}
	ident := raftstate.StoreIdent{ClusterID: old.Ident.ClusterID, StoreID: 991}
	w.must(old.Close())
	w.must(many.Delete(fs, "/store2", records...))
	w.must(many.Put(fs, "/store2",
		report.Record{CF: scan.CFDefault, Key: raftstate.StoreIdentKey(), Value: ident.Encode()}))
	w.run(1, "check --verbose /pd"+threeStores, "error new-store", "/pd/api/v1/store/5?force",
		"PD knows store 5 at")
	config, err := fsys.ReadFile(fs, "/store2/last_tikv.toml", fsys.LargeFile)
	w.must(err)
	w.must(fsys.ReplaceFile(fs, "/store2/last_tikv.toml", ".tmp",
		bytes.ReplaceAll(config, []byte(":45030"), []byte(":45040")), ""))
	w.run(1, "check --verbose /pd"+threeStores, "No other store has its address")
}

func TestCheckGivesTheCasesOfOneStore(t *testing.T) {
	w := newPower3(t)
	w.run(0, "check /store0", "OOMKilled", "to_commit")
	w.flip("/store0/db/000028.log", 60000)
	screen := w.run(1, "check /store0", "if the entire cluster is down", "if the other stores run")
	if n := strings.Count(string(screen), "error wal-damage"); n != 1 {
		t.Errorf("%d times the same problem:\n%s", n, screen)
	}
	screen = w.run(1, "check /store0", "the command will refuse: rows-not-compared",
		"mend --other-replicas=whole /store0\n")
	w.run(0, lastCommand(t, string(screen))+" --yes "+unverified, "Done")
}

func TestCheckAsksAboutALostRaftVolume(t *testing.T) {
	w := newPower3(t)
	w.remove("/store1/raft-engine")
	w.paste(1, "check"+threeStores, "the raft logs of /store1", "ONLY if", "!PD-DIR",
		"recover --raft-lost"+threeStores)
}

func TestCheckCarriesItsFlags(t *testing.T) {
	w := newPower3(t)
	w.paste(0, "check --quick --safe-point 1 --memory 256MiB --verbose /pd /store0",
		"with --quick, the command leaves old SSTs unread",
		"--pd /pd --quick --safe-point 1 --memory 256MiB /store0\n")
}

func TestCheckSaysThatItsCommandRefuses(t *testing.T) {
	w := newPower3(t)
	w.remove("/store0/db/000024.sst")
	w.remove("/store0/raft-engine")
	screen := w.run(1, "check /pd /store0", "the command will refuse", "--force=")
	w.run(1, lastCommand(t, string(screen))+" --yes", "nothing was written")
}

func TestCheckGivesEachIdentityItsCommand(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "bank-lost2-catching-up-1", fixtures.WithPD())}
	w.remove("/store0/db/000032.sst")
	w.run(1, "check /pd /store0", "recover --failed-stores 1,2 ", "!has lost its id.")
	w.remove("/store0/last_tikv.toml") // it has the address
	w.run(1, "check /pd /store0", "/store0 has lost its id.", "if it is store 1 (",
		"--failed-stores 2,3 ", "if it is store 3 (", "--failed-stores 1,2 ")
}

func TestCheckOfAParentNamesItsDirectories(t *testing.T) {
	w := newPower3(t)
	w.run(10, "check /", "check /pd"+threeStores)
	w.must(w.mem.MkdirAll("/playground/tikv-0/data/db", 0o700))
	w.must(w.mem.MkdirAll("/playground/pd-0/data/member", 0o700))
	w.run(10, "check /playground", "/playground/tikv-0/data")
}

func TestCheckSkipsALongDryRun(t *testing.T) {
	w := newPower3(t)
	w.flip("/store1/db/000024.sst", 5000)
	var out strings.Builder
	e := memEnv(w.mem, &out, &out)
	e.Patience = time.Nanosecond
	newApp(e).Run(t.Context(), strings.Fields("check /pd"+threeStores))
	contains(t, out.String(), "If it finds a further loss, it refuses")
}

func TestWithoutARewindTheFlagChangesNothing(t *testing.T) {
	w := newPower3(t)
	w.flip("/store1/db/000024.sst", 5000)
	planned := func(flags string) []plan.StorePlan {
		var result struct{ Plan plan.Plan }
		w.must(json.Unmarshal(w.run(0,
			"recover -n --json --failed-stores 5 --pd /pd /store0 /store1"+flags), &result))
		return result.Plan.Stores
	}
	with, without := planned(" --to-ts consistent"), planned("")
	if !reflect.DeepEqual(with, without) {
		t.Errorf("with the flag: %+v\nwithout it: %+v", with, without)
	}
}

func TestRewindSaysWhy(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())}
	const recover = "recover -n --failed-stores 5,9 --pd /pd /store0 /store1 /store2"
	w.run(0, "check /pd /store0 /store1 /store2",
		"keep all surviving commits. A rewind cures no known partial transaction",
		"--to-ts consistent: rewind, and delete 242 commits with 236 rows, the last 8.4s",
		"rewind to before a suspected lag, and delete 453 commits with 426 rows, the last 11.3s")
	w.run(0, recover+" --to-ts consistent",
		"Recovery point: the replica of table 83 on store 8 stopped receiving writes in the middle",
		"not verified: writes stop abruptly, or leave a lock behind, in: table 70, table 71",
		"This is not the recommended choice. A rewind cures no known", "tikv-repair "+recover)
}

func TestTiupTakesNoHostThatAnswersForLost(t *testing.T) {
	p := newProd(t, "")
	var out strings.Builder
	e := p.env(&hosts.Net{Down: []string{"h3"}, Refusing: []string{"h2"}}, &out, "")
	for _, command := range []string{"check", "recover"} {
		out.Reset()
		status := newApp(e).Run(t.Context(), []string{command, "--tiup", "prod"})
		said := out.String()
		if status != 8 || !strings.Contains(said, "authorized_keys") ||
			!strings.Contains(said, "no route to host") || strings.Contains(said, "-stores h2") {
			t.Errorf("%s: status %d\n%s", command, status, said)
		}
	}
}

func TestTiupCheckLeavesOutSilentClients(t *testing.T) {
	fixtures.Long(t)
	p := newProd(t, "")
	p.ofTiup("meta.yaml", "\n  cdc_servers: [{host: h8}, {host: h9}]")
	p.down = []string{"h2", "h3", "h9"}
	screen, _ := p.want(8, "check --quick", "--failed-stores h2,h3 --without h9 ")
	p.want(0, lastCommand(t, screen), "Done")
	p.want(0, "clean")
	p.want(0, "resume -n", "tiup cluster stop prod -y -N h1:4000,h8:8300 ")
}

func TestPlanNamesAnEmptyReport(t *testing.T) {
	w := newPower3(t)
	w.run(0, "collect /store0 -o /0.report")
	w.must(fsys.WriteFileSync(memfs.New(w.mem), "/1.report", nil, ""))
	w.run(1, "plan /0.report /1.report --failed-stores 5", "/1.report is empty")
}

func TestHostDirectoryMustBeUTF8(t *testing.T) {
	newPower3(t).run(16, "region h1:/st\xb5", "is not UTF-8")
}

func TestTimestampWithADigitTooMany(t *testing.T) {
	newPower3(t).run(0, "dump --at 4712062664745943070"+threeStores, "512 years after the newest")
}

func TestConsistentDumpReadsAroundDamage(t *testing.T) {
	w := newPower3(t)
	want := w.run(0, "dump --at consistent"+threeStores)
	w.flip("/store1/db/000024.sst", 5000)
	if got := w.run(0, "dump --at consistent"+threeStores); string(got) != string(want) {
		t.Error("the rows differ")
	}
}

func TestCheckNamesTheDirectoryInEachStep(t *testing.T) {
	w := newPower3(t)
	w.flip("/store1/db/000024.sst", 5000)
	w.run(1, "check --verbose /pd"+threeStores, "mend /store1", "!DIR")
}

func TestRevisionAfterGoInstall(t *testing.T) {
	for version, want := range map[string]string{"v0.4.0": "", "(devel)": "",
		"v0.0.0-20261227120000-f79e18b2a0c1":   "f79e18b2a0c1",
		"v0.4.1-0.20261227120000-f79e18b2a0c1": "f79e18b2a0c1"} {
		got := findRevision(&debug.BuildInfo{Main: debug.Module{Version: version}})
		if got != want {
			t.Errorf("%s: %q", version, got)
		}
	}
}
