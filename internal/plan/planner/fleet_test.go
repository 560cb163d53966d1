package planner

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/core/txn"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// fleet generates the reports of a large cluster. Its last three stores are lost, and with them the
// majority of every 200th region, and all replicas of some others. Each replica has left a
// tombstone where it was before.
//
// In the plain fleet, each region is a table, and its log has one run of writes. One region in two
// has a replica that has not applied the last entry.
//
// The busy fleet is more like a real one: ids and places are random, and a table has 100 regions.
// The logs of nine regions in ten end with CompactLog. The others are being written: their
// replicas report their activity and a transaction, and one region in 20 has an unapplied entry.
type fleet struct {
	regions, stores int
	busy            bool
	whole           bool // the lost stores of the plain fleet have had no replicas
	consistent      bool // the reports are for --to-ts consistent
}

var fleetEnd = mvcc.FromTime(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), false)

// before returns the timestamp of some milliseconds before the end of the busy fleet.
func before(ms int) mvcc.TS { return fleetEnd - mvcc.TS(ms)<<18 }

func (f fleet) up() uint64 { return uint64(f.stores - 3) }

func (f fleet) options() plan.Options {
	return plan.Options{PlanID: "p", Tool: "t", Made: "m", Consistent: f.consistent,
		FailedStores: []uint64{f.up() + 1, f.up() + 2, f.up() + 3}}
}

func (f fleet) table(i int) int64 {
	if f.busy {
		return int64(i/100) + 100
	}
	return int64(i)
}

// row returns the first user key of a region.
func (f fleet) row(i int) []byte {
	user := append(binary.BigEndian.AppendUint64([]byte("t"), uint64(f.table(i))^1<<63), "_r"...)
	if f.busy {
		user = binary.BigEndian.AppendUint64(user, uint64(i%100)*1_000_003^1<<63)
	}
	return user
}

func (f fleet) key(i int) raftstate.Key {
	if i == 0 || i == f.regions {
		return nil
	}
	return mvcc.EncodeBytes(nil, f.row(i))
}

// members returns the id and the peers of a region.
func (f fleet) members(i int) (id uint64, peers []raftstate.Peer) {
	id = uint64(i)*4 + 1000
	first, step := i%(f.stores/3)*3, 1
	if f.whole {
		first %= f.stores - 3
	} else if f.busy {
		rnd := rand.NewPCG(uint64(i), 0)
		id, first = uint64(i*7919%f.regions)*4+1000, f.stores-3
		if i%333 != 332 {
			first, step = int(rnd.Uint64()>>1)%f.stores, 1+int(rnd.Uint64()>>1)%(f.stores/3)
		}
	}
	for j := range 3 {
		peers = append(peers, raftstate.Peer{ID: id + uint64(j) + 1,
			StoreID: uint64((first+j*step)%f.stores) + 1})
	}
	if i%200 == 7 && !f.whole && (!f.busy || peers[2].StoreID <= f.up()) {
		peers[0].StoreID, peers[1].StoreID = f.up()+1, f.up()+2
	}
	return id, peers
}

// reports calls each with the lines of each report.
func (f fleet) reports(each func(store uint64, lines []any)) {
	type record struct {
		region int32
		peer   int8
		tomb   bool
	}
	records := make([][]record, f.up()+1)
	for i := range f.regions {
		_, peers := f.members(i)
		for j, q := range peers {
			if s := q.StoreID; s <= f.up() {
				old := (s+100)%f.up() + 1
				records[s] = append(records[s], record{int32(i), int8(j), false})
				if !f.busy || old != peers[(j+1)%3].StoreID && old != peers[(j+2)%3].StoreID {
					records[old] = append(records[old], record{int32(i), int8(j), true})
				}
			}
		}
	}
	for store := uint64(1); store <= f.up(); store++ {
		lines, end := []any{f.head(store)}, &report.EndReport{StoreID: store}
		for _, r := range records[store] {
			more := f.lines(store, int(r.region), int(r.peer), r.tomb)
			end.Regions, end.Evidence = end.Regions+1, end.Evidence+uint64(len(more)-1)
			lines = append(lines, more...)
		}
		each(store, append(lines, end))
	}
}

func (f fleet) head(store uint64) *report.StoreReport {
	s := &report.StoreReport{ClusterID: 1, StoreID: store, Engine: report.EngineV1,
		APIVersion: "V1",
		MaxID:      uint64(f.regions) * 10, Consistent: f.consistent}
	if f.busy {
		s.NewestCommit, s.MaxTS, s.SafePoint = fleetEnd, fleetEnd, before(600_000)
		s.Fingerprint = replicastate.FingerprintOf(fmt.Append(nil, store))
		s.Disk = &report.Disk{ID: s.Fingerprint, Size: 4 << 40, Free: 3 << 40}
	}
	return s
}

// lines returns the lines of peer j of region i, or of its tombstone.
func (f fleet) lines(store uint64, i, j int, tomb bool) []any {
	id, peers := f.members(i)
	r := &raftstate.Region{ID: id, StartKey: f.key(i), EndKey: f.key(i + 1), Peers: peers,
		Epoch: raftstate.Epoch{ConfVer: 5, Version: uint64(i%7) + 1}}
	p := &report.PeerReport{StoreID: store, PeerRecords: &report.PeerRecords{RegionID: id,
		Region: r}}
	if f.busy {
		p.Fingerprint = replicastate.FingerprintOf(fmt.Append(nil, store, id))
	}
	if tomb {
		r.Epoch, p.State = raftstate.Epoch{ConfVer: 4, Version: 1}, raftstate.Tombstone
		p.NoRaft, p.NoApply, p.Reason = true, true, report.IsTombstone
		return []any{p}
	}
	begin, oldest, newest := uint64(100), mvcc.TS(1000), mvcc.TS(2000)
	written, lags := true, j == i%3 && i%2 == 1
	if f.busy {
		begin, oldest, newest = 100+uint64(i*31%1_000_000), before(9000), before(i%977)
		written, lags = i%70 < 7, lags && i%700 < 7
	} else {
		binary.BigEndian.PutUint64(p.Fingerprint[:], peers[j].ID)
	}
	last := begin + 1
	p.Log = []report.LogGroup{{First: last, Last: last, Term: 7, Kind: report.GroupAdmin,
		Admin: &raftstate.Admin{Type: raftstate.AdminCompactLog, CompactIndex: begin,
			CompactTerm: 6}}}
	write := func(n uint64, sum raftstate.WriteSum) {
		p.Log = append(p.Log, report.LogGroup{First: last + 1, Last: last + n, Term: 7,
			Kind: report.GroupWrite, Epoch: r.Epoch, Write: &sum})
		last += n
	}
	if written {
		write(19-uint64(replicastate.Btoi(lags)), raftstate.WriteSum{Records: 60, Versions: 20,
			MinCommitTS: oldest, MaxCommitTS: newest})
	}
	if lags {
		write(1, raftstate.WriteSum{Records: 3, Versions: 1, MinCommitTS: newest,
			MaxCommitTS: newest})
	}
	p.Bytes, p.Usable = 96<<20, true
	p.RaftNumbers = report.RaftNumbers{Truncated: raftstate.TruncatedState{Index: begin, Term: 6},
		Applied: last - uint64(replicastate.Btoi(lags)), AppliedTerm: 7, Last: last, LastTerm: 7,
		Commit: last, CommitTerm: 7, HardTerm: 8, HardCommit: last}
	if !f.busy || !written {
		return []any{p}
	}
	return []any{p,
		&report.Activity{StoreID: store, RegionID: id, Mark: newest, Bound: newest, Busy: true,
			PauseMS: 500,
			Tables:  []report.TableActivity{{Table: f.table(i), Last: newest, PauseMS: 500}}},
		&report.LoggedTxn{StoreID: store, StartTS: oldest - mvcc.TS(i), CommitTS: oldest,
			Keys: []raftstate.Key{f.row((i + 70) % f.regions)}}}
}

// input reads the reports as plan does.
func (f fleet) input() (in report.Input) {
	f.reports(func(_ uint64, lines []any) {
		for _, l := range lines {
			b, err := report.MarshalLine(l)
			if err == nil {
				err = in.Add(b)
			}
			if err != nil {
				panic(err)
			}
		}
	})
	if err := in.Close(); err != nil {
		panic(err)
	}
	return in
}

// answers returns the answers of a store to the questions of a plan. A commit follows each time.
func (f fleet) answers(store uint64, questions []report.Request) (all []*report.Answer) {
	for _, q := range questions {
		for _, s := range q.Stores {
			if s != store {
				continue
			}
			a := &report.Answer{StoreID: store, Question: q.ID,
				Fingerprint: f.head(store).Fingerprint, Value: json.RawMessage("{}")}
			if report.AskNewer.Is(q) {
				newer := &report.NewerTxns{Sample: new(txn.Sample)}
				newer.Sample.Add(fleetEnd)
				a.Value = newer
			}
			all = append(all, a)
		}
	}
	return all
}
