package audit

import (
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// RocksDB compacts all the time. Only a compaction that can have known a safe point above T counts.
func TestCompactionSoonAfterT(t *testing.T) {
	const at = mvcc.TS(471378486017392648)
	for delay, status := range map[time.Duration]int{40 * time.Second: 0, 2 * time.Minute: 1} {
		dir := fixtures.Dir(t, "bank-lost2-catching-up-1")
		_, err := many.AddSST(disk, dir+"/store0", 5, after(at, delay).Time(),
			[]report.Record{version(row(130, 0), at, at+1)})
		must(t, err)
		repair := strings.Fields("recover -n --failed-stores 1,2 --to-ts consistent store0")
		tool(t, dir, status, repair...)
		_, trace := collectedIn(t, dir, 1, append(repair, "--safe-point", (at+1).String())...)
		if trace != "compaction" {
			t.Errorf("with a safe point above T, the trace is %q", trace)
		}
	}
}

func TestCheckOfTheLastStoreHasTheRewind(t *testing.T) {
	contains(t, tool(t, fixtures.Dir(t, "bank-lost2-catching-up-1"), 0, "check", "store0"),
		"recover --to-ts consistent")
}
