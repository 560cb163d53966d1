package main

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"iter"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
)

// This file writes the stores of a TiDB cluster after an outage. Unlike those of gencluster.go,
// they may differ: each has received and applied the raft logs up to a time of its own.

// outageTime is when the stores have stopped.
var outageTime = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// ago returns the timestamp some time before the outage.
func ago(d time.Duration) mvcc.TS { return mvcc.FromTime(outageTime.Add(-d), false) }

var (
	longAgo   = ago(90 * 24 * time.Hour)
	safePoint = ago(15 * time.Minute)
)

// writes are changes of the key-value database, with its keys.
type writes = []*raft_cmdpb.Request

// loggedRegion is a region with the end of its raft log.
type loggedRegion struct {
	metapb.Region
	log []logEntry
}

// logEntry is a command in a raft log. Without writes, it compacts the log.
type logEntry struct {
	at     mvcc.TS
	writes writes
}

// firstIndex is the index of loggedRegion.log[0].
const firstIndex = 100

// splitAt returns regions with peers on the stores 1 to peers. The first has the schema, and the
// others begin at the borders. Each log begins with a compaction long ago.
func splitAt(borders [][]byte, peers int) []*loggedRegion {
	out := make([]*loggedRegion, len(borders)+1)
	for i := range out {
		r := &loggedRegion{Region: metapb.Region{Id: regionID(i), RegionEpoch: epoch},
			log: []logEntry{{at: longAgo}}}
		if i > 0 {
			r.StartKey = mvcc.EncodeBytes(nil, borders[i-1])
			out[i-1].EndKey = r.StartKey
		}
		for store := range uint64(peers) {
			r.Peers = append(r.Peers, peer(i, store+1))
		}
		out[i] = r
	}
	return out
}

func (r *loggedRegion) append(at mvcc.TS, w writes) { r.log = append(r.log, logEntry{at, w}) }

// storeAfterOutage describes a store. It has a replica of each region.
type storeAfterOutage struct {
	id      uint64
	regions []*loggedRegion
	// compacted are in the lowest level, and flushed in level 0. Either may be nil.
	compacted, flushed iter.Seq[writes]
	// The store has received and applied the entries up to these times; 0: all.
	received, applied mvcc.TS
	tombstones        int
	// flushesAtEnd leaves nothing in the write-ahead logs.
	flushesAtEnd bool
}

// write writes the store below dir, named by its id. Its database may exist already. load is the
// program peers/load.cc.
func (s storeAfterOutage) write(load, dir string) error {
	dir = filepath.Join(dir, fmt.Sprint(s.id))
	raft := &raftFiles{dir: filepath.Join(dir, "raft-engine")}
	if err := errors.Join(os.MkdirAll(raft.dir, 0o755),
		os.WriteFile(filepath.Join(dir, "LOCK"), nil, 0o644)); err != nil {
		return err
	}
	if s.compacted != nil {
		err := writeCompacted(load, dir, func(db *bufio.Writer) { sendAll(db, s.compacted) })
		if err != nil {
			return err
		}
	}
	err := feed(load, dir, cmp.Or(s.received, ago(0)), func(db *bufio.Writer) {
		sendAll(db, s.records)
		sendAll(db, s.flushed)
		send(db, 'f', nil)
		s.replicate(db, raft)
		if s.flushesAtEnd {
			send(db, 'f', nil)
		}
	})
	raft.end()
	return errors.Join(err, raft.err)
}

// writeCompacted puts the records that write sends into the lowest level of a store, in SSTs that
// are a month old.
func writeCompacted(load, dir string, write func(db *bufio.Writer)) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return feed(load, dir, ago(30*24*time.Hour), func(db *bufio.Writer) {
		write(db)
		send(db, 'c', nil)
	})
}

// records yields the identity of the store, and the records of its regions and tombstones.
func (s storeAfterOutage) records(yield func(writes) bool) {
	ident := raftstate.StoreIdent{ClusterID: clusterID, StoreID: s.id}
	more := yield(writes{put(scan.CFDefault, raftstate.StoreIdentKey(), ident.Encode())})
	for i := 0; more && i < len(s.regions)+s.tombstones; i++ {
		region := s.regions[i%len(s.regions)].Region
		state := &raft_serverpb.RegionLocalState{Region: &region}
		if i >= len(s.regions) {
			state.State, region.Id = raft_serverpb.PeerState_Tombstone, regionID(i)
			region.RegionEpoch = &metapb.RegionEpoch{ConfVer: epoch.ConfVer, Version: 1}
		}
		more = yield(writes{put(scan.CFRaft, raftstate.RegionStateKey(region.Id), marshal(state))})
	}
}

// replicate appends the entries of all regions to the raft log, and applies them, by their times.
func (s storeAfterOutage) replicate(db *bufio.Writer, raft *raftFiles) {
	type place struct {
		region *loggedRegion
		i      int
	}
	var order []place
	for _, r := range s.regions {
		for i, e := range r.log {
			if s.received == 0 || e.at <= s.received {
				order = append(order, place{r, i})
			}
		}
	}
	slices.SortStableFunc(order,
		func(a, b place) int { return cmp.Compare(a.region.log[a.i].at, b.region.log[b.i].at) })
	truncated := map[uint64]uint64{}
	for _, p := range order {
		r, e, index := p.region, p.region.log[p.i], uint64(firstIndex+p.i)
		raft.append(r.Id, index, r.encodeEntry(index, e), marshal(&raft_serverpb.RaftLocalState{
			LastIndex: index,
			HardState: &eraftpb.HardState{Term: term, Vote: r.Peers[0].Id, Commit: index}}))
		if s.applied != 0 && e.at > s.applied {
			continue
		}
		if e.writes == nil {
			truncated[r.Id] = index - 1
			raft.compact(r.Id, index)
		}
		state := &raft_serverpb.RaftApplyState{AppliedIndex: index, CommitIndex: index,
			CommitTerm:     term,
			TruncatedState: &raft_serverpb.RaftTruncatedState{Index: truncated[r.Id], Term: term}}
		send(db, 'w', writeBatch(append(slices.Clip(e.writes),
			put(scan.CFRaft, raftstate.ApplyStateKey(r.Id), marshal(state)))...))
	}
}

func (r *loggedRegion) encodeEntry(index uint64, e logEntry) []byte {
	cmd := &raft_cmdpb.RaftCmdRequest{Header: &raft_cmdpb.RaftRequestHeader{RegionId: r.Id,
		Peer: r.Peers[0], RegionEpoch: epoch, Term: term}}
	if e.writes == nil {
		cmd.AdminRequest = &raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_CompactLog,
			CompactLog: &raft_cmdpb.CompactLogRequest{CompactIndex: index - 1, CompactTerm: term}}
	}
	for _, w := range e.writes { // keys in the log lack the prefix of data keys
		if w.Put != nil {
			cmd.Requests = append(cmd.Requests, put(w.Put.Cf, w.Put.Key[1:], w.Put.Value))
		} else {
			cmd.Requests = append(cmd.Requests, remove(w.Delete.Cf, w.Delete.Key[1:]))
		}
	}
	return marshal(&eraftpb.Entry{Term: term, Index: index, Data: marshal(cmd)})
}

// feed runs peers/load.cc on the database of a store, with the steps that write sends. New SSTs
// get the time now.
func feed(load, dir string, now mvcc.TS, write func(db *bufio.Writer)) error {
	const tikvMemtable = 128 << 20
	cmd := exec.Command(load, filepath.Join(dir, "db"), fmt.Sprint("mem=", tikvMemtable),
		fmt.Sprint("now=", uint64(now)))
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	db := bufio.NewWriterSize(in, 1<<16)
	write(db)
	return errors.Join(db.Flush(), in.Close(), cmd.Wait())
}

// sendAll writes past the write-ahead log. all may be nil.
func sendAll(db *bufio.Writer, all iter.Seq[writes]) {
	if all == nil {
		return
	}
	for w := range all {
		send(db, 'n', writeBatch(w...))
	}
}
