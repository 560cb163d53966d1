package agent

import (
	"errors"
	"os"
	"time"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/ask"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/limits"
	"github.com/tikv-repair/tikv-repair/plan/problem"
	"github.com/tikv-repair/tikv-repair/plan/restart"
	"github.com/tikv-repair/tikv-repair/repair/commit"
	"github.com/tikv-repair/tikv-repair/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Result is the preview and the result of the change of one store. The backup keeps it as
// result.json. Release needs the results of all stores of a plan.
type Result struct {
	RepairID  string `json:"repair_id"`
	PlanID    string `json:"plan_id"` // the same
	PlanHash  string `json:"plan_hash,omitempty"`
	Command   string `json:"verb,omitempty"`
	ClusterID uint64 `json:"cluster_id,omitempty"`
	StoreID   uint64 `json:"store_id,omitempty"`
	Dir       string `json:"dir,omitempty"` // for people
	State     string `json:"state"`         // done, unchanged, dry-run, refused, unfinished
	// Before and After are fingerprints of the store; After is set once the state is "done".
	Before plan.Fingerprint `json:"fingerprint_before"`
	After  plan.Fingerprint `json:"fingerprint_after"`
	Lines  []Line           `json:"regions"`
	Rewind *Rewind          `json:"rewind,omitempty"`
	Raft   *raftlog.Summary `json:"raft_store,omitempty"`
	Fenced bool             `json:"fenced"` // until release
	// DoneBefore: an earlier run has done everything, and this run has written nothing.
	DoneBefore bool    `json:"done_before,omitempty"`
	Saved      int     `json:"files_saved"`
	Written    int64   `json:"bytes_written"`
	Started    string  `json:"started,omitempty"`
	Ended      string  `json:"ended,omitempty"`
	Seconds    float64 `json:"seconds"`

	Problems []problem.JSON `json:"problems"`
	Backup   string         `json:"backup"`
	// PDDirs are the directories of PD whose region-meta the same repair sets aside.
	PDDirs []string `json:"pd_dirs,omitempty"`
	// RepairDirs are all directories in which recover or reset makes a backup, or may make one.
	RepairDirs []string `json:"repair_dirs,omitempty"`

	// Hashes are those of the replicas that a rewind keeps on several stores, for Release.
	Hashes map[uint64]scan.RegionHash `json:"region_hashes,omitempty"`

	// Lost names the unreadable parts of files that mend removes.
	Lost []problem.JSON `json:"lost,omitempty"`
	// MayLack names the SQL tables that may lack rows after mend. It can include "the schema".
	MayLack string `json:"may_lack_rows,omitempty"`
	// Losses has the keys of these rows. It says nothing about other keys: mend sees one store.
	Losses *plan.Losses `json:"losses,omitempty"`
	// Counters are those of the plan of mend.
	Counters *restart.Counters `json:"counters,omitempty"`
	// Kept is true if Gaps is not empty.
	Kept bool `json:"kept_with_gaps,omitempty"`
	// Unseen are the stores whose replicas mend relies on, although it has not looked at them.
	Unseen []uint64 `json:"stores_not_seen,omitempty"`
	// Gaps are the replicas that mend keeps in spite of lost records, although their regions have
	// other replicas. Later reports of the store name them until a plan decides about them.
	Gaps []plan.KeptReplica `json:"gaps,omitempty"`
	// Restored counts the lost records that the raft logs have given back.
	Restored int64 `json:"records_restored,omitempty"`
	// StaleLocks counts the deleted locks that were beside the commit record of their transaction.
	StaleLocks int64 `json:"stale_locks_deleted,omitempty"`
	Tables     int   `json:"tables_mended,omitempty"` // SSTs that mend rewrites or drops
	Locks      int64 `json:"locks_removed,omitempty"` // by mend, or by a rewind

	// DamagedSSTs are the paths of the SSTs that Tables counts.
	DamagedSSTs []string `json:"damaged_ssts,omitempty"`

	*Totals
	// Preview is that of the store's rewind; nil without a rewind.
	Preview *Preview `json:"-"`
}

// Locate adds the name of the host h to the paths in the result. It implements ask.Located.
func (r *Result) Locate(h ask.Host) {
	r.Dir, r.Backup = h.Locate(r.Dir), h.Locate(r.Backup)
	LocateProblems(h, r.Problems)
	LocateProblems(h, r.Lost)
	locateTexts(h, r.DamagedSSTs)
	if w := r.Rewind; w != nil {
		w.Backup = h.Locate(w.Backup)
		LocateProblems(h, w.Problems)
	}
}

// Spell adds hosts and flags to the commands that the problems suggest.
func (r *Result) Spell(spell advice.Speller) {
	problem.Spell(spell, r.Problems, r.Lost)
	if r.Rewind != nil {
		problem.Spell(spell, r.Rewind.Problems)
	}
}

// LocateProblems adds the name of a host to the paths in its problems.
func LocateProblems(h ask.Host, problems []problem.JSON) {
	for i, j := range problems {
		j.Where, j.What, j.Next = h.Text(j.Where), h.Text(j.What), h.Text(j.Next)
		if j.Details != nil {
			j.Details = []byte(h.Text(string(j.Details)))
		}
		problems[i] = j.MapDirs(h.Locate)
	}
}

func locateTexts(h ask.Host, texts []string) {
	for i, s := range texts {
		texts[i] = h.Text(s)
	}
}

// Line is what happens to one region of the store.
type Line struct {
	Region  uint64          `json:"region_id"`
	Kind    plan.ActionKind `json:"kind,omitempty"`   // of a plan's action
	Action  string          `json:"action,omitempty"` // in words
	Reason  string          `json:"reason,omitempty"`
	Before  string          `json:"before"`
	After   string          `json:"after"`
	Applied *replay.Applied `json:"tail,omitempty"`
	// Deleted is the number of records that the range of a new, empty region held before.
	Deleted int64 `json:"records_deleted,omitempty"`
	// Lost counts the Puts and Deletes that cut-tail deletes with the unapplied entries.
	Lost int64 `json:"versions_lost,omitempty"`
	// Replaced: mend or tombstone deletes the replica. PD makes a new one when the peer is removed.
	Replaced bool `json:"replaced,omitempty"`
}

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
	SecondsVerifying float64        `json:"seconds_verifying"`
	Problems         []problem.JSON `json:"problems"`
	Limits           *limits.Limits `json:"limits,omitempty"`
	Backup           string         `json:"backup"`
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

// addWriteCounts copies the numbers of written files and bytes from d.
func (r *Result) addWriteCounts(d *rewrite.Draft) {
	r.Written = d.BytesWritten
	if w := r.Rewind; w != nil {
		w.FilesRewritten, w.FilesDropped, w.FilesKept = d.Rewritten, d.Dropped, d.Kept
		w.BytesRead, w.BytesWritten = d.BytesRead, d.BytesWritten
		w.SecondsVerifying = d.Verifying.Seconds()
	}
}

// syncRewind makes the fields equal that the result and its Rewind both have, and adds the time of
// the verification. It runs when the result is complete.
func (r *Result) syncRewind(verifying time.Duration) {
	if w := r.Rewind; w != nil {
		w.RepairID, w.PlanID, w.State, w.Backup = r.RepairID, r.RepairID, r.State, r.Backup
		w.Seconds, w.Problems = r.Seconds, r.Problems
		w.SecondsVerifying += verifying.Seconds()
		r.Locks, r.Totals = w.LocksRemoved, (*Totals)(w)
	}
}

// ReadResult reads the result in the backup of a plan. It returns nil if there is none.
func ReadResult(fs base.FS, dir string, p *plan.Plan) (*Result, error) {
	return ResultIn(fs, dir, p, func(file string, r *Result) error {
		return commit.ReadJSON(fs, file, "result", r)
	})
}

// ResultIn is ReadResult with another reader of the file.
func ResultIn(fs base.FS, dir string, p *plan.Plan, read func(file string, r *Result) error) (
	*Result, error) {
	r := new(Result)
	err := read(fs.PathJoin(edit.BackupDir(fs, dir, p.PlanID), "result.json"), r)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	t, err := edit.Open(fs, dir, p.PlanID)
	if err != nil {
		return nil, err
	}
	if t.J.State != edit.Done { // an undo does not delete the result
		r.State = string(t.J.State)
	}
	return r, nil
}
