package main

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/engine/pd/etcd"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// silentURL is an address of this test at which nothing listens.
func silentURL() string {
	closed := httptest.NewServer(nil)
	closed.Close()
	return closed.URL
}

func TestResumeRefusesSnapshotsOfDifferentMoments(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "v857-restored3", fixtures.WithPD())}
	fs, resume := memfs.New(w.mem), "resume --isolate --pd-url "+silentURL()+" /pd"+threeStores
	before := fixtures.Tree(t, fs, "/pd", "")
	const repair = "recover --to-ts consistent --pd /pd" + threeStores
	w.run(1, resume+" --yes", "stores-unfit", repair, "no store was changed", "!loss: none",
		"!--yes /")
	w.run(1, resume+" --yes --json", "stores-unfit", repair)
	w.run(1, resume+" --yes --force=disk-full", "stores-unfit")
	w.run(0, "inspect --pd-steps /pd"+threeStores, "quick check reports: stores-unfit",
		"!Start TiKV")
	fixtures.SameTree(t, "PD", fixtures.Tree(t, fs, "/pd", ""), before)
	w.run(0, resume+" -n --force=stores-unfit", "Isolate PD", "unchecked", "!loss: none")
	w.run(0, repair+" --yes --deleted-rows none")
	w.run(0, resume+" -n", "Isolate PD", "deleted", "!unchecked")
	w.run(0, "inspect --pd-steps /pd"+threeStores, "Start TiKV")
	w.run(0, "undo --yes /pd"+threeStores)
	w.run(1, resume+" --yes", "stores-unfit")
	// The edit of one store is no repair of the cluster.
	w.run(0, "tombstone --yes --regions 2 --force=rows-not-compared /store0")
	w.run(1, resume+" --yes", "stores-unfit")
}

func TestTiupStartsNoUnfitCopy(t *testing.T) {
	p := placed{prod{twoSides: newTwoSides(t, "v857-restored3"), t: t, bin: t.TempDir()},
		strings.TrimPrefix(silentURL(), "http://127.0.0.1:")}
	p.deployAt(otherIP)
	p.program("tiup", `echo "$*" >> "$0.log"`)
	before := fixtures.Tree(t, memfs.New(p.far), "/", "")
	p.want(1, "resume --yes", "stores-unfit", "recover --tiup prod --to-ts consistent")
	fixtures.SameTree(t, "the copy", fixtures.Tree(t, memfs.New(p.far), "/", ""), before)
	if ran := p.ran(); ran != "" {
		t.Errorf("tiup has run: %s", ran)
	}
}

func TestResumeStatesNoLossOfASoundCopy(t *testing.T) {
	w := newPower3(t)
	resume := "resume -n --isolate --pd-url " + silentURL() + " /pd"
	w.run(0, resume+threeStores, "Isolate PD", "unchecked", "!loss: none")
	w.run(1, resume+" /store0", "store-absent", "--failed-stores")
	w.must(fsys.WriteFileSync(memfs.New(w.mem), "/store1/panic_mark_file", nil, ""))
	w.run(1, resume+threeStores, "--force=panic-mark")
}

// fullBelow has no free byte below one path, which is a file system of its own.
type fullBelow struct {
	fsys.FS
	path string
}

type onOtherDevice struct{ vfs.FileInfo }

func (onOtherDevice) DeviceID() vfs.DeviceID { return must(vfs.Default.Stat("/")).DeviceID() }

func (d fullBelow) Stat(name string) (vfs.FileInfo, error) {
	info, err := d.FS.Stat(name)
	if err == nil && strings.HasPrefix(name, d.path) {
		info = onOtherDevice{info}
	}
	return info, err
}

func (d fullBelow) GetDiskUsage(name string) (vfs.DiskUsage, error) {
	if strings.HasPrefix(name, d.path) {
		return vfs.DiskUsage{TotalBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{AvailBytes: 1 << 30, TotalBytes: 1 << 40}, nil
}

func TestNoStartOnAFullDisk(t *testing.T) {
	w := newPower3(t)
	run := func(full, line string) (int, string) {
		var out strings.Builder
		e := memEnv(w.mem, &out, &out)
		e.FS = fullBelow{e.FS, full}
		status := newApp(e).Run(t.Context(), strings.Fields(line+" --progress none"))
		return status, strings.Join(strings.Fields(out.String()), " ")
	}
	const all = " /pd" + threeStores
	for full, dir := range map[string]string{"/store0": "/store0", "/store1/raft-engine": "/store1",
		"/store2/db": "/store2", "/pd": "/pd", "/pd/member/wal": "/pd"} {
		for _, line := range []string{"check --quick" + all, "check --quick " + dir,
			"resume -n --isolate --pd-url " + silentURL() + all} {
			status, out := run(full, line)
			if status != 1 || strings.Contains(out, "start the cluster") {
				t.Errorf("%s: status %d: %s", line, status, out)
			}
			contains(t, out, "disk-full", full, "inspect --space "+dir)
		}
		_, out := run(full, "inspect --space "+dir)
		contains(t, out, "file system of "+full+": 0B free")
	}
	if status, out := run("/other", "check --quick"+all); status != 0 {
		t.Error(out)
	}
}

// restorePD makes a PD of another etcd cluster from /pd.
func (w withPDs) restorePD(dir string, changes ...etcd.Change) {
	fs := memfs.New(w.mem)
	old := must(etcd.Open(fs, "/pd/member", etcd.Options{}))
	w.must(fs.MkdirAll(dir, 0o700))
	self := etcd.Member{ID: 7, Name: "other", PeerURLs: old.Members[0].PeerURLs}
	w.must(etcd.Restore(fs, dir+"/member", old, self, changes))
}

func TestNoStartOfTwoHistoriesOfPD(t *testing.T) {
	w := newPower3(t)
	w.restorePD("/pd2")
	const all = " /pd /pd2" + threeStores
	w.run(1, "check --quick"+all, "error pd-histories", "different etcd clusters",
		"inspect --pd-steps"+all, "!start the cluster", "!Not checked: the ids")
	w.run(1, "check /pd /pd2", "error pd-histories")
	w.run(1, "check --json /pd /pd2", `"pd-histories"`)
	w.run(0, "inspect --pd-steps"+all, "--force-new-cluster", "Raise the ids", "never start",
		"!Start PD as usual")
	w.run(0, "resume -n --isolate --pd-url "+silentURL()+all, "Isolate PD")
	w.run(0, "check --quick /pd"+threeStores, "start the cluster")
}

func TestCheckFindsStoresThatAreOlderThanGC(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())}
	w.run(0, "check --quick /pd"+threeStores, "a quick check finds nothing to repair")
	now, _ := must(pd.Read(memfs.New(w.mem), "/pd")).TSOFloor()
	later := now + mvcc.TS(time.Hour.Milliseconds())<<18
	w.restorePD("/later", etcd.Change{Key: []byte("/tidb/store/gcworker/saved_safe_point"),
		Value: fmt.Append(nil, uint64(later))})
	w.run(1, "check --quick /later"+threeStores, "error stores-behind-pd", "newer disks",
		"!start the cluster")
}

func TestResultOfCheckNamesPartialTransactions(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "bank-lost2-catching-up-1", fixtures.WithPD())}
	w.run(0, "recover --yes --failed-stores 1,2 --force=torn-transactions --pd /pd /store0")
	w.run(0, "check /pd /store0", "transactions are partially committed.", "!no errors")
	// PD's online recovery leaves such a store, without a record of the repair.
	w.must(w.mem.RemoveAll("/store0/tikv-repair"))
	w.must(w.mem.RemoveAll("/pd/tikv-repair"))
	w.run(1, "check /pd /store0", "transactions are partially committed.", "!no errors")
}
