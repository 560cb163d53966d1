package raftlog

import (
	"fmt"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// A renewal copies only the entries in use, whatever the batch does to their region.
func TestRenewalDropsTruncatedEntries(t *testing.T) {
	for _, c := range []struct {
		name  string
		batch *Batch
		last  uint64 // of region 2 afterwards
		state string
	}{
		{"another region", script(t, put(3, "R", "r3")), 9, "r2"},
		{"raft state only", script(t, put(2, "R", "new")), 9, "new"},
		{"append", script(t, entries(t, 2, 10, 11, 6), put(2, "R", "new")), 11, "new"},
	} {
		for needed := uint64(5); needed <= 10; needed++ {
			t.Run(fmt.Sprint(c.name, "/from ", needed), func(t *testing.T) {
				fs := memfs.New(dataDir(newDir().log(7,
					nb().log(2, 5, 9, 6).put(2, "R", "r2").put(3, "R", "r3"))))
				const dir = testData + "/raft-engine"
				edit, err := PlanRenewal(fs, openData(t, fs), dir,
					[]string{fs.PathJoin(dir, FileName(Append, 7))},
					func(uint64) uint64 { return needed }, c.batch, testTime)
				must(t, err)
				tx, err := journal.Begin(fs, testData, "p1", "test", "plan", edit.Dirs(), testTime)
				must(t, err)
				must(t, edit.Stage(tx))
				renewed, err := edit.Staged(journal.StagedSuffix)
				must(t, err)
				log := ""
				if needed <= c.last {
					log = fmt.Sprintf(" %d..%d term 6 from %[1]d", needed, c.last)
				}
				want := "2:" + log + " R=" + c.state + "\n3: R=r3\n"
				if got := dump(t, renewed.(*Engine)); got != want {
					t.Errorf("got  %swant %s", got, want)
				}
			})
		}
	}
}
