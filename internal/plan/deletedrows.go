package plan

import (
	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// RowsNote has the facts for the deleted-rows file that only the run which makes the plan knows.
// With them, the file is the same whenever it is written.
type RowsNote struct {
	// Declined: the operator wants no file, so discard may delete the only copy of the rows.
	Declined bool `json:"declined,omitempty"`
	// Doubts are for the last line of the file.
	Doubts []string `json:"doubts,omitempty"`
	// Partial has the start_ts of the transactions known to be partially committed, sorted.
	// OnlyIndexesMissing has those of them whose known missing keys are all index entries.
	Partial            []mvcc.TS `json:"partial,omitempty"`
	OnlyIndexesMissing []mvcc.TS `json:"only_indexes_missing,omitempty"`
	// Tables names the tables that lose versions. The schema can be missing one that only a lagging
	// replica knows.
	Tables map[int64]report.TableName `json:"tables,omitempty"`
	// ComparesPrevious tells that replicas with the same newer versions can have different previous
	// ones: each store runs GC by itself, or an examination has found replicas that miss rows.
	ComparesPrevious bool `json:"compares_previous,omitempty"`
	// File describes Plan.DeletedRows once it is written.
	File RowsFile `json:"file,omitzero"`
	// Vote is kept because the undo files have no raft logs, by which it could be held again.
	Vote RowsVote `json:"vote,omitzero"`
}

// RowsVote is what the comparison of the replicas has decided about the rows of a rewind.
type RowsVote struct {
	// HasNewer tells that it has compared the versions after T, and not only the rows at T.
	HasNewer bool `json:"has_newer,omitempty"`
	// Outvoted has the rows in which each store has a wrong record, or is missing one without a
	// known cause. Unsure are the rows without a confirmed winner. All lists are sorted.
	Outvoted map[uint64][]keyrange.Span `json:"outvoted,omitempty"`
	Unsure   []keyrange.Span            `json:"unsure,omitempty"`
}

// VoteOnRows returns the decisions of an examination.
func (e Examination) VoteOnRows() (v RowsVote) {
	outvoted := e.Outvoted()
	for _, d := range e.Differences {
		for _, store := range d.Odd {
			if lacks := d.Faults[store].Lacks; lacks != nil && !d.Rivals {
				outvoted[store] = append(outvoted[store], lacks...)
			}
		}
		if d.NoMajority && !d.Rivals {
			v.Unsure = append(v.Unsure, d.Disputed...)
		}
		for _, r := range d.Unconfirmed {
			v.Unsure = append(v.Unsure, r.Span)
		}
	}
	for store, rows := range outvoted {
		outvoted[store], v.Outvoted = keyrange.Union(rows), outvoted
	}
	v.Unsure = keyrange.Union(v.Unsure)
	return v
}

// RowsFile describes a deleted-rows file as it was written, on the control host.
type RowsFile struct {
	Path string `json:"path"`
	Size int64  `json:"size,omitempty"`
	// Sum is the XXH3-128 of the content, in hex. If it is "", only Path is known.
	Sum string `json:"xxh128,omitempty"`
	// IsIncomplete: a line may be missing, or is marked as unreadable or disputed.
	IsIncomplete bool `json:"incomplete,omitempty"`
}

// DeclinesRows tells whether the plan was made with --deleted-rows none.
func (p *Plan) DeclinesRows() bool { return p.RowsNote != nil && p.RowsNote.Declined }

// DeletedRawEntries returns how many entries of RawKV the rewind deletes. No file has them.
func (p *Plan) DeletedRawEntries() int64 {
	if p.DeletedCommits == nil {
		return 0
	}
	return p.DeletedCommits.RawEntries
}

// OwesRows tells whether a rewind deletes rows, and leaves their file for later. Whether the rows
// are saved by now, only a look at the files tells: see undo.LookAtRows.
func (p *Plan) OwesRows() bool {
	return p.ToTS != 0 && (p.DeletedCommits == nil || p.DeletedCommits.Rows > 0) &&
		p.DeletedRows == "" && !p.DeclinesRows()
}

// DefaultRowsFile returns the name of the deleted-rows file of a rewind to t.
func DefaultRowsFile(t mvcc.TS) string { return "deleted-rows-" + t.String() + ".jsonl" }
