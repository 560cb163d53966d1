package main

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// damagedCluster is a fixture with three stores, and the damage that the test adds.
type damagedCluster struct {
	name, fixture string
	flip, remove  []string // files
}

var damagedClusters = []damagedCluster{
	{name: "flipped-sst", fixture: "v857-power3", flip: []string{"store1/db/000024.sst"}},
	{name: "flipped-wal", fixture: "v857-power3", flip: []string{"store1/db/000004.log"}},
	{name: "flipped-records", fixture: "v857-power3", flip: []string{"store1/db/000033.sst"}},
	{name: "two-ssts-gone", fixture: "v857-power3",
		remove: []string{"store0/db/000024.sst", "store1/db/000024.sst"}},
	{name: "three-ssts-gone", fixture: "v857-power3",
		remove: []string{"store0/db/000024.sst", "store1/db/000024.sst", "store2/db/000024.sst"}},
	{name: "two-flipped-wals", fixture: "multi3-merging-late",
		flip: []string{"store0/db/000004.log", "store1/db/000004.log"}},
	{name: "commitindex", fixture: "v857-power3-commitindex"},
	{name: "nosst", fixture: "v857-power3-nosst"},
	{name: "tocommit", fixture: "v857-power3-tocommit"},
	{name: "unstable", fixture: "v857-power3-unstable"},
	{name: "walsize", fixture: "v857-power3-walsize"},
}

func (c damagedCluster) unpack(t *testing.T) string {
	dir := fixtures.Dir(t, c.fixture, fixtures.WithPD())
	for _, name := range c.flip {
		b, err := os.ReadFile(filepath.Join(dir, name))
		if err == nil {
			for i := range 64 {
				b[len(b)*2/5+i] ^= 0xFF
			}
			err = os.WriteFile(filepath.Join(dir, name), b, 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range c.remove {
		if err := os.Remove(filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A damaged cluster has one repair, whichever commands the operator types.
//
// TIKV_REPAIR_BINARY names another build to test. TIKV_REPAIR_CLUSTERS names a folder of archives
// with store0, store1, store2 and pd, which replace the fixtures.
func TestThreeWaysAgree(t *testing.T) {
	fixtures.Long(t)
	if folder := os.Getenv("TIKV_REPAIR_CLUSTERS"); folder != "" {
		archives, _ := filepath.Glob(filepath.Join(folder, "*.tar.zst"))
		for _, archive := range archives {
			t.Run(filepath.Base(archive), func(t *testing.T) {
				compareWays(t, func(t *testing.T) string {
					dir := t.TempDir()
					out, err := exec.Command("tar", "-xf", archive, "-C", dir).CombinedOutput()
					if err != nil {
						t.Fatalf("%v\n%s", err, out)
					}
					return dir
				})
			})
		}
		return
	}
	for _, c := range fixtures.Some(2, damagedClusters) {
		t.Run(c.name, func(t *testing.T) { compareWays(t, c.unpack) })
	}
}

// After mend on each store, recover still proves that no row is lost, and deletes no more replicas.
func TestMendLeavesTheProofs(t *testing.T) {
	fixtures.Long(t)
	c := damagedCluster{fixture: "v857-power3-walsize"}
	direct, mended := repairer{t, c.unpack(t)}, repairer{t, c.unpack(t)}
	direct.recover()
	mended.mendEach()
	if loss := mended.recover(); len(loss) > 0 {
		t.Errorf("recover after mend says: %q", loss)
	}
	sameLines(t, "replicas after mend and recover", mended.replicas(), direct.replicas())
}

func compareWays(t *testing.T, unpack func(*testing.T) string) {
	direct := repairer{t, unpack(t)}
	loss := direct.recover()
	replicas := direct.replicas()
	t.Logf("recover: %d replicas, loss %q", len(replicas), loss)
	for name, way := range map[string]func(repairer) []string{
		"plan": repairer.planAndApply, "mend": repairer.mend} {
		t.Run(name, func(t *testing.T) {
			o := repairer{t, unpack(t)}
			sameLines(t, "losses", way(o), loss)
			sameLines(t, "replicas", o.replicas(), replicas)
		})
	}
}

func sameLines(t *testing.T, what string, got, want []string) {
	t.Helper()
	only := func(a, b []string) []string {
		return slices.DeleteFunc(slices.Clone(a),
			func(s string) bool { return slices.Contains(b, s) })
	}
	if more, less := only(got, want), only(want, got); len(more)+len(less) > 0 {
		t.Errorf("%d %s, recover has %d\n%d only here: %.400q\n%d only with recover: %.400q",
			len(got), what, len(want), len(more), strings.Join(more, "; "), len(less),
			strings.Join(less, "; "))
	}
}

// repairer types commands in the folder of a cluster. Each way returns its loss statement.
type repairer struct {
	t   *testing.T
	dir string
}

var storeFolders = []string{"store0", "store1", "store2"}

// acceptLosses are the flags of an operator who has no backup.
const acceptLosses = " --force=wal-damage,damaged-file,unreadable-keys,raft-log-damage,certain-loss"

// try runs a command, and decodes its JSON into result. If it fails, try returns its messages.
func (o repairer) try(result any, line string) (failure string) {
	o.t.Helper()
	cmd := exec.Command(cmp.Or(os.Getenv("TIKV_REPAIR_BINARY"), "tikv-repair"),
		strings.Fields(line)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Stderr = o.dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return fmt.Sprintf("%s: %v\n%s", line, err, &stderr)
	}
	if result != nil {
		if err := json.Unmarshal(out, result); err != nil {
			o.t.Fatalf("%s: %v", line, err)
		}
	}
	return ""
}

func (o repairer) run(result any, line string) {
	o.t.Helper()
	if failure := o.try(result, line); failure != "" {
		o.t.Fatal(failure)
	}
}

// repairResult is the part of the JSON of recover, plan and mend that the test needs.
type repairResult struct {
	Losses    *plan.Losses      `json:"losses"`
	Kept      bool              `json:"kept_with_gaps"`
	Questions []json.RawMessage `json:"questions"`
	Optional  []json.RawMessage `json:"optional_questions"`
}

// loss returns one line for each table and fate.
func (r repairResult) loss() (lines []string) {
	for i := 0; r.Losses != nil && i < len(r.Losses.Tables); i++ {
		lines = append(lines, fmt.Sprint(r.Losses.Tables[i].Fate, " ", r.Losses.Tables[i].Label()))
	}
	return lines
}

func (o repairer) recover() []string {
	var r repairResult
	o.run(&r, "recover --json --yes --pd pd store0 store1 store2"+acceptLosses)
	return r.loss()
}

func (o repairer) planAndApply() []string {
	files := ""
	collect := func(flags string, round int) {
		for _, s := range storeFolders {
			file := fmt.Sprintf("%s.%d", s, round)
			o.run(nil, "collect "+flags+s+" -o "+file)
			files += " " + file
		}
	}
	collect("", 0)
	for round := 1; round < 12; round++ {
		failure := o.try(nil, "plan --pd pd -o plan.json"+files+acceptLosses)
		var r repairResult
		if b, err := os.ReadFile(o.dir + "/plan.json"); err != nil || json.Unmarshal(b, &r) != nil {
			o.t.Fatalf("no plan: %s", failure)
		}
		if len(r.Questions)+len(r.Optional) == 0 {
			o.run(nil, "apply --yes --plan plan.json store0 store1 store2")
			return r.loss()
		}
		collect("--answer plan.json ", round)
	}
	o.t.Fatal("the questions do not end")
	return nil
}

// mendEach mends one store after the other. done is false if a mend has named recover.
func (o repairer) mendEach() (loss []string, done bool) {
	done = true
	for _, s := range storeFolders {
		line := "mend --json --yes --pd pd " + s
		for _, other := range storeFolders {
			if other != s {
				line += " --other-store " + other
			}
		}
		var r repairResult
		failure := o.try(&r, line)
		if failure != "" && !strings.Contains(failure, "tikv-repair recover") {
			o.t.Fatal(failure)
		}
		o.t.Logf("mend %s: kept with gaps %t, refused %t", s, r.Kept, failure != "")
		loss, done = append(loss, r.loss()...), done && failure == "" && !r.Kept
	}
	return loss, done
}

// mend ends with recover only if a mend has named it, for regions that need a change on several
// stores. Its statement then replaces those of the single stores.
func (o repairer) mend() []string {
	loss, done := o.mendEach()
	if !done {
		return o.recover()
	}
	return slices.Compact(slices.Sorted(slices.Values(loss)))
}

// replicas describes each live replica: range, peers, applied index, and a hash of its records.
func (o repairer) replicas() (lines []string) {
	check := func(err error) {
		o.t.Helper()
		if err != nil {
			o.t.Fatal(err)
		}
	}
	for _, name := range storeFolders {
		s, err := scan.Open(fsys.NewOS(), filepath.Join(o.dir, name), scan.Options{})
		check(err)
		for _, r := range s.LiveRegions() {
			sum := sha256.New()
			lower, upper := r.Bounds()
			for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
				v, err := s.DB.CF(cf).NewStream(lower, upper, nil)
				check(err)
				for ok := v.First(); ok; ok = v.Next() {
					fmt.Fprintf(sum, "%s %x %x\n", cf, v.User(), v.Value())
				}
				check(cmp.Or(v.Err(), v.Close()))
			}
			d := r.State.Region
			fmt.Fprint(sum, d.StartKey, d.EndKey)
			lines = append(lines, fmt.Sprintf("%s region %d %v applied %d data %.4x", name, r.ID,
				d.Peers, r.Apply.AppliedIndex, sum.Sum(nil)))
		}
		check(s.Close())
	}
	return lines
}
