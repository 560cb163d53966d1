package main

import (
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// This file writes the clusters of the shape "pasted". Each table has one region. All sizes have
// the same recent transactions, so they differ only in idle tables.

const (
	// A table has this many bytes of values, unless that leaves fewer than fewestTables.
	tableBytesAtMost, fewestTables = 100_000_000, 20
	// partsOfTable is the number of SSTs of a table, in each column family.
	partsOfTable  = 8
	shortRowBytes = 190

	busyTables      = 6
	commitsASecond  = 20
	loggedTime      = 30 * time.Second // older transactions are flushed, and their logs compacted
	lagOfLastTables = 3 * time.Second
)

// oldData describes the old rows of a store.
type oldData struct {
	layout
	partBytes int
}

func oldDataOf(megabytes int) oldData {
	tables := max(fewestTables, megabytes*1e6/tableBytesAtMost)
	return oldData{layout{regions: tables, ownTables: true},
		megabytes * 1e6 / tables / partsOfTable}
}

// rowBytesOf returns the size of a table's values. Those of every fifth table are short, and so lie
// in the write column family.
func rowBytesOf(table int) int {
	if table%5 == 0 {
		return shortRowBytes
	}
	return rowBytes
}

func (d oldData) rowsOfPart(table int) int { return d.partBytes/rowBytesOf(table) + 1 }

// sstAges says when the parts of each table were written. File numbers grow with time, so the
// oldest come first. All rows are three months old.
var sstAges = []struct {
	parts    []int
	age      time.Duration
	ingested bool
}{
	{parts: []int{0, 2, 3, 5, 7}, age: 30 * 24 * time.Hour},
	{parts: []int{4}, age: 3 * time.Hour, ingested: true},
	{parts: []int{1, 6}, age: 2 * time.Hour},
}

// write writes a database with the schema and the old rows into dir.
func (d oldData) write(load, dir string) error {
	empty := storeAfterOutage{id: 1, regions: d.split(replicas),
		compacted: schemaOf(d.regions, `"pk_is_handle":true,`, releaseColumns)}
	err := errors.Join(empty.write(load, filepath.Dir(dir)),
		os.Rename(filepath.Join(filepath.Dir(dir), "1"), dir))
	for _, a := range sstAges {
		if err != nil {
			return err
		}
		err = many.AddOldSSTs(fsys.NewOS(), dir, outageTime.Add(-a.age), d.regions*len(a.parts),
			func(i int) (many.OldRows, error) {
				rows := d.part(i/len(a.parts), a.parts[i%len(a.parts)])
				rows.Ingested = a.ingested
				return rows, nil
			})
	}
	return errors.Join(err, os.RemoveAll(filepath.Join(dir, "raft-engine")))
}

func (d oldData) part(table, part int) (rows many.OldRows) {
	seed, n := uint64(table*partsOfTable+part), d.rowsOfPart(table)
	value, random := randomValues(seed, rowBytesOf(table)), rand.New(rand.NewPCG(seed, 0))
	for i := range n {
		at := longAgo + mvcc.TS(random.Int64N(time.Hour.Milliseconds()))<<18
		rows = withRecords(rows, commitRow(d.row(table, part*n+i), at, asRow(value())))
	}
	return rows
}

// change is one row of a recent transaction.
type change struct {
	table               int
	key, primary, value []byte
	at                  mvcc.TS
}

// changes yields the last ten minutes. Each transaction updates a random old row, and inserts a row
// into another table. One value in ten is long.
func (d oldData) changes(yield func(change) bool) {
	const firstHandle, longEvery = 1 << 23, 10
	const commits = commitsASecond * int(recentTime/time.Second)
	random := rand.New(rand.NewPCG(1, 1))
	short, long := randomValues(1<<32, shortRowBytes), randomValues(1<<33, rowBytes)
	for i := range commits {
		at := ago(time.Duration(commits-1-i) * time.Second / commitsASecond)
		tables := random.Perm(busyTables)
		oldRows := partsOfTable * d.rowsOfPart(tables[0])
		updated := d.row(tables[0], int(random.Float64()*float64(oldRows)))
		for j, key := range [][]byte{updated, d.row(tables[1], firstHandle+i)} {
			value := short
			if random.IntN(longEvery) == 0 {
				value = long
			}
			if !yield(change{tables[j], key, updated, asRow(value()), at}) {
				return
			}
		}
	}
}

// flushed yields the changes that are no longer in the logs.
func (d oldData) flushed() iter.Seq[writes] {
	return func(yield func(writes) bool) {
		for c := range d.changes {
			if c.at >= ago(loggedTime) || !yield(commitRow(c.key, c.at, c.value)) {
				return
			}
		}
	}
}

// loggedRegions returns the regions of a store that has each table up to some time before the
// outage.
func (d oldData) loggedRegions(peers int, lag func(table int) time.Duration) []*loggedRegion {
	regions := d.split(peers)
	for c := range d.changes {
		if c.at < ago(loggedTime) || c.at > ago(lag(c.table)) {
			continue
		}
		row := commitRow(c.key, c.at, c.value)
		values, commit := row[:len(row)-1], row[len(row)-1]
		lock := mvcc.Lock{Type: mvcc.LockPut, Primary: c.primary, StartTS: c.at - 1, TTL: 3000}
		if len(values) == 0 {
			lock.HasShortValue, lock.ShortValue = true, c.value
		}
		r := regions[1+c.table]
		r.append(c.at-1, append(slices.Clip(values),
			put(scan.CFLock, mvcc.LockKey(c.key), records.Lock(lock))))
		r.append(c.at, writes{commit, remove(scan.CFLock, mvcc.LockKey(c.key))})
	}
	return regions
}

// oldFolder has the database from which all stores begin.
const oldFolder = "old"

// writePasted writes a folder for each outage below dir, with PD and the stores that are left. All
// stores share the SSTs of the old rows.
func writePasted(load string, megabytes int, dir string) error {
	d, shared := oldDataOf(megabytes), filepath.Join(dir, oldFolder)
	if err := d.write(load, shared); err != nil {
		return err
	}
	for _, o := range outages {
		folder := filepath.Join(dir, o.name)
		for id := 1; id <= o.left; id++ {
			lag := func(table int) time.Duration { return o.lag(id, table) }
			s := storeAfterOutage{id: uint64(id), regions: d.loggedRegions(o.stores, lag),
				flushed: d.flushed()}
			err := cloneWith(shareBlocks, shared, filepath.Join(folder, fmt.Sprint(id)), ".sst")
			if err != nil {
				return err
			}
			if err := s.write(load, folder); err != nil {
				return err
			}
		}
		if err := writePD(filepath.Join(folder, "pd"), pdRecords(o.stores)); err != nil {
			return err
		}
	}
	return nil
}
