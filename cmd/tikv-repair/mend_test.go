package main

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/cmd/internal/render"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// Whoever mends one store after the other must not delete all replicas of a region.
func TestMendWarnsBeforeTheNextStore(t *testing.T) {
	got := render.CommandInfo{Command: "mend"}.StoreEnd(&agent.Result{Command: "mend", StoreID: 4,
		Lines: []agent.RegionResult{{Region: 7, Replaced: true}}}, "/data").String()
	for _, want := range []string{"for r in 7;", "do not mend another store"} {
		if !strings.Contains(got, want) {
			t.Errorf("%q is missing in: %s", want, got)
		}
	}
}
