package pdstate

import (
	"cmp"
	"encoding/hex"
	"maps"
	"slices"
	"sort"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/keyrange"
)

// RuleGroup orders the rules of a group. Its JSON is the one of PD's API.
type RuleGroup struct {
	ID       string `json:"id"`
	Index    int    `json:"index,omitempty"`
	Override bool   `json:"override,omitempty"`
}

// RuleSet is all that PD reads when it loads its placement rules (tikv/pd release-8.5
// pkg/schedule/placement: rule_manager.go Initialize, rule_list.go buildRuleList).
type RuleSet struct {
	Rules       []Rule
	Groups      []RuleGroup
	Stores      []Store
	MaxReplicas int
}

// BadRange is a key range whose rules PD refuses. Then no member of PD becomes the leader.
type BadRange struct {
	Start, End string // lower-case hex; End "": the end of the key space
	Why        string // as in PD's log
	Rules      []Rule // that apply there
}

// Loads tells whether PD keeps a rule. It deletes the others at its start.
func (s RuleSet) Loads(r Rule) bool {
	switch {
	case !r.hasValidRange():
		return false
	case r.GroupID == "" || r.ID == "" || r.Count <= 0:
		return false
	case !slices.Contains([]string{"leader", "voter", "follower", "learner"}, r.Role):
		return false
	case r.Role == "leader" && r.Count != 1:
		return false
	case r.IsWitness && r.Count > s.MaxReplicas/2:
		return false
	}
	for _, c := range r.LabelConstraints {
		knownOp := slices.Contains([]string{"in", "notIn", "exists", "notExists"}, c.Op)
		witnessOnTiFlash := r.IsWitness && c.Key == engineLabel &&
			slices.Contains(c.Values, "tiflash")
		if !knownOp || witnessOnTiFlash {
			return false
		}
	}
	return len(s.Stores) == 0 || slices.ContainsFunc(s.Stores, r.Matches)
}

// hasValidRange tells whether both keys are hex, and the range is not empty.
func (r Rule) hasValidRange() bool {
	start, startErr := hex.DecodeString(r.StartKey)
	end, endErr := hex.DecodeString(r.EndKey)
	if startErr != nil || endErr != nil {
		return false
	}
	return keyrange.StartBeforeEnd(start, end)
}

// BadRanges returns the ranges that PD refuses, in key order. Like PD, it accepts a set without
// rules, and keys before the first rule.
func (s RuleSet) BadRanges() (out []BadRange) {
	s.walk(func(start, end string, applied []Rule) {
		if why := refusal(applied); why != "" {
			out = append(out, BadRange{start, end, why, applied})
		}
	})
	return out
}

// TiFlashGroup has the rules that TiDB makes for the replicas of TiFlash.
const TiFlashGroup = "tiflash"

// Replicas counts the replicas of a region on TiKV.
type Replicas struct{ Voters, Learners int }

// WantedOnTiKV returns a function that tells which replicas the rules want at a key, in hex.
func (s RuleSet) WantedOnTiKV() func(key string) Replicas {
	starts, wanted := []string{""}, []Replicas{{}}
	s.walk(func(start, _ string, applied []Rule) {
		var want Replicas
		for _, r := range applied {
			if r.Role != "learner" {
				want.Voters += r.Count
			} else if r.GroupID != TiFlashGroup {
				want.Learners += r.Count
			}
		}
		starts, wanted = append(starts, start), append(wanted, want)
	})
	return func(key string) Replicas {
		key = strings.ToLower(key)
		return wanted[sort.Search(len(starts), func(i int) bool { return starts[i] > key })-1]
	}
}

// walk visits the ranges between the borders of all rules, in key order, with the rules that PD
// applies there.
func (s RuleSet) walk(visit func(start, end string, applied []Rule)) {
	groups := map[string]RuleGroup{}
	for _, g := range s.Groups {
		groups[g.ID] = g
	}
	// Sort the rules into the order in which PD applies them.
	rules := slices.DeleteFunc(slices.Clone(s.Rules), func(r Rule) bool { return !s.Loads(r) })
	slices.SortFunc(rules, func(a, b Rule) int {
		return cmp.Or(cmp.Compare(groups[a.GroupID].Index, groups[b.GroupID].Index),
			cmp.Compare(a.GroupID, b.GroupID), cmp.Compare(a.Index, b.Index),
			cmp.Compare(a.ID, b.ID))
	})
	borders := map[string][]int{} // the rules that begin or end at a key
	for i, r := range rules {
		start, end := strings.ToLower(r.StartKey), strings.ToLower(r.EndKey)
		borders[start] = append(borders[start], i)
		if end != "" {
			borders[end] = append(borders[end], i)
		}
	}
	// Walk the ranges between the borders. The last "" is the end of the key space. A rule is
	// active from its first border to its second.
	keys := append(slices.Sorted(maps.Keys(borders)), "")
	var activeRules []int // indexes of the rules that cover the range from key on, sorted
	for k, key := range keys[:len(keys)-1] {
		for _, i := range borders[key] {
			if at, ends := slices.BinarySearch(activeRules, i); ends {
				activeRules = slices.Delete(activeRules, at, at+1)
			} else {
				activeRules = slices.Insert(activeRules, at, i)
			}
		}
		// A group with Override hides all earlier groups. A rule with Override hides the earlier
		// rules of its group.
		var applied []Rule
		for n, i := range activeRules {
			r := rules[i]
			firstOfGroup := n == 0 || rules[activeRules[n-1]].GroupID != r.GroupID
			if firstOfGroup && groups[r.GroupID].Override {
				applied = nil
			} else if r.Override {
				applied = slices.DeleteFunc(applied,
					func(o Rule) bool { return o.GroupID == r.GroupID })
			}
			applied = append(applied, r)
		}
		visit(key, keys[k+1], applied)
	}
}

// refusal returns why PD refuses the rules that apply to one range; "" if it does not.
func refusal(applied []Rule) string {
	leaders := 0
	for _, r := range applied {
		if r.Role == "leader" {
			leaders++
		}
	}
	switch {
	case len(applied) == 0:
		return "no rule for range"
	case leaders > 1:
		return "multiple leader replicas"
	case !slices.ContainsFunc(applied, Rule.Leads):
		return "needs at least one leader or voter"
	}
	return ""
}

// RuleCure is a rule group to add to PD. Its rules override the rules of bad ranges.
type RuleCure struct {
	Group RuleGroup `json:"group"`
	Rules []Rule    `json:"rules"`
}

// Cure returns rules that give each bad range MaxReplicas voters. They delete no rule, and the
// learners of TiFlash stay if their group comes last, as it does by default.
func (s RuleSet) Cure(bad []BadRange) *RuleCure {
	c := &RuleCure{Group: RuleGroup{ID: "tikv-repair", Index: 1, Override: true}}
	for _, g := range s.Groups {
		// The new group must come after each group that it is to hide.
		mayComeLater := g.ID == TiFlashGroup && !g.Override
		if g.ID != c.Group.ID && !mayComeLater {
			c.Group.Index = max(c.Group.Index, g.Index+1)
		}
	}
	for i, b := range bad {
		if i > 0 && bad[i-1].End == b.Start {
			c.Rules[len(c.Rules)-1].EndKey = b.End
			continue
		}
		c.Rules = append(c.Rules, Rule{GroupID: c.Group.ID, ID: "voters-" + b.Start,
			StartKey: b.Start, EndKey: b.End, Role: "voter", Count: s.MaxReplicas})
	}
	return c
}
