package check_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/check"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func checkDir(t *testing.T, fs fsys.FS, dir string, quick bool) *check.CheckResult {
	t.Helper()
	m := new(scan.Meter)
	r, err := check.Check(context.Background(), fs, dir,
		check.CheckOptions{Quick: quick, Meter: m, Threads: 2})
	if err != nil {
		t.Fatalf("%s: %v", dir, err)
	}
	if done, total := m.Done.Load(), m.Total.Load(); done != total {
		t.Errorf("%s: the meter ends at %d of %d", dir, done, total)
	}
	return r
}

func names(r *check.CheckResult) string {
	var b strings.Builder
	for _, p := range r.Problems {
		fmt.Fprintf(&b, "%s %s [%s] %s\n", p.Severity(), p.Name(), p.Where(), problem.What(p))
	}
	return b.String()
}

// Every store that a real TiKV left behind is sound, killed or not, and everything in it is looked
// at.
func TestCheckFixturesAreSound(t *testing.T) {
	for i, name := range fixtures.Names() {
		if !fixtures.Takes(i, 4) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			mem := fixtures.Mem(t, name)
			fs := fixtures.Disk(mem)
			for _, dir := range fixtures.Stores(t, name) {
				for _, quick := range []bool{false, true} {
					if fixtures.Refused(name) {
						if _, err := check.Check(context.Background(), fs, dir,
							check.CheckOptions{Quick: quick}); !errors.Is(err,
							errs.ErrUnsupported) {
							t.Errorf("%s: %v", dir, err)
						}
						continue
					}
					r := checkDir(t, fs, dir, quick)
					t.Logf("%s quick=%v %+v %v\n%s", dir, quick, r.Counts, r.NotChecked, names(r))
					if r.Worst() > problem.Warning {
						t.Errorf("%s, quick %v:\n%s", dir, quick, names(r))
					}
					if !quick {
						store := patient{t, mem, dir}
						store.look(func(s *scan.Store) { allRead(t, s, r.Counts) })
					}
				}
			}
		})
	}
}

// allRead compares what a check has looked at with what a scan of each column family gives.
func allRead(t *testing.T, s *scan.Store, got check.CheckCounts) {
	t.Helper()
	count := func(cf string) (n uint64) {
		err := describe.RawScan(context.Background(), s,
			describe.RawScanOptions{CF: cf, Lower: []byte{'z'}},
			func(*describe.RawRecord) error { n++; return nil })
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	if w, v, l := count(scan.CFWrite), count(scan.CFDefault), count(scan.CFLock); w != got.Writes ||
		v != got.Values || l != got.Locks {
		t.Errorf("%s: %+v; there are %d write records, %d values, %d locks", s.Layout.Dir, got, w,
			v, l)
	}
	if got.Regions != len(s.Regions) || got.Regions == 0 {
		t.Errorf("%+v of %d regions", got, len(s.Regions))
	}
}
