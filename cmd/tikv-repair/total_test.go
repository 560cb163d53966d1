package main

import (
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/progress"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// On a slow disk, recover names each store, has one total, and estimates the time of its change
// from the speed so far.
func TestOneTotal(t *testing.T) {
	t.Parallel()
	clock := &slowClock{t: time.Date(2026, 1, 2, 15, 4, 5, 0, time.UTC)}
	var talk strings.Builder
	e := memEnv(fixtures.Mem(t, "v857-power3-nosst"), io.Discard, &talk)
	e.FS = progress.NewPulse(clock.now, func() error {
		clock.pass(time.Second)
		return nil
	}).Watch(e.FS)
	e.Now, e.Every = clock.now, clock.tick
	if status := newApp(e).Run(t.Context(), strings.Fields(
		"recover -y --json --progress=json --threads=1 /store0 /store1 /store2")); status != 0 {
		t.Fatalf("status %d\n%s", status, &talk)
	}
	stores, percent := map[string]bool{}, 0
	for line := range strings.Lines(talk.String()) {
		var s struct {
			Store   string
			Command *struct{ Percent int }
		}
		if json.Unmarshal([]byte(line), &s) != nil {
			if strings.HasPrefix(line, "Plan: ") && strings.Contains(line, "about 1 s") {
				t.Errorf("the estimate ignores the disk: %s", line)
			}
			continue
		}
		stores[s.Store] = true
		if s.Command == nil && percent > 0 || s.Command != nil && s.Command.Percent < percent {
			t.Fatalf("after %d%%: %s", percent, line)
		} else if s.Command != nil {
			percent = s.Command.Percent
		}
	}
	if !stores["/store0"] || !stores["/store1"] || !stores["/store2"] || percent < 90 {
		t.Errorf("it ends at %d%%, and names %v", percent, stores)
	}
	contains(t, talk.String(), "Plan: change 3 stores, about ")
}
