package hand_test

import (
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// appendMerge merges the region of key into its right neighbour. Only the CommitMerge has the
// source's last write, which sets key to "merged". It returns the log of the target.
func appendMerge(t *testing.T, fs vfs.FS, dir, key string) (target *author) {
	s := open(t, fs, dir)
	r := holder(t, s, []byte(key))
	state := raftStateOf(t, s, r.ID)
	must(t, s.Close())
	if state.LastIndex != r.Apply.AppliedIndex {
		t.Fatal("the source is not idle")
	}
	d := r.State.Region
	source := &author{t: t, region: d, peer: d.Peers[0], term: state.HardState.Term,
		next: state.LastIndex + 1}
	source.write(d.Epoch, version(key, "merged", 1, 2)...)
	prepared := source.admin(&raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_PrepareMerge,
		PrepareMerge: &raft_cmdpb.PrepareMergeRequest{Target: &metapb.Region{}}})
	merge := &raft_cmdpb.CommitMergeRequest{Commit: prepared,
		Source: &metapb.Region{Id: d.ID, StartKey: d.StartKey, EndKey: d.EndKey,
			RegionEpoch: &metapb.RegionEpoch{Version: d.Epoch.Version + 1}}}
	for _, e := range source.list {
		carried := new(eraftpb.Entry)
		must(t, carried.Unmarshal(e.Raw))
		merge.Entries = append(merge.Entries, carried)
	}
	_, end := r.Bounds()
	inTarget, err := mvcc.UserKey(end)
	must(t, err)
	commitAll := func(_, last uint64) uint64 { return last }
	return appendLog(t, fs, dir, inTarget, commitAll, func(a *author) {
		a.admin(&raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_CommitMerge,
			CommitMerge: merge})
	})
}

// Readers keep no state for idle replicas, but a merge can still have entries for one.
func TestMergeOfAnIdleSource(t *testing.T) {
	const dir, key = "/data", "\x00"
	fs := only(t, "single-clean-stop", dir)
	target := appendMerge(t, fs, dir, key)
	for name, apply := range map[string]func(*scan.Store){
		"ReadAhead": func(s *scan.Store) {
			_, err := replay.ReadAhead(s)
			must(t, err)
		},
		"ApplySources": func(s *scan.Store) {
			course := replay.NewCourse(regionOf(t, s, target.region.ID))
			must(t, s.Raft.Entries(target.region.ID, course.End+1, target.next, course.Take))
			merged, ok, err := course.ApplySources(s, map[uint64]scan.Region{})
			must(t, err)
			if !ok || !slices.Equal(merged, []uint64{holder(t, s, []byte(key)).ID}) {
				t.Errorf("merged %v, complete: %t", merged, ok)
			}
		},
	} {
		s := open(t, fs, dir)
		apply(s)
		if got := rowAt(t, s, key, mvcc.MaxTS); got != "merged" {
			t.Errorf("after %s, the row is %q", name, got)
		}
		must(t, s.Close())
	}
}
