// Package audit edits fixtures into what TiDB leaves besides small transactions: large ones, rare
// ones, DDL, imports and counters. It runs the program on them, and reads the rows of the result.
package audit

import (
	"encoding/binary"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/engine/rocks/manifest"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
	"github.com/tikv-repair/tikv-repair/tests/records"
)

var disk = fsys.NewOS()

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var program string

func TestMain(m *testing.M) {
	dir, err := os.MkdirTemp("", "audit")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	program = filepath.Join(dir, "tikv-repair")
	if err := build(program); err != nil {
		log.Fatal(err)
	}
	m.Run()
}

// build compiles the program into a file.
func build(file string, flags ...string) error {
	args := append([]string{"build", "-trimpath", "-buildvcs=false", "-o", file}, flags...)
	cmd := exec.Command("go", append(args, "../../cmd/tikv-repair")...)
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w\n%s", err, out)
	}
	return nil
}

// tool runs the program in dir, and returns its standard output. It must end with status.
func tool(t *testing.T, dir string, status int, args ...string) string {
	t.Helper()
	cmd := exec.Command(program, args...)
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = dir, &stderr
	cmd.Env = append(cmd.Environ(), "HOME="+t.TempDir()) // gets the deleted rows if dir is a store
	out, err := cmd.Output()
	if args[0] != "dump" {
		t.Logf("$ tikv-repair %s\n%s", strings.Join(args, " "), out)
	}
	if cmd.ProcessState.ExitCode() != status {
		t.Fatalf("%s: %v, want status %d\n%s", args[0], err, status, &stderr)
	}
	return string(out)
}

func verified(out string) bool { return strings.Contains(out, "Done and verified") }

// count returns the rows of a table with handles from 1<<32 on, as dump prints them.
func count(dump string, table int64) int {
	return strings.Count("\n"+dump, fmt.Sprintf("\n%X", row(table, 0)[:15]))
}

// row returns the key of a row that no fixture has.
func row(table int64, n int) []byte {
	k := binary.BigEndian.AppendUint64([]byte("t"), uint64(table)^1<<63)
	return binary.BigEndian.AppendUint64(append(k, "_r"...), uint64(1<<32+n)^1<<63)
}

func rows(table int64, from, to int) (keys [][]byte) {
	for i := from; i < to; i++ {
		keys = append(keys, row(table, i))
	}
	return keys
}

func after(ts mvcc.TS, d time.Duration) mvcc.TS { return ts + mvcc.TS(d.Milliseconds()<<18) }

// command is one log entry. A record without a value is a deletion. nil is a CompactLog.
type command []report.Record

func prewrite(start mvcc.TS, primary []byte, keys ...[]byte) (c command) {
	l := mvcc.Lock{Type: 'P', Primary: primary, StartTS: start, TTL: 3000, HasShortValue: true,
		ShortValue: []byte("v")}
	for _, k := range keys {
		c = append(c, report.Record{CF: scan.CFLock, Key: mvcc.LockKey(k), Value: records.Lock(l)})
	}
	return c
}

func version(key []byte, start, commit mvcc.TS) report.Record {
	w := mvcc.Write{Type: 'P', StartTS: start, HasShortValue: true, ShortValue: []byte("v")}
	return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, commit), Value: w.Append(nil)}
}

func commit(start, ts mvcc.TS, keys ...[]byte) (c command) {
	for _, k := range keys {
		c = append(c, version(k, start, ts), report.Record{CF: scan.CFLock, Key: mvcc.LockKey(k)})
	}
	return c
}

// receive lets a store log and apply commands, by the table whose region gets them. With settle,
// each other region gets a CompactLog, as TiKV sends one some seconds after the last write.
func receive(t *testing.T, dir string, settle bool, byTable map[int64][]command) {
	t.Helper()
	s, err := scan.Open(disk, dir, scan.Options{Mode: fsys.LockExclusive})
	must(t, err)
	byRegion := map[uint64][]command{}
	for table, list := range byTable {
		r, ok := s.RegionFinder().Find(mvcc.LockKey(row(table, 0)))
		if !ok {
			t.Fatalf("%s has no replica of table %d", dir, table)
		}
		byRegion[r.ID] = list
	}
	var b raftlog.Batch
	var records []report.Record
	for _, r := range s.LiveRegions() {
		list := byRegion[r.ID]
		if list == nil && settle {
			list = []command{nil}
		} else if list == nil {
			continue
		}
		st, err := s.RaftStateOf(r.ID)
		must(t, err)
		hard, epoch, last := st.HardState, r.State.Region.Epoch, st.LastIndex
		truncated, data := r.Apply.TruncatedState, map[string]report.Record{}
		var entries []raftstate.Entry
		for _, c := range list {
			cmd := &raft_cmdpb.RaftCmdRequest{Header: &raft_cmdpb.RaftRequestHeader{RegionId: r.ID,
				RegionEpoch: &metapb.RegionEpoch{ConfVer: epoch.ConfVer, Version: epoch.Version}}}
			if c == nil {
				if len(entries) > 1 { // TiKV leaves the last entry
					truncated = raftstate.TruncatedState{Index: last - 1, Term: hard.Term}
				}
				cmd.AdminRequest = &raft_cmdpb.AdminRequest{
					CmdType: raft_cmdpb.AdminCmdType_CompactLog,
					CompactLog: &raft_cmdpb.CompactLogRequest{CompactIndex: truncated.Index,
						CompactTerm: truncated.Term}}
			}
			for _, p := range c {
				q := &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Put,
					Put: &raft_cmdpb.PutRequest{Cf: p.CF, Key: p.Key[1:], Value: p.Value}}
				data[p.CF+string(p.Key)] = p
				if p.Value == nil {
					delete(data, p.CF+string(p.Key))
					q = &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Delete,
						Delete: &raft_cmdpb.DeleteRequest{Cf: p.CF, Key: p.Key[1:]}}
				}
				cmd.Requests = append(cmd.Requests, q)
			}
			body, err := cmd.Marshal()
			must(t, err)
			last++
			raw, err := (&eraftpb.Entry{Term: hard.Term, Index: last, Data: body}).Marshal()
			must(t, err)
			e, err := raftstate.ParseEntry(raw)
			must(t, err)
			entries = append(entries, e)
		}
		must(t, b.Entries(r.ID, entries))
		hard.Commit = last
		next, err := st.With(hard, last)
		must(t, err)
		must(t, b.PutState(r.ID, next))
		a, err := raftstate.ParseRaftApplyState(r.Apply.WithApplied(last, last, hard.Term))
		must(t, err)
		a, err = a.WithTruncated(truncated)
		must(t, err)
		for _, p := range data {
			records = append(records, p)
		}
		records = append(records,
			report.Record{CF: scan.CFRaft, Key: raftstate.ApplyStateKey(r.ID), Value: a.Raw})
	}
	p, err := raftlog.PlanEdit(s.Raft, &b, time.Now())
	must(t, err)
	tx, err := journal.Begin(disk, dir, "written", "test", "plan", p.Dirs(), time.Now())
	must(t, err)
	must(t, p.Stage(tx))
	must(t, tx.Stage())
	must(t, tx.Publish())
	must(t, tx.Finish(nil))
	must(t, tx.Discard())
	must(t, s.Close())
	must(t, many.Put(disk, dir, records...))
}

// end is later than all timestamps of tidb-tables.
const end = mvcc.TS(471397457498210305)

// later is after all that the tests write.
var later = after(end, 2*time.Hour).String()

// survivors spreads tidb-tables over five stores, and returns the directory with s1 and s4. Each
// region has a replica on one of them. only1, only4 and both are tables in regions of their own.
func survivors(t *testing.T) (dir string, only1, only4, both int64) {
	dir = t.TempDir()
	var dirs []string
	for i := range 5 {
		one, name := filepath.Join(dir, "unpacked"), filepath.Join(dir, fmt.Sprint("s", i+1))
		fixtures.DirAt(t, "tidb-tables", one)
		must(t, os.Rename(filepath.Join(one, "data"), name))
		must(t, os.Remove(filepath.Join(name, "last_tikv.toml")))
		must(t, os.RemoveAll(one))
		dirs = append(dirs, name)
	}
	must(t, many.Spread(disk, dirs))
	s, err := scan.Open(disk, dirs[0], scan.Options{})
	must(t, err)
	defer s.Close()
	for _, table := range []int64{112, 114, 116, 118, 120, 122, 124} {
		r, here := s.RegionFinder().Find(mvcc.LockKey(row(table, 0)))
		switch _, there := r.State.Region.PeerOn(4); {
		case !here:
			only4 = table
		case there:
			both = table
		default:
			only1 = table
		}
	}
	return dir, only1, only4, both
}

var lost = []string{"recover", "--failed-stores", "2,3,5", "--to-ts", "consistent", "--safe-point",
	end.String(), "--yes", "s1", "s4"}

// deleteSSTs takes SSTs out of a store, as RocksDB's DeleteFilesInRange does.
func deleteSSTs(t *testing.T, dir string, chosen func(path string) bool) {
	s, err := scan.Open(disk, dir, scan.Options{Mode: fsys.LockExclusive})
	must(t, err)
	defer s.Close()
	next, err := s.DB.FreeNumber()
	must(t, err)
	change := rocks.Change{LastSeq: s.DB.LastSeq, NextNumber: next + 1}
	for _, cf := range []string{scan.CFDefault, scan.CFLock, scan.CFWrite} {
		for _, f := range s.DB.CF(cf).Files() {
			if chosen(s.DB.TablePath(f.Number)) {
				change.Delete = append(change.Delete, rocks.Deleted{CF: cf, LevelFile: f})
			}
		}
	}
	_, records, err := s.DB.Draft(change, next)
	must(t, err)
	name := manifest.ManifestName(next)
	must(t, manifest.Write(disk, filepath.Join(s.DB.Dir, name), records, s.DB.State.Path))
	must(t, os.WriteFile(filepath.Join(s.DB.Dir, "CURRENT"), []byte(name+"\n"), 0o644))
	must(t, os.Remove(s.DB.State.Path))
	for _, f := range change.Delete {
		must(t, os.Remove(s.DB.TablePath(f.Number)))
	}
}
