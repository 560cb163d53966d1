package repair

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
	"github.com/tikv-repair/tikv-repair/internal/rpc"
)

func TestForecast(t *testing.T) {
	const disk, thread = 100 * diskRate, 100 * threadRate // bytes of 100 seconds
	for name, c := range map[string]struct {
		hosts      map[string][]agent.Load
		all, quick time.Duration
	}{
		"the disk limits": {map[string][]agent.Load{
			"": {{All: disk, Quick: disk / 10, Threads: 32}}}, 100, 10},
		"disks work side by side": {map[string][]agent.Load{
			"": {{All: disk, Threads: 32}, {All: disk, Threads: 32}}}, 100, 0},
		"stores share the threads": {map[string][]agent.Load{
			"": {{All: thread, Threads: 2}, {All: 3 * thread, Threads: 2}}}, 200, 0},
		"the slowest host counts": {map[string][]agent.Load{
			"a": {{All: disk, Quick: disk, Threads: 32}},
			"b": {{All: 3 * thread, Threads: 1}}}, 300, 100},
		"a host sends nonsense": {map[string][]agent.Load{"a": {{All: -1, Threads: -1}}}, 0, 0},
	} {
		if f := ForecastOf(c.hosts); f.All != c.all*time.Second || f.Quick != c.quick*time.Second {
			t.Errorf("%s: %+v, want %d s and %d s", name, f, c.all, c.quick)
		}
	}
}

func TestWarningOfMemory(t *testing.T) {
	for _, c := range []struct {
		replicas, withoutQuorum int
		rewinds                 bool
		want                    string
	}{
		{100_000, 100_000, true, ""},
		{300_000, 0, false, ""},
		{300_000, 20_000, false, ""},
		{300_000, 20_000, true, "20000 replicas without a quorum need about 641 MiB"},
		{300_000, 300_000, false, "300000 replicas without a quorum need about 1322 MiB"},
	} {
		var said strings.Builder
		o := ClusterOptions{Memory: 512 << 20,
			Say: func(format string, args ...any) { fmt.Fprintf(&said, format, args...) }}
		o.Plan.Consistent = c.rewinds
		d := newDriver([]rpc.Client{rpc.NewLocal("/data")}, o)
		d.stores[0].load = agent.Load{Replicas: c.replicas, WithoutQuorum: c.withoutQuorum}
		d.warnOfMemory()
		d.warnOfMemory() // a second attempt
		if got, _, _ := strings.Cut(said.String(), " of memory"); got != c.want ||
			strings.Count(said.String(), "need about") > 1 {
			t.Errorf("%+v: %q", c, &said)
		}
	}
}
