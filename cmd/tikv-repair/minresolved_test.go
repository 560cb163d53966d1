package main

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// PD's min-resolved-ts is 12:50:22. It matters only if the stores prove nothing themselves.
func TestAboveMinResolvedNeedsADoubt(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes", fixtures.WithPD())
	reset := strings.Fields("reset -n --to-ts 2026-12-30T12:51:00Z --pd /pd")
	_, out, _ := runAny(mem, append(reset, storeTrio...)...)
	if !strings.Contains(out, "proven consistent") || strings.Contains(out, "above-min-resolved") {
		t.Errorf("all stores:\n%s", out)
	}
	_, out, _ = runAny(mem, append(reset, "/store0")...)
	if !strings.Contains(out, "above-min-resolved") || !strings.Contains(out, "an earlier T") {
		t.Errorf("one store:\n%s", out)
	}
}
