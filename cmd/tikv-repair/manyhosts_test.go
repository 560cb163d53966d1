package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc/transport"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/hosts"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// rewindHosts runs a repair that rewinds the survivors of n stores, /kv1, /kv2 and so on. Each is
// on a host of its own. The cluster has more regions, with ten rows each.
func rewindHosts(t *testing.T, n, more int, isLost func(store int) bool) (fsys.FS, []hosts.Call) {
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
	survivors := 0
	args := strings.Fields(fmt.Sprint("recover --safe-point 1 -y --to-ts ", toTS))
	for i := 1; i <= n; i++ {
		dirs = append(dirs, fmt.Sprint("/kv", i))
		if _, err := vfs.Clone(s.far, s.far, "/data", dirs[i-1]); err != nil {
			t.Fatal(err)
		}
		if isLost(i) {
			args = append(args, fmt.Sprint("--failed-stores=", i))
		} else {
			args, survivors = append(args, fmt.Sprintf("h%d:/kv%d", i, i)), survivors+1
		}
	}
	if err := many.Spread(fs, dirs); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	net := new(hosts.Net)
	if status := newApp(s.env(net, &out, "yes")).Run(t.Context(), args); status != 0 ||
		!strings.Contains(out.String(), fmt.Sprint("change ", survivors, " stores")) {
		t.Fatalf("status %d\n%s", status, &out)
	}
	calls, _ := net.Wait()
	return fs, calls
}

// roundTrips counts the calls of rewindHosts to the busiest host by name.
func roundTrips(t *testing.T, n, more int) map[string]int {
	_, calls := rewindHosts(t, n+2, more, func(store int) bool { return store <= 2 })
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

// A host gets its own part, and once the compressed plan of the cluster. It writes little more than
// that, and could still continue the repair of all stores.
func TestHostDoesNotPayForTheCluster(t *testing.T) {
	fixtures.Long(t)
	t.Parallel()
	const survivors = 12
	fs, calls := rewindHosts(t, 3*survivors, 600, func(store int) bool { return store%3 != 0 })
	file := must(journal.List(fs, "/kv9"))[0].UndoDir() + "/plan.json"
	p := must(agent.ReadPlan(fs, file))
	if p.Busy() != survivors || len(p.Regions) < 600 || len(p.Store(3).Actions) < 30 {
		t.Fatalf("the undo files have %d stores and %d regions", p.Busy(), len(p.Regions))
	}
	text, packed := int64(len(must(p.Encode()))), int64(len(must(p.Packed())))
	t.Logf("the plan has %d bytes, and %d packed; %+v", text, packed, calls[0].Session.Traffic())
	if written := must(fs.Stat(file)).Size(); written > text/5 {
		t.Errorf("a host has written %d bytes for a plan of %d", written, text)
	}
	for _, c := range calls {
		if sent := c.Session.Traffic().Sent; sent > 5*packed/2 {
			t.Fatalf("a host has got %d bytes, and the compressed plan has %d", sent, packed)
		}
	}
}
