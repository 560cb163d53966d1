package mend_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/engine/rocks/ikey"
	"github.com/tikv-repair/tikv-repair/internal/repair/regionedit"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/edits"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

// late is later than all timestamps of the fixtures. Those of the cases count from here.
const late = mvcc.TS(480000000000000000)

type requests = []*raft_cmdpb.Request

func putRecord(cf string, key, value []byte) *raft_cmdpb.Request {
	return &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Put,
		Put: &raft_cmdpb.PutRequest{Cf: cf, Key: key[1:], Value: value}}
}

func versionKey(key string, ts mvcc.TS) []byte { return mvcc.DataKey([]byte(key), late+ts) }

// commits is a one-phase commit of a value in the default column family; "": of a Delete.
func commits(key string, ts mvcc.TS, value string) requests {
	w := mvcc.Write{Type: mvcc.WritePut, StartTS: late + ts - 1}
	if value == "" {
		w.Type = mvcc.WriteDelete
		return requests{putRecord(scan.CFWrite, versionKey(key, ts), w.Append(nil))}
	}
	return requests{putRecord(scan.CFDefault, versionKey(key, ts-1), []byte(value)),
		putRecord(scan.CFWrite, versionKey(key, ts), w.Append(nil))}
}

func locks(key string, ts mvcc.TS) requests {
	l := mvcc.Lock{Type: mvcc.LockDelete, Primary: []byte(key), StartTS: late + ts, TTL: 3000}
	return requests{putRecord(scan.CFLock, mvcc.LockKey([]byte(key)), records.Lock(l))}
}

func unlocks(key string) requests {
	return requests{{CmdType: raft_cmdpb.CmdType_Delete,
		Delete: &raft_cmdpb.DeleteRequest{Cf: scan.CFLock, Key: mvcc.LockKey([]byte(key))[1:]}}}
}

func dropsRange(from, to string, notify bool) requests {
	return requests{{CmdType: raft_cmdpb.CmdType_DeleteRange,
		DeleteRange: &raft_cmdpb.DeleteRangeRequest{Cf: scan.CFWrite, NotifyOnly: notify,
			StartKey: mvcc.LockKey([]byte(from))[1:], EndKey: mvcc.LockKey([]byte(to))[1:]}}}
}

// scene is what a store does between two flushes, in the region of the keys y0 to y9.
type scene struct {
	t *testing.T
	*regionedit.Edits
	r    scan.Region
	raft raftstate.RaftLocalState
	play func(*scene)
}

func (s *scene) plan(e *regionedit.Edits) error {
	s.Edits = e
	s.r, _ = e.Store.RegionFinder().Find(mvcc.LockKey([]byte("y0")))
	raft, err := e.Store.RaftStateOf(s.r.ID)
	must(s.t, err)
	s.raft = *raft
	s.play(s)
	e.Put(raftstate.ApplyStateKey(s.r.ID), s.r.Apply.Raw)
	return e.Batch.PutState(s.r.ID, s.raft)
}

// logs appends a command with an epoch that is some versions old. Without requests, a new leader
// appends its empty entry.
func (s *scene) logs(old uint64, list requests) {
	hard, epoch := s.raft.HardState, s.r.State.Region.Epoch
	e := eraftpb.Entry{Index: s.raft.LastIndex + 1}
	var err error
	if list == nil {
		hard.Term++
	} else {
		e.Data, err = (&raft_cmdpb.RaftCmdRequest{Requests: list,
			Header: &raft_cmdpb.RaftRequestHeader{RegionId: s.r.ID,
				RegionEpoch: &metapb.RegionEpoch{ConfVer: epoch.ConfVer,
					Version: epoch.Version - old}}}).Marshal()
		must(s.t, err)
	}
	e.Term = hard.Term
	raw, err := e.Marshal()
	must(s.t, err)
	parsed, err := raftstate.ParseEntry(raw)
	must(s.t, err)
	must(s.t, s.Batch.Entries(s.r.ID, []raftstate.Entry{parsed}))
	s.raft, err = s.raft.With(hard, e.Index)
	must(s.t, err)
}

// passes commits the log, and moves the applied index to its end.
func (s *scene) passes() {
	last := s.raft.LastIndex
	a, err := raftstate.ParseRaftApplyState(
		s.r.Apply.WithApplied(last, last, s.raft.HardState.Term))
	must(s.t, err)
	s.r.Apply = &a
	s.raft, err = s.raft.WithCommit(last)
	must(s.t, err)
}

// writes changes the data without a log entry.
func (s *scene) writes(list requests) {
	ov := s.Store.DB.NewOverlay()
	defer ov.Close()
	z := func(key []byte) []byte { return append([]byte{mvcc.DataPrefix}, key...) }
	for _, q := range list {
		switch {
		case q.Put != nil:
			must(s.t, ov.Add(q.Put.Cf, ikey.KindPut, z(q.Put.Key), q.Put.Value))
		case q.Delete != nil:
			must(s.t, ov.Add(q.Delete.Cf, ikey.KindDelete, z(q.Delete.Key), nil))
		default:
			d := q.DeleteRange
			must(s.t, ov.Add(d.Cf, ikey.KindRangeDelete, z(d.StartKey), z(d.EndKey)))
		}
	}
}

func (s *scene) applies(commands ...requests) {
	for _, list := range commands {
		s.logs(0, list)
		s.writes(list)
		s.passes()
	}
}

// collects deletes a record as GC does.
func (s *scene) collects(cf, key string, ts mvcc.TS) {
	s.writes(requests{{Delete: &raft_cmdpb.DeleteRequest{Cf: cf, Key: versionKey(key, ts)[1:]}}})
}

// snapshot replaces the log by a snapshot that has the effect of one more command.
func (s *scene) snapshot(list requests) {
	var err error
	s.raft, err = s.raft.With(s.raft.HardState, s.raft.LastIndex+1)
	must(s.t, err)
	s.writes(list)
	s.passes()
	a, err := s.r.Apply.WithTruncated(raftstate.TruncatedState{Index: s.raft.LastIndex,
		Term: s.raft.HardState.Term})
	must(s.t, err)
	s.r.Apply = &a
	s.Batch.Clean(s.r.ID)
}

func (w *world) plays(t *testing.T, n int, play func(*scene)) {
	t.Helper()
	if play != nil {
		must(t, edits.Forge(t.Context(), fixtures.Disk(w.mem), w.dir,
			now.Add(time.Duration(n-9)*time.Minute), (&scene{t: t, play: play}).plan))
	}
}

// The newest SST of a column family is lost. Its rows y0 and y9 come back from the raft log.
// Between them, the log has a command whose records must not come back, or must hide older
// ones.
func TestWhichEntriesCount(t *testing.T) {
	type play = func(*scene)
	put := func(s *scene) { s.applies(commits("y1", 2, "v")) }
	lock := func(s *scene) { s.applies(locks("y1", 2)) }
	for i, c := range []struct {
		name, cf, want      string
		before, lost, after play
	}{
		{name: "refused", lost: func(s *scene) { s.logs(1, commits("y1", 2, "v")); s.passes() }},
		{name: "superseded", lost: func(s *scene) {
			before := s.raft
			s.logs(0, commits("y1", 2, "v"))
			s.raft = before
			s.applies(nil)
		}},
		{name: "collected", lost: func(s *scene) { put(s); s.applies(commits("y1", 4, "")) },
			after: func(s *scene) { s.collects(scan.CFWrite, "y1", 4) }},
		{name: "range-deleted-in-the-lost-sst", before: put,
			lost: func(s *scene) { s.applies(dropsRange("y1", "y2", false)) }},
		{name: "deleted-in-a-snapshot", lost: func(s *scene) {
			put(s)
			s.snapshot(commits("y1", 4, ""))
		}},
		{name: "applied", want: " y1=v", lost: put},
		{name: "not-committed", after: func(s *scene) { s.logs(0, commits("y1", 2, "v")) }},
		{name: "deleted", lost: func(s *scene) { put(s); s.applies(commits("y1", 4, "")) }},
		{name: "delete-is-lost", before: put, lost: func(s *scene) { s.applies(commits("y1", 4, "")) }},
		{name: "value-collected", lost: put,
			after: func(s *scene) { s.collects(scan.CFDefault, "y1", 1) }},
		{name: "range-deleted", lost: put,
			after: func(s *scene) { s.applies(dropsRange("y1", "y2", false)) }},
		{name: "range-deleted-and-written-again", want: " y1=again", before: put,
			lost: func(s *scene) {
				s.applies(dropsRange("y1", "y2", false), commits("y1", 4, "again"))
			}},
		{name: "range-destroyed", lost: put,
			after: func(s *scene) { s.writes(dropsRange("y1", "y2", false)) }},
		{name: "range-destroyed-with-its-files", lost: put,
			after: func(s *scene) { s.logs(0, dropsRange("y1", "y2", true)); s.passes() }},
		{name: "value", cf: scan.CFDefault, want: " y1=v", lost: put},
		{name: "lock", cf: scan.CFLock, want: " y1=lock", lost: lock},
		{name: "ended-lock", cf: scan.CFLock, before: lock,
			lost: func(s *scene) { s.applies(unlocks("y1")) }},
		{name: "lock-ends-later", cf: scan.CFLock, lost: lock,
			after: func(s *scene) { s.applies(unlocks("y1")) }},
	} {
		for j, name := range []string{"single-default", "single-raftdb"} {
			if !fixtures.Takes(2*i+j, 5) {
				continue
			}
			t.Run(name+"-"+c.name, func(t *testing.T) {
				w := newWorld(t, store{name, "/data"})
				w.plays(t, 0, func(s *scene) { s.applies(unlocks("y0")) }) // flushes the fixture
				w.plays(t, 1, c.before)
				w.plays(t, 2, func(s *scene) {
					if c.lost != nil {
						c.lost(s)
					}
					s.applies(commits("y0", 8, "v"), commits("y9", 8, "v"))
				})
				file := w.newest(t, c.cf)
				w.plays(t, 3, c.after)
				w.lose(t, file)
				if got, want := w.played(t), "y0=v"+c.want+" y9=v"; got != want {
					t.Errorf("clients find %q, want %q", got, want)
				}
			})
		}
	}
}

// newest returns the newest SST of a column family; "": of the write records.
func (w *world) newest(t testing.TB, cf string) string {
	s := w.open(t)
	defer s.Close()
	if cf == "" {
		cf = scan.CFWrite
	}
	number := uint64(0)
	for _, f := range s.DB.CF(cf).Files() {
		number = max(number, f.Number)
	}
	return s.DB.TablePath(number)
}

// played returns the rows and locks of the keys y0 to y9, without unapplied entries.
func (w *world) played(t testing.TB) string {
	s := w.open(t)
	defer s.Close()
	all, out := w.visible(t, s), []string(nil)
	for i := range 10 {
		key := fmt.Sprint("y", i)
		if v, ok := all[fmt.Sprintf("row %X", key)]; ok {
			out = append(out, key+"="+v)
		}
		if _, ok := all[fmt.Sprintf("lock %X", mvcc.LockKey([]byte(key)))]; ok {
			out = append(out, key+"=lock")
		}
	}
	return strings.Join(out, " ")
}
