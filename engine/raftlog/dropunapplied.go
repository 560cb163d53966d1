package raftlog

import (
	"fmt"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Drop describes how to truncate one region's log at its applied index.
type Drop struct {
	Region uint64
	Raft   *raftstate.RaftLocalState // nil: no record
	Apply  *raftstate.RaftApplyState // nil: no record
	// KeepHistory keeps the entries in (truncated, applied]: other replicas can catch up from them.
	// Otherwise the log is empty afterwards, and truncated is the applied index.
	KeepHistory bool
}

// Dropped has the two new records of a region whose log ends at the applied index. DropUnapplied
// has put Raft into the batch. The caller writes Apply to the raft column family of the key-value
// database.
//
// The caller must write the batch first, in case TiKV starts between the two writes. TiKV then
// misses an entry that the old apply state needs, and stops. In the other order, TiKV would start
// and apply the entries that were to be deleted.
type Dropped struct {
	Raft  raftstate.RaftLocalState
	Apply raftstate.RaftApplyState
	// Index and Term are the applied index and its term. The log may no longer have the entry with
	// this term.
	Index, Term uint64
	// First and Last are the first and last deleted entry. There is none if Last < First.
	First, Last uint64
	// History is true if the entries in (truncated, applied] are kept.
	History bool
}

// DropUnapplied adds operations to b that truncate a region's log at its applied index A, and
// returns the new records. It also deletes entries that a quorum has committed: the caller decides
// whether that is acceptable.
//
// A can be above last_index if TiKV applied entries before it persisted them. Then last_index is
// raised to A. Use that only for a single kept replica.
//
//	                 raft state                              apply state                         log
//	default          last = commit = A, term >= term(A)      truncated = commit = A, term(A)     empty
//	keep history     the same                                commit = A, term(A)                 (truncated, A]
//
// Source: the start rules, raftstate.StartCheck. The error is of class ErrProblems when the term of
// A is not known, ErrCorrupt when the log does not read.
func DropUnapplied(b *Batch, s Store, d Drop) (Dropped, error) {
	raft, apply := raftstate.InitialRaftState(), raftstate.InitialApplyState()
	if d.Raft != nil {
		raft = *d.Raft
	}
	if d.Apply != nil {
		apply = *d.Apply
	}
	// indexes has the values that follow from the two records, such as Applied and Last.
	indexes := raftstate.Derive(d.Raft, d.Apply)
	a := indexes.Applied
	terms := &Terms{Store: s, Region: d.Region}
	term, ok := indexes.TermOf(a, terms.Term)
	if terms.Err != nil {
		return Dropped{}, terms.Err
	}
	refuse := func(format string, args ...any) error {
		return &errs.Error{Class: errs.ErrProblems, Op: "drop the entries", Region: d.Region,
			Reason: fmt.Sprintf(format, args...)}
	}
	if !ok || term == 0 {
		return Dropped{},
			refuse("the term of applied_index %d is not known: the entry is not there", a)
	}
	if a < apply.TruncatedState.Index {
		return Dropped{}, refuse("applied_index %d is below the truncated index %d", a,
			apply.TruncatedState.Index)
	}
	// History can be kept only if the log still has entry A.
	out := Dropped{Index: a, Term: term, First: a + 1, Last: max(a, indexes.Last),
		History: d.KeepHistory && a > apply.TruncatedState.Index && a <= indexes.Last}
	h := raft.HardState
	h.Commit = a
	if term > h.Term { // the vote was for an older term
		h.Term, h.Vote = term, 0
	}
	var err error
	if out.Raft, err = raft.With(h, a); err != nil {
		return Dropped{}, err
	}
	if out.Apply, err = apply.WithCommit(a, term); err != nil {
		return Dropped{}, err
	}
	if out.History {
		entry, err := checkIntactHistory(s, d.Region, apply.TruncatedState.Index, a)
		if err != nil {
			return Dropped{}, err
		}
		// Writing an entry again deletes all entries above it. raft-engine has no other operation
		// for this.
		if err := b.Entries(d.Region, []raftstate.Entry{entry}); err != nil {
			return Dropped{}, err
		}
	} else {
		truncated := raftstate.TruncatedState{Index: a, Term: term}
		if out.Apply, err = out.Apply.WithTruncated(truncated); err != nil {
			return Dropped{}, err
		}
		b.Clean(d.Region)
	}
	return out, b.PutState(d.Region, out.Raft)
}

// checkIntactHistory returns the last entry of (truncated, applied], or an error if an entry in
// that range is missing.
func checkIntactHistory(s Store, region, truncated, applied uint64) (raftstate.Entry, error) {
	next := truncated + 1
	var last raftstate.Entry
	err := s.Entries(region, next, applied+1, func(e raftstate.Entry) error {
		if e.Index != next {
			return missingEntryError(region, next)
		}
		next++
		if e.Index == applied {
			last = e
			last.Raw = append([]byte(nil), e.Raw...)
		}
		return nil
	})
	if err != nil {
		return last, err
	}
	if next != applied+1 {
		return last, missingEntryError(region, next)
	}
	return last, nil
}

func missingEntryError(region, index uint64) error {
	return &errs.Error{Class: errs.ErrProblems, Op: "keep the history of the log", Region: region,
		Reason: fmt.Sprintf("entry %d is not there", index)}
}
