package agent

import (
	"errors"
	"io"
	"os"

	"github.com/tikv-repair/tikv-repair/core/jsonlines"
	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
	"github.com/tikv-repair/tikv-repair/internal/repair/rewrite"
	"github.com/tikv-repair/tikv-repair/internal/repair/salvage"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// Result describes the change of one store: first as planned, and after Commit with its outcome.
// The undo files keep it as result.json. The command release, which removes the fences after a
// store-by-store repair, needs the results of all stores.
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
	Before replicastate.Fingerprint `json:"fingerprint_before"`
	After  replicastate.Fingerprint `json:"fingerprint_after"`
	Lines  []RegionResult           `json:"regions"` // what happens to each region
	Rewind *Rewind                  `json:"rewind,omitempty"`
	Raft   *raftlog.EditCounts      `json:"raft_store,omitempty"`
	Fenced bool                     `json:"fenced"` // the fence stays until the command release
	// DoneBefore: an earlier run has done everything, and this run has written nothing.
	DoneBefore bool    `json:"done_before,omitempty"`
	Saved      int     `json:"files_saved"` // in the undo files
	Written    int64   `json:"bytes_written"`
	Started    string  `json:"started,omitempty"`
	Ended      string  `json:"ended,omitempty"`
	Seconds    float64 `json:"seconds"`

	Problems []problem.Record `json:"problems"`
	UndoDir  string           `json:"backup"`
	// PDDirs are the directories of PD whose region-meta the same repair sets aside.
	PDDirs []string `json:"pd_dirs,omitempty"`
	// RepairDirs are all directories in which recover or reset makes undo files, or may make some.
	RepairDirs []string `json:"repair_dirs,omitempty"`

	// Hashes has a checksum of each replica that a rewind keeps on several stores, by region. The
	// command release compares them.
	Hashes map[uint64]scan.RegionHash `json:"region_hashes,omitempty"`

	// The next five fields say what damage has cost.

	// Lost names the unreadable parts of files, and the unusable records, that the repair removes.
	Lost []problem.Record `json:"lost,omitempty"`
	// MayLack names the SQL tables that may lack rows after mend. It can include "the schema".
	MayLack string `json:"may_lack_rows,omitempty"`
	// Losses has the keys of these rows. It says nothing about other keys: mend sees one store.
	Losses *plan.Losses `json:"losses,omitempty"`
	// LossSummary is set only in the output of a command for one store, and in a record.
	LossSummary *loss.Summary `json:"loss_summary,omitempty"`
	// Counters names TiDB's id counters that may lag after mend, and so give out ids again.
	Counters *restart.Counters `json:"counters,omitempty"`

	// The next three fields say on which replicas a mend relies.

	// Kept is true if Gaps is not empty.
	Kept bool `json:"kept_with_gaps,omitempty"`
	// Unseen are the stores whose replicas mend relies on, although it has not looked at them.
	Unseen []uint64 `json:"stores_not_seen,omitempty"`
	// Gaps are the replicas that mend keeps in spite of lost records, although their regions have
	// other replicas. Later reports of the store name them until a plan decides about them.
	Gaps []replicastate.KeptReplica `json:"gaps,omitempty"`

	// The next five fields say what the healing has done.

	// Restored counts the lost records that the raft logs have given back.
	Restored int64 `json:"records_restored,omitempty"`
	// StaleLocks counts the deleted locks that were beside the commit record of their transaction.
	StaleLocks int64 `json:"stale_locks_deleted,omitempty"`
	Tables     int   `json:"tables_mended,omitempty"` // SSTs that mend rewrites or drops
	Locks      int64 `json:"locks_removed,omitempty"` // by mend, or by a rewind
	// Resolved counts the Locks that mend has resolved by the outcome of their transactions.
	Resolved salvage.ResolvedLocks `json:"resolved_locks,omitzero"`

	// DamagedSSTs are the paths of the SSTs that Tables counts.
	DamagedSSTs []string `json:"damaged_ssts,omitempty"`

	// Totals repeats the fields of Rewind at the top level of the JSON.
	*Totals
	// Preview has the expected loss and cost of the rewind; nil without a rewind.
	Preview *Preview `json:"-"`
}

// RegionResult is what happens to one region of the store.
type RegionResult struct {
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

// file returns the content of result.json. The lists of a plan's result follow a header. The other
// commands change few regions, and status needs their lines.
func (r *Result) file() any {
	if r.PlanHash == "" {
		return r
	}
	return journal.Streamed(func(out io.Writer) error {
		w := jsonlines.NewWriter(out)
		w.Begin(struct {
			*Result
			Lines  any `json:"regions,omitempty"` // these two hide the lists
			Hashes any `json:"region_hashes,omitempty"`
		}{Result: r})
		jsonlines.List(w, "regions", r.Lines)
		if len(r.Hashes) > 0 {
			w.Member("region_hashes", r.Hashes)
		}
		w.End()
		return w.Flush()
	})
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

// ResultIn returns the result in the undo files of a plan; nil if there is none.
func ResultIn(fs fsys.FS, dir string, p *plan.Plan) (*Result, error) {
	r := new(Result)
	file := fs.PathJoin(journal.FilesDir(fs, dir, p.PlanID), "result.json")
	err := commit.ReadJSON(fs, file, "result", r)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	t, err := journal.Open(fs, dir, p.PlanID)
	if err != nil {
		return nil, err
	}
	if t.J.State != journal.Done { // an undo does not delete the result
		r.State = string(t.J.State)
	}
	return r, nil
}
