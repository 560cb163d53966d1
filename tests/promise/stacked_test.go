package promise

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/repair/deletedrows"
	"github.com/tikv-repair/tikv-repair/internal/repair/undo"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// stack is two finished repairs of one store, without a start of TiKV between them. Only the undo
// files have the deleted rows. Releases since 0.11.0 have an archive for each.
type stack struct {
	archive *archive
	// repairs are the commands, without --yes and the store. T2 and T3 are those of the fixture.
	repairs []string
	isLarge bool // the store first gets more records after T3 than a rewind lists
}

var stacks = []stack{
	// The operator keeps all commits, and then takes the rewind that this repair prints.
	{oneScene("recover-then-rewind", "tidb-torn-in-job", "store0"), []string{
		"recover --failed-stores 1,2 --pd pd",
		"recover --failed-stores 1,2 --pd pd --to-ts consistent --force=job-at-t"}, false},
	// The operator finds the T of a large rewind too late.
	{oneScene("two-rewinds", "single-default", "data"), []string{
		"reset --safe-point 1 --to-ts $T3 --force=most-rows-lost",
		"reset --safe-point 1 --to-ts $T2"}, true},
}

// layer is the store before one repair of a stack, or after the last. The archive has a list of
// them as layersFile.
type layer struct {
	// Files is the result of filesOf, and Rows that of digest.
	Files map[string]string
	Rows  string
}

const layersFile = "layers.json"

// expectedFile names the deleted-rows file that repair i has written at once, on a copy.
func expectedFile(i int) string { return fmt.Sprintf("expected-%d.jsonl", i) }

func (st stack) rewinds(i int) bool { return strings.Contains(st.repairs[i], "--to-ts") }

// status shows the repairs that are in place, and each rewind among them gives its own rows. Each
// undo reverts one repair, and gives back every byte.
func TestStoredStacks(t *testing.T) {
	for _, st := range stacks {
		s := st.archive.scenes[0]
		for _, release := range st.archive.releases(t) {
			t.Run(release+"/"+s.name, func(t *testing.T) {
				t.Parallel()
				fs, dir := fixtures.Disk(st.archive.load(t, release, s)), "/"+s.stores[0]
				var layers []layer
				must(t, json.Unmarshal(readFile(t, fs, "/"+layersFile), &layers))
				for n := len(st.repairs); n > 0; n-- {
					if digest(t, fs, dir) != layers[n].Rows {
						t.Errorf("the store has other rows than repair %d has left", n)
					}
					st.judgeRepairs(t, fs, dir, n)
					_, err := undo.Undo(fs, dir, undo.Options{})
					must(t, err)
					fixtures.SameTree(t, fmt.Sprint("repair ", n, " undone"), filesOf(t, fs, dir),
						layers[n-1].Files)
				}
			})
		}
	}
}

// judgeRepairs demands the status and the deleted rows of a store that has the first n repairs.
func (st stack) judgeRepairs(t *testing.T, fs fsys.FS, dir string, n int) {
	var commands []string
	for _, line := range st.repairs[:n] {
		commands = append(commands, strings.Fields(line)[0])
	}
	for i, r := range slices.Backward(demandFinished(t, fs, dir, commands...)) {
		if r.RowsUnsaved != st.rewinds(i) {
			t.Errorf("status of repair %d of %d: %+v", i+1, n, *r)
		}
		if !st.rewinds(i) {
			continue
		}
		saved := saveRows(t, fs, dir, r.RepairID)
		must(t, saved.Err())
		got := parseDeleted(t, readFile(t, fs, saved.File))
		want := parseDeleted(t, readFile(t, fs, "/"+expectedFile(i)))
		if len(got) != len(want) || len(want) == 0 {
			t.Fatalf("repair %d of %d gives %d lines, want %d", i+1, n, len(got), len(want))
		}
		for line, v := range want {
			if !reflect.DeepEqual(got[line], v) {
				t.Fatalf("repair %d of %d, line %d:\n%+v\nwant\n%+v", i+1, n, line+1, got[line], v)
			}
		}
		must(t, fs.Remove(saved.File))
	}
}

// stack lets the release make the repairs of a stack, on a new copy of the fixture in root.
func (o *old) stack(st stack, s scene) {
	t := o.T
	o.fresh()
	fs, dir := fixtures.Disk(fsys.NewOS()), filepath.Join(o.root, s.stores[0])
	times := ""
	if st.isLarge {
		facts := fixtures.Facts(t, s.fixture)
		times = fmt.Sprintf("T2=%d T3=%d; ", facts.T2, facts.T3)
		records := newRows(mvcc.TS(facts.T3), deletedrows.MaxListed+1000)
		// Both rewinds delete a version of this row.
		records = append(records, newRows(mvcc.TS(facts.T2), 1)...)
		must(t, many.Put(fs, dir, records...))
	}
	layers := []layer{{filesOf(t, fs, dir), digest(t, fs, dir)}}
	for i, line := range st.repairs {
		repair := "$T " + line + " --yes " + s.stores[0]
		if st.rewinds(i) {
			copied := t.TempDir()
			o.shell(times + "cp -a . " + copied + "; cd " + copied + "; " + repair +
				" --deleted-rows " + filepath.Join(o.root, expectedFile(i)))
		}
		o.shell(times + repair + "; rm -f deleted-rows-*.jsonl")
		layers = append(layers, layer{filesOf(t, fs, dir), digest(t, fs, dir)})
	}
	text, err := json.Marshal(layers)
	must(t, err)
	must(t, os.WriteFile(filepath.Join(o.root, layersFile), text, 0o644))
}
