package agent

import (
	"bytes"
	"errors"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// merging is a raft store in which region 14 has one more entry.
type merging struct {
	raftlog.Store
	entry raftstate.Entry
}

func (m merging) Entries(region, from, to uint64, fn func(raftstate.Entry) error) error {
	if region == 14 && from == m.entry.Index {
		return fn(m.entry)
	}
	return m.Store.Entries(region, from, to, fn)
}

// The source of a merge lacks the last entries of its log: the merge carries them, and they win
// against an own one that was never committed. Its data live on in the target.
func TestSourceTakesItsEntriesFromTheMerge(t *testing.T) {
	s := openStore(t, fixtures.Disk(fixtures.Mem(t, "ingest-tail")), "/store1")
	defer s.Close()
	r, _ := s.Region(12)
	from := r.Apply.AppliedIndex
	e := r.State.Region.Epoch
	header := &raft_cmdpb.RaftRequestHeader{RegionEpoch: &metapb.RegionEpoch{ConfVer: e.ConfVer,
		Version: e.Version}}
	marshal := func(m interface{ Marshal() ([]byte, error) }) []byte {
		t.Helper()
		b, err := m.Marshal()
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	merge := &raft_cmdpb.CommitMergeRequest{Source: &metapb.Region{Id: r.ID}, Commit: from + 2}
	for i := from + 1; i <= from+2; i++ {
		put := &raft_cmdpb.RaftCmdRequest{Header: header,
			Requests: []*raft_cmdpb.Request{{CmdType: raft_cmdpb.CmdType_Put,
				Put: &raft_cmdpb.PutRequest{Cf: scan.CFWrite,
					Key:   append(bytes.Clone(r.State.Region.StartKey), byte(i-from)),
					Value: []byte("carried")}}}}
		merge.Entries = append(merge.Entries,
			&eraftpb.Entry{Index: i, Term: 99, Data: marshal(put)})
	}
	cmd := &raft_cmdpb.RaftCmdRequest{Header: header,
		AdminRequest: &raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_CommitMerge,
			CommitMerge: merge}}
	entry, err := raftstate.ParseEntry(marshal(&eraftpb.Entry{Index: 7777, Term: 99,
		Data: marshal(cmd)}))
	if err != nil {
		t.Fatal(err)
	}
	s.Raft = merging{s.Raft, entry}
	act := &plan.Action{Kind: plan.ActionTombstone, RegionID: r.ID,
		New: plan.NewState{State: raftstate.Tombstone, Region: r.State.Region},
		Apply: &replicastate.ApplyLog{From: from, To: from + 2, Term: 99,
			Merge: &replicastate.MergeEntries{RegionID: 14, Index: 7777}}}
	a := newStoreChange(&openedStore{Store: s}, &plan.Plan{}, 1, 0)
	a.storePlan = &plan.StorePlan{}
	line, err := a.planAction(t.Context(), act)
	if err != nil || line.Applied == nil || line.Applied.Records != 2 {
		t.Fatalf("%+v, %v", line, err)
	}
	for i := byte(1); i <= 2; i++ {
		key := append(append([]byte{'z'}, r.State.Region.StartKey...), i)
		if v, _, _, err := s.DB.CF(scan.CFWrite).Get(key); string(v) != "carried" || err != nil {
			t.Errorf("record %d is %q, %v", i, v, err)
		}
	}
	act.Apply.Merge.Index--
	if _, err := a.planAction(t.Context(), act); !errors.Is(err, errs.ErrPlanMismatch) {
		t.Errorf("a merge that is not there: %v", err)
	}
}

func openStore(t *testing.T, fs fsys.FS, dir string) *scan.Store {
	t.Helper()
	s, err := scan.Open(fs, dir, scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	return s
}
