package agent

import (
	"cmp"
	"encoding/json"
	"errors"
	"io"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/jsonlines"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// plan.json in the undo files has the lines of package jsonlines. An interrupted run continues from
// it.
//
//	{ … ,"cluster_plan":{…},"preview":{…},    the header: a undoRecord
//	"preview_regions":[                       the lines of the preview: one for each action
//	…
//	],
//	"packed_plan":"KLUv/…",                   the plan of the cluster, in base64
//	"encrypted_plan":{…}                      see encryptedplan.go
//	}

// undoRecord is the header of plan.json.
type undoRecord struct {
	commit.Record
	PlanHash string `json:"plan_hash"`
	// Cluster is the plan.Plan.Header.
	Cluster json.RawMessage `json:"cluster_plan,omitempty"`
	Preview *Result         `json:"preview"`
}

// undoPlanFile is the entire plan.json.
type undoPlanFile struct {
	undoRecord
	Lines     []RegionResult `json:"preview_regions"`
	Packed    []byte         `json:"packed_plan"`
	Encrypted *encryptedPlan `json:"encrypted_plan"`
}

func (f *undoPlanFile) write(out io.Writer) error {
	w := jsonlines.NewWriter(LimitPlanFile(out))
	w.Begin(&f.undoRecord)
	jsonlines.List(w, "preview_regions", f.Lines)
	w.Member("packed_plan", f.Packed)
	if f.Encrypted != nil {
		w.Member("encrypted_plan", f.Encrypted)
	}
	w.End()
	return w.Flush()
}

// preview returns the preview with its lines.
func (f *undoPlanFile) preview() *Result {
	p := cmp.Or(f.Preview, new(Result))
	if f.Lines != nil {
		p.Lines = f.Lines
	}
	return p
}

// encodeUndoRecord implements Part.Record. It completes r, and returns the writer of plan.json.
func (sc *storeChange) encodeUndoRecord(r *commit.Record) (any, error) {
	if sc.packed.Entire == nil {
		return nil, errors.New("the store has not got the plan for its undo files")
	}
	r.RepairID, r.T, r.ToTime, r.Broken = sc.plan.PlanID, sc.plan.ToTS, sc.plan.ToTS.RFC3339(),
		sc.brokenBefore
	r.Damaged, r.RaftLost = sc.heal != nil, sc.raftLost
	sc.Result.Command, sc.Result.PlanHash = r.Command, sc.plan.Hash
	preview := *sc.Result
	preview.Lines = nil
	f := &undoPlanFile{Lines: sc.Result.Lines, Packed: sc.packed.Entire,
		undoRecord: undoRecord{*r, sc.plan.Hash, sc.packed.Header, &preview}}
	err := sc.protectRows(f)
	sc.packed = PackedPlan{} // frees it when the file is written
	return journal.Streamed(f.write), err
}

// decodeOutline returns the outline of the cluster's plan, perhaps without its rows: see withRows.
func (f *undoPlanFile) decodeOutline() (*plan.Plan, error) {
	header, err := plan.DecodePlan(f.Cluster)
	if err != nil || header.ExcerptOf == "" { // it is the entire plan
		return header, err
	}
	p, err := plan.DecodeOutline(f.Packed)
	if err == nil && p.Hash != header.Hash {
		return nil, errors.New("the file has the header of one plan, and the lines of another")
	}
	return p, err
}

// errNoPlan means that the undo files have no plan.
var errNoPlan = errors.New("the repair has no plan")

// HeaderOf returns the plan.Plan.Header in the undo files of a repair; the entire plan, if an older
// release has written them. The error for a damaged one is ErrCorrupt.
func HeaderOf(tx *journal.Tx) (*plan.Plan, error) {
	var r undoRecord
	if err := tx.Plan(&r); err != nil {
		return nil, err
	}
	if r.Cluster == nil {
		return nil, errNoPlan
	}
	p, err := plan.DecodePlan(r.Cluster)
	return p, asCorrupt(tx, err)
}

// outlineIn is HeaderOf for the outline of the plan, in a file that was read from tx.
func (f *undoPlanFile) outlineIn(tx *journal.Tx) (*plan.Plan, error) {
	if f.Cluster == nil {
		return nil, errNoPlan
	}
	p, err := f.decodeOutline()
	return p, asCorrupt(tx, err)
}

// asCorrupt explains why the plan in the undo files of tx does not decode.
func asCorrupt(tx *journal.Tx, err error) error {
	if err == nil || errors.As(err, new(*plan.NewerError)) {
		return err
	}
	return &errs.Error{Class: errs.ErrCorrupt, Op: "read plan", Path: tx.UndoDir(), Err: err,
		Advice: hint.Say("`status DIR…`")}
}
