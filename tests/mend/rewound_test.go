package mend_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The files that a rewind has replaced stay until TiKV starts. If the MANIFEST is lost meanwhile,
// mend takes none of them back, and names no certain loss.
func TestLostManifestAfterARewind(t *testing.T) {
	facts := fixtures.Facts(t, "v857-levels")
	for i, c := range []struct {
		to           uint64
		discard, all bool // all: the MANIFEST from before the rewind is lost, too
	}{{facts.T4, true, true}, {facts.T2, false, false}, {facts.T2, true, false},
		{facts.T1, false, true}} {
		if !fixtures.Takes(i, 4) {
			continue
		}
		t.Run(fmt.Sprint(c), func(t *testing.T) {
			w := rewound(t, c.to, c.discard)
			want := w.records(t)
			for _, f := range slices.Backward(w.files(t, "db", "")) {
				if strings.Contains(f, "MANIFEST") {
					must(t, w.mem.Remove(f))
					if !c.all {
						break
					}
				}
			}
			res := w.mend(t, "")
			// The info log of this store ends early, so nothing shows that no SST is missing.
			// Its raft logs have all writes, which clears that doubt once the old files are gone.
			if res.Lost[0].Name != (*problem.DamagedFile)(nil).Name() ||
				(res.MayLack == "") != c.discard || len(res.Losses.Of(plan.FateLost)) > 0 {
				t.Errorf("rows of %q may be lost: %+v; %+v", res.MayLack, res.Losses, res.Lost)
			}
			sameRowsAs(t, w.records(t), want)
		})
	}
}
