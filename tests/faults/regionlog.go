package faults

import (
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// regionLog is the log of a region's leader, with the entries that a life adds.
type regionLog struct {
	*openRegion
	t        testing.TB
	added    []raftstate.Entry
	times    []mvcc.TS // at which the leader has sent each added entry
	hasSplit bool
}

// entry returns an entry of the fixture, or an added one.
func (l *regionLog) entry(index uint64) raftstate.Entry {
	if index <= l.last {
		return l.entries[index]
	}
	return l.added[index-l.last-1]
}

// endAt returns the last index of the log at a time.
func (l *regionLog) endAt(t mvcc.TS) uint64 {
	end := l.last
	for _, sent := range l.times {
		if sent <= t {
			end++
		}
	}
	return end
}

// propose appends a command.
func (l *regionLog) propose(at mvcc.TS, cmd *raft_cmdpb.RaftCmdRequest) {
	cmd.Header = &raft_cmdpb.RaftRequestHeader{RegionId: l.ID,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: l.Epoch.ConfVer, Version: l.Epoch.Version}}
	data, err := cmd.Marshal()
	must(l.t, err)
	raw, err := (&eraftpb.Entry{Term: l.term, Index: l.endAt(at) + 1, Data: data}).Marshal()
	must(l.t, err)
	e, err := raftstate.ParseEntry(raw)
	must(l.t, err)
	l.added, l.times = append(l.added, e), append(l.times, at)
}

// write appends an entry that changes records. Their keys have no data prefix.
func (l *regionLog) write(at mvcc.TS, changes ...change) {
	cmd := new(raft_cmdpb.RaftCmdRequest)
	for _, c := range changes {
		q := &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Put,
			Put: &raft_cmdpb.PutRequest{Cf: c.cf, Key: c.key, Value: c.value}}
		if c.value == nil {
			q = &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Delete,
				Delete: &raft_cmdpb.DeleteRequest{Cf: c.cf, Key: c.key}}
		}
		cmd.Requests = append(cmd.Requests, q)
	}
	l.propose(at, cmd)
}

// compact appends an entry that truncates the log up to its last entry but one. A replica that is
// down then needs a snapshot.
func (l *regionLog) compact(at mvcc.TS) {
	if len(l.added) < 2 {
		return
	}
	l.propose(at, &raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{
		CmdType: raft_cmdpb.AdminCmdType_CompactLog,
		CompactLog: &raft_cmdpb.CompactLogRequest{CompactIndex: l.endAt(at) - 1,
			CompactTerm: l.term}}})
}

// split appends an entry that gives the first half of the rows to a new region. See splitAt.
func (l *regionLog) split(at mvcc.TS, firstID uint64) {
	if len(l.rows) >= 2 {
		l.splitAt(at, firstID, l.rows[len(l.rows)/2])
	}
}

// splitAt appends an entry that makes a new region before each key, and returns their ids. These
// regions and their peers get the ids from firstID on. No entry may follow.
func (l *regionLog) splitAt(at mvcc.TS, firstID uint64, keys ...string) (ids []uint64) {
	l.hasSplit = true
	batch := &raft_cmdpb.BatchSplitRequest{RightDerive: true}
	for _, key := range keys {
		split := &raft_cmdpb.SplitRequest{SplitKey: []byte(key), NewRegionId: firstID}
		for i := range l.Peers {
			split.NewPeerIds = append(split.NewPeerIds, firstID+1+uint64(i))
		}
		batch.Requests, ids = append(batch.Requests, split), append(ids, firstID)
		firstID += 1 + uint64(len(l.Peers))
	}
	l.propose(at, &raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{
		CmdType: raft_cmdpb.AdminCmdType_BatchSplit, Splits: batch}})
	return ids
}
