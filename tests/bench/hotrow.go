package main

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// Each case with a hot row has a twin, in which the same versions belong to as many rows.

// mostOfTwin bounds the processor time and the memory of a hot row, as a multiple of its twin's.
const mostOfTwin = 2

func (c costCase) noteGoalsOfHotRow(s *gate.Sheet, hot, twin usage) {
	s.TimeGoal(c.name+": times the processor time of many rows", hot.cpu/twin.cpu,
		gate.AtMost(mostOfTwin))
	s.Goal(c.name+": times the memory of many rows", float64(hot.Memory)/float64(twin.Memory),
		gate.AtMost(mostOfTwin))
}

// handleOf gives the handle of the row that gets a version.
type handleOf func(version int) int

func oneRow(int) int           { return 0 }
func manyRows(version int) int { return version }

// timeOfVersion spreads n commits over the ten minutes that end a minute before the outage.
func timeOfVersion(i, n int) mvcc.TS {
	pace := 10 * time.Minute / time.Duration(n)
	return ago(11*time.Minute-pace*time.Duration(i)) + mvcc.TS(2*(i%1000)) // several in one ms
}

// missedVersions has two survivors with n versions. The second has missed 100 more, and the first
// has compacted its log. So the repair must compare their rows.
func missedVersions(handle handleOf) func(n int) []storeAfterOutage {
	return func(n int) []storeAfterOutage {
		l := layout{regions: 1}
		regions, old := l.split(5), l.oldRows(1000, shortValues)
		versions := func(yield func(writes) bool) {
			value := randomValues(1, 30)
			for i := range n {
				if !yield(commitRow(l.row(0, handle(i)), timeOfVersion(i, n), value())) {
					return
				}
			}
		}
		for i := range 100 {
			at := ago(50*time.Second - time.Duration(i)*time.Second/2)
			regions[1].append(at, commitRow(l.row(0, 0), at, shortValue()))
		}
		regions[1].append(ago(0), nil)
		return []storeAfterOutage{{id: 1, regions: regions, compacted: old, flushed: versions},
			{id: 2, regions: regions, compacted: old, flushed: versions,
				received: ago(55 * time.Second)}}
	}
}

// loggedCounters has n transactions that each add a row to one table, and update a counter in
// another. The raft log of the counters has all of them.
func loggedCounters(handle handleOf) func(n int) []storeAfterOutage {
	return func(n int) []storeAfterOutage {
		const orders, counters = busyRegionsOfCase, busyRegionsOfCase + 1
		l := layout{regions: counters + 1, ownTables: true}
		s := oneSurvivor(l, 100)
		for i := range n {
			at, primary := timeOfVersion(i, n), l.row(orders, i)
			for region, key := range map[int][]byte{orders: primary,
				counters: l.row(counters, handle(i))} {
				unlock := writes{remove(scan.CFLock, mvcc.LockKey(key))}
				log := s.regions[1+region]
				log.append(at-1, prewriteRow(key, primary, at-1))
				log.append(at, slices.Concat(commitRow(key, at, shortValue()), unlock))
			}
		}
		s.regions[1+orders].append(ago(0), nil)
		return []storeAfterOutage{s}
	}
}
