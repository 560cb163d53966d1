package resume

import (
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
)

func TestHaltedLimitsAreNeverPDsOwn(t *testing.T) {
	halted, own := &pdstate.ClusterState{Limits: restart.DefaultLimits()}, new(pdstate.ClusterState)
	for i := range halted.Limits {
		halted.Limits[i].Value = 0
	}
	var said string
	r := &run{Options: Options{State: "resume-7.json",
		Say: func(format string, args ...any) { said = fmt.Sprintf(format, args...) }}}
	got, replaced := r.findOriginalLimits(halted, nil, halted, own)
	if got != own || replaced != nil || said != "" {
		t.Errorf("beside a view from before the halt: %+v, %q", got, said)
	}
	got, replaced = r.findOriginalLimits(halted, halted, nil)
	if restart.Halted(got) || replaced == nil ||
		!strings.Contains(said, "resume-7.json is missing") {
		t.Errorf("without one: %+v, %q", got, said)
	}
}
