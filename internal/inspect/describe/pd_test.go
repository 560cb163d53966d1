package describe

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/pd"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// What a replication state means for the stores that are left: a table that reads as a story.
func TestRecovery(t *testing.T) {
	one := pd.Timestamp{TS: 470610604671107073, Time: "2026-11-21T04:56:26.813Z"}
	for _, c := range []struct {
		what      string
		state     string
		certainty pd.Certainty
		majority  bool
		damage    bool
		resolved  bool
		verdict   string
		says      []string
		next      bool
	}{
		{"sync, all of PD is here", pd.DRSync, pd.Certain, true, false, true, PDComplete,
			[]string{"a surviving site is complete"}, false},
		{"sync, on a member that was cut off", pd.DRSync, pd.Certain, false, false, true, PDUnknown,
			[]string{"as long as this was the state", "state id 60 may not be the last state",
				"1 of 3 voting PD members", "even if the state changed later"}, true},
		{"sync, in the file only", pd.DRSync, pd.Copied, true, false, true, PDUnknown,
			[]string{"DR_STATE", "without fsync", "even if the state changed later"}, true},
		{"sync, and etcd is damaged", pd.DRSync, pd.Certain, true, true, true, PDUnknown,
			[]string{"damaged", "even if the state changed later"}, true},
		{"about to switch", pd.DRAsyncWait, pd.Certain, true, false, true, PDConsistentAt,
			[]string{"by design", "consistent at min-resolved-ts = 470610604671107073"}, true},
		{"async", pd.DRAsync, pd.Certain, true, false, true, PDConsistentAt,
			[]string{"may be on one site only", "2026-11-21T04:56:26.813Z", "1.001s before"}, true},
		{"catching up", pd.DRSyncRecover, pd.Certain, true, false, true, PDConsistentAt,
			[]string{"never written to disk"}, true},
		{"async, and nothing was persisted", pd.DRAsync, pd.Certain, true, false, false, PDUnknown,
			[]string{"a surviving site alone is not proven complete at any timestamp: why"}, true},
	} {
		e := &PDEvidence{ClusterState: pdstate.ClusterState{Dirs: []string{"pd"}, Given: 1,
			Voters: 3},
			DRMode: "dr-auto-sync", TSOFloor: one.TS + 1001<<18,
			DR: &pd.DRRecord{DRStatus: pd.DRStatus{State: c.state, StateID: 60},
				Source: pd.Source{Certainty: c.certainty}}}
		if c.majority {
			e.Given = 2
		}
		if c.damage {
			e.Damaged = "x"
		}
		if c.resolved {
			e.ConsistentTS = &one
		}
		e.ConsistentWhy = "why"
		r := explainRecovery(e)
		words := strings.Join(r.Words, "\n")
		if r.Verdict != c.verdict || (r.Next != "") != c.next ||
			c.next && !strings.Contains(r.Next, "--to-ts consistent --pd pd ") {
			t.Errorf("%s: %s, next %q", c.what, r.Verdict, r.Next)
		}
		for _, s := range c.says {
			if !strings.Contains(words, s) {
				t.Errorf("%s: no %q in\n%s", c.what, s, words)
			}
		}
	}
	off := explainRecovery(&PDEvidence{DRMode: "majority", DR: &pd.DRRecord{
		DRStatus: pd.DRStatus{State: pd.DRSync}}})
	none := explainRecovery(&PDEvidence{})
	lost := explainRecovery(&PDEvidence{DRMode: "dr-auto-sync"})
	if off.Verdict != PDNoDR || none.Verdict != PDNoDR || lost.Verdict != PDUnknown {
		t.Errorf("%v, %v, %v", off, none, lost)
	}
}

// The evidence of a real PD: what a planner gets.
func TestEvidence(t *testing.T) {
	fs := fixtures.Disk(fixtures.Mem(t, "multi3-merging-late", fixtures.WithPD()))
	p, err := readPD(fs, []string{"/pd"})
	if err != nil {
		t.Fatal(err)
	}
	e := p.Evidence
	if e.ClusterID != fixtures.Facts(t, "multi3-merging-late").ClusterID || !e.Majority() ||
		e.AllocID.Value != 1000 || e.MaxID.Value == 0 ||
		e.MaxID.Value >= 1000 || !e.SafePointKnown || e.DR != nil {
		t.Errorf("%+v", e)
	}
	// 13 live, 12 superseded, and the bootstrap region of etcd, which is one of them.
	ids := map[uint64]bool{}
	for _, r := range e.Regions {
		ids[r.ID] = true
	}
	if len(ids) != len(e.Regions) || len(ids) < 25 {
		t.Errorf("%d regions, %d ids", len(e.Regions), len(ids))
	}
}

func TestPDOfTwoClusters(t *testing.T) {
	mem := fixtures.Mem(t, "multi3-merging-late", fixtures.WithPD())
	other := fixtures.Mem(t, "multi3-dr-autosync", fixtures.WithPD())
	fs := fixtures.Disk(mem)
	// The second PD moves in beside the first.
	for _, f := range []string{"member/snap/db",
		"member/wal/0000000000000000-0000000000000000.wal"} {
		b, err := fsys.ReadFile(fixtures.Disk(other), "/pd/"+f, fsys.LargeFile)
		if err != nil {
			t.Fatal(err)
		}
		if err := mem.MkdirAll(mem.PathDir("/pd2/"+f), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := fsys.WriteFileSync(fs, "/pd2/"+f, b, ""); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := readPD(fs, []string{"/pd", "/pd2"}); !errors.Is(err, errs.ErrUsage) ||
		!strings.Contains(err.Error(), "of cluster") {
		t.Error(err)
	}
	a, err1 := pd.Read(fs, "/pd")
	b, err2 := pd.Read(fs, "/pd2")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	groups, err := GroupPD([]*pd.MemberState{a, b})
	if err != nil || len(groups) != 2 || groups[1].Recovery.Verdict != PDConsistentAt ||
		b.RegionMeta != nil {
		t.Errorf("%d groups, %v", len(groups), err)
	}
	if text := fmt.Sprint(groups[1].Facts()); !strings.Contains(text, "there is no region-meta") {
		t.Error(text)
	}
}

func readPD(fs fsys.FS, dirs []string) (*PD, error) {
	var members []*pd.MemberState
	for _, dir := range dirs {
		m, err := pd.Read(fs, dir)
		if err != nil {
			return nil, err
		}
		members = append(members, m)
	}
	return JoinPD(members)
}
