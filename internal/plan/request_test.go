package plan

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

// A release wrote this plan, with the fields of all kinds in one struct.
func TestQuestionsKeepTheirBytes(t *testing.T) {
	const questions = `"questions":[` +
		`{"question_id":"log-4-1-7","kind":"log","stores":[1],"reason":"a \u003c b",` +
		`"region_id":4,"first":7,"last":9},` +
		`{"question_id":"preview-1","kind":"preview","stores":[1],"reason":""}],`
	body := `{"format":2,"plan_id":"p",` + questions
	file := fmt.Sprintf(`%s"hash":"%s"}`+"\n", body, hashOf([]byte(body+`"hash":""}`)))
	p, err := DecodePlan([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	if q, err := report.AskLog.Argument(p.Questions[0]); err != nil ||
		q != (report.LogQuery{RegionID: 4, First: 7, Last: 9}) {
		t.Errorf("%+v, %v", q, err)
	}
	p.Seal()
	if again := encode(t, p); !strings.Contains(strings.ReplaceAll(string(again), "\n", ""),
		questions) {
		t.Errorf("encoded as %s", again)
	}
	if _, err := report.AskNewer.Argument(p.Questions[0]); err == nil {
		t.Error("an argument with unknown fields is decoded")
	}
}

func TestValueOfAnAnswer(t *testing.T) {
	for line, want := range map[string]string{
		`{"kind":"answer","store_id":1,"question_id":"q","here":true,"entries":["YQ=="]}`: "[a]",
		`{ "entries": [ "YQ==" ] , "question_id": "q", "store_id": 1 }`:                   "[a]",
		`{"kind":"answer","store_id":1,"question_id":"q"}`:                                "[]",
		`{"kind":"answer","store_id":1,"question_id":"q","entries":7}`:                    "error",
	} {
		a := new(report.Answer)
		if err := json.Unmarshal([]byte(line), a); err != nil || a.StoreID != 1 {
			t.Fatalf("%s: %+v, %v", line, a, err)
		}
		log := report.AskLog.Value(a)
		got := fmt.Sprintf("%s", log.Entries)
		if a.Err != nil {
			got = "error"
		}
		if got != want || report.AskLog.Value(a) != log {
			t.Errorf("%s: %s, want %s, decoded once", line, got, want)
		}
	}
}
