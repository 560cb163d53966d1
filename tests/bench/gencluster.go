package main

import (
	"bufio"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// The cluster has the proportions of one that go-ycsb has loaded into real TiKV: long values of
// random letters, a fifth of them in the files of raft-engine, and then a few updates.
const (
	replicas       = 3
	clusterRegions = 814
	regionRows     = 95 // at scale 1
	rowBytes       = 2700
	busyRegions    = 106
	updates        = 850
	term           = 6
	clusterID      = 7_000_000_000_000_000_001
)

// clusterSize says how large a generated cluster is.
type clusterSize struct {
	regions, rows int // rows of each region
	peers, stores int // of each region, and those of them that are generated
	// activeRows of a region take the place of all its rows in the updates and in the share of the
	// raft logs; 0: all. So a cluster can have more rows that are merely idle.
	activeRows int
	idle       time.Duration // between the load and the updates
}

// history writes what happens in a cluster.
type history struct {
	clusterSize
	dbs     []*bufio.Writer // inputs of peers/load.cc
	raft    *raftFiles
	rng     *rand.ChaCha8
	now     mvcc.TS
	applied []raft_serverpb.RaftApplyState // by the number of the region
}

// generateStores writes the first stores below dir, and returns the time before the updates.
// To save time, it loads one store and copies it.
func (b *runner) generateStores(dir string, size clusterSize) (t mvcc.TS, err error) {
	stores := storeDirs(dir, size.stores)
	h := &history{clusterSize: size, rng: rand.NewChaCha8([32]byte{}),
		now:  mvcc.FromTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), false),
		raft: &raftFiles{dir: filepath.Join(stores[0], "raft-engine")}}
	if err := errors.Join(os.MkdirAll(h.raft.dir, 0o755),
		os.WriteFile(filepath.Join(stores[0], "LOCK"), nil, 0o644)); err != nil {
		return 0, err
	}
	if err := h.into(b.load, stores[:1], h.load); err != nil {
		return 0, err
	}
	h.now += mvcc.TS(size.idle.Milliseconds()) << 18
	t = h.tick()
	h.raft.end() // the copies get this file, and later the one with the updates
	for _, to := range stores[1:] {
		if err := os.CopyFS(to, os.DirFS(stores[0])); err != nil {
			return 0, err
		}
	}
	err = h.into(b.load, stores, h.updateSome)
	h.raft.end()
	name := filepath.Join("raft-engine", raftlog.FileName(raftlog.Append, h.raft.seq))
	for _, to := range stores[1:] {
		err = errors.Join(err, copyFile(filepath.Join(stores[0], name), filepath.Join(to, name)))
	}
	return t, errors.Join(err, h.raft.err)
}

// into sends the steps of write to the databases of stores. program is peers/load.cc.
func (h *history) into(program string, stores []string, write func()) (err error) {
	h.dbs = nil
	for _, dir := range stores {
		// The memtables grow with the store, so that it has the same levels at each size.
		load := exec.Command(program, filepath.Join(dir, "db"),
			fmt.Sprint("mem=", max(4<<20, h.regions*h.rows*rowBytes/24)),
			fmt.Sprint("now=", uint64(h.now)))
		load.Stderr = os.Stderr
		var in io.WriteCloser
		if in, err = load.StdinPipe(); err != nil {
			return err
		}
		if err := load.Start(); err != nil {
			return err
		}
		db := bufio.NewWriterSize(in, 1<<16)
		h.dbs = append(h.dbs, db)
		defer func() { err = errors.Join(err, db.Flush(), in.Close(), load.Wait()) }()
	}
	write()
	return nil
}

// load writes all rows, and leaves all regions idle.
func (h *history) load() {
	active := cmp.Or(h.activeRows, h.rows)
	old := h.rows - active + active*4/5
	h.begin(uint64(raftstate.InitLogIndex + 2*old))
	for region := range h.regions { // the raft logs of these rows are purged
		for row := range old {
			prewrite, commit := h.transaction(region, row)
			h.step('n', writeBatch(prewrite[0], commit[0]))
		}
	}
	h.step('c', nil)
	rng := rand.New(h.rng)
	for row := old; row < h.rows; row++ {
		for _, region := range rng.Perm(h.regions) {
			h.update(region, row)
		}
		if row == (old+h.rows)/2 {
			h.step('f', nil)
		}
	}
	for region := range h.regions {
		h.compactLog(region)
	}
	h.step('f', nil)
	if h.idle > 0 { // TiKV compacts this column family after each flush
		h.step('l', nil)
	}
}

// updateSome gives each store its identity. Then it updates rows of a few regions.
func (h *history) updateSome() {
	for i, db := range h.dbs {
		ident := raftstate.StoreIdent{ClusterID: clusterID, StoreID: uint64(i + 1)}
		send(db, 'w', writeBatch(put(scan.CFDefault, raftstate.StoreIdentKey(), ident.Encode())))
	}
	h.step('f', nil)
	rng := rand.New(h.rng)
	for range updates {
		h.update(rng.IntN(busyRegions), rng.IntN(cmp.Or(h.activeRows, h.rows)))
	}
}

// begin writes regions whose logs end at an index.
func (h *history) begin(index uint64) {
	var records []*raft_cmdpb.Request
	for region := range h.regions {
		r := &metapb.Region{Id: regionID(region), RegionEpoch: epoch}
		if region > 0 {
			r.StartKey = mvcc.EncodeBytes(nil, rowKey(region, 0))
		}
		if region+1 < h.regions {
			r.EndKey = mvcc.EncodeBytes(nil, rowKey(region+1, 0))
		}
		for store := range uint64(h.peers) {
			r.Peers = append(r.Peers, peer(region, store+1))
		}
		h.applied = append(h.applied, raft_serverpb.RaftApplyState{AppliedIndex: index,
			TruncatedState: &raft_serverpb.RaftTruncatedState{Index: index, Term: term}})
		records = append(records, put(scan.CFRaft, raftstate.RegionStateKey(r.Id),
			marshal(&raft_serverpb.RegionLocalState{Region: r})))
	}
	h.step('n', writeBatch(records...))
}

var epoch = &metapb.RegionEpoch{ConfVer: 5, Version: 2}

func regionID(region int) uint64 { return uint64(100 + 6*region) }

func peer(region int, store uint64) *metapb.Peer {
	return &metapb.Peer{Id: regionID(region) + store, StoreId: store}
}

func leader(region int) *metapb.Peer { return peer(region, uint64(1+region%replicas)) }

func rowKey(region, row int) []byte { return fmt.Appendf(nil, "usertable:%06d%06d", region, row) }

func (h *history) tick() mvcc.TS {
	h.now += 1 << 18 // a millisecond
	return h.now
}

// transaction returns the two commands that write a row. Each has the data first, then the lock.
func (h *history) transaction(region, row int) (prewrite, commit []*raft_cmdpb.Request) {
	value := make([]byte, rowBytes)
	_, _ = io.ReadFull(h.rng, value) // it has no end
	for i, c := range value {
		value[i] = 'a' + c%26
	}
	user, start := rowKey(region, row), h.tick()
	lock := mvcc.Lock{Type: mvcc.LockPut, Primary: user, StartTS: start, TTL: 3000}
	write := mvcc.Write{Type: mvcc.WritePut, StartTS: start}
	return []*raft_cmdpb.Request{put(scan.CFDefault, mvcc.DataKey(user, start), value),
			put(scan.CFLock, mvcc.LockKey(user), records.Lock(lock))},
		[]*raft_cmdpb.Request{put(scan.CFWrite, mvcc.DataKey(user, h.tick()), write.Append(nil)),
			remove(scan.CFLock, mvcc.LockKey(user))}
}

func (h *history) update(region, row int) {
	prewrite, commit := h.transaction(region, row)
	h.replicate(region, &raft_cmdpb.RaftCmdRequest{Requests: prewrite})
	h.replicate(region, &raft_cmdpb.RaftCmdRequest{Requests: commit})
}

// compactLog leaves two entries in a log, as TiKV does for an idle region.
func (h *history) compactLog(region int) {
	index := h.applied[region].AppliedIndex - 1
	h.applied[region].TruncatedState.Index = index
	h.replicate(region, &raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{
		CmdType:    raft_cmdpb.AdminCmdType_CompactLog,
		CompactLog: &raft_cmdpb.CompactLogRequest{CompactIndex: index, CompactTerm: term}}})
	h.raft.compact(regionID(region), index+1)
}

// replicate appends a command to the log of a region, and applies it.
func (h *history) replicate(region int, cmd *raft_cmdpb.RaftCmdRequest) {
	id, state := regionID(region), &h.applied[region]
	index := state.AppliedIndex + 1
	state.AppliedIndex, state.CommitIndex, state.CommitTerm = index, index, term
	h.step('w', writeBatch(append(cmd.Requests,
		put(scan.CFRaft, raftstate.ApplyStateKey(id), marshal(state)))...))
	for _, r := range cmd.Requests { // keys in the log lack the prefix of data keys
		if r.Put != nil {
			r.Put.Key = r.Put.Key[1:]
		} else {
			r.Delete.Key = r.Delete.Key[1:]
		}
	}
	cmd.Header = &raft_cmdpb.RaftRequestHeader{RegionId: id, Peer: leader(region),
		RegionEpoch: epoch, Term: term}
	h.raft.append(id, index,
		marshal(&eraftpb.Entry{Term: term, Index: index, Data: marshal(cmd)}),
		marshal(&raft_serverpb.RaftLocalState{LastIndex: index,
			HardState: &eraftpb.HardState{Term: term, Vote: leader(region).Id, Commit: index}}))
}

// marshal encodes a protobuf message. Those of kvproto cannot fail.
func marshal(m interface{ Marshal() ([]byte, error) }) []byte {
	b, err := m.Marshal()
	if err != nil {
		panic(err)
	}
	return b
}

func (h *history) step(kind byte, b []byte) {
	for _, db := range h.dbs {
		send(db, kind, b)
	}
}

// send sends a step to peers/load.cc. The writer keeps its first error until Flush.
func send(db *bufio.Writer, kind byte, b []byte) {
	_, _ = db.Write(binary.LittleEndian.AppendUint32([]byte{kind}, uint32(len(b))))
	_, _ = db.Write(b)
}

func put(cf string, key, value []byte) *raft_cmdpb.Request {
	return &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Put,
		Put: &raft_cmdpb.PutRequest{Cf: cf, Key: key, Value: value}}
}

func remove(cf string, key []byte) *raft_cmdpb.Request {
	return &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Delete,
		Delete: &raft_cmdpb.DeleteRequest{Cf: cf, Key: key}}
}

var familyIDs = map[string]byte{scan.CFDefault: 0, scan.CFLock: 1, scan.CFWrite: 2, scan.CFRaft: 3}

// writeBatch returns RocksDB's WriteBatch for requests. See engine/rocks/wal for the format.
func writeBatch(requests ...*raft_cmdpb.Request) []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 8), uint32(len(requests)))
	for _, r := range requests {
		if r.Put != nil {
			b = appendSized(append(b, 0x05, familyIDs[r.Put.Cf]), r.Put.Key)
			b = appendSized(b, r.Put.Value)
		} else {
			b = appendSized(append(b, 0x04, familyIDs[r.Delete.Cf]), r.Delete.Key)
		}
	}
	return b
}

func appendSized(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}
