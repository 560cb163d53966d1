package scan

import (
	"errors"
	"fmt"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/lostfiles"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// The raft log has two kinds of damage. A single entry may be unreadable, which shows only when a
// reader reaches it. Or a log file is damaged, and any region may have lost its last entries.

// maxEntryDamage is how many damaged places of the raft log a store remembers.
const maxEntryDamage = 200

// Met adds the error of an unreadable raft log entry to the damage of the store. Each damaged
// place is added once.
func (s *Store) Met(err error) {
	p := s.EntryDamage(err)
	s.entryDamageMu.Lock()
	defer s.entryDamageMu.Unlock()
	known := slices.ContainsFunc(s.entryDamage, func(q *problem.RaftLogDamage) bool {
		return *q == *p
	})
	if !known && len(s.entryDamage) < limits.Of(maxEntryDamage) {
		s.entryDamage = append(s.entryDamage, p)
	}
}

// ReadableLog is the raft store without the entries that cannot be read. They become damage of the
// store.
func (s *Store) ReadableLog() raftlog.Store { return readableLog{s.Raft, s.Met} }

// readableLog is a raft store whose Entries skips unreadable entries, and passes their errors to
// noteDamage.
type readableLog struct {
	raftlog.Store
	noteDamage func(error)
}

func (l readableLog) Entries(region, from, to uint64, fn func(raftstate.Entry) error) error {
	first, last, ok, err := l.Bounds(region)
	if err != nil || !ok {
		return err
	}
	return raftlog.Readable(l.Store, region, max(from, first), min(to, raftlog.After(last)),
		l.noteDamage,
		fn)
}

// EntryDamage turns the error of an unreadable raft log entry into a problem.
func (s *Store) EntryDamage(err error) *problem.RaftLogDamage {
	p := &problem.RaftLogDamage{Store: s.Ident.StoreID, Path: s.Layout.RaftDir, Reason: err.Error(),
		Undecodable: errs.IsUndecodable(err)}
	if e, ok := errors.AsType[*errs.Error](err); ok && e.Path != "" {
		p.Path, p.Reason = e.Path, errs.Reason(err)
		if e.Region != 0 {
			p.Reason += fmt.Sprintf(" (entries of region %d)", e.Region)
		}
	}
	return p
}

// LogCut tells whether the raft store has damage that may have cut off the end of any region's log.
// The single unreadable entries that were passed to Met do not count: their region is known.
func (s *Store) LogCut() bool {
	if db := s.RaftDB; db != nil {
		// A raft RocksDB has damage in a write-ahead log, in an SST (Gaps), or in its MANIFEST
		// (Mended).
		return len(db.Log.Problems)+len(db.Gaps()) > 0 || db.Mended != nil
	}
	return len(s.raftLogDamage()) > 0
}

// LogAfterDamage tells whether the entry at index was written after all damage that LogCut reports.
// If so, that damage has cost the region no later entry.
//
// Only raft-engine can show this order. The answer is also false if its newest file was found
// elsewhere, and may be an old copy (Unproven).
func (s *Store) LogAfterDamage(region, index uint64) bool {
	e, ok := s.Raft.(*raftlog.Engine)
	return ok && e.AfterDamage(region, index) &&
		!slices.ContainsFunc(s.Found.Files, func(f lostfiles.File) bool { return f.Unproven })
}

// raftLogDamage lists the synced parts of raft-engine's files that are lost.
func (s *Store) raftLogDamage() []problem.Problem {
	rep := s.RaftReport
	if rep == nil {
		return nil
	}
	// Nobody can tell what else is damaged in files that the tool cannot read.
	for _, f := range rep.Files {
		if f.Unsupported {
			return []problem.Problem{&problem.UnsupportedFormat{Store: s.Ident.StoreID,
				Path: f.Path, Reason: f.Stop}}
		}
	}
	var ps []problem.Problem
	add := func(path, reason string) { ps = append(ps, droppedPart{path, reason, false}.of(s)) }
	// raft-engine always has a file to append to. The rewrite queue alone has only old entries.
	appendable := func(f raftlog.FileReport) bool { return f.Queue == raftlog.Append }
	if !slices.ContainsFunc(rep.Files, appendable) {
		add(rep.Dir, "there are no raft log files")
	}
	for _, f := range s.Found.Files {
		if f.Unproven {
			add(f.Path, f.From+" may be an older copy, without the last entries and votes")
		}
	}
	for _, f := range rep.Files {
		if f.Skipped {
			ps = append(ps, droppedPart{f.Path, f.SkippedWhat(), true}.of(s))
		} else if f.Lost {
			ps = append(ps, cutShort(&f).of(s))
		}
	}
	if s.lacksDroppedLog {
		for _, part := range droppedParts(rep) {
			ps = append(ps, part.of(s))
		}
	}
	return ps
}

// droppedPart is a part of raft-engine's files that TiKV drops without a message.
type droppedPart struct {
	path, reason string
	undecodable  bool
}

func (p droppedPart) of(s *Store) problem.Problem {
	return &problem.RaftLogDamage{Store: s.Ident.StoreID, Path: p.path, Reason: p.reason,
		Undecodable: p.undecodable}
}

// droppedParts lists the parts that are damage only if a replica misses something. raft-engine
// also leaves them by itself: see leftovers.go.
func droppedParts(rep *raftlog.Report) (parts []droppedPart) {
	for _, f := range rep.Files {
		if f.IsCutShort() && !f.Skipped && !f.Lost {
			parts = append(parts, cutShort(&f))
		}
	}
	for _, path := range rep.Ignored {
		parts = append(parts, droppedPart{path: path,
			reason: "TiKV ignores the file, because there is a gap in the file numbers"})
	}
	return parts
}

// cutShort describes the end of a file that is cut short.
func cutShort(f *raftlog.FileReport) droppedPart {
	switch {
	case f.BadHeader != "":
		return droppedPart{f.Path, "its header does not decode (" + f.BadHeader +
			"); TiKV empties the file", true}
	case f.Behind > 0:
		return droppedPart{f.Path, fmt.Sprintf("the batch at offset %d does not decode (%s), and "+
			"intact ones follow from offset %d on: TiKV drops all of them",
			f.Valid, f.Stop, f.Behind), true}
	}
	return droppedPart{f.Path, "the entries of its last batch are damaged; TiKV drops the batch", false}
}
