package planner

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// rowsQuestion returns what the plan for two logs of one region asks store 1. Entry 9 is lost in
// both, so that later entries count only as rows. The logs are written as in TestStories.
func rowsQuestion(t *testing.T, first, second string,
	change func(*report.Input, *plan.Options)) report.DiffQuery {
	t.Helper()
	const peer = "store %d\n region 4 [,) 5:2 41@1,42@2 | | a=8 c=10 | 6-8w 9gone 10w@20 %s\n"
	in, opt, err := parseStory(&datadriven.TestData{Cmd: "plan",
		Input: fmt.Sprintf(peer+peer, 1, first, 2, second)})
	if err != nil {
		t.Fatal(err)
	}
	change(&in, &opt)
	p, _ := Make(in, opt)
	for _, q := range p.Questions {
		if arg, _ := report.AskRows.Argument(q); report.AskRows.Is(q) && q.Stores[0] == 1 {
			return arg
		}
	}
	t.Fatalf("store 1 is not asked for rows: %+v", p.Questions)
	return report.DiffQuery{}
}

func TestVoidEntries(t *testing.T) {
	for _, c := range []struct{ what, first, second, want string }{
		{"a longer log", "11-12w@30", "", "[]"},
		{"an old version", "11w@30^5:1 12w@31", "", "[{11 11}]"},
		{"an old conf_ver does not count", "11w@30^4:2", "", "[]"},
		{"behind a split", "11split(m:7:71/72) 12w@30^5:2 13w@31^5:3", "", "[{12 12}]"},
		{"behind a refused split", "11split(m:7:71/72)^4:2 12w@30^5:2", "", "[]"},
		{"behind a lost split", "11gone 12w@30^5:3 13w@31^5:2", "", "[{13 13}]"},
		{"the other log has the split", "11gone 12w@30^5:2", "11split(m:7:71/72)", "[{12 12}]"},
		{"a newer leader", "11-13w@30", "11w@30 12:9e", "[{12 13}]"},
		{"the newer leader had them", "11-12w@30", "11-12gone 13w@31 14:9e", "[]"},
		{"nobody knows", "11-12w@30", "11-12gone 13:9e", "[{11 12}]"},
		{"the other leader is older", "11:9w@30", "11-13w@30", "[]"},
	} {
		q := rowsQuestion(t, c.first, c.second, func(*report.Input, *plan.Options) {})
		if got := fmt.Sprint(q.Void); got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

// Old write records stay behind only if no store can have a lock that needs them.
func TestRowsAboveResolvedLocks(t *testing.T) {
	for _, c := range []struct {
		what               string
		pd, newest, wanted mvcc.TS
		failed             []uint64
	}{
		{"certain", 10, 20, 10, nil}, {"only published", 0, 20, 0, nil},
		{"stores were cut off", 10, 9, 0, nil}, {"a store is lost", 10, 20, 0, []uint64{3}},
	} {
		q := rowsQuestion(t, "", "", func(in *report.Input, o *plan.Options) {
			o.SafePoint, o.FailedStores = 15, c.failed
			in.PD = append(in.PD, &report.PDReport{ClusterID: in.Stores[0].ClusterID, SafePoint: 15,
				LocksResolved: c.pd})
			for _, s := range in.Stores {
				s.NewestCommit = c.newest
			}
		})
		if q.Resolved != c.wanted {
			t.Errorf("%s: %d, want %d", c.what, q.Resolved, c.wanted)
		}
	}
}
