package restart

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/placement"
)

// ruleOn returns a rule for the stores with a label such as "zone=a"; "" means all stores.
func ruleOn(role string, count int, label string) pdstate.Rule {
	r := pdstate.Rule{GroupID: "g", Role: role, Count: count, LocationLabels: []string{"zone"}}
	if key, value, ok := strings.Cut(label, "="); ok {
		r.LabelConstraints = []pdstate.LabelConstraint{
			{Key: key, Op: "in", Values: []string{value}}}
	}
	return r
}

// storesWith returns stores such as "as": in zone a, with the disk s.
func storesWith(labels ...string) (stores []pdstate.Store) {
	for i, l := range labels {
		stores = append(stores, pdstate.Store{ID: uint64(i + 1), State: "Up",
			Labels: map[string]string{"zone": l[:1], "disk": l[1:]}})
	}
	return stores
}

// tuples returns all lists of 1 to n items.
func tuples[T any](items []T, n int) (all [][]T) {
	for all = [][]T{nil}; n > 0; n-- {
		longer := [][]T{nil}
		for _, tuple := range all {
			for _, item := range items {
				longer = append(longer, append(slices.Clip(tuple), item))
			}
		}
		all = longer
	}
	return all[1:]
}

// mostReplicas tries each rule on each store. zones has those in which each rule has a replica.
func mostReplicas(set ruleSet, stores []pdstate.Store, zones [8]string) int {
	if len(stores) == 0 {
		return 0
	}
	most, zone := mostReplicas(set, stores[1:], zones), stores[0].Labels["zone"]
	for i, r := range set {
		isTaken := isolates(r) && strings.Contains(zones[i], zone)
		if len(zones[i]) < r.Count && !isTaken && r.Matches(stores[0]) {
			more := zones
			more[i] += zone
			most = max(most, 1+mostReplicas(set, stores[1:], more))
		}
	}
	return most
}

func fitsByTrial(set ruleSet, stores []pdstate.Store) bool {
	return mostReplicas(set, stores, [8]string{}) == set.count(votes)+set.count(learns)
}

func TestRulesAgainstBruteForce(t *testing.T) {
	rules := []pdstate.Rule{ruleOn("voter", 2, ""), ruleOn("voter", 2, "disk=s"),
		ruleOn("leader", 1, "disk=s"), ruleOn("voter", 2, "zone=a"), ruleOn("voter", 1, "zone=b"),
		ruleOn("follower", 1, "zone=a"), ruleOn("voter", 1, ""), ruleOn("learner", 1, "disk=h")}
	rules[0].IsolationLevel, rules[1].IsolationLevel = "zone", "zone"
	size := 3
	if testing.Short() {
		size = 2
	}
	sets := tuples(rules, size)
	for _, labels := range tuples([]string{"as", "ah", "bs", "bh"}, size+1) {
		stores := storesWith(labels...)
		for _, set := range sets {
			for i := range set {
				set[i].ID = fmt.Sprint(i)
			}
			if fault := judgeRules(set, stores); fault != "" {
				t.Fatalf("%s\n%v\n%+v\n%+v", fault, labels, set, ruleSet(set).relax(stores))
			}
		}
	}
}

func judgeRules(set ruleSet, stores []pdstate.Store) (fault string) {
	if fits := set.fits(stores); fits != fitsByTrial(set, stores) {
		return "the matching is wrong"
	} else if fits {
		return ""
	}
	relaxed, voters, kept := set.relax(stores), ruleSet{}, 0
	for _, r := range set {
		r.IsolationLevel = ""
		if votes(r) {
			voters = append(voters, r)
			kept += min(r.Count, relaxed.count(func(o pdstate.Rule) bool { return o.ID == r.ID }))
		}
	}
	switch {
	case !fitsByTrial(relaxed, stores):
		return "the new rules do not fit"
	case kept != mostReplicas(voters, stores, [8]string{}):
		return "more voters could keep their rules"
	case set.count(canLead) == 0:
	case relaxed.count(canLead) == 0:
		return "no replica may lead"
	case relaxed.count(votes) != min(set.count(votes), len(stores)):
		return "the stores allow another number of voters"
	case splitRules(relaxed)[0].digest() != relaxed.digest():
		return "the rules are not in PD's order"
	}
	return ""
}

// withPolicy returns a cluster in which shop.t has a policy. It loses the stores of the zone e.
func withPolicy(stores []pdstate.Store, rules ...pdstate.Rule) Input {
	in := Input{Repair: &AfterRepair{}, Live: &pdstate.ClusterState{Stores: stores, MaxReplicas: 3,
		Rules: []pdstate.Rule{{GroupID: "pd", ID: "default", Role: "voter", Count: 3}}},
		Schema: &placement.Schema{LastID: 10, Databases: map[int64]string{1: "shop"},
			Policies: []placement.Policy{{Name: "home", Rules: rules}},
			Tables: []placement.Table{
				{Object: placement.Object{ID: 10, Name: "t", Policy: "home"}, Database: 1}}}}
	in.Live.Rules = in.Schema.Compare(in.Live, false).Rules
	for _, s := range stores {
		if s.Labels["zone"] == "e" {
			in.Repair.FailedStores = append(in.Repair.FailedStores, s.ID)
		} else {
			in.Stores = append(in.Stores, KeptStore{StoreID: s.ID})
		}
	}
	return in
}

func TestRelaxedPolicies(t *testing.T) {
	home := []pdstate.Rule{ruleOn("leader", 1, "zone=e"), ruleOn("voter", 1, "zone=e"),
		ruleOn("voter", 1, "zone=w")}
	fast := []pdstate.Rule{ruleOn("leader", 1, "disk=s"), ruleOn("voter", 2, "zone=a")}
	for _, c := range []struct {
		stores string
		rules  []pdstate.Rule
		want   string
	}{
		{"e e n w w w", home, "policy home (shop.t) has 3 replicas: 3 voters where zone in (w)"},
		{"e e n n w", home, "policy home (shop.t) has 3 replicas: 1 voter where zone in (w), " +
			"2 voters on any store"},
		{"e e w", home, "a region by default has only 1 replica, not 3; " +
			"policy home (shop.t) has only 1 replica, not 3: 1 voter where zone in (w)"},
		{"as ah bs e", fast, ""}, // the leader must leave the first store to a voter
		{"as bs", fast, ""},      // nothing is lost
	} {
		in := withPolicy(storesWith(strings.Fields(c.stores)...), c.rules...)
		var effects []string
		for _, step := range Steps(in) {
			if step.Kind != KindRules {
				continue
			}
			back, after := step.Reversal()[0], &pdstate.ClusterState{MaxReplicas: len(in.Stores)}
			_ = json.Unmarshal([]byte(step.Requests[0].Body), &after.Rules) // if it is a batch
			if len(back.OpenIn(after).Commands) != 1 || back.OpenIn(in.Live).Commands != nil {
				t.Errorf("%s: must be open only while PD has the change: %+v", c.stores, back)
			}
			effects = append(effects, back.Relaxed[0].Effect)
		}
		if got := strings.Join(effects, "; "); got != c.want {
			t.Errorf("%s: %s\nwant: %s", c.stores, got, c.want)
		}
	}
}

func TestRewindLeavesAlterRange(t *testing.T) {
	in := withPolicy(storesWith("a", "b", "c"), ruleOn("voter", 3, ""))
	in.Live.Rules = append(in.Live.Rules,
		pdstate.Rule{GroupID: "TiDB_GLOBAL", ID: "later_rule_0", Role: "voter", Count: 1})
	if !slices.ContainsFunc(Steps(in), func(s Step) bool {
		return s.Kind == KindAfter && strings.Contains(s.What, "ALTER RANGE") &&
			strings.HasPrefix(s.Warnings[0], "range global has no policy")
	}) {
		t.Error("no step names the range")
	}
}
