package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/bench/gate"
)

// The shape "costs" has outages whose cost could grow faster than their size. Each runs at one
// size, and at ten times that size.

// The bounds for ten times the input.
const (
	mostTimeGrowth = 12
	// mostMemoryGrowth is for a memory that must not grow. Buffers and Go's collector take more in
	// a longer run all the same.
	mostMemoryGrowth = 1.5
	// mostRead is a multiple of the size of the stores.
	mostRead = 1.3
)

// costCase is one outage.
type costCase struct {
	name, what string
	size       int // the smaller one
	stores     func(size int) []storeAfterOutage
	// damage is applied to store 1 after it is written; may be nil.
	damage  func(dir string) error
	command string
	// memory is the value of --memory, which the command must keep; 0: the default.
	memory int64
	// Further bounds: the memory does not grow, and the stores are read about once.
	constantMemory, readsOnce bool
	// twin names an earlier case that has the versions of this one's hot row in many rows.
	twin string
}

const (
	oneLeft = "recover --failed-stores 2,3 --to-ts consistent"
	twoLeft = "recover --failed-stores 3,4,5"
)

var costCases = []costCase{
	{name: "thinned", what: "rows of one region that only one of two survivors has", size: 25,
		stores: thinned, command: twoLeft + " --to-ts consistent --dry-run"},
	{name: "versions", what: "versions of as many rows, on two survivors that differ", size: 50_000,
		stores: missedVersions(manyRows), command: twoLeft + " --yes"},
	{name: "hot", what: "versions of one row, on two survivors that differ", size: 50_000,
		stores: missedVersions(oneRow), command: twoLeft + " --yes", twin: "versions"},
	{name: "counters", what: "logged transactions, each with its own counter", size: 3000,
		stores: loggedCounters(manyRows), command: oneLeft + " --dry-run"},
	{name: "counter", what: "logged transactions with one counter", size: 3000,
		stores: loggedCounters(oneRow), command: oneLeft + " --dry-run", twin: "counters"},
	{name: "lag", what: "regions in which two stores lag by 50 rows", size: 300,
		stores: lagging, command: "check"},
	{name: "locks", what: "locks of one transaction", size: 40_000,
		stores: locked, command: oneLeft + " --dry-run", constantMemory: true},
	{name: "many", what: "regions without a quorum", size: 10_000,
		stores: manyRegions, command: oneLeft + " --yes"},
	{name: "behind", what: "rows that a store has missed; the other has a bad block", size: 200_000,
		stores: behind, damage: damageOldRows, constantMemory: true,
		command: "recover --failed-stores 2 --force=unreadable-keys --yes"},
	{name: "wide", what: "tables", size: 2000, stores: manyTablesOfTiDB,
		command: oneLeft + " --dry-run"},
	{name: "dead", what: "tombstones", size: 20_000, stores: dead,
		command: oneLeft + " --dry-run"},
	{name: "reads", what: "rows of 4 KB in each of 40 busy regions, on two survivors", size: 50,
		stores: busyEverywhere, command: twoLeft + " --yes", readsOnce: true},
	{name: "blobs", what: "rows of 6 MB on three stores, with 32 threads", size: 4,
		stores: largeRows, command: "recover --threads 32 --yes", memory: 256 << 20},
}

const costsHead = "| case | input | processor, s | MiB | ten times the input, s | MiB | ratio |\n" +
	"|---|---|---|---|---|---|---|\n"

// costs measures all cases.
func (b *runner) costs(s shape, _ float64) error {
	out := b.table(s.name, costsHead)
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	largeByName := map[string]usage{}
	for _, c := range costCases {
		var used [2]usage
		var bytes int64
		for i, size := range []int{c.size, c.size * grownBy} {
			dir, err := b.generateInChild(c.name, size)
			if err != nil {
				return err
			}
			if b.only == "generate" {
				continue
			}
			if used[i], bytes, err = b.measureCost(c, dir, work); err != nil {
				return fmt.Errorf("%s %d: %w", c.name, size, err)
			}
			b.sheet.Usage(fmt.Sprint(c.name, " ", size), used[i].Usage)
		}
		if b.only == "generate" {
			continue
		}
		small, large := used[0], used[1]
		out.add("| %s | %d %s | %.1f | %d | %.1f | %d | %.1f |", c.name, c.size, c.what, small.cpu,
			small.Memory>>20, large.cpu, large.Memory>>20, large.cpu/small.cpu)
		largeByName[c.name] = large
		c.noteGoals(b.sheet, small, large, bytes)
		if c.twin != "" {
			c.noteGoalsOfHotRow(b.sheet, large, largeByName[c.twin])
		}
	}
	fmt.Println()
	return nil
}

// measureCost runs the command of a case on copies of the stores in dir. It also returns their
// size.
func (b *runner) measureCost(c costCase, dir, work string) (u usage, bytes int64, err error) {
	stores, err := os.ReadDir(dir)
	if err != nil {
		return u, 0, err
	}
	args := append(strings.Fields(c.command), "--progress=none", "--safe-point", safePoint.String(),
		fmt.Sprint("--memory=", cmp.Or(c.memory, defaultMemory)))
	for _, store := range stores {
		args = append(args, filepath.Join(work, store.Name()))
	}
	if bytes, err = treeBytes(dir); err != nil {
		return u, 0, err
	}
	u, err = b.median(dir, work, b.ours, args...)
	return u, bytes, err
}

// noteGoals notes the bounds of a case. bytes is the size of the larger stores.
func (c costCase) noteGoals(s *gate.Sheet, small, large usage, bytes int64) {
	s.TimeGoal(c.name+": growth of the processor time", large.cpu/small.cpu,
		gate.AtMost(mostTimeGrowth))
	s.MemoryGoal(c.name, large.Memory, cmp.Or(c.memory, defaultMemory))
	if c.constantMemory {
		s.Goal(c.name+": growth of the memory", float64(large.Memory)/float64(small.Memory),
			gate.AtMost(mostMemoryGrowth))
	}
	if c.readsOnce {
		s.Goal(c.name+": passes over the stores", float64(large.Read)/float64(bytes),
			gate.AtMost(mostRead))
	}
}

// writeCostCase writes the stores of a case below dir.
func writeCostCase(load, name string, size int, dir string) error {
	i := slices.IndexFunc(costCases, func(c costCase) bool { return c.name == name })
	if i < 0 {
		return fmt.Errorf("there is no case %q", name)
	}
	for _, s := range costCases[i].stores(size) {
		if err := s.write(load, dir); err != nil {
			return err
		}
	}
	if damage := costCases[i].damage; damage != nil {
		return damage(filepath.Join(dir, "1"))
	}
	return nil
}

func shortValues() func() []byte { return shortValue }

// thinned gives each survivor other rows of a table that was dropped long ago.
func thinned(rows int) (stores []storeAfterOutage) {
	l := layout{regions: 4, ownTables: true}
	regions := l.split(5)
	l.keepBusy(regions, 0, 3)
	for id := 1; id <= 2; id++ {
		var left []writes
		for i := range rows {
			key := tableRow(firstTable+50, id*rows+i)
			left = append(left, commitRow(key, longAgo, shortValue()))
		}
		stores = append(stores, storeAfterOutage{id: uint64(id), regions: regions,
			compacted: l.oldRows(10, shortValues), flushed: slices.Values(left)})
	}
	return stores
}

// lagging has a store that has not applied the last two entries, and one that lacks them.
func lagging(n int) []storeAfterOutage {
	l := layout{regions: n}
	regions, old := l.split(3), l.oldRows(1, shortValues)
	for i := range n {
		for entry := range 2 {
			at := ago(time.Duration(2-entry)*time.Second - time.Duration(i%1000)*time.Millisecond)
			var w writes
			for row := range 25 {
				w = append(w, commitRow(l.row(i, 2*row+entry), at, shortValue())...)
			}
			regions[1+i].append(at, w)
		}
	}
	before := ago(10 * time.Second)
	return []storeAfterOutage{{id: 1, regions: regions, compacted: old},
		{id: 2, regions: regions, compacted: old, applied: before},
		{id: 3, regions: regions, compacted: old, received: before}}
}

// busyRegionsOfCase is the number of regions with recent commits, by which the tool finds T.
const busyRegionsOfCase = 20

func oneSurvivor(l layout, rows int) storeAfterOutage {
	regions := l.split(3)
	l.keepBusy(regions, 0, busyRegionsOfCase)
	return storeAfterOutage{id: 1, regions: regions, compacted: l.oldRows(rows, shortValues)}
}

func locked(locks int) []storeAfterOutage {
	l := layout{regions: busyRegionsOfCase + 1, ownTables: true}
	s := oneSurvivor(l, 100)
	s.flushed = func(yield func(writes) bool) {
		primary := l.row(busyRegionsOfCase, 0)
		for i := range locks {
			if !yield(prewriteRow(l.row(busyRegionsOfCase, i), primary, ago(time.Minute))) {
				return
			}
		}
	}
	return []storeAfterOutage{s}
}

func manyRegions(n int) []storeAfterOutage {
	return []storeAfterOutage{oneSurvivor(layout{regions: n}, 1)}
}

func manyTablesOfTiDB(n int) []storeAfterOutage {
	return []storeAfterOutage{oneSurvivor(layout{regions: n, ownTables: true}, 1)}
}

func dead(tombstones int) []storeAfterOutage {
	s := oneSurvivor(layout{regions: 1000}, 1)
	s.tombstones = tombstones
	return []storeAfterOutage{s}
}

// behind has a store that was down for an hour. The others have compacted their logs since.
func behind(rows int) []storeAfterOutage {
	const rowsOfEntry, valueBytes = 1000, 200
	l := layout{regions: 3, ownTables: true}
	regions, value := l.split(3), randomValues(1, valueBytes)
	l.keepBusy(regions, 1, 3)
	for first := 0; first < rows; first += rowsOfEntry {
		at := ago(50*time.Minute - time.Duration(first)*time.Millisecond/10)
		var w writes
		for i := range rowsOfEntry {
			w = append(w, commitRow(l.row(0, 10_000+first+i), at, value())...)
		}
		regions[1].append(at, w)
	}
	regions[1].append(ago(40*time.Minute), nil)
	old := l.oldRows(2000, func() func() []byte { return randomValues(2, valueBytes) })
	return []storeAfterOutage{{id: 1, regions: regions, compacted: old, flushesAtEnd: true},
		{id: 3, regions: regions, compacted: old, received: ago(time.Hour)}}
}

// damageOldRows damages a block with old rows of the first table. They begin the lowest level, also
// if RocksDB has compacted newer rows into it.
func damageOldRows(dir string) error {
	const lowestLevel, amongOldRows = 6, 180_000 // they take 400 KB
	db, err := rocks.Open(fsys.NewOS(), filepath.Join(dir, "db"), rocks.Options{})
	if err != nil {
		return err
	}
	defer db.Close()
	for _, f := range db.CF(scan.CFWrite).Files() { // those of a level are in the order of keys
		if f.Level == lowestLevel && f.Size > amongOldRows {
			return flipAt(db.TablePath(f.Number), amongOldRows/float64(f.Size))
		}
	}
	return errors.New("no SST has the old rows")
}

func busyEverywhere(rows int) []storeAfterOutage {
	l := layout{regions: 40}
	regions := l.split(5)
	l.keepBusy(regions, 0, l.regions)
	old := l.oldRows(rows, func() func() []byte { return randomValues(1, 4000) })
	return []storeAfterOutage{{id: 1, regions: regions, compacted: old},
		{id: 2, regions: regions, compacted: old}}
}
