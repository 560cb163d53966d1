package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// The shape "busy" is the last store of a cluster under a heavy load of transactions across
// regions. Some replicas lag, so the rewind deletes many rows.

const busyRate = 2000 // transactions a second, in the smaller run

// savesNoRows is for the shapes that measure a rewind alone, as its peers do it.
const savesNoRows = "--deleted-rows=none"

const busyHead = "| transactions a second | processor, s | MiB |\n|---|---|---|\n"

// busy measures the repair at two rates.
func (b *runner) busy(s shape, _ float64) error {
	out := b.table(s.name, busyHead)
	work := filepath.Join(b.dir, "work")
	defer os.RemoveAll(work)
	repair := costCase{name: "recover", command: oneLeft + " --quick --yes"}
	var used [2]usage
	for i, rate := range []int{busyRate, busyRate * grownBy} {
		dir, err := b.generateInChild(s.name, rate)
		if err != nil {
			return err
		}
		if b.only == "generate" {
			continue
		}
		if used[i], _, err = b.measureCost(repair, dir, work); err != nil {
			return err
		}
		out.add("| %d | %.1f | %d |", rate, used[i].cpu, used[i].Memory>>20)
		b.sheet.Usage(fmt.Sprint(rate, " a second"), used[i].Usage)
	}
	fmt.Println()
	if b.only == "generate" {
		return nil
	}
	const anySize = 1 // the shape has no bound on reads
	repair.noteGoals(b.sheet, used[0], used[1], anySize)
	return nil
}

// busyStore has 20 seconds of transactions, each with new rows in 4 of 40 regions. Ten replicas
// have missed the last 8 seconds.
func busyStore(rate int) storeAfterOutage {
	const seconds, rowsOfTxn, firstLagging, lag, firstHandle = 20, 4, 30, 8 * time.Second, 1_000_000
	l := layout{regions: 40, ownTables: true}
	regions, random := l.split(3), rand.New(rand.NewPCG(1, 1))
	for i := range seconds * rate {
		// The logical part keeps the timestamps of one millisecond apart.
		at := ago(time.Duration(seconds*rate-i)*time.Second/time.Duration(rate)) +
			mvcc.TS(2*(i%1000)+2)
		tables := random.Perm(l.regions)[:rowsOfTxn]
		primary := l.row(tables[0], firstHandle+i)
		for _, n := range tables {
			if key := l.row(n, firstHandle+i); n < firstLagging || at < ago(lag) {
				regions[1+n].append(at-1, prewriteRow(key, primary, at-1))
				regions[1+n].append(at, append(commitRow(key, at, oneColumn),
					remove(scan.CFLock, mvcc.LockKey(key))))
			}
		}
	}
	return storeAfterOutage{id: 1, regions: regions, compacted: l.oldRows(rate, shortValues)}
}

// oneColumn is a row of TiDB whose first column is 7, so that the file has columns to decode.
var oneColumn = []byte{0x80, 0, 1, 0, 0, 0, 1, 1, 0, 7}
