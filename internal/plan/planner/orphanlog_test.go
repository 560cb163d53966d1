package planner

import (
	"slices"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// Store 1 has gone back behind the split, and has only the raft log of region 8, up to entry 7.
// These entries are lost if store 3 may have acknowledged them, and has then lost them.
func TestEntriesOfAnOrphanLogAreNamed(t *testing.T) {
	for parentOn3, wantLoss := range map[string]bool{"a=6 c=6 l=6": false, "a=6 c=7 l=6": true} {
		in, opt, err := parseStory(&datadriven.TestData{Cmd: "plan", Input: `store 1
 region 4 [,) 5:2 41@1,42@2,43@3 | | a=5 c=6 | 6split(m:8:81/82/83)
store 2
 region 4 [,m) 5:3 41@1,42@2,43@3 | | a=6 c=6 l=6
 region 8 [m,) 5:3 81@1,82@2,83@3 | | a=5 c=5 l=5
store 3
 region 4 [,m) 5:3 41@1,42@2,43@3 | | ` + parentOn3 + `
 region 8 [m,) 5:3 81@1,82@2,83@3 | | a=5 c=5 l=5
`})
		if err != nil {
			t.Fatal(err)
		}
		in.Stores[0].Logs = map[uint64]uint64{8: 7}
		p, problems := Make(in, opt)
		named := slices.ContainsFunc(problems, func(x problem.Problem) bool {
			l, ok := x.(*problem.CertainLoss)
			return ok && l.Region == 8 && l.First == 6 && l.Last == 7
		})
		if named != wantLoss {
			t.Errorf("%s: the loss is named: %t\n%s", parentOn3, named, tell(p, problems))
		}
	}
}
