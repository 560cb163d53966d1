package logrestore

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/pingcap/kvproto/pkg/metapb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/raftlog"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/viewdump"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// logOf returns a log that begins at index 1. Each word is an entry: w3 writes at version 3 of the
// region, s3 splits it, e is empty, and x cannot be read. A leading + raises the term.
func logOf(t *testing.T,
	words []string) func(uint64, uint64, func(raftstate.Entry) error) error {
	return func(from, to uint64, fn func(raftstate.Entry) error) error {
		for i := from; i < to; i++ {
			word := strings.TrimPrefix(words[i-1], "+")
			e := raftstate.Entry{Index: i,
				Term: 1 + uint64(strings.Count(strings.Join(words[:i], ""), "+"))}
			switch word[0] {
			case 'x':
				return errs.Corruptf("log", 0, "wrong checksum")
			case 'w', 's':
				e.Data = command(t, word[0] == 's', uint64(word[1]-'0'))
			}
			if err := fn(e); err != nil {
				return err
			}
		}
		return nil
	}
}

func command(t *testing.T, split bool, version uint64) []byte {
	cmd := raft_cmdpb.RaftCmdRequest{Header: &raft_cmdpb.RaftRequestHeader{RegionId: 2,
		RegionEpoch: &metapb.RegionEpoch{ConfVer: 1, Version: version}}}
	if split {
		cmd.AdminRequest = &raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_BatchSplit,
			Splits: &raft_cmdpb.BatchSplitRequest{Requests: []*raft_cmdpb.SplitRequest{
				{SplitKey: []byte("m"), NewRegionId: 9, NewPeerIds: []uint64{10}}}}}
	} else {
		cmd.Requests = []*raft_cmdpb.Request{{CmdType: raft_cmdpb.CmdType_Put,
			Put: &raft_cmdpb.PutRequest{Key: []byte("k"), Value: []byte("v")}}}
	}
	b, err := cmd.Marshal()
	must(t, err)
	return b
}

// In want, > joins neighbours, and | is a hole: no entry before it counts.
func TestSegments(t *testing.T) {
	for _, c := range []struct{ what, log, want string }{
		{"writes", "w3 w3 +e w3", "|1-4@3"},
		{"a split", "w3 s3 w4", "|1-2@3>3-3@4"},
		{"a write that the split has overtaken", "w3 s3 w3 w4", "|1-2@3>3-4@4 refused [3]"},
		{"an unreadable entry", "w3 x w3", "|1-1@3|3-3@3"},
		{"a split is missing", "w3 w4", "|1-1@3|2-2@4"},
		{"the first entry of a leader is missing", "w3 +w3", "|1-1@3|2-2@3"},
	} {
		words := strings.Fields(c.log)
		run := raftlog.Run{First: 1, Last: uint64(len(words)), Entries: logOf(t, words)}
		h := history{Past: &raftlog.Past{Runs: map[uint64][]raftlog.Run{2: {run}}},
			s: &scan.Store{}, logs: map[uint64][]*segment{}}
		segments := h.segments(2)
		must(t, h.err)
		got := ""
		for _, g := range segments {
			joint := ">"
			if g.before == nil {
				joint = "|"
			}
			got += fmt.Sprintf("%s%d-%d@%d", joint, g.first, g.last, g.version)
			if g.refused != nil {
				got += fmt.Sprint(" refused ", g.refused)
			}
		}
		if got != c.want {
			t.Errorf("%s: %s, want %s", c.what, got, c.want)
		}
	}
}

func open(t *testing.T, fs fsys.FS) *scan.Store {
	t.Helper()
	s, err := scan.Open(fs, "/data", scan.Options{History: true, SkipDamage: true,
		Logs: rocks.LogsCut, Manifest: rocks.ManifestMended})
	must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

// A store without SSTs loses its write-ahead log. The compacted entries have the regions, and the
// rows.
func TestCatchUp(t *testing.T) {
	const name = "single-default"
	fs := fixtures.Disk(fixtures.Mem(t, name))
	intact := open(t, fs)
	if c, err := (&Logs{Store: intact}).PlanCatchUp(); c != nil || err != nil {
		t.Fatalf("an intact store has to catch up: %v", err)
	}
	regions := intact.Regions
	must(t, intact.Close())
	names, err := fs.List("/data/db")
	must(t, err)
	for _, n := range names {
		if strings.HasSuffix(n, ".log") {
			b, err := fsys.ReadFile(fs, "/data/db/"+n, fsys.LargeFile)
			must(t, err)
			must(t, fsys.WriteFileSync(fs, "/data/db/"+n, b[:len(b)/10], ""))
		}
	}

	s := open(t, fs)
	at := fixtures.Facts(t, name).T1
	complete := func() bool {
		v, err := s.NewView(mvcc.TS(at))
		must(t, err)
		var rows bytes.Buffer
		_, err = viewdump.Write(t.Context(), v, &rows, viewdump.Options{Bad: func(error) {}})
		must(t, err)
		return bytes.Equal(rows.Bytes(), fixtures.ExpectAt(t, name, at))
	}
	if complete() {
		t.Fatal("the damage has lost no row")
	}
	c, err := (&Logs{Store: s}).PlanCatchUp()
	if c == nil {
		t.Fatalf("no plan: %v", err)
	}
	_, records, err := c.Apply()
	must(t, err)
	if records == 0 || !complete() || len(s.Regions) != len(regions) {
		t.Errorf("%d records came back; all rows: %t; %d of %d regions", records, complete(),
			len(s.Regions), len(regions))
	}
}
