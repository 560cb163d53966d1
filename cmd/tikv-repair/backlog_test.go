package main

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/internal/inspect/diskusage"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/leftovers"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// busyStore is a store in /data whose raft-engine gets more files.
type busyStore struct {
	withPDs
	region scan.Region // the first one
	state  raftstate.RaftLocalState
	last   raftlog.FileReport // of the append queue
}

func newBusyStore(t *testing.T) *busyStore {
	b := &busyStore{withPDs: withPDs{t, fixtures.Mem(t, "single-default")}}
	s, err := scan.Open(memfs.New(b.mem), "/data", scan.Options{})
	b.must(err)
	defer s.Close()
	b.region = s.Regions[slices.IndexFunc(s.Regions,
		func(r scan.Region) bool { return r.Live() && len(r.State.Region.StartKey) == 0 })]
	state, err := s.RaftStateOf(b.region.ID)
	b.must(err)
	b.state, b.last = *state, s.RaftReport.Files[len(s.RaftReport.Files)-1]
	b.must(memfs.New(b.mem).Truncate(b.last.Path, b.last.Valid))
	return b
}

func (b *busyStore) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func raftLogPath(seq uint64) string {
	return "/data/raft-engine/" + raftlog.FileName(raftlog.Append, seq)
}

func (b *busyStore) writeFile(seq uint64, batch *raftlog.Batch) {
	var file bytes.Buffer
	_, _, err := raftlog.WriteLog(&file, b.last.Version, seq, batch)
	b.must(err)
	b.must(fsys.WriteFileSync(memfs.New(b.mem), raftLogPath(seq), file.Bytes(), ""))
}

// commit appends committed commands to the log of the region, in the next file.
func (b *busyStore) commit(commands ...*raft_cmdpb.RaftCmdRequest) {
	var entries []raftstate.Entry
	hard, epoch := b.state.HardState, b.region.State.Region.Epoch
	hard.Commit = b.state.LastIndex
	for _, c := range commands {
		hard.Commit++
		c.Header = &raft_cmdpb.RaftRequestHeader{RegionId: b.region.ID,
			RegionEpoch: &metapb.RegionEpoch{ConfVer: epoch.ConfVer, Version: epoch.Version}}
		data, err := c.Marshal()
		b.must(err)
		raw, err := (&eraftpb.Entry{Term: hard.Term, Index: hard.Commit, Data: data}).Marshal()
		b.must(err)
		e, err := raftstate.ParseEntry(raw)
		b.must(err)
		entries = append(entries, e)
	}
	var batch raftlog.Batch
	var err error
	b.state, err = b.state.With(hard, hard.Commit)
	b.must(err)
	b.must(batch.Entries(b.region.ID, entries))
	b.must(batch.PutState(b.region.ID, b.state))
	b.last.Seq++
	b.writeFile(b.last.Seq, &batch)
}

// largeRows returns transactions of 1 MiB each, whose keys begin with a byte that sorts first.
func largeRows(n int) (all []*raft_cmdpb.RaftCmdRequest) {
	value := make([]byte, 1<<20)
	put := func(cf string, row int, ts mvcc.TS, value []byte) *raft_cmdpb.Request {
		key := mvcc.DataKey(binary.BigEndian.AppendUint64([]byte{1}, uint64(row)), ts)[1:]
		return &raft_cmdpb.Request{CmdType: raft_cmdpb.CmdType_Put,
			Put: &raft_cmdpb.PutRequest{Cf: cf, Key: key, Value: value}}
	}
	for row := range n {
		all = append(all, &raft_cmdpb.RaftCmdRequest{Requests: []*raft_cmdpb.Request{
			put(scan.CFDefault, row, 10, value),
			put(scan.CFWrite, row, 11, mvcc.Write{Type: mvcc.WritePut, StartTS: 10}.Append(nil))}})
	}
	return all
}

func (b *busyStore) space() *diskusage.Report {
	var reports []*diskusage.Report
	b.must(json.Unmarshal(b.run(0, "inspect --space --json /data"), &reports))
	return reports[0]
}

func TestCheckLeadsFromABacklogToApplyTail(t *testing.T) {
	fixtures.Long(t)
	b := newBusyStore(t)
	b.commit(largeRows(2)...)
	b.run(0, "check --quick /data", "!raft-backlog", "!apply-tail")
	b.commit(largeRows(128)...)
	largest := fmt.Sprintf("region %d (130.0MiB, 130 entries)", b.region.ID)
	b.run(0, "check --quick /data", "warning raft-backlog", largest)
	printed := printedCommands(string(b.run(0, "check /data", largest)))
	b.run(0, strings.Join(printed[len(printed)-1], " ")+" --yes", "apply-tail", "Done")
	b.run(0, "check /data", "!raft-backlog", "Result: no errors were found")
}

func TestCheckOffersNoApplyTailThatStopsAtOnce(t *testing.T) {
	fixtures.Long(t)
	b := newBusyStore(t)
	b.commit(&raft_cmdpb.RaftCmdRequest{AdminRequest: &raft_cmdpb.AdminRequest{
		CmdType: raft_cmdpb.AdminCmdType_BatchSplit,
		Splits: &raft_cmdpb.BatchSplitRequest{Requests: []*raft_cmdpb.SplitRequest{
			{SplitKey: []byte{2}, NewRegionId: 9000, NewPeerIds: []uint64{9001}}}}}})
	stop := fmt.Sprintf("entry %d of region %d", b.state.LastIndex, b.region.ID)
	b.commit(largeRows(128)...)
	b.run(0, "check --quick /data", "raft-backlog", stop, "!tikv-repair apply-tail")
}

func TestSpaceNamesTheLargestLogs(t *testing.T) {
	t.Parallel()
	b := newBusyStore(t)
	b.commit(largeRows(3)...)
	log := b.space().RaftLog
	if log == nil || len(log.Largest) != min(log.Regions, 5) {
		t.Fatalf("%+v", log)
	}
	if first := log.Largest[0]; first.Region != b.region.ID || first.Unapplied>>20 != 3 ||
		first.Bytes < first.Unapplied || log.Bytes <= first.Bytes {
		t.Errorf("%+v", log)
	}
	b.run(0, "inspect --space /data", fmt.Sprint("region ", b.region.ID), "3.0MiB unapplied")
	withPDs{t, fixtures.Mem(t, "single-raftdb")}.run(0, "inspect --space /data", "The largest logs")
}

// leaveGap copies the records of the store into a file after a gap in the numbers, as a rewrite and
// a large purge do. It leaves out the regions in without.
func (b *busyStore) leaveGap(without ...uint64) (before []string) {
	before = b.filesIn("/data/raft-engine", ".raftlog")
	leftovers.LargePurge(without...).Leave(b.t, memfs.New(b.mem), "/data")
	return slices.DeleteFunc(before, func(path string) bool { return path == reservedFile })
}

var reservedFile = raftLogPath(1) + ".reserved"

func TestSpaceOfReservedAndPurgedFiles(t *testing.T) {
	t.Parallel()
	b := newBusyStore(t)
	b.must(fsys.WriteFileSync(memfs.New(b.mem), reservedFile, make([]byte, 3<<20), ""))
	want := map[diskusage.Kind][]string{diskusage.Reserved: {reservedFile},
		diskusage.Purged: b.leaveGap()}
	got := map[diskusage.Kind][]string{}
	for _, g := range b.space().Groups {
		for _, f := range g.Files {
			got[g.Kind] = append(got[g.Kind], f.Path)
		}
	}
	for kind, paths := range want {
		if !slices.Equal(got[kind], paths) {
			t.Errorf("%s: got %q, want %q", kind, got[kind], paths)
		}
	}
	b.run(0, "clean --space --yes /data", "keeps for reuse", "has purged")
	b.run(0, "check /data", "Result: no errors were found")
	b.run(0, "clean --space --yes /data", "Nothing to delete")
}

func TestSpaceKeepsTheFilesBeforeALostOne(t *testing.T) {
	t.Parallel()
	for why, lose := range map[string]func(*busyStore){
		"is incomplete": func(b *busyStore) { b.leaveGap(b.region.ID) },
		// The later files are complete by the start rules, because nothing newer was applied.
		"the newest raft state": func(b *busyStore) {
			b.leaveGap()
			b.commit(largeRows(1)...)
		},
	} {
		b := newBusyStore(t)
		lose(b)
		b.run(0, "inspect --space /data", "a file may be lost", why, "!has purged")
		before := fixtures.Tree(t, b.mem, "/data/raft-engine", "")
		b.run(0, "clean --space --yes /data")
		fixtures.SameTree(t, why, fixtures.Tree(t, b.mem, "/data/raft-engine", ""), before)
	}
}
