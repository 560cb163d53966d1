package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/raftstate"
)

// storyOf writes what a plan is made from in the language of testdata/stories (see TestStories), so
// that a cluster that fails can be kept as a story.
func storyOf(in report.Input, opt plan.Options) string {
	var b strings.Builder
	b.WriteString("plan")
	if len(opt.FailedStores) > 0 {
		fmt.Fprintf(&b, " failed=(%s)", storyNumbers(opt.FailedStores, ","))
	}
	if opt.ToTS != 0 {
		fmt.Fprintf(&b, " to-ts=%d safe-point=1", uint64(opt.ToTS))
	}
	if opt.AllocID != 0 {
		fmt.Fprintf(&b, " alloc=%d", opt.AllocID)
	}
	b.WriteString("\n")
	for _, p := range in.PD {
		fmt.Fprintf(&b, "pd alloc=%d tso=%d\n", p.AllocID, uint64(p.TSO))
		for _, r := range p.Regions {
			fmt.Fprintf(&b, "  region %s\n", storyRegion(r))
		}
	}
	for _, s := range in.Stores {
		fmt.Fprintf(&b, "store %d\n", s.StoreID)
		for _, p := range in.UnpackAll().Peers {
			if p.StoreID == s.StoreID {
				fmt.Fprintf(&b, "  region %s\n", storyPeer(p))
			}
		}
		for _, t := range in.Tombs {
			if t.StoreID == s.StoreID {
				fmt.Fprintf(&b, "  region %s\n", storyTomb(t))
			}
		}
	}
	return b.String()
}

func storyNumbers(ns []uint64, sep string) string {
	var out []string
	for _, n := range ns {
		out = append(out, fmt.Sprint(n))
	}
	return strings.Join(out, sep)
}

func storyRegion(r raftstate.Region) string {
	peers := slices.Clone(r.Peers)
	slices.SortFunc(peers, func(a, b raftstate.Peer) int {
		return cmp.Compare(a.StoreID, b.StoreID)
	})
	var ps []string
	for _, p := range peers {
		role := map[raftstate.PeerRole]string{raftstate.Learner: "/L",
			raftstate.IncomingVoter: "/I",
			raftstate.DemotingVoter: "/D"}[p.Role]
		ps = append(ps, fmt.Sprintf("%d@%d%s", p.ID, p.StoreID, role))
	}
	return fmt.Sprintf("%d [%s,%s) %d:%d %s", r.ID, string(r.StartKey), string(r.EndKey),
		r.Epoch.ConfVer, r.Epoch.Version, strings.Join(ps, ","))
}

// storyTomb gives the peers of a tombstone without their stores: nobody looks at these.
func storyTomb(t report.Tombstone) string {
	r := raftstate.Region{ID: t.RegionID, Epoch: t.Epoch}
	for _, id := range t.Peers {
		q := raftstate.Peer{ID: id}
		if id == t.Own {
			q.StoreID = t.StoreID
		}
		r.Peers = append(r.Peers, q)
	}
	state := "tombstone"
	if t.Merged {
		state = "merged(0)"
	}
	return storyRegion(r) + " | " + state
}

func storyPeer(p *report.PeerReport) string {
	state := ""
	switch {
	case p.State == raftstate.Merging:
		state = fmt.Sprintf("merging(%d)", p.MergeState.Target.ID)
	case p.State != raftstate.Normal:
		state = strings.ToLower(p.State.String())
	case len(p.StartRules) > 0:
		state = "stops(" + p.StartRules[0].Message + ")"
	}
	line := fmt.Sprintf("%s | %s | a=%d c=%d l=%d t=%d term=%d aterm=%d |",
		storyRegion(*p.Region), state, p.Applied, p.Commit, p.Last, p.Truncated.Index, p.HardTerm,
		p.AppliedTerm)
	for _, g := range p.Log {
		line += " " + storyGroup(g, p.Region.Epoch)
	}
	return strings.TrimSuffix(line, " |")
}

func storyGroup(g report.LogGroup, now raftstate.Epoch) string {
	out := fmt.Sprint(g.First)
	if g.Last > g.First {
		out += fmt.Sprintf("-%d", g.Last)
	}
	if g.Term != 6 && g.Kind != report.GroupMissing {
		out += fmt.Sprintf(":%d", g.Term)
	}
	switch {
	case g.Kind == report.GroupMissing:
		return out + "gone"
	case g.Kind == report.GroupEmpty:
		return out + "e"
	case g.Admin != nil:
		out += storyAdmin(g.Admin)
	case g.StopsTiKV:
		out += "lost"
	case g.Write.Ingests > 0:
		out += "in"
	case g.First == g.Last:
		out += fmt.Sprintf("w@%d", uint64(g.Write.MinCommitTS))
	default:
		out += fmt.Sprintf("w@%d..%d", uint64(g.Write.MinCommitTS), uint64(g.Write.MaxCommitTS))
	}
	if g.Epoch != now {
		out += fmt.Sprintf("^%d:%d", g.Epoch.ConfVer, g.Epoch.Version)
	}
	return out
}

func storyAdmin(a *raftstate.Admin) string {
	switch a.Type {
	case raftstate.AdminBatchSplit:
		s := a.Splits[0]
		right := ""
		if a.RightDerive { // the parent keeps the right half
			right = ":right"
		}
		return fmt.Sprintf("split(%s:%d:%s%s)", string(s.Key), s.NewRegionID,
			storyNumbers(s.NewPeerIDs, "/"), right)
	case raftstate.AdminChangePeerV2:
		var out []string
		for _, c := range a.Changes {
			sign := map[string]string{"AddNode": "+", "RemoveNode": "-",
				"AddLearnerNode": "~"}[c.Type]
			out = append(out, fmt.Sprintf("%s%d@%d", sign, c.Peer.ID, c.Peer.StoreID))
		}
		return "cc(" + strings.Join(out, ",") + ")"
	case raftstate.AdminPrepareMerge:
		return fmt.Sprintf("pm(%d)", a.Target.ID)
	case raftstate.AdminCommitMerge:
		return fmt.Sprintf("cm(%d:[%s,%s):%d:%d:%d)", a.Source.ID, string(a.Source.StartKey),
			string(a.Source.EndKey), a.Source.Epoch.ConfVer, a.Source.Epoch.Version, a.Commit)
	}
	return "rm"
}
