package planner

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/cockroachdb/datadriven"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// An answer that does not decode must not count as an empty one.
func TestUnreadableAnswer(t *testing.T) {
	in, opt, err := parseStory(&datadriven.TestData{Cmd: "plan",
		Input: "store 1\n region 4 [,) 5:2 41@1 | | a=8 c=8 | 6-8w\n"})
	if err != nil {
		t.Fatal(err)
	}
	in.Answers = []*report.Answer{{StoreID: 1, Fingerprint: in.Stores[0].Fingerprint,
		Question: "held-1", Value: json.RawMessage(`{"held":7}`)}}
	p, problems := Make(in, opt)
	if p != nil || len(problems) != 1 ||
		!strings.Contains(problem.What(problems[0]), "question held-1 cannot be read") {
		t.Errorf("%+v, %+v", p, problems)
	}
}
