package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

const (
	twoStores        = " /store0 /store1"
	recoverSurvivors = "recover --yes --quick --failed-stores 1,5,9 --pd /pd" + twoStores
)

// wantOn runs a command on a disk, and returns all its output.
func wantOn(t *testing.T, disk *vfs.MemFS, status int, line string, texts ...string) string {
	t.Helper()
	_, got, out, errs := onDisk(disk, line, sector{})
	if got != status {
		t.Fatalf("%s: status %d, want %d\n%s%s", line, got, status, out, errs)
	}
	inOrder(t, out+errs, texts...)
	return out + errs
}

func repairedDisk(t *testing.T, fixture string, lines ...string) *vfs.MemFS {
	disk := fixtures.CrashMem(t, fixture, fixtures.WithPD())
	for _, line := range lines {
		wantOn(t, disk, 0, line)
	}
	return disk
}

// stateOn returns the state of the repair, and its loss.
func stateOn(t *testing.T, disk *vfs.MemFS, stores string) string {
	t.Helper()
	var all map[string][]struct {
		Cluster struct {
			State string          `json:"state"`
			Loss  json.RawMessage `json:"loss_summary"`
		} `json:"cluster_state"`
	}
	_, _, out, _ := onDisk(disk, "status --json"+stores, sector{})
	if err := json.Unmarshal([]byte(out), &all); err != nil {
		t.Fatal(err, out)
	}
	for _, b := range all[strings.Fields(stores)[0]] {
		return b.Cluster.State + " " + string(b.Cluster.Loss)
	}
	return ""
}

// dutiesOn returns what the commands say about the work that is left.
func dutiesOn(t *testing.T, disk *vfs.MemFS, stores string) []string {
	t.Helper()
	pd := playPD(t)
	said := []string{stateOn(t, disk, stores)}
	for _, line := range []string{"check --quick /pd", "inspect --pd-steps /pd",
		"resume --dry-run --pd-url " + pd.URL} {
		_, status, out, errs := onDisk(disk, line+stores, sector{})
		if line == "check --quick /pd" {
			_, out, _ = strings.Cut(out, "\nNext\n")
		}
		said = append(said, string(rune('0'+status))+strings.ReplaceAll(out+errs, pd.URL, "URL"))
	}
	return said
}

func TestEarlyDiscardChangesNoDuty(t *testing.T) {
	const discard, lostSchema = "discard --yes", " /store0 /store2"
	for name, c := range map[string]struct {
		fixture, stores string
		lines           []string
	}{
		"all stores": {"multi5-lost3", twoStores, []string{recoverSurvivors, discard + twoStores}},
		"one store":  {"multi5-lost3", twoStores, []string{recoverSurvivors, discard + " /store1"}},
		"repeated": {"multi5-lost3", twoStores, []string{recoverSurvivors, discard + " /store1",
			discard + twoStores, discard + " /pd" + twoStores}},
		// Both runs have the first discard. Otherwise the rewind would undo the first repair.
		"second repair": {"multi5-lost3", twoStores, []string{recoverSurvivors,
			"discard -y" + twoStores,
			"reset --yes --quick --to-ts 2026-11-21T04:58:57Z --pd /pd" + twoStores,
			discard + twoStores, discard + twoStores}},
		"lost schema": {"multi5-lost3", lostSchema,
			[]string{"recover --yes --failed-stores 5,8,9 " +
				"--force=empty-region,lost-schema --pd /pd" + lostSchema, discard + lostSchema}},
		"edit": {"multi5-lost3", " /store0", []string{
			"tombstone --yes --regions 6 /store0", discard + " /store0"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kept := slices.DeleteFunc(slices.Clone(c.lines),
				func(line string) bool { return strings.HasPrefix(line, discard) })
			want := dutiesOn(t, repairedDisk(t, c.fixture, kept...), c.stores)
			got := dutiesOn(t, repairedDisk(t, c.fixture, c.lines...), c.stores)
			if d := cmp.Diff(want, got); d != "" || !strings.HasPrefix(got[0], "done") {
				t.Errorf("%s\n%s", got[0], d)
			}
		})
	}
}

func TestResumeAfterEarlyDiscard(t *testing.T) {
	pd := playPD(t)
	p := newProd(t, pd.URL)
	p.want(0, recoverProd)
	p.want(0, "discard", "open steps are kept")
	p.want(12, "undo", "discard has deleted the undo files")
	if out, _ := p.want(0, "status", "tikv-repair resume --tiup prod"); strings.Contains(out,
		"tikv-repair undo") {
		t.Error(out)
	}
	const members = "GET /pd/api/v1/members"
	recorded := pd.answers[members][1:]
	pd.asked = func() {
		pd.answers[members] = recorded
		if !strings.Contains(p.ran(), "start") {
			pd.answers[members] = []exchange{{Status: 503}}
		}
	}
	p.want(0, "resume", "scale-in prod --force -N h2:3,h2:4,h3:5,h3:4000")
	if !slices.Equal(pd.writes, resumeWrites) {
		t.Errorf("%q", pd.writes)
	}
}

// playStart changes the stores as a start of TiKV does for the journals.
func playStart(t *testing.T, disk *vfs.MemFS, stores string) {
	for _, dir := range strings.Fields(stores) {
		fs, db := memfs.New(disk), dir+"/db/"
		old := strings.TrimSpace(string(must(fsys.ReadFile(fs, db+"CURRENT", fsys.LargeFile))))
		next := fmt.Sprintf("MANIFEST-%06d", must(strconv.Atoi(old[len("MANIFEST-"):]))+1)
		if err := errors.Join(disk.Rename(db+old, db+next),
			fsys.WriteFileSync(fs, db+"CURRENT", []byte(next+"\n"), "")); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDiscardInServiceClosesTheRepair(t *testing.T) {
	for _, early := range [][]string{nil, {"discard --yes" + twoStores}} {
		disk := repairedDisk(t, "multi5-lost3", append([]string{recoverSurvivors}, early...)...)
		playStart(t, disk, twoStores)
		wantOn(t, disk, 0, "status"+twoStores, "Data loss", "tikv-repair discard", "in service")
		wantOn(t, disk, 0, "discard --yes --force=old-data-unread"+twoStores)
		out := wantOn(t, disk, 0, "status"+twoStores, "Data loss of the closed repair", "possible")
		if strings.Contains(out, "tikv-repair resume") ||
			strings.Contains(out, "tikv-repair discard") {
			t.Error(out)
		}
		if left, err := journal.List(memfs.New(disk), "/store0"); err != nil || len(left) > 0 {
			t.Errorf("%d repairs, %v", len(left), err)
		}
	}
}

func TestLostSchemaIsNeverClosed(t *testing.T) {
	const stores = " /store0 /store2"
	disk := repairedDisk(t, "multi5-lost3",
		"recover --yes --failed-stores 5,8,9 --force=empty-region,lost-schema --pd /pd"+stores)
	playStart(t, disk, stores)
	for range 2 {
		wantOn(t, disk, 0, "discard --yes"+stores)
		wantOn(t, disk, 0, "status"+stores, "lost-schema", "TiDB must never start")
	}
}

// The plan has changed only one of the two stores. The other needs no undo files.
func TestUndoAfterDiscardOnAnIdleStore(t *testing.T) {
	const stores = " /store0 /store2"
	disk := repairedDisk(t, "multi5-lost3",
		"recover --yes --failed-stores 5,8,9 --force=empty-region,lost-schema --pd /pd"+stores)
	for _, dir := range strings.Fields(stores) {
		if must(journal.List(memfs.New(disk), dir))[0].J.Idle {
			wantOn(t, disk, 0, "discard --yes "+dir, "open steps are kept")
			wantOn(t, disk, 0, "undo --yes"+stores)
			if state := stateOn(t, disk, stores); state != "undone " {
				t.Error(state)
			}
			return
		}
	}
	t.Fatal("no store is idle")
}

func TestRecordHasNoRowsAndCannotBeApplied(t *testing.T) {
	disk := repairedDisk(t, "multi5-lost3",
		recoverSurvivors+" --to-ts 2026-11-21T04:58:57Z", "discard --yes"+twoStores)
	fs := memfs.New(disk)
	file := must(journal.List(fs, "/store0"))[0].UndoDir() + "/plan.json"
	rows := regexp.MustCompile(`"(apply_log|join_rows|commit_locks|transaction|what|details)":`)
	texts := decodings(must(fsys.ReadFile(fs, file, fsys.LargeFile)))
	if found := rows.Find(bytes.Join(texts, nil)); found != nil {
		t.Errorf("the record has %s", found)
	}
	other := repairedDisk(t, "multi5-lost3")
	if err := fsys.WriteFileSync(memfs.New(other), "/plan",
		must(fsys.ReadFile(fs, file, fsys.LargeFile)), ""); err != nil {
		t.Fatal(err)
	}
	wantOn(t, other, 12, "apply --yes --plan /plan /store0")
}

// The search finds the values that TestNoFileHasPlaintextOfAnEncryptedStore finds in the plans.
func TestRecordHasNoValues(t *testing.T) {
	for _, damage := range []func(*testing.T, fsys.FS){loseRows, flipValue} {
		w := newSecretCluster(t, "v857-power3", false, damage)
		w.want(0, "recover --yes"+withKey+secretStores)
		w.want(0, "discard --yes"+withKey+secretStores)
		leaks := w.leaks()
		isRecord := func(name string) bool { return strings.Contains(name, journal.RecordPrefix) }
		if leaks == nil || slices.ContainsFunc(leaks, isRecord) {
			t.Errorf("these files have values: %q", leaks)
		}
	}
}

// A discard stops at each write, with a power failure and without one.
func TestKilledDiscardKeepsTheDuties(t *testing.T) {
	repaired := repairedDisk(t, "multi5-lost3", recoverSurvivors)
	want := stateOn(t, repaired, twoStores)
	for writes := int64(0); ; writes++ {
		disk := clone(repaired)
		var n atomic.Int64
		env := memEnv(disk, io.Discard, io.Discard)
		env.FS = memfs.New(errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && n.Add(1) > writes {
				return syscall.EIO
			}
			return nil
		})))
		newApp(env).Run(t.Context(), strings.Fields("discard --yes /store0"))
		for _, left := range []*vfs.MemFS{clone(disk), disk.CrashClone(vfs.CrashCloneCfg{})} {
			before := stateOn(t, left, twoStores)
			wantOn(t, left, 0, "discard --yes /store0")
			repairs := must(undo.Status(memfs.New(left), "/store0", undo.WithLists))
			if after := stateOn(t, left, twoStores); before != want || after != want ||
				len(repairs) != 1 || !repairs[0].Discarded || repairs[0].Result == nil {
				t.Fatalf("after %d writes: %s\nthen: %s\n%d repairs", writes, before, after,
					len(repairs))
			}
		}
		if n.Load() <= writes {
			return
		}
	}
}
