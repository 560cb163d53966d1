package planner

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/problem"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// Store 1 is mended. Its replica is deleted only if the others are known to serve the region.
func TestMend(t *testing.T) {
	gaps := func(in report.Input) { in.Peers[0].Gaps = "gaps" }
	twoGaps := func(in report.Input) { gaps(in); in.Peers[1].Gaps = "gaps" }
	oldGaps := func(in report.Input) { gaps(in); in.Peers[0].Mended = true }
	cut := func(in report.Input) { in.Stores[0].LogCut = true }
	noLog := func(in report.Input) {
		in.Peers[0].OnlyLog, in.Peers[0].StartRules = true, []report.StartRule{
			{Consequence: raftstate.StopsStart.String(), Message: "no log"}}
	}
	lostRecord := func(in report.Input) { in.Stores[0].LostRecords = []uint64{8} }
	for _, c := range []struct {
		roles  string
		others string // the word of the operator, or the stores that are stopped or running
		damage func(report.Input)
		want   string
	}{
		{"vvv", "", gaps, "other-replicas"},
		{"vvv", "whole", gaps, "tombstone unseen"},
		{"vvv", "lost", gaps, "kept loss"},
		{"vvv", "stopped", gaps, "tombstone"},
		{"vvv", "running", gaps, "tombstone"},
		{"vvv", "stopped", twoGaps, "kept loss"},
		{"vvvv", "stopped", gaps, "kept loss"}, // store 4 is not given
		{"v", "whole", gaps, "loss"},

		{"vvv", "", oldGaps, ""},
		{"vvv", "whole", oldGaps, ""},
		{"vvv", "stopped", oldGaps, "tombstone"},

		{"vvv", "", cut, "other-replicas"},
		{"vvv", "stopped", cut, ""},
		{"vvv", "running", cut, "tombstone"},

		{"vvv", "lost", noLog, "rewrite kept loss"},
		{"vvv", "stopped", noLog, "rewrite"},
		{"vvv", "running", noLog, "tombstone"},
		{"vvv", "stopped", func(in report.Input) { noLog(in); in.Peers[1].Gaps = "gaps" },
			"other-replicas"},
		{"v", "", noLog, "rewrite loss"},

		{"vvv", "lost", lostRecord, "lost-regions"},
		{"vvv", "stopped", lostRecord, "lost-regions"},
		{"vvv", "whole", lostRecord, ""},
	} {
		m, given := &plan.Mend{Store: 1}, []uint64{1, 2, 3}
		switch c.others {
		case "stopped":
			m.Stopped = given[1:]
		case "running":
		default:
			m.Alone, m.Others, given = true, plan.OtherReplicas(c.others), given[:1]
		}
		in := oneRegion(c.roles, given...)
		c.damage(in)
		if got := mended(Make(in, plan.Options{Mend: m})); got != c.want {
			t.Errorf("%s, others %q: %q, want %q", c.roles, c.others, got, c.want)
		}
	}
}

// The loss of a damaged raft log gets a time, or none at all, only if the replica proves that.
func TestMendBoundsTheLossOfARaftLog(t *testing.T) {
	const mark, second, none = mvcc.TS(100_000 << 18), mvcc.TS(1000 << 18), mvcc.MaxTS
	type change func(in report.Input, p *report.PeerReport)
	unapplied := func(groups ...report.LogGroup) change {
		return func(_ report.Input, p *report.PeerReport) {
			p.Log, p.Last = nil, p.Applied
			for _, g := range groups {
				p.Last++
				g.First, g.Last, g.Term, g.Epoch = p.Last, p.Last, p.LastTerm, p.Region.Epoch
				p.Log = append(p.Log, g)
			}
			p.Commit = p.Last
		}
	}
	write := report.LogGroup{Kind: report.GroupWrite, Write: &raftstate.WriteSum{MinCommitTS: mark}}
	blocked := report.LogGroup{Kind: report.GroupWrite, StopsTiKV: true, Blocked: "b",
		Write: &raftstate.WriteSum{MinCommitTS: mark - 10*second}}
	for name, c := range map[string]struct {
		change change
		since  mvcc.TS
	}{
		"cut":      {func(report.Input, *report.PeerReport) {}, mark - 3*second},
		"past cut": {func(_ report.Input, p *report.PeerReport) { p.PastCut = true }, none},
		"dropped entry": {func(in report.Input, p *report.PeerReport) {
			unapplied(blocked, write)(in, p)
			p.PastCut = true
		}, mark - 13*second},
		"hole": {unapplied(report.LogGroup{Kind: report.GroupMissing}, write), 0},
		"idle": {func(in report.Input, _ *report.PeerReport) { in.Activity[0].Mark = 0 }, 0},
		"raw":  {func(in report.Input, _ *report.PeerReport) { in.Stores[0].RawData = true }, 0},
		"gaps": {func(_ report.Input, p *report.PeerReport) { p.Gaps, p.PastCut = "gaps", true }, 0},
		"import": {func(in report.Input, _ *report.PeerReport) {
			in.Activity[0].Tables = []report.TableActivity{{Importing: true}}
		}, 0},
	} {
		in := oneRegion("v", 1)
		in.Stores[0].LogCut = true
		in.Activity = []*report.Activity{{StoreID: 1, RegionID: 7, Mark: mark}}
		c.change(in, in.Peers[0])
		p, _ := Make(in, plan.Options{Mend: &plan.Mend{Store: 1, Alone: true}})
		since := none
		for _, r := range p.Losses.Ranges {
			since = min(since, r.Since)
		}
		if since != c.since {
			t.Errorf("%s: writes after %d may be lost, want %d", name, since, c.since)
		}
	}
}

// The source of a merge is damaged. Without it, the target on the same store would wait for ever.
func TestMendLeavesBothRegionsOfAMerge(t *testing.T) {
	in, target := oneRegion("vvv", 1, 2, 3), oneRegion("vvv", 1, 2, 3).Peers
	for i, source := range in.Peers {
		target[i].RegionID, target[i].Region.ID = 8, 8
		source.Region.EndKey, target[i].Region.StartKey = raftstate.Key("m"), raftstate.Key("m")
		source.State, source.MergeState = raftstate.Merging,
			&raftstate.MergeState{Target: target[i].Region, Commit: 9}
	}
	in.Peers[0].Gaps, in.Peers = "gaps", slices.Concat(in.Peers, target)
	for want, m := range map[string]*plan.Mend{
		"tombstone tombstone": {Store: 1},
		"kept loss":           {Store: 1, Stopped: []uint64{2, 3}}, // recover finishes the merge
	} {
		if got := mended(Make(in, plan.Options{Mend: m})); got != want {
			t.Errorf("%+v: %q, want %q", m, got, want)
		}
	}
}

// mended sums up a plan for one store.
func mended(p *plan.Plan, problems []problem.Problem) string {
	if p == nil || len(p.Stores) != 1 {
		return fmt.Sprint("no plan for one store: ", problems)
	}
	var words []string
	for _, a := range p.Stores[0].Actions {
		words = append(words, string(a.Kind))
	}
	for _, x := range problems {
		words = append(words, x.Name())
	}
	add := func(word string, n int) {
		if n > 0 {
			words = append(words, word)
		}
	}
	add("unseen", len(p.Mend.Unseen))
	add("kept", len(p.Mend.Kept))
	add("loss", len(p.Losses.Ranges))
	return strings.Join(words, " ")
}
