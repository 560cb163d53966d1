package describe_test

import (
	"context"
	"encoding/hex"
	"errors"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

func raftLog(t *testing.T, s *scan.Store, o describe.RaftLogOptions) (*describe.RaftLogResult,
	[]*describe.LogEntry) {
	t.Helper()
	res, err := describe.RaftLogOf(s, o.Region)
	if err != nil {
		t.Fatal(err)
	}
	var out []*describe.LogEntry
	if err := describe.RaftLog(context.Background(), s, res, o, func(e *describe.LogEntry) error {
		out = append(out, e)
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	if len(out) != res.Shown {
		t.Errorf("%d entries, %d shown", len(out), res.Shown)
	}
	return res, out
}

// Every entry of every log decodes, down to the records that it writes; what is applied is in the
// data, and the indexes are those of the region's state.
func TestRaftLogDecodesAndIsApplied(t *testing.T) {
	fixtures.Long(t)
	entries, applied, unapplied := 0, 0, 0
	for _, name := range fixtures.Names() {
		if fixtures.Refused(name) {
			continue
		}
		for _, dir := range fixtures.Stores(t, name) {
			s := open(t, name, dir)
			for _, r := range s.Regions {
				if !r.Live() {
					continue
				}
				res, log := raftLog(t, s, describe.RaftLogOptions{Region: r.ID, Full: true})
				d := res.Derived
				if len(res.Missing) > 0 || res.Bad > 0 ||
					uint64(len(log)) != d.Last-d.Truncated.Index {
					t.Errorf("%s%s region %d: %+v", name, dir, r.ID, res)
				}
				entries += len(log)
				if d.Last > d.Applied {
					unapplied++
					if res.Unapplied.Entries() != int(d.Last-d.Applied) {
						t.Errorf("%s%s region %d: tail of %d entries, %+v", name, dir, r.ID,
							res.Unapplied.Entries(), d)
					}
				}
				for _, e := range log {
					for _, q := range e.Requests {
						if q.Error != "" || q.Op == raftstate.OpPut && q.ValueBytes == 0 {
							t.Fatalf("%s%s region %d entry %d: %+v", name, dir, r.ID, e.Index, q)
						}
						if name == "single-default" && e.Status == describe.EntryApplied &&
							q.Op == raftstate.OpPut && q.CF == scan.CFWrite {
							applied++
							inData(t, s, q)
						}
					}
				}
			}
		}
	}
	t.Logf("%d entries, %d tails, %d write records compared", entries, unapplied, applied)
	if entries == 0 || applied == 0 || unapplied == 0 {
		t.Error("the fixtures have nothing to look at")
	}
}

// inData looks an applied write record up in the write column family.
func inData(t *testing.T, s *scan.Store, q describe.LogRequest) {
	t.Helper()
	user, err := hex.DecodeString(q.Key)
	if err != nil {
		t.Fatal(err)
	}
	r, err := describe.Key(s, describe.KeyQuery{User: user})
	if err != nil {
		t.Fatal(err)
	}
	for _, w := range r.Writes {
		if w.CommitTS == q.CommitTS {
			if w.StartTS != q.Write.StartTS || w.Type != q.Write.Type && !w.OverlappedRollback {
				t.Errorf("key %s at %s: %+v in the log, %+v in the data", q.Key, q.CommitTS,
					q.Write, w)
			}
			return
		}
	}
	// A rollback that is not protected makes room for the next one of its key.
	if q.Write.Type != "rollback" {
		t.Errorf("key %s: no version at %s", q.Key, q.CommitTS)
	}
}

func TestRaftLogOptions(t *testing.T) {
	s := open(t, "single-default", "/data")
	_, log := raftLog(t, s, describe.RaftLogOptions{Region: 4, From: 370, To: 372})
	var got []uint64
	for _, e := range log {
		got = append(got, e.Index)
	}
	if d := cmp.Diff([]uint64{370, 371, 372}, got); d != "" {
		t.Error(d)
	}
	var res *describe.RaftLogResult
	cut := 0
	for _, e := range log {
		for _, q := range e.Requests {
			if q.Truncated {
				cut++
			}
			if q.Write != nil && q.Write.ShortValue != nil && len(*q.Write.ShortValue) > 64 {
				t.Errorf("value of %d bytes", len(*q.Write.ShortValue)/2)
			}
		}
	}
	if cut == 0 {
		t.Error("no value was cut")
	}
	// What was compacted away and still lies in the engine can be asked for, and is no part of the
	// log; what lies nowhere is missing only inside the log.
	if res, log = raftLog(t, s, describe.RaftLogOptions{Region: 4, From: 1, To: 210}); len(
		res.Missing) != 0 || len(log) != 4 {
		t.Errorf("%d entries, missing %v", len(log), res.Missing)
	}
	if res, log = raftLog(t, s, describe.RaftLogOptions{Region: 4, From: 370, To: 1 << 40}); len(
		res.Missing) != 0 || len(log) != 7 {
		t.Errorf("%d entries, missing %v", len(log), res.Missing)
	}
	if _, log = raftLog(t, s, describe.RaftLogOptions{Region: 4, Unapplied: true}); len(log) != 0 {
		t.Errorf("tail of %d entries", len(log))
	}
	if _, err := describe.RaftLogOf(s, 999); !errors.Is(err, errs.ErrUsage) {
		t.Errorf("%v", err)
	}
}

// The summary of unapplied entries: a region that was left with entries which are committed
// nowhere.
func TestRaftLogUnapplied(t *testing.T) {
	s := open(t, "multi3-merging-late", "/store0")
	res, log := raftLog(t, s, describe.RaftLogOptions{Region: 93, Unapplied: true})
	if len(log) != 1 || log[0].Status != describe.EntryUncommitted ||
		log[0].Index != res.Derived.Last || res.State != "Normal" {
		t.Fatalf("%+v %+v", res, log)
	}
	if res.Unapplied.Entries() != 1 || res.Unapplied.CommittedPart.Entries != 0 ||
		res.Unapplied.EpochAfter == (raftstate.Epoch{}) {
		t.Errorf("%+v", res.Unapplied)
	}
	if res.Unapplied.MinCommitTS > res.Unapplied.MaxCommitTS ||
		res.Unapplied.MinCommitTS != mvcc.TS(res.Unapplied.UncommittedPart.MinCommitTS) {
		t.Errorf("%+v", res.Unapplied)
	}
}
