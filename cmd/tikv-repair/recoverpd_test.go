package main

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// withPDs has the stores of multi3-lost2, and the directories of pd/states.
type withPDs struct {
	t   *testing.T
	mem *vfs.MemFS
}

const (
	threeStores = " /store0 /store1 /store2"
	youngLog    = "/young/member/wal/0000000000000000-0000000000000000.wal"
)

func newWithPDs(t *testing.T) withPDs {
	t.Parallel()
	mem := fixtures.Mem(t, "multi3-lost2")
	if _, err := vfs.Clone(fixtures.Mem(t, "pd/states"), mem, "/", "/"); err != nil {
		t.Fatal(err)
	}
	return withPDs{t, mem}
}

// run checks the exit status of a command, and parts of its output. One that begins with ! must be
// missing. It returns the standard output.
func (w withPDs) run(status int, line string, parts ...string) []byte {
	w.t.Helper()
	var out, errs bytes.Buffer
	got := newApp(memEnv(w.mem, &out, &errs)).Run(context.Background(),
		append(strings.Fields(line), "--progress", "none"))
	said := out.String() + errs.String()
	if got != status {
		w.t.Fatalf("%s: status %d\n%s", line, got, said)
	}
	for _, p := range parts {
		if p, not := strings.CutPrefix(p, "!"); strings.Contains(said, p) == not {
			w.t.Errorf("%s: %q is wanted: %v\n%s", line, p, !not, said)
		}
	}
	return out.Bytes()
}

func (w withPDs) remove(path string) {
	if err := w.mem.RemoveAll(path); err != nil {
		w.t.Fatal(err)
	}
}

func TestPDWithLostLog(t *testing.T) {
	fixtures.Long(t)
	w := newWithPDs(t)
	hurt(t, w.mem, youngLog, func(b []byte) []byte { clear(b[9000:9064]); return b })
	var out struct {
		Stores []struct{ Dir string }
		PD     []struct {
			Starts   bool
			Findings []problem.Record
		}
	}
	err := json.Unmarshal(w.run(1, "check --quick --json /young"+threeStores), &out)
	if err != nil || len(out.Stores) != 3 || out.PD[0].Starts ||
		out.PD[0].Findings[0].Name != "pd-start" {
		t.Errorf("%+v, %v", out, err)
	}
	w.run(1, "recover --quick --pd /young"+threeStores, "!Nothing to do",
		"surviving stores: tikv-repair inspect --pd-steps /young"+threeStores)
	newPD := []string{"!as usual", "Start a new PD", "-cluster-id 7710483250536024088"}
	w.run(0, "inspect --pd-steps /young"+threeStores, append(newPD, "reset-ts")...)
	w.run(0, "collect --quick --pd /young -o /r /store0")
	w.run(0, "plan --failed-stores 4,5 -o /plan /r")
	w.run(0, "recover --quick --yes --failed-stores 4,5 --pd /young /store0", newPD...)
	w.remove("/young/member")
	w.run(1, "check /young", "etcd's log is missing")
	w.run(0, "inspect --pd-steps /young /store0", newPD...)
}

func TestPDWithDamagedLevelDBs(t *testing.T) {
	fixtures.Long(t)
	w := newWithPDs(t)
	w.remove("/young/hot-region/CURRENT")
	w.run(1, "check /young", "Next\n  tikv-repair clean /young")
	w.run(1, "recover --quick --dry-run --pd /young"+threeStores, "pd-start")
	w.run(0, "recover --quick --yes --pd /young"+threeStores, "hot-region moved to",
		"!region-meta", "!Nothing was written")
	w.run(0, "check /young", "no errors were found")
	w.run(0, "undo --yes /young")

	// A repair of the stores moves both with its own undo files.
	hurt(t, w.mem, "/young/region-meta/MANIFEST-000000", func([]byte) []byte { return nil })
	before := fixtures.Tree(t, w.mem, "/young", "tikv-repair")
	w.run(0, "recover --quick --yes --failed-stores 4,5 --pd /young /store0", "Start PD as usual",
		"!clean /young")
	w.run(0, "check /young", "no errors were found")
	w.run(0, "undo --yes /store0")
	fixtures.SameTree(t, "PD", fixtures.Tree(t, w.mem, "/young", "tikv-repair"), before)
	w.run(0, "clean --yes /young", "region-meta and hot-region moved to")
	w.run(0, "check /young")
}

func TestPDLosesRegionMetaDuringScaleIn(t *testing.T) {
	w := newWithPDs(t)
	w.remove("/leaving/region-meta/CURRENT")
	w.run(0, "recover --quick --yes --pd /leaving"+threeStores, "a scale-in of store 4")
	w.run(0, "inspect --pd-steps /leaving"+threeStores, "store/4/state?state=Up")
}

func TestPDWithCurableEtcd(t *testing.T) {
	w := newWithPDs(t)
	w.run(0, "inspect --pd-steps /nospace", "quota-backend-bytes", `/v3/maintenance/alarm -d `+
		`'{"action":"DEACTIVATE","alarm":"NOSPACE","memberID":"10750409074421525443"}'`)
	const old = "/aged/member/wal/0000000000000000-0000000000000000.wal"
	hurt(t, w.mem, old, func(b []byte) []byte { return b[:9000] })
	w.run(1, "check /aged", "Next\n  mv "+old+" ")
	w.run(0, "recover --quick --yes --failed-stores 4,5 --pd /aged /store0",
		"Set the damaged files of PD aside", "$ mv "+old)
	w.remove("/young/member/snap/db")
	w.run(0, "check /young", "warning pd-damage")
}

func TestPDWithLostMembers(t *testing.T) {
	w := newWithPDs(t)
	const steps = "inspect --pd-steps /three-a /three-b /three-c"
	w.run(0, "check /three-a /three-b /three-c")
	w.remove("/three-a/member/wal")
	w.run(0, steps, "not TiKV yet: /three-b, /three-c\n", "/members/name/a\n")
	w.run(0, "inspect --pd-steps /three-a", "do not create a new PD")
	w.remove("/three-b/member")
	w.run(0, steps, "--data-dir=/three-c --force-new-cluster", "!still have their disks")
}

func TestPDDoesNotFitTheStores(t *testing.T) {
	fixtures.Long(t)
	w := newWithPDs(t)
	w.run(0, "check --quick /recovered"+threeStores)
	w.run(0, "inspect --pd-steps /recovered"+threeStores, "!pd/default", "!max-replicas")
	w.run(0, "inspect --pd-steps /recovered /store0 /store1", "Set max-replicas to 2")

	w.run(1, "check --quick /low"+threeStores, "error pd-ids")
	w.run(1, "recover --quick --pd /low"+threeStores, "PD will repeat ids", "!Nothing to do")
	w.run(0, "inspect --pd-steps /low"+threeStores, "Raise the ids that PD allocates to 100000067")

	w.run(1, "check --quick /new /store0", "fatal pd-new")
	w.run(1, "recover --quick --pd /new"+threeStores, "pd-new", "steps for a lost PD")
	w.run(0, "inspect --pd-steps /new"+threeStores, "Start the new PD", `"force-use-larger":true`,
		"-cluster-id 7710483250536024088 -alloc-id 100000067")
}
