package compare

import (
	"strings"
	"testing"
)

func TestShortValuesStillDiffer(t *testing.T) {
	const length = 3 * valueShown
	for at := range length {
		value := strings.Repeat("a", length)
		all := []Copy{{Columns: value}, {Columns: value[:at] + "b" + value[at+1:]},
			{Columns: "c" + value}, {Columns: value[:at]}}
		seen := map[string]bool{}
		for _, c := range all {
			shown := rowCopy(c, all).Value
			if seen[shown] || len([]rune(shown)) > valueShown+2 {
				t.Fatalf("a difference at %d: %q", at, shown)
			}
			seen[shown] = true
		}
	}
}
