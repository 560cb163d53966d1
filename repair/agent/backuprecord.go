package agent

import (
	"bytes"
	"cmp"
	"encoding/json"
	"io"
	"slices"

	"github.com/tikv-repair/tikv-repair/engine/edit"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/repair/commit"
)

// backupRecord is the content of plan.json in the backup. An interrupted run continues from it.
type backupRecord struct {
	commit.Record
	PlanHash string `json:"plan_hash"`
	// Cluster is the entire plan with its hash. A command for several stores continues with it.
	Cluster json.RawMessage `json:"cluster_plan"`
	Preview *Result         `json:"preview"`
}

// decodeClusterPlan returns the entire plan. Older releases have indented the record, but the hash
// of the plan is that of one line.
func (p *backupRecord) decodeClusterPlan() (*plan.Plan, error) {
	var line bytes.Buffer
	if err := json.Compact(&line, p.Cluster); err != nil {
		return nil, err
	}
	return plan.DecodePlan(line.Bytes())
}

// encodeBackupRecord implements Part.Record. It completes r, and returns a backupRecord as an
// edit.Streamed: the JSON of the plan takes more memory than the plan.
func (sc *storeChange) encodeBackupRecord(r *commit.Record) (any, error) {
	r.RepairID, r.T, r.ToTime, r.Broken = sc.plan.PlanID, sc.plan.ToTS, sc.plan.ToTS.RFC3339(),
		sc.brokenBefore
	r.Damaged, r.RaftLost = sc.heal != nil, sc.raftLost
	sc.Result.Command, sc.Result.PlanHash = r.Command, sc.plan.Hash
	// Encode the record without the plan, and put the plan in the place of the null.
	rest, err := json.Marshal(&backupRecord{Record: *r, PlanHash: sc.plan.Hash, Preview: sc.Result})
	if err != nil {
		return nil, err
	}
	const key = `"cluster_plan":`
	before, after, _ := bytes.Cut(rest, []byte(key+"null"))
	return edit.Streamed(func(file io.Writer) error {
		w := LimitPlanFile(file)
		_, beforeErr := w.Write(slices.Concat(before, []byte(key)))
		planErr := sc.plan.WriteValue(w)
		_, afterErr := w.Write(after)
		return cmp.Or(beforeErr, planErr, afterErr)
	}), nil
}
