package agent

import (
	"time"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// Rewind has the numbers of a rewind.
type Rewind struct {
	RepairID         string  `json:"repair_id"`
	PlanID           string  `json:"plan_id"` // the same
	State            string  `json:"state"`
	ToTS             mvcc.TS `json:"to_ts"`
	ToTime           string  `json:"to_time"`
	NewestCommitTS   mvcc.TS `json:"newest_commit_ts"`
	NewestCommitTime string  `json:"newest_commit_time"`
	VersionsRemoved  int64   `json:"versions_removed"`
	RowsChanged      int64   `json:"rows_changed"`
	DefaultRows      int64   `json:"default_rows_removed"`
	RawRemoved       int64   `json:"raw_entries_removed"`
	LocksRemoved     int64   `json:"locks_removed"`
	LocksCommitted   int64   `json:"locks_committed"`
	FencesCleared    int64   `json:"gc_fences_cleared"`
	// RegionsNeutralised counts the regions with unapplied entries that the rewind deletes.
	RegionsNeutralised int64 `json:"regions_neutralised"`
	// Unapplied are the regions with unapplied entries.
	Unapplied      []RegionLine `json:"tails"`
	FilesRewritten int          `json:"files_rewritten"`
	FilesDropped   int          `json:"files_dropped"`
	FilesKept      int          `json:"files_kept"`
	BytesRead      int64        `json:"bytes_read"`
	BytesWritten   int64        `json:"bytes_written"`
	Seconds        float64      `json:"seconds"`
	// SecondsVerifying is the part of Seconds for reading back and verifying the new SSTs.
	SecondsVerifying float64          `json:"seconds_verifying"`
	Problems         []problem.Record `json:"problems"`
	UndoDir          string           `json:"backup"`
}

// Totals is Rewind under another name. Result embeds it, so that the numbers of a rewind also
// appear at the top level of the JSON. That keeps the output of reset for one store compatible.
type Totals Rewind

// RegionLine says what a rewind does with the unapplied entries of one region.
type RegionLine struct {
	Region   uint64 `json:"region_id"`
	Applied  uint64 `json:"applied_index"`
	Last     uint64 `json:"last_index"`
	Strategy string `json:"strategy"` // apply, drop
	Reason   string `json:"reason"`
	// Unapplied counts the unapplied entries. Those up to AppliedFirst are applied first; they
	// write RecordsApplied records.
	Unapplied      uint64 `json:"tail_entries"`
	AppliedFirst   uint64 `json:"applied_first,omitempty"`
	RecordsApplied int64  `json:"tail_records_applied"`
	OldEpoch       string `json:"old_epoch"`
	NewEpoch       string `json:"new_epoch"`
}

// syncRewind copies the fields that the result and its Rewind have in common, and adds the time of
// the verification. It runs when the result is complete.
func (r *Result) syncRewind(verifying time.Duration) {
	if w := r.Rewind; w != nil {
		w.RepairID, w.PlanID, w.State, w.UndoDir = r.RepairID, r.RepairID, r.State, r.UndoDir
		w.Seconds, w.Problems = r.Seconds, r.Problems
		w.SecondsVerifying += verifying.Seconds()
		r.Locks, r.Totals = w.LocksRemoved, (*Totals)(w)
	}
}
