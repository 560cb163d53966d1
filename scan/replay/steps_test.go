package replay

import (
	"bytes"
	"maps"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// Each entry is judged by the range and the epoch that the region has when its turn comes: version
// for a write, conf_ver as well for an ingest.
func TestStepsAlongTheLog(t *testing.T) {
	s := openStore(t, fixtures.Disk(fixtures.Mem(t, "ingest-tail")), "/store1")
	defer s.Close()
	r, _ := regionOf(s, 12)
	var ingest raftstate.SST
	err := s.Raft.Entries(r.ID, r.Apply.AppliedIndex+1, r.Apply.AppliedIndex+2,
		func(e raftstate.Entry) error {
			cmd, err := raftstate.Decode(e)
			ingest = *cmd.Requests[0].SST
			ingest.UUID = bytes.Clone(ingest.UUID)
			return err
		})
	if err != nil {
		t.Fatal(err)
	}
	src := &ListSource{Region: r.ID}
	next := r.Apply.AppliedIndex
	write := func(e raftstate.Epoch, m *raft_cmdpb.RaftCmdRequest) uint64 {
		t.Helper()
		next++
		m.Header = &raft_cmdpb.RaftRequestHeader{RegionId: r.ID,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: e.ConfVer, Version: e.Version}}
		data, err := m.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		raw, err := (&eraftpb.Entry{Index: next, Term: 9, Data: data}).Marshal()
		if err != nil {
			t.Fatal(err)
		}
		entry, err := raftstate.ParseEntry(raw)
		if err != nil {
			t.Fatal(err)
		}
		src.List = append(src.List, entry)
		return next
	}
	put := func(e raftstate.Epoch, key []byte) {
		write(e, &raft_cmdpb.RaftCmdRequest{Requests: []*raft_cmdpb.Request{
			{CmdType: raft_cmdpb.CmdType_Put, Put: &raft_cmdpb.PutRequest{Cf: scan.CFWrite,
				Key: key, Value: []byte("v")}}}})
	}
	take := func(e raftstate.Epoch) {
		write(e, &raft_cmdpb.RaftCmdRequest{Requests: []*raft_cmdpb.Request{
			{CmdType: raft_cmdpb.CmdType_IngestSST, IngestSst: &raft_cmdpb.IngestSSTRequest{
				Sst: &import_sstpb.SSTMeta{
					Uuid: ingest.UUID, CfName: ingest.CF, RegionId: r.ID,
					RegionEpoch: &metapb.RegionEpoch{ConfVer: e.ConfVer, Version: e.Version},
					Range:       &import_sstpb.Range{Start: ingest.Start, End: ingest.End}}}}}})
	}
	log := logView{store: s, region: r.ID, src: src, lastShared: next,
		steps: map[uint64]replicastate.RegionStep{}}
	step := func(kind raftstate.AdminType, after raftstate.Region) {
		i := write(after.Epoch, &raft_cmdpb.RaftCmdRequest{
			AdminRequest: &raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType(kind)}})
		log.steps[i] = replicastate.RegionStep{Index: i, Type: kind, Region: after}
	}
	from, first := next, r.State.Region
	beyond := append(bytes.Clone(first.EndKey), 0)

	put(first.Epoch, first.StartKey)
	merged := first
	merged.Epoch.Version++
	merged.EndKey = append(bytes.Clone(first.EndKey), 1)
	step(raftstate.AdminCommitMerge, merged)
	put(merged.Epoch, beyond)        // in the source's part
	put(first.Epoch, first.StartKey) // of the old version: a no-op
	take(first.Epoch)                // the same
	changed := merged
	changed.Epoch.ConfVer++
	step(raftstate.AdminChangePeer, changed)
	put(merged.Epoch, beyond) // conf_ver does not matter to a write
	take(merged.Epoch)        // but to an ingest: a no-op
	take(changed.Epoch)
	ov := s.DB.NewOverlay()
	got, _, err := applyEntries(s, r, log, from, next, ov)
	ov.Close()
	if err != nil || got.Stopped != nil || got.Files != 1 || got.Records != 3+200 ||
		got.NoOps != 5 {
		t.Errorf("%+v, %+v, %v", got, got.Stopped, err)
	}
	if _, _, ok, err := s.DB.CF(scan.CFWrite).Get(append([]byte{'z'}, beyond...)); !ok ||
		err != nil {
		t.Errorf("the write behind the merge is not there: %v", err)
	}

	// A plan of format 1 lacks the change of peers, so that the last ingest cannot be judged.
	maps.DeleteFunc(log.steps, func(_ uint64, st replicastate.RegionStep) bool {
		return st.Type == raftstate.AdminChangePeer
	})
	if got, _, err := applyEntries(s, r, log, from, next, nil); err != nil || got.Stopped == nil ||
		got.Stopped.Index != next {
		t.Errorf("%+v, %v", got, err)
	}

	// A plan that was made from another log.
	log.steps[from+1] = replicastate.RegionStep{Index: from + 1, Type: raftstate.AdminBatchSplit,
		Region: first}
	if got, _, err := applyEntries(s, r, log, from, next, nil); err != nil || got.Stopped == nil ||
		got.Stopped.Index != from+1 {
		t.Errorf("%+v, %v", got, err)
	}
}
