package audit

import (
	"encoding/json"
	"slices"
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

// tickets is the id of a sequence in the fixture tidb-tables.
const tickets, advanceTickets = 175, "SELECT SETVAL(`shop`.`tickets`,900142);"

// A rewind names a sequence only if it takes its counter back.
func TestRewoundSequence(t *testing.T) {
	for name, c := range map[string]struct {
		value              string
		written            time.Duration // after T
		rewound, unchecked int
	}{
		"used before T":     {"900142", 0, 0, 0},
		"used after T":      {"900142", time.Second, 1, 0},
		"restarted after T": {"0", time.Second, 0, 1},
	} {
		dir := fixtures.Dir(t, "tidb-tables") + "/data"
		must(t, many.Put(disk, dir, version(order(1), end+1, end+2),
			counter("SID", tickets, c.value, after(end, c.written))))
		reset := []string{"reset", "--yes", "--to-ts", end.String(), "--safe-point", "1", "."}
		var res struct {
			Plan struct {
				Counters struct{ Rewound, Unchecked []any }
			}
		}
		out := quiet(t, dir, append(slices.Clone(reset), "-n", "--json")...)
		must(t, json.Unmarshal([]byte(out), &res))
		got := res.Plan.Counters
		if len(got.Rewound) != c.rewound || len(got.Unchecked) != c.unchecked {
			t.Errorf("%s: %+v", name, got)
		}
		if c.rewound > 0 {
			contains(t, tool(t, dir, 0, reset...), advanceTickets, "Done and verified")
			contains(t, tool(t, dir, 0, "inspect", "--pd-steps", "."), advanceTickets)
		}
	}
}

// The lost stores may have given out more numbers than the survivor knows.
func TestRewoundSequenceAfterALoss(t *testing.T) {
	dir, _, _, _ := survivors(t)
	_, schema := apartFromSchema(t, dir, 180)
	must(t, many.Put(disk, schema, counter("SID", tickets, "900142", after(end, time.Second))))
	contains(t, tool(t, dir, 0, append(slices.Clone(withoutT), "--to-ts", end.String(),
		"--safe-point", "1")...), advanceTickets, "add a margin")
}
