package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// roundTrips runs a repair that rewinds n hosts, and counts the calls of the busiest host by
// name. The cluster has more regions, with ten rows each, and has lost two stores.
func roundTrips(t *testing.T, n, more int) map[string]int {
	const toTS = 470610466663301130
	s := newTwoSides(t, "single-default")
	fs := memfs.New(s.far)
	if err := many.Grow(fs, "/data", toTS, more, 0); err != nil {
		t.Fatal(err)
	}
	if err := many.Update(fs, "/data", toTS, more); err != nil {
		t.Fatal(err)
	}
	var dirs []string
	args := strings.Fields(fmt.Sprint("recover --failed-stores 1,2 --safe-point 1 -y --to-ts ", toTS))
	for i := 1; i <= n+2; i++ {
		dirs = append(dirs, fmt.Sprint("/kv", i))
		if _, err := vfs.Clone(s.far, s.far, "/data", dirs[i-1]); err != nil {
			t.Fatal(err)
		}
		if i > 2 {
			args = append(args, fmt.Sprintf("h%d:/kv%d", i, i))
		}
	}
	if err := many.Spread(fs, dirs); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	net := new(hosts.Net)
	if status := newApp(s.env(net, &out, "yes")).Run(t.Context(), args); status != 0 ||
		!strings.Contains(out.String(), fmt.Sprint("change ", n, " stores")) {
		t.Fatalf("status %d\n%s", status, &out)
	}
	calls, _ := net.Wait()
	byHost, most := map[*transport.Session]map[string]int{}, map[string]int{}
	for _, c := range calls {
		if byHost[c.Session] == nil {
			byHost[c.Session] = map[string]int{}
		}
		byHost[c.Session][c.Name]++
		most[c.Name] = max(most[c.Name], byHost[c.Session][c.Name])
	}
	t.Logf("%d hosts, %d more regions: %d calls, at most %v", n, more, len(calls), most)
	return most
}

func TestRoundTripsDoNotGrowWithHosts(t *testing.T) {
	fixtures.Long(t)
	small := roundTrips(t, 3, 10)
	large := roundTrips(t, 50, 100)
	if large["store/commit"] != 1 {
		t.Errorf("no store was changed: %v", large)
	}
	for name, n := range large {
		if n > small[name] {
			t.Errorf("%d calls of %s to one of 50 hosts, %d to one of 3", n, name, small[name])
		}
	}
}
