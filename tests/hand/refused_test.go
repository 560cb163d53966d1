package hand_test

import (
	"slices"
	"testing"

	"github.com/pingcap/kvproto/pkg/eraftpb"
	"github.com/pingcap/kvproto/pkg/raft_cmdpb"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
	"github.com/tikv-repair/tikv-repair/core/replicastate"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/internal/repair/losscheck"
	"github.com/tikv-repair/tikv-repair/internal/repair/rowrestore"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan/replay"
)

// The loss check, the replica sums, the join of rows and the offline apply all count a write in the
// log exactly if TiKV applies it.
func TestRefusedWritesCountNowhere(t *testing.T) {
	const dir, user = "/data", "t\x80\x00\x00\x00\x00\x00\x00\x01_r1"
	row := version(user, "new", 1<<60, 1<<60+1)
	ofFlashback := func(a *author) {
		h := a.header(a.region.Epoch)
		h.Flags = 1 << 3
		a.entry(eraftpb.EntryType_EntryNormal, &raft_cmdpb.RaftCmdRequest{Header: h, Requests: row})
	}
	flashback := func(a *author, typ raft_cmdpb.AdminCmdType) {
		a.admin(&raft_cmdpb.AdminRequest{CmdType: typ})
	}
	for _, c := range []struct {
		name    string
		applied bool
		log     func(*author)
	}{
		{"plain", true, func(a *author) { a.write(a.region.Epoch, row...) }},
		{"older version", false, func(a *author) {
			old := a.region.Epoch
			old.Version--
			a.write(old, row...)
		}},
		{"proposed before a merge", false, func(a *author) {
			a.admin(&raft_cmdpb.AdminRequest{CmdType: raft_cmdpb.AdminCmdType_PrepareMerge})
			a.write(a.region.Epoch, row...)
		}},
		{"during a flashback", false, func(a *author) {
			flashback(a, raft_cmdpb.AdminCmdType_PrepareFlashback)
			a.write(a.region.Epoch, row...)
		}},
		{"of a flashback", true, func(a *author) {
			flashback(a, raft_cmdpb.AdminCmdType_PrepareFlashback)
			ofFlashback(a)
		}},
		{"of a flashback that has ended", false, func(a *author) {
			flashback(a, raft_cmdpb.AdminCmdType_PrepareFlashback)
			flashback(a, raft_cmdpb.AdminCmdType_FinishFlashback)
			ofFlashback(a)
		}},
		{"beside a key of another region", false, func(a *author) {
			a.write(a.region.Epoch, row[0], del("lock", []byte("z\x00")))
		}},
		{"beside an empty range delete", false, func(a *author) {
			key := mvcc.LockKey([]byte(user))
			a.write(a.region.Epoch, row[0], delRange("lock", key, key))
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			fs := only(t, "single-clean-stop", dir)
			a := appendLog(t, fs, dir, []byte(user), func(_, last uint64) uint64 { return last },
				c.log)
			s := open(t, fs, dir)
			defer s.Close()
			r, last := regionOf(t, s, a.region.ID), a.next-1
			key := mvcc.LockKey([]byte(user))
			spans := []keyrange.Span{rowrestore.SpanOf(key, key)}
			counts := map[string]bool{"loss check": false}

			q := report.RowQuery{Until: mvcc.MaxTS, Ranges: []report.RowRange{{Span: spans[0],
				RegionID: r.ID, Applied: r.Apply.AppliedIndex, Last: last}}}
			must(t, losscheck.Local{Store: s}.Rows(t.Context(), q, func(report.Row) error {
				counts["loss check"] = true
				return nil
			}))
			sum := func(index uint64) replicastate.Fingerprint {
				sums, err := rowrestore.ReplicaSums(s, r, report.ReplicaQuery{Spans: spans,
					Last: index})
				must(t, err)
				return sums[0].Sum
			}
			counts["replica sum"] = sum(last) != sum(r.Apply.AppliedIndex)
			sent, err := rowrestore.Differing(s, r, report.DiffQuery{Spans: spans})
			must(t, err)
			counts["join"] = slices.ContainsFunc(sent,
				func(x report.Rows) bool { return len(x.Records) > 0 })
			ahead, err := replay.ReadAhead(s)
			must(t, err)
			if ahead[r.ID].Stopped == nil {
				counts["apply"] = rowAt(t, s, user, mvcc.MaxTS) == "new"
			}
			for who, counted := range counts {
				if counted != c.applied {
					t.Errorf("%s: counts the write: %t", who, counted)
				}
			}
		})
	}
}
