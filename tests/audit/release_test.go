package audit

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// rewindThroughFiles rewinds s1 and s2 by collect, plan and apply. Store 3 is lost. It returns the
// name of the plan.
func rewindThroughFiles(t *testing.T, dir string, to mvcc.TS, flags string) (name string) {
	at, files := " --to-ts "+to.String(), ""
	for round := range 4 {
		for _, s := range []string{"s1", "s2"} {
			file, ask := fmt.Sprint(" ", s, "-", round), " --answer "+name
			if round == 0 {
				ask = at
			}
			run(t, dir, "collect"+ask+" -o"+file+" "+s)
			files += file
		}
		name = fmt.Sprint("plan", round)
		run(t, dir, "plan --failed-stores 3 "+flags+at+" -o "+name+files)
	}
	tool(t, dir, 0, "apply", "--yes", "--plan", name, "s1", "s2")
	return name
}

// wantVerdict checks that compare, verify and release all find s1 and s2 equal, or all do not.
// With doubt, the hashes must count a region as not compared.
func wantVerdict(t *testing.T, dir, planFile string, equal, doubt bool) {
	if _, status := run(t, dir, "compare s1 s2"); (status == 0) != equal {
		t.Errorf("compare ends with %d", status)
	}
	for _, command := range []string{"verify --hash", "release --yes"} {
		out, status := run(t, dir, command+" --plan "+planFile+" s1 s2")
		if (status == 0) != equal {
			t.Errorf("%s ends with %d", command, status)
		}
		if !equal {
			contains(t, out, "replicas-agree")
		} else if strings.Contains(out, "doubt") != doubt {
			t.Errorf("%s has a doubt: %t", command, !doubt)
		} else if command == "verify --hash" {
			contains(t, out, "hold the same data")
		}
	}
}

// Only s2 has a record. Table 113 was dropped before the GC safe point, and table 112 exists.
func TestReleaseBesideADroppedTable(t *testing.T) {
	const old = 471397435000000000
	entry := append(row(112, 0)[:9], "_i\x80\x00\x00\x00\x00\x00\x00\x00\x01"...)
	for name, c := range map[string]struct {
		record report.Record
		equal  bool
	}{
		"dropped table": {version(row(113, 0), old, old+1), true},
		"dropped index": {version(entry, old, old+1), true},
		"live table":    {version(row(112, 0), old, old+1), false},
		"raw pair":      {pair("pair", "v"), false},
	} {
		t.Run(name, func(t *testing.T) {
			dir, stores := copies(t, "tidb-tables")
			put(t, stores[1:2], c.record)
			wantVerdict(t, dir, rewindThroughFiles(t, dir, 471397455505915905,
				"--safe-point 471397450000000000 --force=raw-data"), c.equal, false)
		})
	}
}

// A raw pair of API V2 was written before T. 0: that store lacks it.
func TestReleaseOfPairsWithATTL(t *testing.T) {
	now := time.Now()
	past, future := uint64(now.Unix()-3600), uint64(now.Unix()+86400)
	written := mvcc.TS(now.Add(-2*time.Hour).UnixMilli() << 18)
	for name, c := range map[string]struct {
		expiries     [2]uint64
		equal, doubt bool
	}{
		"expired after T": {[2]uint64{past, 0}, true, false},
		// The region has other pairs with a TTL, so hashes cannot show that one second is all.
		"imported":       {[2]uint64{future, future + 1}, true, true},
		"another expiry": {[2]uint64{future, future + 3600}, false, false},
		"lost":           {[2]uint64{future, 0}, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			dir, stores := copies(t, "raw-v2")
			for i, expiry := range c.expiries {
				if expiry != 0 {
					put(t, stores[i:i+1], report.Record{CF: scan.CFDefault,
						Key:   mvcc.DataKey([]byte("r\x00\x00\x00pair"), written),
						Value: records.AppendRawV2(nil, []byte("v"), expiry, false)})
				}
			}
			wantVerdict(t, dir, rewindThroughFiles(t, dir, written+1,
				"--safe-point 1 --force=raw-data"), c.equal, c.doubt)
		})
	}
}
