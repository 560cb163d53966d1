package replay

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// A replica can apply log entries that its own raft log lacks, if a Source supplies them. This file
// has two sources: the raft log of an opened store (StoreSource), and entries in memory
// (ListSource). A source also tells which entries it knows to be committed.

// EntryID names one entry in the history of a region. If two logs have an entry with the same id,
// all entries before it are the same, too (log matching, the Raft paper, 5.3).
type EntryID struct {
	Index uint64 `json:"index"`
	Term  uint64 `json:"term"`
}

// SourceLog describes a source's log of one region. It has the entries in (Before.Index, Last].
//
// Invariant: Before.Index ≤ Last.
type SourceLog struct {
	// Before is the entry before the first one in the log. The entry is truncated, but its term is
	// known.
	Before EntryID
	Last   uint64
	// Committed are entries that the source knows to be committed. All entries before them are
	// committed, too. The log may lack them.
	Committed []EntryID
}

// Source gives the log entries of another replica.
type Source interface {
	// Name is what messages call the source.
	Name() string
	// Log describes the log of a region. If there is none, absent is the reason, and only
	// SourceLog.Committed may be set: an apply state outlasts its raft log.
	Log(region uint64) (log SourceLog, absent string, err error)
	// Entries calls fn for the entries of region that exist in [from, to), in index order. The
	// entry is valid during the call only.
	Entries(region, from, to uint64, fn func(raftstate.Entry) error) error
	// ImportFile finds the file that an ingest command names. If there is none, absent is the
	// reason.
	ImportFile(m *raftstate.SST) (path, absent string)
}

// storeSource is the Source that StoreSource returns.
type storeSource struct {
	s *scan.Store
	// regions points into the s.Regions of the time at which StoreSource was called, by id.
	regions map[uint64]*scan.Region
}

// StoreSource returns a Source that reads the raft logs of s. The caller must keep s open.
func StoreSource(s *scan.Store) Source {
	o := storeSource{s, make(map[uint64]*scan.Region, len(s.Regions))}
	for i, r := range s.Regions {
		o.regions[r.ID] = &s.Regions[i]
	}
	return o
}

func (o storeSource) Name() string { return o.s.Layout.Dir }

func (o storeSource) Log(region uint64) (SourceLog, string, error) {
	r, ok := o.regions[region]
	if !ok {
		return SourceLog{}, "the store has no replica of the region", nil
	}
	st := r.State.State
	hasAllData := st == raftstate.Normal || st == raftstate.Merging
	if !r.Live() || !hasAllData {
		return SourceLog{}, "the replica is " + st.String(), nil
	}
	raft, err := o.s.RaftStateOf(region)
	if err != nil {
		return SourceLog{}, "", err
	}
	// An error means that the term of an entry could not be read. The other points are still valid.
	points, err := committedPoints(o.s.Raft, region, raft, r.Apply)
	if raft == nil {
		return SourceLog{Committed: points}, "the replica has no raft state", err
	}
	// Derive takes the truncated index and the last index from the two states.
	d := raftstate.Derive(raft, r.Apply)
	return SourceLog{Before: EntryID(d.Truncated), Last: max(d.Last, d.Truncated.Index),
		Committed: points}, "", err
}

func (o storeSource) Entries(region, from, to uint64, fn func(raftstate.Entry) error) error {
	return o.s.Raft.Entries(region, from, to, fn)
}

func (o storeSource) ImportFile(m *raftstate.SST) (path, absent string) {
	return findImportFile(o.s, m)
}

// committedPoints returns the entries that the records of one replica prove to be committed: the
// last applied entry, the commit index of the hard state, and the commit index of the apply state.
func committedPoints(log raftlog.Store, region uint64, raft *raftstate.RaftLocalState,
	apply *raftstate.RaftApplyState) ([]EntryID, error) {
	d := raftstate.Derive(raft, apply)
	terms := &raftlog.Terms{Store: log, Region: region}
	var out []EntryID
	add := func(index uint64) {
		if term, ok := d.TermOf(index, terms.Term); ok && term != 0 {
			out = append(out, EntryID{index, term})
		}
	}
	add(d.Applied)
	if raft != nil {
		add(raft.HardState.Commit)
	}
	if apply != nil && apply.CommitTerm != 0 {
		out = append(out, EntryID{apply.CommitIndex, apply.CommitTerm})
	}
	return out, terms.Err
}

// ListSource is a part of one region's log in memory, such as the entries in a CommitMerge.
type ListSource struct {
	From   string // its name in messages
	Region uint64
	// Before is the entry before the first one of List. Committed are the entries that are known to
	// be committed.
	Before    EntryID
	List      []raftstate.Entry
	Committed []EntryID
}

// Name returns From.
func (l *ListSource) Name() string { return l.From }

// Log describes the list. It returns an error of class ErrCorrupt if an index is missing or a term
// decreases.
func (l *ListSource) Log(region uint64) (SourceLog, string, error) {
	if region != l.Region {
		return SourceLog{}, "it has no entries of the region", nil
	}
	last := l.Before
	for _, e := range l.List {
		if e.Index != last.Index+1 || e.Term < last.Term {
			return SourceLog{}, "", errs.Corruptf(l.From, 0,
				"entry %d of term %d follows entry %d of term %d", e.Index, e.Term, last.Index,
				last.Term)
		}
		last = EntryID{e.Index, e.Term}
	}
	return SourceLog{Before: l.Before, Last: last.Index, Committed: l.Committed}, "", nil
}

// Entries calls fn for the entries of the list in [from, to).
func (l *ListSource) Entries(region, from, to uint64, fn func(raftstate.Entry) error) error {
	if region != l.Region {
		return nil
	}
	for _, e := range l.List {
		if e.Index < from || e.Index >= to {
			continue
		}
		if err := fn(e); err != nil {
			return err
		}
	}
	return nil
}

// ImportFile returns no file: a list has only entries.
func (l *ListSource) ImportFile(*raftstate.SST) (path, absent string) {
	return "", fmt.Sprintf("%s contains no files", l.From)
}
