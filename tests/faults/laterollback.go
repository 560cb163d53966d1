package faults

import (
	"slices"
	"time"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
)

// After the prefix "fence:", a life begins days after its fixture, and TiKV rolls back transactions
// of that time. Old versions then get a gc_fence. A compaction puts them into an SST of their own,
// which a rewind skips by its newest version, although it was written today.

const (
	fencePrefix = "fence:"
	// daysSinceFixture is longer than any transaction that the program expects.
	daysSinceFixture = 3 * 24 * time.Hour
)

// withOldRow adds the update of any row of a region, which mostly has only versions of the fixture.
func (l *life) withOldRow(writes []rowWrite) []rowWrite {
	if !l.age.hasFences || len(l.ledger) > 0 {
		return writes
	}
	row := choose(l.Rand, l.logOf(choose(l.Rand, l.hot)).rows)
	if slices.Contains(l.hot, row) || l.isDropped(row, l.now) {
		return writes
	}
	return append(writes, rowWrite{row, "no longer old"})
}

// rollBackLate logs the rollback of a transaction that began at the commit_ts of a row's newest
// version. next is the commit_ts of the version that has just been logged.
func (l *life) rollBackLate(row string, next mvcc.TS) {
	if !l.age.hasFences || len(l.history[row]) == 0 {
		return
	}
	v := l.history[row][0]
	if v.start == 0 || v.start >= v.commit { // it has no record, or was imported
		return
	}
	record := mvcc.Write{Type: mvcc.WritePut, StartTS: v.start, OverlappedRollback: true,
		HasGCFence: true, GCFence: next}
	if v.deleted {
		record.Type = mvcc.WriteDelete
	} else if len(v.value) <= longestShortValue {
		record.HasShortValue, record.ShortValue = true, []byte(v.value)
	}
	l.logOf(row).write(next,
		change{scan.CFWrite, []byte(writeSlot(row, v.commit).key), record.Append(nil)})
}

// separateOldVersions divides the only SST of the write column family. The versions up to a time
// stay on the last level, and the others get the level above it.
func (s store) separateOldVersions(db *rocks.DB, upTo mvcc.TS, now time.Time) {
	cf := db.CF(scan.CFWrite)
	number, err := db.FreeNumber()
	must(s.t, err)
	e := manifest.Edit{CF: cf.Meta.ID, NextFileNumber: new(number + 2), LastSequence: &db.LastSeq}
	for _, level := range []int{lastLevel, lastLevel - 1} {
		all, err := cf.NewStream(nil, nil, nil)
		must(s.t, err)
		in := selected{visible{all}, func(key []byte) bool {
			_, ts, _ := mvcc.SplitKey(key)
			return (ts <= upTo) == (level == lastLevel)
		}}
		if all.First() && (in.wants(all.User()) || in.Next()) {
			meta := rocks.MetaOf(number, s.writeSST(db, cf, number, in, nil, now), nil, now)
			meta.Epoch = 1000 + number
			e.NewFiles = append(e.NewFiles, manifest.NewFile{Level: level, File: meta})
		}
		must(s.t, all.Close())
		number++
	}
	for _, f := range cf.Files() {
		e.DeletedFiles = append(e.DeletedFiles,
			manifest.DeletedFile{Level: f.Level, Number: f.Number})
		must(s.t, s.fs().Remove(db.TablePath(f.Number)))
	}
	s.writeRecords(db.State.Path, append(s.records(db.State.Path), e.Encode()))
}

// selected is an iterator whose Next skips the records that are not wanted.
type selected struct {
	visible
	wants func(key []byte) bool
}

func (s selected) Next() bool {
	for s.visible.Next() {
		if s.wants(s.User()) {
			return true
		}
	}
	return false
}
