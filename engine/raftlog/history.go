package raftlog

import (
	"bytes"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Run is a part of a region's log without a hole. It can have compacted entries. An entry that a
// later one with the same index has replaced is not in it, unless the file with the later one is
// gone. Entries may never have been committed.
type Run struct {
	First, Last uint64
	// Ended: the log was deleted later, with its replica or for a snapshot.
	Ended bool
	// Entries is Store.Entries for this run.
	Entries func(from, to uint64, fn func(raftstate.Entry) error) error
}

// History returns all log entries that the files of a raft store still hold: for each region its
// runs, the oldest first. It reads all files again, and keeps 12 bytes for each entry of
// raft-engine. The runs are valid while s is open.
func History(s Store) (map[uint64][]Run, error) {
	switch s := s.(type) {
	case *Engine:
		return s.history()
	case *dbStore:
		return s.history()
	}
	return nil, nil
}

// pastRuns replays the files of raft-engine without their compactions.
type pastRuns struct {
	files *Engine // without groups
	open  table
	runs  map[uint64][]Run
}

func (e *Engine) history() (map[uint64][]Run, error) {
	p := pastRuns{files: &Engine{fs: e.fs}, open: table{}, runs: map[uint64][]Run{}}
	// The rewrite queue comes first. An atomic group without its end has copies of entries that the
	// append queue still has, so its batches count like all others.
	for _, lf := range e.files {
		p.files.files = append(p.files.files, lf)
		if _, err := scanFile(e.fs, &lf, p.add); err != nil {
			return nil, err
		}
	}
	for id := range p.open {
		p.end(id, false)
	}
	return p.runs, nil
}

func (p *pastRuns) add(b *batch) error {
	block := p.files.addBlock(b)
	for i := range b.items {
		switch it := &b.items[i]; {
		case it.op == opClean:
			p.end(it.group, true)
		case it.op == opEntries && len(it.spans) > 0:
			if g := p.open[it.group]; g != nil && it.index > g.last()+1 {
				p.end(it.group, false)
			}
			if err := p.open.apply(it, block, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// end closes the open run of a region.
func (p *pastRuns) end(id uint64, cleaned bool) {
	g := p.open[id]
	if g == nil {
		return
	}
	delete(p.open, id)
	p.runs[id] = append(p.runs[id], Run{First: g.first, Last: g.last(), Ended: cleaned,
		Entries: func(from, to uint64, fn func(raftstate.Entry) error) error {
			return p.files.entriesOf(g, id, from, to, fn)
		}})
}

// history finds the entries that tombstones hide, until a compaction of RocksDB drops them.
func (s *dbStore) history() (map[uint64][]Run, error) {
	out := map[uint64][]Run{}
	start, end := raftstate.RaftRange()
	err := s.eachWritten(start, end, func(region, index uint64, _ []byte) error {
		runs := out[region]
		if n := len(runs); n > 0 && runs[n-1].Last+1 == index {
			runs[n-1].Last = index
			return nil
		}
		out[region] = append(runs, Run{First: index, Last: index,
			Entries: func(from, to uint64, fn func(raftstate.Entry) error) error {
				return s.written(region, from, to, fn)
			}})
		return nil
	})
	if err != nil {
		return nil, err
	}
	for region, runs := range out {
		_, live, err := s.RaftState(region)
		runs[len(runs)-1].Ended = err == nil && !live
	}
	return out, nil
}

// written is Entries with the deleted entries.
func (s *dbStore) written(region, from, to uint64, fn func(raftstate.Entry) error) error {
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
