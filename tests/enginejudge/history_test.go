//go:build linux && amd64

package enginejudge

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/import_sstpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// This file makes up the life of a TiKV store: the writes to its two libraries, in TiKV's order
// and with TiKV's syncs.

// step is one call of a library, as lines of its script.
type step struct {
	kind   string
	ofLog  bool // for the raft store, and not for the key-value database
	script string
	// acknowledged has the last index of each region that this step has appended to.
	acknowledged map[uint64]uint64
}

type row struct {
	family     string
	key, value []byte
}

// entry is an entry of a raft log.
type entry struct {
	index uint64
	bytes []byte
	rows  []row
	file  string // has the rows if the entry is an ingest
}

// replica is the state of a region after the steps so far.
type replica struct {
	*metapb.Region
	log                []entry // from firstIndex on
	truncated, applied uint64
}

const (
	storeID, clusterID = 1, 7_000_000_000_000_000_001
	firstRegion        = 10
	// A new region has these index and term. Its first leader has the next term.
	initialIndex, initialTerm = 5, 5
	firstIndex, term          = initialIndex + 1, initialTerm + 1
)

func (r *replica) last() uint64 { return initialIndex + uint64(len(r.log)) }

// entries returns the entries after one index, up to another.
func (r *replica) entries(after, upTo uint64) []entry {
	return r.log[after-initialIndex : upTo-initialIndex]
}

func termOf(index uint64) uint64 {
	if index == initialIndex {
		return initialTerm
	}
	return term
}

// history is the life of one store.
type history struct {
	rand     *rand.Rand
	log      raftStore
	replicas []*replica
	steps    []step
	// setup counts the steps that create the store. No fault strikes them.
	setup int
	now   mvcc.TS
	// keyPadding makes the records of the MANIFEST long enough to cross its pages.
	keyPadding int
}

// newHistory draws a life. With peers above 1, the regions have replicas on other stores.
func newHistory(r *rand.Rand, log raftStore, peers int) *history {
	h := &history{rand: r, log: log, now: 470_000_000_000_000_000, keyPadding: 900 * r.IntN(2)}
	h.bootstrap(4+r.IntN(3), peers)
	h.setup = len(h.steps)
	// The first region gets large entries, and then rests. Its log moves to the rewrite queue.
	idle, busy := h.replicas[:1], h.replicas[1:]
	for range r.IntN(8) {
		h.append(idle, 30_000)
	}
	for range 25 + r.IntN(25) {
		switch n := r.IntN(20); {
		case n < 7:
			h.append(busy, 4000)
			h.apply(h.replicas)
		case n < 9:
			h.append(busy, 4000)
		case n < 10: // more than the raft store keeps for reuse
			for range 12 {
				h.append(busy, 9000)
			}
		case n < 13:
			h.apply(busy)
			h.truncate(busy)
			h.addToLog("purge", h.log.purge())
		case n < 14:
			h.addToLog("rewrite", h.log.rewrite())
		case n < 16:
			h.flush(busy)
		case n < 17:
			h.add("compaction", "compact "+h.family()+"\n")
		case n < 19:
			h.ingest(busy[r.IntN(len(busy))])
		default:
			h.add("start", "sync\nreopen\n")
			h.addToLog("start", "reopen\n")
		}
	}
	return h
}

func (h *history) add(kind, script string) {
	h.steps = append(h.steps, step{kind: kind, script: script})
}

func (h *history) addToLog(kind, script string) {
	h.steps = append(h.steps, step{kind: kind, ofLog: true, script: script})
}

func (h *history) family() string {
	return []string{"default", "write", "raft"}[h.rand.IntN(3)]
}

func (h *history) bootstrap(regions, peers int) {
	data := put(row{"default", raftstate.StoreIdentKey(),
		marshal(&raft_serverpb.StoreIdent{ClusterId: clusterID, StoreId: storeID})})
	states := ""
	for i := range regions {
		id := uint64(firstRegion * (i + 1))
		r := &replica{truncated: initialIndex, applied: initialIndex, Region: &metapb.Region{Id: id,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: uint64(peers), Version: uint64(regions)}}}
		if i > 0 {
			r.StartKey = mvcc.EncodeBytes(nil, tablePrefix(id))
			h.replicas[i-1].EndKey = r.StartKey
		}
		for store := range uint64(peers) {
			r.Peers = append(r.Peers, &metapb.Peer{Id: id + store + 1, StoreId: storeID + store})
		}
		h.replicas = append(h.replicas, r)
	}
	for _, r := range h.replicas {
		data += put(r.applyState(), row{"raft", raftstate.RegionStateKey(r.Id),
			marshal(&raft_serverpb.RegionLocalState{Region: r.Region})})
		states += h.log.append(r.Id, nil, r.raftState(initialIndex))
	}
	h.add("bootstrap", data+"write sync\n")
	h.addToLog("bootstrap", states+h.log.write(true))
}

// tablePrefix begins the keys of a table. Each region has the table of its id.
func tablePrefix(table uint64) []byte {
	return binary.BigEndian.AppendUint64([]byte("t"), table|1<<63)
}

func (r *replica) applyState() row {
	return row{"raft", raftstate.ApplyStateKey(r.Id), marshal(&raft_serverpb.RaftApplyState{
		AppliedIndex: r.applied, CommitIndex: r.applied, CommitTerm: termOf(r.applied),
		TruncatedState: &raft_serverpb.RaftTruncatedState{Index: r.truncated,
			Term: termOf(r.truncated)}})}
}

func (r *replica) raftState(commit uint64) []byte {
	return marshal(&raft_serverpb.RaftLocalState{LastIndex: r.last(),
		HardState: &eraftpb.HardState{Term: termOf(r.last()), Commit: commit}})
}

// some returns at least one of the replicas.
func (h *history) some(all []*replica) (chosen []*replica) {
	for _, i := range h.rand.Perm(len(all))[:1+h.rand.IntN(len(all))] {
		chosen = append(chosen, all[i])
	}
	return chosen
}

// append writes one batch with entries of several regions. Sometimes two threads of TiKV have a
// batch each, for different regions, and share one sync.
func (h *history) append(among []*replica, longestValue int) {
	s := step{kind: "append", ofLog: true, acknowledged: map[uint64]uint64{}}
	chosen := h.some(among)
	endOfFirstBatch := h.rand.IntN(2 * len(chosen))
	for i, r := range chosen {
		if i > 0 && i == endOfFirstBatch {
			s.script += h.log.write(false)
		}
		before := r.last()
		for range 1 + h.rand.IntN(2) {
			rows := h.commit(r, 1+h.rand.IntN(longestValue))
			r.propose(entry{rows: rows}, putRequests(rows))
		}
		s.script += h.log.append(r.Id, r.entries(before, r.last()), r.raftState(before))
		s.acknowledged[r.Id] = r.last()
	}
	s.script += h.log.write(true)
	h.steps = append(h.steps, s)
}

// longestShortValue is the limit for a value that TiKV keeps in its write record.
const longestShortValue = 255

// commit returns the records of a transaction that inserts one row in one phase.
func (h *history) commit(r *replica, size int) []row {
	h.now += 1 << 18
	key := binary.BigEndian.AppendUint64(append(tablePrefix(r.Id), "_r"...), uint64(h.now)|1<<63)
	key = append(key, randomBytes(h.rand, h.keyPadding)...)
	value := randomBytes(h.rand, size)
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: h.now}
	var rows []row
	if size <= longestShortValue {
		w.HasShortValue, w.ShortValue = true, value
	} else {
		rows = append(rows, row{"default", mvcc.DataKey(key, h.now), value})
	}
	return append(rows, row{"write", mvcc.DataKey(key, h.now+1), w.Append(nil)})
}

func randomBytes(r *rand.Rand, n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

func putRequests(rows []row) (requests []*raft_cmdpb.Request) {
	for _, r := range rows {
		requests = append(requests, &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Put,
			Put: &raft_cmdpb.PutRequest{Cf: r.family, Key: r.key[1:], Value: r.value}})
	}
	return requests
}

// propose adds an entry with these requests to the log.
func (r *replica) propose(e entry, requests []*raft_cmdpb.Request) {
	e.index = r.last() + 1
	e.bytes = marshal(&eraftpb.Entry{Term: term, Index: e.index,
		Data: marshal(&raft_cmdpb.RaftCmdRequest{Requests: requests,
			Header: &raft_cmdpb.RaftRequestHeader{RegionId: r.Id, RegionEpoch: r.RegionEpoch}})})
	r.log = append(r.log, e)
}

// apply applies the entries of some regions in one batch, which TiKV does not sync.
func (h *history) apply(among []*replica) {
	script := ""
	for _, r := range h.some(among) {
		for _, e := range r.entries(r.applied, r.last()) {
			script += put(e.rows...)
		}
		r.applied = r.last()
		script += put(r.applyState())
	}
	h.add("apply", script+"write\n")
}

// truncate deletes the applied entries of the logs. Before that, TiKV has saved that they are
// committed, and has synced the key-value database.
func (h *history) truncate(replicas []*replica) {
	commits, states, deletions := "", "", ""
	for _, r := range replicas {
		commits += h.log.append(r.Id, nil, r.raftState(r.applied))
		deletions += h.log.truncate(r.Id, r.truncated, r.applied)
		r.truncated = r.applied
		states += put(r.applyState())
	}
	h.addToLog("append", commits+h.log.write(true))
	h.add("apply", states+"write\nsync\n")
	h.addToLog("truncation", deletions+h.log.write(false))
}

// flush flushes a column family. Meanwhile, TiKV may write to the next write-ahead log.
func (h *history) flush(busy []*replica) {
	family := h.family()
	h.add("flush", "switch "+family+"\n")
	for range h.rand.IntN(3) {
		h.append(busy, 4000)
		h.apply(busy)
	}
	h.add("flush", "flush "+family+"\n")
}

// ingest uploads an SST, and ingests it by a log entry.
func (h *history) ingest(r *replica) {
	h.apply([]*replica{r})
	id := randomBytes(h.rand, 16)
	e := entry{file: fmt.Sprintf("import/%x-%x-%x-%x-%x_%d_%d_%d_write.sst", id[:4], id[4:6],
		id[6:8], id[8:10], id[10:], r.Id, r.RegionEpoch.ConfVer, r.RegionEpoch.Version)}
	upload := "upload " + e.file
	for range 1 + h.rand.IntN(20) {
		record := h.commit(r, longestShortValue)[0]
		e.rows = append(e.rows, record)
		upload += fmt.Sprintf(" %X %X", record.key, record.value)
	}
	h.add("ingest", upload+"\n")
	r.propose(e, []*raft_cmdpb.Request{{CmdType: raft_cmdpb.CmdType_IngestSST,
		IngestSst: &raft_cmdpb.IngestSSTRequest{Sst: &import_sstpb.SSTMeta{Uuid: id,
			CfName: "write", RegionId: r.Id, RegionEpoch: r.RegionEpoch,
			Range: &import_sstpb.Range{Start: e.rows[0].key[1:],
				End: e.rows[len(e.rows)-1].key[1:]}}}}})
	h.steps = append(h.steps, step{kind: "append", ofLog: true,
		acknowledged: map[uint64]uint64{r.Id: r.last()},
		script: h.log.append(r.Id, r.entries(r.applied, r.last()), r.raftState(r.applied)) +
			h.log.write(true)})
	r.applied = r.last()
	h.add("ingest", "ingest write "+e.file+"\n"+put(r.applyState())+"write sync\n")
	h.add("ingest", "remove "+e.file+"\n")
}

// put returns the lines that add rows to a batch of RocksDB.
func put(rows ...row) (script string) {
	for _, r := range rows {
		script += fmt.Sprintf("put %s %X %X\n", r.family, r.key, r.value)
	}
	return script
}

func marshal(m interface{ Marshal() ([]byte, error) }) []byte {
	b, err := m.Marshal()
	if err != nil {
		panic(err)
	}
	return b
}
