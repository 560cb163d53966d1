package repair

import (
	"time"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/repair/agent"
)

// Forecast estimates the time to read all data, from its size.
type Forecast struct {
	Bytes int64 // of all stores
	// All and Quick are the times of the slowest host, without and with ClusterOptions.Quick.
	All, Quick time.Duration
}

// The assumed rates, in bytes a second. Nothing can be measured before the reading has begun.
const (
	// To decompress and check SSTs. A thread does 180 MB of short rows, or 590 MB of long ones.
	threadRate = 300 << 20
	diskRate   = 500 << 20 // each store has a disk of its own
)

// reportForecast hands the forecast to the caller, if this attempt is the first that reads all
// data.
func (d *driver) reportForecast() {
	readsAll := !d.options.Quick && d.mode.reading == agent.ReadAll
	if d.options.Foresee == nil || !readsAll {
		return
	}
	d.options.Foresee(d.forecast(func(s *clusterStore) agent.Load { return s.load }))
	d.options.Foresee = nil
}

// forecast estimates the time to read the given load of each store.
func (d *driver) forecast(load func(*clusterStore) agent.Load) Forecast {
	hosts := map[string][]agent.Load{}
	for _, s := range d.stores {
		hosts[s.Host()] = append(hosts[s.Host()], load(s))
	}
	return ForecastOf(hosts)
}

// The memory that a repair needs, in bytes. tests/bench/README.md has the measurements.
const (
	memoryOfProgram = 64 << 20
	// An opened store keeps its replicas in memory, so these count only for stores of this machine.
	memoryPerReplica = 1200
	// The planner and the plan need this for each replica of a region without a quorum.
	memoryPerRepair = 3200
	// Counting the deleted commits ranks all replicas. For those without a quorum, it reuses the
	// memory of the planner.
	memoryPerRanked = 650
)

// warnOfMemory says how much memory the repair will need, if that is more than the option allows.
// It does so once, before any row is read.
func (d *driver) warnOfMemory() {
	needed, repairs := int64(memoryOfProgram), 0
	mayRewind := d.options.Plan.ToTS != 0 || d.options.Plan.Consistent
	for _, s := range d.stores {
		needed += memoryPerReplica * int64(s.load.Replicas*replicastate.Btoi(s.Host() == ""))
		needed += memoryPerRepair * int64(s.load.WithoutQuorum)
		if mayRewind {
			needed += memoryPerRanked * int64(s.load.Replicas-s.load.WithoutQuorum)
		}
		repairs += s.load.WithoutQuorum
	}
	if limit := d.options.Memory; repairs > 0 && limit > memoryOfProgram && needed > limit &&
		!d.warnedOfMemory {
		d.warnedOfMemory = true
		d.options.Say("%s without a quorum need about %d MiB of memory, more than --memory: the "+
			"repair will use that much. If this host has less, press Ctrl-C, "+
			"and repair from a larger one", humanize.Plural(repairs, "replica", "replicas"),
			needed>>20)
	}
}

// ForecastOf estimates the time to read some stores, which are grouped by host. Hosts read in
// parallel.
func ForecastOf(hosts map[string][]agent.Load) (f Forecast) {
	for _, stores := range hosts {
		for _, l := range stores {
			f.Bytes += l.All
		}
		f.All = max(f.All, readTime(stores, func(l agent.Load) int64 { return l.All + l.Logs }))
		f.Quick = max(f.Quick,
			readTime(stores, func(l agent.Load) int64 { return l.Quick + l.Logs }))
	}
	return f
}

// readTime returns how long the stores of one host take. They share its threads.
func readTime(stores []agent.Load, bytes func(agent.Load) int64) time.Duration {
	var sum, largest float64
	threads := 1
	for _, l := range stores {
		n := float64(bytes(l))
		sum, largest, threads = sum+n, max(largest, n), max(threads, l.Threads)
	}
	seconds := max(sum/float64(threads)/threadRate, largest/diskRate)
	const maxNanoseconds = 1e18 // fits into a Duration
	return time.Duration(min(seconds*float64(time.Second), maxNanoseconds))
}
