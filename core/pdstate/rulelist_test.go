package pdstate

import (
	"fmt"
	"testing"
)

func TestBadRanges(t *testing.T) {
	rule := func(group, id, start, end, role string, count int) Rule {
		return Rule{GroupID: group, ID: id, StartKey: start, EndKey: end, Role: role, Count: count}
	}
	voters := rule("pd", "default", "", "", "voter", 3)
	learner := rule("x", "l", "10", "2A", "learner", 1)
	overriding, elsewhere := rule("pd", "z", "10", "20", "follower", 1), voters
	overriding.Override = true
	elsewhere.LabelConstraints = []LabelConstraint{{Key: "zone", Op: "exists"}}
	const noVoter = "needs at least one leader or voter"
	for what, c := range map[string]struct {
		rules  []Rule
		groups []RuleGroup
		want   string
	}{
		"no rules":              {nil, nil, ""},
		"a learner besides":     {[]Rule{voters, learner}, nil, ""},
		"keys before the first": {[]Rule{rule("pd", "a", "10", "", "voter", 1)}, nil, ""},
		"only invalid rules":    {[]Rule{rule("pd", "a", "", "", "leader", 2)}, nil, ""},
		"a gap": {[]Rule{rule("pd", "a", "", "10", "voter", 1),
			rule("pd", "b", "20", "", "voter", 1)}, nil, "10-20 no rule for range;"},
		"a group overrides": {[]Rule{voters, learner}, []RuleGroup{{"x", 9, true}},
			"10-2a " + noVoter + ";"},
		"an earlier group overrides": {[]Rule{voters, learner},
			[]RuleGroup{{"x", 1, true}, {"pd", 2, false}}, ""},
		"a rule overrides": {[]Rule{voters, overriding}, nil, "10-20 " + noVoter + ";"},
		"two leaders": {[]Rule{rule("pd", "a", "", "", "leader", 1),
			rule("x", "b", "30", "", "leader", 1)}, nil, "30- multiple leader replicas;"},
		"the stores of the voters are gone": {[]Rule{elsewhere, learner}, nil,
			"10-2a " + noVoter + ";2a- no rule for range;"},
	} {
		set := RuleSet{Rules: c.rules, Groups: c.groups, Stores: []Store{{ID: 1}}, MaxReplicas: 3}
		bad, got := set.BadRanges(), ""
		for _, b := range bad {
			got += fmt.Sprintf("%s-%s %s;", b.Start, b.End, b.Why)
		}
		if got != c.want {
			t.Errorf("%s: %q, want %q", what, got, c.want)
		}
		cure := set.Cure(bad)
		set.Rules, set.Groups = append(set.Rules, cure.Rules...), append(set.Groups, cure.Group)
		if left := set.BadRanges(); len(left) > 0 {
			t.Errorf("%s: after the cure: %+v", what, left)
		}
	}
}
