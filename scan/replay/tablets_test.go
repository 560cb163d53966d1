package replay_test

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"
	"github.com/pingcap/kvproto/pkg/raft_serverpb"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/scan/replay"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

// raftLog changes the raft log of a fixture. A function that is nil changes nothing.
type raftLog struct {
	drop    []uint64                                             // regions without records
	record  func(region uint64, key string, value []byte) []byte // nil: delete it
	entries func(region uint64, list []raftstate.Entry) []raftstate.Entry
	waits   bool // a message has made a peer of a region, and it has no snapshot yet
	stray   bool // the id 0, which is no region, has a raft state
}

func (l raftLog) write(t *testing.T, fs fsys.FS, dir string) {
	t.Helper()
	log, rep, err := raftlog.Open(fs, dir, raftlog.Options{})
	if err != nil {
		t.Fatal(err)
	}
	b := &raftlog.Batch{}
	for _, id := range log.Groups() {
		if slices.Contains(l.drop, id) {
			continue
		}
		for _, key := range log.Keys(id) {
			v, _ := log.Value(id, key)
			if l.record != nil {
				v = l.record(id, string(key), v)
			}
			if v != nil {
				err = errors.Join(err, b.Put(id, key, v))
			}
		}
		var list []raftstate.Entry
		err = errors.Join(err, log.Entries(id, 0, ^uint64(0), func(e raftstate.Entry) error {
			e, err := raftstate.ParseEntry(bytes.Clone(e.Raw))
			list = append(list, e)
			return err
		}))
		if l.entries != nil {
			list = l.entries(id, list)
		}
		if len(list) > 0 {
			err = errors.Join(err, b.Entries(id, list))
		}
	}
	if l.waits {
		state := &raft_serverpb.RegionLocalState{Region: &metapb.Region{Id: 999,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: 9, Version: 999},
			Peers:       []*metapb.Peer{{Id: 9991, StoreId: 1}, {Id: 9992, StoreId: 2}}}}
		v, e := state.Marshal()
		err = errors.Join(err, e, b.Put(999, []byte("\x03\x00\x00\x00\x00\x00\x00\x00\x00"), v))
	}
	if l.stray {
		state, _, _ := log.RaftState(6)
		err = errors.Join(err, b.Put(0, []byte("R"), state))
	}
	for _, f := range rep.Files {
		err = errors.Join(err, fs.Remove(f.Path))
	}
	var out bytes.Buffer
	_, _, e := raftlog.WriteLog(&out, 1, 1, b)
	err = errors.Join(err, e, fsys.WriteFileSync(fs, dir+"/0000000000000001.raftlog", out.Bytes(),
		""))
	if err != nil {
		t.Fatal(err)
	}
}

const (
	splitOf2 = "\x00\x00\x00\x00\x00\x00\x01\x1A"
	splitOf4 = "\x00\x00\x00\x00\x00\x00\x00\xBB"
)

// unstored deletes what the last two splits of the fixture have stored about the old regions.
func unstored(_ uint64, key string, value []byte) []byte {
	if strings.HasSuffix(key, splitOf2) || strings.HasSuffix(key, splitOf4) {
		return nil
	}
	return value
}

// unflushed is unstored, and the families of region 4 have nothing of its log.
func unflushed(families string) func(uint64, string, []byte) []byte {
	return func(region uint64, key string, value []byte) []byte {
		if region == 4 && key[0] == 6 && strings.Contains(families, key[1:2]) {
			return []byte{0, 0, 0, 0, 0, 0, 0, 5}
		}
		return unstored(region, key, value)
	}
}

// relied: region 4 has flushed its newest tablet, so that TiKV does not start with the older one.
func relied(region uint64, key string, value []byte) []byte {
	if region == 4 && key == "\x06\x03"+splitOf4 {
		return []byte(splitOf4)
	}
	return value
}

// merge appends a committed merge to the log of region 6.
func merge(region uint64, list []raftstate.Entry) []raftstate.Entry {
	if region != 6 {
		return list
	}
	last := list[len(list)-1]
	cmd := &raft_cmdpb.RaftCmdRequest{
		Header: &raft_cmdpb.RaftRequestHeader{RegionId: 6,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: 3}},
		AdminRequest: &raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_CommitMerge,
			CommitMerge: &raft_cmdpb.CommitMergeRequest{Source: &metapb.Region{Id: 4}}}}
	data, err := cmd.Marshal()
	if err != nil {
		panic(err)
	}
	raw, err := (&eraftpb.Entry{Index: last.Index, Term: last.Term, Data: data}).Marshal()
	if err != nil {
		panic(err)
	}
	e, err := raftstate.ParseEntry(raw)
	if err != nil {
		panic(err)
	}
	return append(list[:len(list)-1:len(list)-1], e)
}

// A reader sees what clients read, however far TiKV had come with flushes and splits. If something
// is missing, the damage says so.
func TestTabletsEqualWhatClientsRead(t *testing.T) {
	children := []uint64{8, 10, 12, 14}
	newest := []string{"2_282", "4_187"}
	born := []string{"8_5", "10_5", "split_12_5", "split_14_5"}
	for _, c := range []struct {
		name    string
		log     *raftLog
		without []string // tablets
		damage  string   // name of the only problem; the rows can differ then
	}{
		{name: "as it is"},
		{name: "the log written anew", log: &raftLog{}},
		{name: "older tablets", without: newest},
		{name: "splits not stored", log: &raftLog{record: unstored}},
		{name: "splits not stored, older tablets", log: &raftLog{record: unstored},
			without: newest},
		{name: "new regions not stored", log: &raftLog{record: unstored, drop: children}},
		{name: "splits not applied", log: &raftLog{record: unstored, drop: children},
			without: slices.Concat(newest, born)},
		{name: "nothing flushed", log: &raftLog{record: unflushed("\x00\x01\x02\x03")},
			without: newest},
		{name: "one family flushed", log: &raftLog{record: unflushed("\x00\x01\x03")},
			without: newest},
		{name: "a peer waits for its snapshot", log: &raftLog{waits: true}},
		{name: "a raft state among the records of the store", log: &raftLog{stray: true}},
		{name: "a tablet is missing", without: []string{"6_5"}, damage: "damaged-file"},
		{name: "a tablet is missing that TiKV relies on", damage: "damaged-file",
			without: []string{"4_187"}, log: &raftLog{record: relied}},
		{name: "a region state is missing", damage: "raft-log-damage",
			log: &raftLog{record: func(region uint64, key string, value []byte) []byte {
				if region == 6 && key[0] == 3 {
					return nil
				}
				return value
			}}},
		{name: "a merge", log: &raftLog{entries: merge}, damage: "tail-stops"},
		{name: "a gap in the log", damage: "tail-stops", log: &raftLog{
			entries: func(region uint64, list []raftstate.Entry) []raftstate.Entry {
				if region == 6 {
					return list[10:]
				}
				return list
			}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			mem := fixtures.Mem(t, "tablets-v2")
			fs := memfs.New(mem)
			if c.log != nil {
				c.log.write(t, fs, "/data/raft-engine")
			}
			for _, name := range c.without {
				if err := mem.RemoveAll("/data/tablets/" + name); err != nil {
					t.Fatal(err)
				}
			}
			s := openTablets(t, mem)
			var damage []string
			for _, p := range s.Damage() {
				damage = append(damage, p.Name())
				t.Log(p.Where(), problem.What(p))
			}
			if strings.Join(damage, " ") != c.damage {
				t.Errorf("damage %v, want %q", damage, c.damage)
			}
			for ts, want := range fixtures.Expect(t, "tablets-v2") {
				if got := rows(t, s, ts); c.damage == "" && !bytes.Equal(got, want) {
					t.Errorf("at %s: %d lines, want %d", ts, bytes.Count(got, []byte("\n")),
						bytes.Count(want, []byte("\n")))
				}
			}
		})
	}
}

func openTablets(t *testing.T, mem *vfs.MemFS) *scan.Store {
	t.Helper()
	s, err := scan.Open(memfs.New(mem), "/data", scan.Options{Tablets: replay.Tablets})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

func rows(t *testing.T, s *scan.Store, ts string) []byte {
	t.Helper()
	at, err := strconv.ParseUint(ts, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	v, err := s.NewView(mvcc.TS(at))
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	if _, err := viewdump.Write(context.Background(), v, &b, viewdump.Options{}); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}
