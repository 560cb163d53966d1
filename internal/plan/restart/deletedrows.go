package restart

import (
	"encoding/base64"
	"fmt"
	"time"

	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// The deleted-rows file has the previous version of each row. After a large rewind, only the
// repaired stores have that version, and GC deletes it ten minutes after an application overwrites
// the row. So a service safe point holds GC until the file is written.
//
// TiDB's GC worker takes the lowest service safe point as its own, also for tikv_gc_safe_point in
// mysql.tidb (pingcap/tidb release-8.5 pkg/store/gcworker/gc_worker.go calcNewSafePoint).

// HoldTime is how long GC waits for the file.
const HoldTime = 24 * time.Hour

// Rewind is a rewind whose deleted-rows file is missing.
type Rewind struct {
	RepairID string  `json:"repair_id"`
	T        mvcc.TS `json:"to_ts"`
	// File is the name that the steps give the file; its path, when resume has written it.
	File string `json:"deleted_rows_file,omitempty"`
}

// Is tells whether two values describe the same rewind.
func (r Rewind) Is(other Rewind) bool { return r.RepairID == other.RepairID }

// HoldID returns the id of the service safe point of a rewind.
func HoldID(repairID string) string { return "tikv-repair-" + repairID }

// HoldKey returns the key of that safe point in PD's etcd. PD's HTTP API cannot set one, but PD
// reads these keys at each request of the GC worker (tikv/pd v8.5.7
// pkg/storage/endpoint/gc_safe_point.go LoadMinServiceGCSafePoint).
func HoldKey(cluster uint64, repairID string) string {
	return fmt.Sprintf("/pd/%d/gc/safe_point/service/%s", cluster, HoldID(repairID))
}

// HoldValue returns the value for HoldKey. expires is in seconds since 1970, and pd may be nil.
//
// If GC has passed T already, it waits where it is. PD's own API refuses a lower point, with which
// TiDB would allow reads of collected rows. The previous versions are safe all the same, because
// each write that hides one comes later.
func (r Rewind) HoldValue(pd *pdstate.ClusterState, expires string) string {
	at := r.T
	if pd != nil {
		at = max(at, pd.GCSafePoint)
	}
	return fmt.Sprintf(`{"service_id":%q,"expired_at":%s,"safe_point":%d}`, HoldID(r.RepairID),
		expires, uint64(at))
}

// SaveStep returns the step that writes the file from the undo files of some stores.
func (r Rewind) SaveStep(stores []string) Step {
	step := Step{Kind: KindSaveRows, SavesRows: true, Rewind: &r, What: "Save the deleted rows",
		Why: "only the undo files have them. GC waits for the file, for at most a day",
		Run: hint.Say("`deleted-rows %D`", stores),
		Warnings: []string{"the file is not encrypted, so resume writes none for encrypted " +
			"stores"}}
	if len(stores) == 0 { // the directories are unknown, so print a placeholder
		step.Run = hint.Say("`deleted-rows DIR…`")
	}
	step.Commands = []string{step.Run.String()}
	return step
}

// addHoldGC adds the step that sets the service safe point, if the rewind has written no file.
func (s *stepBuilder) addHoldGC() {
	r := s.input.Repair
	if r == nil || r.Unsaved == nil || len(s.input.Stores) == 0 {
		return
	}
	key := HoldKey(s.input.Stores[0].ClusterID, r.Unsaved.RepairID)
	value := fmt.Sprintf("$(printf %s $(($(date +%%s) + %.0f)) | base64 -w0)",
		hint.Quote(r.Unsaved.HoldValue(s.pd, "%s")), HoldTime.Seconds())
	put := s.curl(pdstate.Request{Method: "POST", Path: "/v3/kv/put"})
	s.add(Step{Kind: KindHoldGC, What: "Let GC wait for the deleted rows, for at most a day",
		Why: "GC deletes the previous version of each row that applications overwrite",
		Commands: []string{fmt.Sprintf(`%s -d '{"key":"%s","value":"'"%s"'"}'`, put,
			base64.StdEncoding.EncodeToString([]byte(key)), value)},
		Done: s.curlGet("gc/safepoint") + " lists " + HoldID(r.Unsaved.RepairID)})
}

// addSaveRows adds the step that writes the file, if the rewind has not.
func (s *stepBuilder) addSaveRows() {
	if r := s.input.Repair; r != nil && r.Unsaved != nil {
		s.add(r.Unsaved.SaveStep(s.input.RewoundStores))
	}
}
