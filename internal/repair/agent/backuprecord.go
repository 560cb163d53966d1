package agent

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"io"

	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/repair/commit"
)

// backupRecord is the content of plan.json in the backup. An interrupted run continues from it.
type backupRecord struct {
	commit.Record
	PlanHash string `json:"plan_hash"`
	// Cluster is the plan with its hash. A command for several stores continues with it. In an
	// encrypted store, its rows are in an encryptedPlan.
	Cluster json.RawMessage `json:"cluster_plan"`
	Preview *Result         `json:"preview"`
}

// decodeClusterPlan returns the plan, perhaps without its rows: see withRows. Older releases have
// indented the record, but the hash of the plan is that of one line.
func (r *backupRecord) decodeClusterPlan() (*plan.Plan, error) {
	var line bytes.Buffer
	if err := json.Compact(&line, r.Cluster); err != nil {
		return nil, err
	}
	decoded, err := plan.DecodePlan(line.Bytes())
	if err == nil && decoded.RowsIn != "" {
		decoded.Hash = decoded.RowsIn // results refer to the plan with its rows
	}
	return decoded, err
}

// encodeBackupRecord implements Part.Record. It completes r, and returns a backupRecord with
// its short form. The record is streamed: the JSON of the plan takes more memory than the plan.
func (sc *storeChange) encodeBackupRecord(r *commit.Record) (any, error) {
	r.RepairID, r.T, r.ToTime, r.Broken = sc.plan.PlanID, sc.plan.ToTS, sc.plan.ToTS.RFC3339(),
		sc.brokenBefore
	r.Damaged, r.RaftLost = sc.heal != nil, sc.raftLost
	sc.Result.Command, sc.Result.PlanHash = r.Command, sc.plan.Hash
	// Encode the record without its two long parts, and put these in the place of the nulls.
	preview := *sc.Result
	preview.Lines = nil
	rest, err := json.Marshal(&backupRecord{Record: *r, PlanHash: sc.plan.Hash, Preview: &preview})
	if err != nil {
		return nil, err
	}
	open, writeEncrypted, err := sc.protectRows()
	if err != nil {
		return nil, err
	}
	const planKey, linesKey = `"cluster_plan":`, `"regions":`
	before, rest, _ := bytes.Cut(rest, []byte(planKey+"null"))
	between, after, _ := bytes.Cut(rest, []byte(linesKey+"null"))
	entire := journal.Streamed(func(file io.Writer) error {
		w := bufio.NewWriter(LimitPlanFile(file)) // Flush returns the error of any write
		fmt.Fprintf(w, "%s%s", before, planKey)
		planErr := open.WriteValue(w)
		fmt.Fprintf(w, "%s%s", between, linesKey)
		linesErr := writeLines(w, sc.Result.Lines)
		fmt.Fprintf(w, "%s", bytes.TrimSuffix(after, []byte("}")))
		encryptedErr := writeEncrypted(w)
		fmt.Fprint(w, "}")
		return cmp.Or(planErr, linesErr, encryptedErr, w.Flush())
	})
	return withShortPlan(entire, backupRecord{Record: *r, Preview: &preview}, open), nil
}

// writeLines writes a JSON list, one item at a time. The caller must flush w.
func writeLines(w *bufio.Writer, lines []RegionResult) error {
	fmt.Fprint(w, "[")
	for i := range lines {
		line, err := json.Marshal(&lines[i])
		if err != nil {
			return err
		}
		if i > 0 {
			fmt.Fprint(w, ",")
		}
		fmt.Fprintf(w, "%s", line)
	}
	fmt.Fprint(w, "]")
	return nil
}
