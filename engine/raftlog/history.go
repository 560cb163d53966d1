package raftlog

import (
	"bytes"
	"math"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Compacting a raft log only marks its entries as deleted. Their bytes stay until raft-engine
// purges the file, or until RocksDB compacts the SST. This file finds these entries again, together
// with the live ones.

// Run is a part of a region's log with consecutive indexes, from First to Last. It can include
// compacted entries, and entries that were never committed.
//
// If an index was written twice, as after a change of the leader, the run has the later entry. But
// if the file with the later entry is gone, the run can have the replaced one.
type Run struct {
	First, Last uint64
	// Ended: the log was deleted later, with its replica or for a snapshot.
	Ended bool
	// Entries is Store.Entries for this run.
	Entries func(from, to uint64, fn func(raftstate.Entry) error) error

	// engine and group have the positions of the entries. They are nil for a raft RocksDB.
	engine *Engine
	group  *group
}

// Past is all that the files of a raft store still hold. It is valid while the store is open.
type Past struct {
	// Runs has the runs of each region, the oldest first.
	Runs map[uint64][]Run
	// Parents[r] are the regions whose logs have a split that creates region r. Targets[r] are the
	// regions whose logs have a merge with r as its source. TiKV may never have applied these
	// commands.
	Parents, Targets map[uint64][]uint64
}

func newPast() *Past {
	return &Past{Runs: map[uint64][]Run{}, Parents: map[uint64][]uint64{},
		Targets: map[uint64][]uint64{}}
}

// adminOf returns the split or merge command of an encoded entry; nil if it has none.
func adminOf(raw []byte) *raftstate.Admin {
	e, err := raftstate.ParseEntry(raw)
	if err != nil {
		return nil
	}
	if a := raftstate.AdminOf(e); a != nil && (len(a.Splits) > 0 || a.Source != nil) {
		return a
	}
	return nil
}

// eachAdmin calls fn for the split and merge commands in a log batch of raft-engine. b.stored is
// the block with all entries of the batch, and plain a reusable buffer to decompress it. Each item
// belongs to one region (group), and its spans locate its entries in the decompressed block.
func eachAdmin(b *batch, plain *[]byte, fn func(region uint64, a *raftstate.Admin)) {
	if len(b.stored) == 0 {
		return
	}
	// Ignore a broken block here. Run.Entries reports the error if these entries are needed.
	data, _ := decodeBlockInto(b.stored, b.hdr.compression, plain)
	for i := range b.items {
		for _, s := range b.items[i].spans {
			if !s.isWithin(data) {
				continue
			}
			if a := adminOf(data[s.off : s.off+s.len]); a != nil {
				fn(b.items[i].group, a)
			}
		}
	}
}

// addAdmin adds a split or merge command from the log of region to Parents or Targets.
func (p *Past) addAdmin(region uint64, a *raftstate.Admin) {
	add := func(to map[uint64][]uint64, id uint64) {
		if i, known := slices.BinarySearch(to[id], region); !known {
			to[id] = slices.Insert(to[id], i, region)
		}
	}
	for _, child := range a.Splits {
		add(p.Parents, child.NewRegionID)
	}
	if a.Source != nil {
		add(p.Targets, a.Source.ID)
	}
}

// History returns all log entries that the files of a raft store still hold. It keeps 12 bytes for
// each entry of raft-engine. It reads all files again, unless Options.History has kept the result.
func History(s Store) (*Past, error) {
	switch s := s.(type) {
	case *Engine:
		return s.history()
	case *dbStore:
		return s.history()
	}
	return newPast(), nil
}

// historyBuilder replays the files of raft-engine, the rewrite queue first, and ignores the
// commands that compact a log.
//
// raft-engine drops the batches of an interrupted rewrite (an atomic group without its end).
// historyBuilder need not: they only repeat entries that the append queue still has.
type historyBuilder struct {
	// lineage collects the splits and merges. Its Runs stay empty.
	lineage *Past
	// engine has the files and blocks that the entry positions refer to.
	engine *Engine
	// open has the current run of each region.
	open memtables
	// closed has the earlier runs of each region, oldest first. A Clean or a hole closes a run.
	closed map[uint64][]closedRun
	// room is the memory that is left, in bytes. Once it is negative, the history is incomplete.
	room  int64
	plain []byte // memory for a decoded block
}

// closedRun is a finished run, and group has the positions of its entries. cleaned is set if a
// Clean has ended it: raft-engine's command that deletes the log of a region. Otherwise a hole in
// the indexes has ended it.
type closedRun struct {
	*group
	cleaned bool
}

// Values of closedRun.cleaned.
const (
	runCleaned    = true
	runNotCleaned = false
)

func newHistoryBuilder(files *Engine, room int64) *historyBuilder {
	return &historyBuilder{lineage: newPast(), engine: files, open: memtables{},
		closed: map[uint64][]closedRun{}, room: room}
}

// withEngine returns the same runs for another view of the same files. p may be nil.
func (p *historyBuilder) withEngine(files *Engine) *historyBuilder {
	if p == nil {
		return nil
	}
	same := *p
	same.engine = files
	return &same
}

// history returns the runs that were collected when the engine was opened (e.past). Without these,
// it scans all files again, with no memory limit.
func (e *Engine) history() (*Past, error) {
	if e.past != nil {
		return e.past.result(), nil
	}
	p := newHistoryBuilder(&Engine{fs: e.fs}, math.MaxInt64)
	for _, lf := range e.files {
		p.engine.files = append(p.engine.files, lf)
		if _, err := scanFile(e.fs, &lf, withEntries, func(b *batch) error {
			p.add(b, p.engine.addBlock(b))
			return nil
		}); err != nil {
			return nil, err
		}
	}
	return p.result(), nil
}

// isFull tells whether the runs take no more batches: they need too much memory, or p is nil.
func (p *historyBuilder) isFull() bool { return p == nil || p.room < 0 }

// add records the entries, splits and merges of a batch. block is the number that Engine.addBlock
// has given to its block of entries.
func (p *historyBuilder) add(b *batch, block uint32) {
	if !p.isFull() {
		eachAdmin(b, &p.plain, p.lineage.addAdmin)
		p.addPositions(b, block)
	}
}

// addPositions appends the positions of the entries of a batch to the open runs of their regions.
// If a run ends at index 20 and the next entry is 25, that entry begins a new run.
func (p *historyBuilder) addPositions(b *batch, block uint32) {
	const perEntry, perRun = 12, 100 // bytes
	for i := range b.items {
		switch it := &b.items[i]; {
		case it.op == opClean:
			p.closeRun(it.group, runCleaned)
		case it.op == opEntries && len(it.spans) > 0:
			if g := p.open[it.group]; g != nil && it.index > g.last()+1 {
				p.closeRun(it.group, runNotCleaned)
			}
			p.room -= int64(perEntry * len(it.spans))
			if p.open[it.group] == nil {
				p.room -= perRun
			}
			_ = p.open.apply(it, block, allowHoles) // with holes allowed it cannot fail
		}
	}
}

// closeRun closes the open run of a region.
func (p *historyBuilder) closeRun(id uint64, cleaned bool) {
	if g := p.open[id]; g != nil {
		delete(p.open, id)
		p.closed[id] = append(p.closed[id], closedRun{g, cleaned})
	}
}

func (p *historyBuilder) result() *Past {
	out := &Past{Runs: map[uint64][]Run{}, Parents: p.lineage.Parents, Targets: p.lineage.Targets}
	add := func(id uint64, g *group, cleaned bool) {
		out.Runs[id] = append(out.Runs[id], Run{First: g.first, Last: g.last(), Ended: cleaned,
			engine: p.engine, group: g,
			Entries: func(from, to uint64, fn func(raftstate.Entry) error) error {
				return p.engine.entriesOf(g, id, from, to, fn)
			}})
	}
	for id, runs := range p.closed {
		for _, r := range runs {
			add(id, r.group, r.cleaned)
		}
	}
	for id, g := range p.open {
		add(id, g, runNotCleaned)
	}
	return out
}

// history is History for raft logs in RocksDB. It also finds the entries that tombstones hide,
// until a compaction drops them.
func (s *dbStore) history() (*Past, error) {
	past := newPast()
	out := past.Runs
	start, end := raftstate.RaftRange()
	err := s.eachWritten(start, end, func(region, index uint64, raw []byte) error {
		if a := adminOf(raw); a != nil {
			past.addAdmin(region, a)
		}
		runs := out[region]
		if n := len(runs); n > 0 && runs[n-1].Last+1 == index {
			runs[n-1].Last = index
			return nil
		}
		out[region] = append(runs, Run{First: index, Last: index,
			Entries: func(from, to uint64, fn func(raftstate.Entry) error) error {
				return s.entriesWithDeleted(region, from, to, fn)
			}})
		return nil
	})
	if err != nil {
		return nil, err
	}
	// If a region has no raft state any more, its log was deleted.
	for region, runs := range out {
		_, live, err := s.RaftState(region)
		runs[len(runs)-1].Ended = err == nil && !live
	}
	return past, nil
}

// entriesWithDeleted is Entries with the deleted entries.
func (s *dbStore) entriesWithDeleted(region, from, to uint64,
	fn func(raftstate.Entry) error) error {
	if from >= to {
		return nil
	}
	return s.eachWritten(raftstate.RaftLogKey(region, from), raftstate.RaftLogKey(region, to),
		func(_, index uint64, raw []byte) error {
			e, err := rocksEntry(region, index, raw)
			if err != nil {
				return err
			}
			return fn(e)
		})
}

// eachWritten calls fn with the last value that was written to each key of a log entry.
func (s *dbStore) eachWritten(start, end []byte,
	fn func(region, index uint64, raw []byte) error) error {
	p, err := s.db.CF(defaultCF).NewPass(start, end)
	if err != nil {
		return err
	}
	defer p.Close()
	// The pass has all records of a key, the newest first. Take the first Put, even below a Delete.
	var last []byte
	for ; p.Valid(); p.Next() {
		if p.Kind() != ikey.KindPut || bytes.Equal(p.User(), last) {
			continue
		}
		last = append(last[:0], p.User()...)
		if kind, region, index, _ := raftstate.ParseLocalKey(last); kind == raftstate.KeyRaftLog {
			if err := fn(region, index, p.Value()); err != nil {
				return err
			}
		}
	}
	return p.Err()
}
