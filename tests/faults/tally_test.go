package faults

import (
	"regexp"
	"strings"
	"testing"
)

func TestTallyCountsEachExcuse(t *testing.T) {
	total := newTally()
	for seed, served := range []version{newPut, {}, {}} {
		h := newHearing(t)
		h.seed = uint64(seed)
		h.life.dropped, h.life.droppedAt = 1, 15
		h.expectOfRow(row1, served)
		h.expectOfRow(row1, served)
		total.add(played{h.person, repaired})
	}
	text := total.String()
	if !strings.HasPrefix(text, "3 repaired; 0 with a finding\n") {
		t.Errorf("the endings are wrong:\n%s", text)
	}
	for _, e := range allExcuses {
		want := `0 +-`
		if e == droppedTable { // the true row needs no excuse, and an outage counts once
			want = `2 +1`
		}
		line := regexp.MustCompile(`(?m)^ +` + want + ` +` + e.name + `  +\S`)
		if len(line.FindAllString(text, -1)) != 1 {
			t.Errorf("no single line matches %s:\n%s", line, text)
		}
	}
}
