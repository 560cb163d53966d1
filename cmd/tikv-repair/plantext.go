package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/cmd/console"
	"github.com/tikv-repair/tikv-repair/plan"
	"github.com/tikv-repair/tikv-repair/plan/consistent"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

const (
	// maxRegionLines bounds the lists of regions in a text; --json has all.
	maxRegionLines = 40
	// maxAlike bounds the problems of one name that a text shows.
	maxAlike = 5
)

// noTable is printed for keys that belong to no known table.
const noTable = "keys that belong to no known table"

// planText describes a plan to the operator: changes, losses and problems. Lines have at most width
// columns, as far as words allow.
func planText(p *plan.Plan, width int) string {
	var b strings.Builder
	cluster := fmt.Sprintf("cluster %d", p.ClusterID)
	if p.ClusterID == 0 {
		cluster = "an unknown cluster"
	}
	fmt.Fprintf(&b, "plan %s for %s of %s\n",
		p.PlanID, text.Plural(len(p.Stores), "store", "stores"), cluster)
	line := func(name, format string, args ...any) {
		const indent = 16
		text := console.Wrap(fmt.Sprintf(format, args...), strings.Repeat(" ", indent), width)
		fmt.Fprintf(&b, "%-*s%s\n", indent, name, text[indent:])
	}
	lines := func(name string, sentences []string) {
		for _, s := range sentences {
			line(name, "%s", s)
			name = ""
		}
	}
	if len(p.FailedStores) > 0 {
		line("lost for ever", "%s", text.Stores(p.FailedStores))
	}
	if p.ToTS != 0 {
		line("back to", "%s (%s)", p.ToTS, p.ToTime)
	}
	if p.ToTS != 0 && p.KnowsSafePoint() {
		line("safe point", "%s",
			strings.TrimSuffix(p.SafePoint.String()+", "+p.SafePointSource, ", "))
	}
	if c := p.Consistency; p.Consistent && p.ToTS != 0 {
		line("", "the newest time at which all regions are complete; that deletes %s",
			consistent.Price(c))
	} else if p.Consistent && p.Final {
		line("back to", "no earlier time: no replica is known to lag")
	}
	lines("transactions", consistent.Verdict(p.Consistency))
	s := p.Summary
	line("regions", "%s", summaryText(s))
	if len(s.EmptyRegions) > 0 {
		line("lost", "all data in: %s", cmp.Or(s.DataGone, noTable))
	}
	for _, d := range p.Deleted {
		line("lost", "%s that store %d holds", d.Rows, d.Store)
	}
	if s.LossCertain+s.LossMaybe > len(s.EmptyRegions) {
		lines("may be lost", consistent.Loss(p))
		if s.Window != "" {
			line("", "%s", s.Window)
		}
	} else if len(s.EmptyRegions)+len(p.Deleted) == 0 && p.ToTS == 0 {
		line("lost", "nothing")
	}
	if s.CopyBytes > 0 {
		line("to copy", "about %s, until every region has all its replicas again",
			console.Bytes(s.CopyBytes))
	}
	b.WriteString(fatesText(p.Regions, width))
	b.WriteString(planProblems(p, width) + "\n")
	return b.String()
}

// summaryText counts regions by what happens to them; kinds without a region are left out.
func summaryText(s plan.Summary) string {
	var parts []string
	for _, x := range []struct {
		n         int
		one, many string
	}{
		{s.Healthy, "needs nothing", "need nothing"},
		{s.Rewritten, "is repaired", "are repaired"},
		{s.Rewound, "goes back to T", "go back to T"},
		{s.Created, "is new", "are new"},
	} {
		if x.n > 0 {
			parts = append(parts, text.Plural(x.n, x.one, x.many))
		}
	}
	if s.Tombstoned > 0 {
		parts = append(parts, text.Plural(s.Tombstoned, "replica is deleted",
			"replicas are deleted"))
	}
	return cmp.Or(strings.Join(parts, "; "), "none")
}

// fatesText lists the regions that change. Regions with the same decision and reason share an
// entry.
func fatesText(regions []plan.RegionPlan, width int) string {
	type fate struct{ decision, reason string }
	ids := map[fate][]uint64{}
	var order []fate
	for i := range regions {
		f := fate{fateText(&regions[i]), regions[i].Reason}
		if d := regions[i].Decision; d == plan.DecisionRewind || d == plan.DecisionMerged {
			f.reason = "" // it would only repeat the decision
		}
		if ids[f] == nil {
			order = append(order, f)
		}
		ids[f] = append(ids[f], regions[i].ID)
	}
	slices.SortStableFunc(order, func(a, b fate) int {
		return cmp.Compare(len(ids[b]), len(ids[a]))
	})
	var b strings.Builder
	unlisted := len(regions)
	for i, f := range order {
		if i == maxRegionLines {
			fmt.Fprintf(&b, "\nand %s; --json lists them all\n",
				text.Plural(unlisted, "more region", "more regions"))
			break
		}
		list := ids[f]
		slices.Sort(list)
		unlisted -= len(list)
		text := text.IDs(list[:min(len(list), maxRegionLines)])
		if n := len(list) - maxRegionLines; n > 0 {
			text += fmt.Sprintf(" and %d more", n)
		}
		name := "regions "
		if len(list) == 1 {
			name = "region "
		}
		fmt.Fprintf(&b, "\n%s\n%s\n", console.Wrap(name+text, "", width),
			console.Wrap(f.decision+" "+f.reason, "  ", width))
	}
	return b.String()
}

// fateText describes the decision about a region. The caller appends the reason.
func fateText(r *plan.RegionPlan) string {
	where := text.Stores(r.KeptStores)
	switch r.Decision {
	case plan.DecisionRewind:
		return "back to T on " + where
	case plan.DecisionCreate:
		return "new and empty on " + where + ", because"
	case plan.DecisionSuperseded, plan.DecisionRemoved:
		return "deleted, because"
	case plan.DecisionMerged:
		return "merged into a neighbour"
	case plan.DecisionHealthy:
		return "kept with its majority, but"
	case plan.DecisionWait:
		return fmt.Sprintf("kept: the copy on store %d, whose snapshot TiKV will finish, because",
			r.WinnerStore)
	}
	return fmt.Sprintf("kept: the copy on store %d, because", r.WinnerStore)
}

// planProblems lists the problems of a plan, the first ones of each name.
func planProblems(p *plan.Plan, width int) string {
	var b strings.Builder
	alike := map[string]int{}
	var names []string
	for _, f := range p.Problems {
		if alike[f.Name]++; alike[f.Name] == maxAlike+1 {
			names = append(names, f.Name)
		}
		if alike[f.Name] > maxAlike {
			continue
		}
		accepted := f.Forceable && slices.Contains(p.Forced, f.Name)
		fmt.Fprintf(&b, "\n%s %s", f.Severity, f.Name)
		if accepted {
			b.WriteString(", accepted")
		}
		if f.Where != "" {
			b.WriteString(", " + f.Where)
		}
		b.WriteString("\n" + console.Wrap(f.What, "  ", width) + "\n")
		if !accepted {
			b.WriteString(console.Wrap("next: "+f.Next, "  ", width) + "\n")
		}
	}
	for _, n := range names {
		fmt.Fprintf(&b, "\nand %d more of %s; --json lists them all\n", alike[n]-maxAlike, n)
	}
	return b.String()
}
