package raftstate

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

func TestFacts(t *testing.T) {
	row := func(user string, ts mvcc.TS) Key { return Key(mvcc.DataKey([]byte(user), ts)[1:]) }
	put := func(cf string, key Key, value []byte) Command {
		return Command{Requests: []Request{{Op: OpPut, CF: cf, Key: key, Value: value}}}
	}
	lock := func(kind byte, start, forUpdate, minCommit mvcc.TS) []byte {
		return records.Lock(mvcc.Lock{Type: kind, Primary: []byte("k"), StartTS: start,
			ForUpdateTS: forUpdate,
			MinCommitTS: minCommit})
	}
	admin := func(a Admin) Command { return Command{Admin: &a} }
	region := &Region{ID: 4, Peers: []Peer{{ID: 9, StoreID: 2}, {ID: 5, StoreID: 11}}}
	for name, c := range map[string]struct {
		Command
		want Facts
	}{
		"epoch": {Command{Header: Header{Epoch: Epoch{3, 7}}}, Facts{MaxEpoch: Epoch{3, 7}}},
		"commit": {put("write", row("k", 9), mvcc.Write{Type: 'P', StartTS: 8}.Append(nil)),
			Facts{MaxTS: 9, Writes: WriteSum{Records: 1, Versions: 1, MinCommitTS: 9,
				MaxCommitTS: 9}}},
		"collapsed rollback": {Command{Requests: []Request{{Op: OpDelete, CF: "write",
			Key: row("k", 9)}}}, Facts{MaxTS: 9, Writes: WriteSum{Records: 1, MinCommitTS: 9,
			MaxCommitTS: 9}}},
		"row": {put("default", row("k", 8), nil), Facts{Writes: WriteSum{Records: 1, MinStartTS: 8,
			MaxStartTS: 8}}},
		"raw data of API V2": {put("default", row("r\x00\x00\x01k", 8), nil),
			Facts{MaxTS: 8, Writes: WriteSum{Records: 1, MinStartTS: 8, MaxStartTS: 8}}},
		"raw data of API V1": {put("default", Key("k"), nil),
			Facts{Writes: WriteSum{Records: 1, Unstamped: 1}}},
		"prewrite": {put("lock", Key("k"), lock('P', 5, 0, 6)),
			Facts{MaxTS: 6, Writes: WriteSum{Records: 1, MinStartTS: 5, MaxStartTS: 5}}},
		"pessimistic lock": {put("lock", Key("k"), lock('S', 5, 7, 0)),
			Facts{MaxTS: 7, Writes: WriteSum{Records: 1}}},
		"lock without a commit": {put("lock", Key("k"), lock('P', 5, 0, mvcc.MaxTS)),
			Facts{MaxTS: 5, Writes: WriteSum{Records: 1, MinStartTS: 5, MaxStartTS: 5}}},
		"ranges and files": {Command{Requests: []Request{{Op: OpDeleteRange}, {Op: OpIngest},
			{Op: OpOther}}}, Facts{Writes: WriteSum{DeleteRanges: 1, Ingests: 1}}},
		"split": {admin(Admin{Splits: []Split{{NewRegionID: 5, NewPeerIDs: []uint64{6, 7}}}}),
			Facts{MaxID: 7}},
		"new peer": {admin(Admin{Changes: []PeerChange{{Peer: Peer{ID: 3, StoreID: 8}}}}),
			Facts{MaxID: 8}},
		"raft node": {Command{NodeChanges: []NodeChange{{NodeID: 12}}}, Facts{MaxID: 12}},
		"merge":     {admin(Admin{Target: region}), Facts{MaxID: 11}},
		"flashback": {admin(Admin{FlashbackStartTS: 5}), Facts{MaxTS: 5}},
	} {
		var f Facts
		f.Add(&c.Command)
		if diff := cmp.Diff(c.want, f); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}
}
