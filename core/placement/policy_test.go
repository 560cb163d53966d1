package placement

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// policies.jsonl has combinations of options, and the rules that TiDB 8.5 has made of each.
func TestPoliciesAsInTiDB(t *testing.T) {
	lines, err := os.ReadFile("testdata/policies.jsonl")
	if err != nil || len(lines) == 0 {
		t.Fatal("no policies:", err)
	}
	for line := range bytes.Lines(lines) {
		var want struct {
			Options policyOptions
			Rules   []pdstate.Rule
		}
		if err := json.Unmarshal(line, &want); err != nil {
			t.Fatal(err)
		}
		got, err := want.Options.rules()
		if err != nil || toJSON(got) != toJSON(normalize(want.Rules)) {
			t.Errorf("%sgot %s, %v", line, toJSON(got), err)
		}
	}
}
