package collect

import (
	"bytes"
	"encoding/json"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// In the fixture, the log of region 304 has the entries 6 to 76, and its commit index is 75.
func TestLogWithoutRecordHasItsCommitIndex(t *testing.T) {
	const region = 304
	s, err := scan.Open(fixtures.Disk(fixtures.Mem(t, "v857-power3")), "/store1",
		scan.Options{NoRegions: true})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	o := s.DB.NewOverlay()
	records := [][]byte{raftstate.RegionStateKey(region), raftstate.ApplyStateKey(region)}
	for _, key := range records {
		if err := o.Add(scan.CFRaft, ikey.KindDelete, key, nil); err != nil {
			t.Fatal(err)
		}
	}
	o.Close()
	var b bytes.Buffer
	if err := Collect(t.Context(), s, &b, Options{}); err != nil {
		t.Fatal(err)
	}
	var head report.StoreReport
	if err := json.NewDecoder(&b).Decode(&head); err != nil {
		t.Fatal(err)
	}
	if head.Logs[region] != 76 || head.LogCommits[region] != 75 {
		t.Errorf("the logs end at %v, and are committed up to %v", head.Logs, head.LogCommits)
	}
}
