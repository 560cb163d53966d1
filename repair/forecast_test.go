package repair

import (
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/repair/agent"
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
