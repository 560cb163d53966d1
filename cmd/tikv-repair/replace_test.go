package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// resultOfRepairs returns the only deleted-rows file, and all rows of the stores.
func resultOfRepairs(w withPDs, stores string) []byte {
	files := slices.DeleteFunc(must(w.mem.List("/")),
		func(name string) bool { return !strings.HasSuffix(name, ".jsonl") })
	if len(files) != 1 {
		w.t.Fatalf("files: %q", files)
	}
	result := must(fsys.ReadFile(memfs.New(w.mem), "/"+files[0], fsys.LargeFile))
	for _, dir := range strings.Fields(stores) {
		result = append(result, w.run(0, "scan --cf write "+dir)...)
	}
	return result
}

func TestTwoRepairsGiveTheResultOfOne(t *testing.T) {
	const lost, inJob = " --failed-stores 1,5,9", " --failed-stores 1,2"
	for name, c := range map[string]struct{ fixture, stores, first, second, inherited string }{
		"an earlier T": {"multi5-lost3", twoStores, "recover --quick --to-ts " + lateT + lost,
			"reset --force=most-rows-lost --to-ts " + earlyT, lost},
		"a rewind after all": {"tidb-torn-in-job", " /store0", "recover --quick" + inJob,
			"reset --to-ts consistent --force=job-at-t", inJob},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mem := fixtures.Mem(t, c.fixture, fixtures.WithPD())
			once, twice := withPDs{t, fixtures.Clone(t, mem)}, withPDs{t, mem}
			rest := " --pd /pd" + c.stores
			once.run(0, c.second+c.inherited+" --yes"+rest)
			twice.run(0, c.first+" --yes"+rest)
			twice.run(0, c.second+" --dry-run"+rest, "The real run first undoes", "!undone:")
			twice.run(0, c.second+" --yes"+rest, "is undone", "still hold:"+c.inherited)
			if !bytes.Equal(resultOfRepairs(once, c.stores), resultOfRepairs(twice, c.stores)) {
				t.Error("the results differ")
			}
		})
	}
}

func TestOnlyAnEarlierTUndoesARewind(t *testing.T) {
	t.Parallel()
	w := withPDs{t, fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())}
	const rest = " --yes --pd /pd" + twoStores
	w.run(0, "recover --failed-stores 1,5,9 --force=most-rows-lost --to-ts "+earlyT+rest)
	w.run(1, "reset --to-ts "+lateT+rest, "rewound-before", "!undone")
	w.run(0, "reset --to-ts consistent"+rest, "!undone")
	w.run(1, "reset --to-ts 2026-01-01T00:00:00Z"+rest, "!undone") // it is refused
	w.run(0, "status"+twoStores, "is done")
}
