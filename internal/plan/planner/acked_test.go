package planner

import (
	"slices"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// The damaged store 2 and the lost store 3 may have committed the entries from 6 on. The ingest
// cannot be brought to store 1, but the writes before it can.
func TestUncommittedWritesBeforeAnIngestAreKept(t *testing.T) {
	in, opt, err := parseStory(&datadriven.TestData{Cmd: "plan", Input: `store 1
 region 4 [,) 5:2 41@1,42@2,43@3 | | a=5 c=5 l=5
store 2
 region 4 [,) 5:2 41@1,42@2,43@3 | | a=5 c=5 | 6e 7-8w@20 9in 10e
`})
	if err != nil {
		t.Fatal(err)
	}
	in.Peers[1].Gaps, opt.FailedStores = "an SST is lost", []uint64{3}
	p, _ := Make(in, opt)
	for _, q := range p.Questions {
		if arg, _ := report.AskLog.Argument(q); report.AskLog.Is(q) && arg.Last == 8 {
			return
		}
	}
	t.Errorf("store 2 is not asked for the entries up to 8: %+v", p.Questions)
}

// Store 1 is intact, but a later leader has replaced its entries from 7 on. It must get the entries
// of that leader, although its own log is longer.
func TestReplacedEntriesAreNotBorrowed(t *testing.T) {
	in, opt, err := parseStory(&datadriven.TestData{Cmd: "plan", Input: `store 1
 region 4 [,) 5:2 41@1,42@2,43@3 | | a=5 c=5 | 6e 7-10w@20
store 2
 region 4 [,) 5:2 41@1,42@2,43@3 | | a=5 c=8 | 6e 7:7e 8:7w@30
`})
	if err != nil {
		t.Fatal(err)
	}
	in.Peers[1].Gaps, opt.FailedStores = "an SST is lost", []uint64{3}
	p, _ := Make(in, opt)
	var asked []uint64
	for _, q := range p.Questions {
		if report.AskLog.Is(q) {
			asked = append(asked, q.Stores...)
		}
	}
	if !slices.Equal(asked, []uint64{2}) {
		t.Errorf("the stores %v are asked for log entries, want only store 2", asked)
	}
}
