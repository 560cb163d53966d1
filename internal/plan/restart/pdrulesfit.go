package restart

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// This file finds the placement rules that some stores can satisfy.

// ruleSet has the rules of one group for one range of keys, in PD's order. Their replicas need
// different stores.
type ruleSet []pdstate.Rule

// scopeOf identifies the set of a rule.
func scopeOf(r pdstate.Rule) string { return r.GroupID + "/" + r.StartKey + "/" + r.EndKey }

// splitRules returns the sets of some rules, except those of TiFlash, which TiDB manages.
func splitRules(rules []pdstate.Rule) (sets []ruleSet) {
	index := map[string]int{}
	for _, r := range rules {
		if r.GroupID == "tiflash" {
			continue
		}
		k := scopeOf(r)
		if _, ok := index[k]; !ok {
			index[k], sets = len(sets), append(sets, nil)
		}
		sets[index[k]] = append(sets[index[k]], r)
	}
	for i, set := range sets {
		slices.SortFunc(set, func(a, b pdstate.Rule) int {
			return cmp.Or(cmp.Compare(a.Index, b.Index), cmp.Compare(a.ID, b.ID))
		})
		for k, r := range set {
			if r.Override { // it hides the earlier rules of its group
				sets[i] = set[k:]
			}
		}
	}
	return sets
}

func votes(r pdstate.Rule) bool   { return r.Role != "learner" }
func learns(r pdstate.Rule) bool  { return !votes(r) }
func canLead(r pdstate.Rule) bool { return r.Leads() && !r.IsWitness }

// count returns the number of replicas that the rules of a kind ask for.
func (set ruleSet) count(kind func(pdstate.Rule) bool) (n int) {
	for _, r := range set {
		if kind(r) {
			n += r.Count
		}
	}
	return n
}

// matching gives each replica of some rules a store of its own. The Count of a rule is the number
// of its replicas that have one.
type matching struct {
	rules  ruleSet
	stores []pdstate.Store
	ruleOf map[int]int // by the index of the store
}

func newMatching(set ruleSet, stores []pdstate.Store) *matching {
	m := &matching{slices.Clone(set), stores, map[int]int{}}
	for i := range m.rules {
		m.rules[i].Count = 0
	}
	return m
}

// place finds stores for up to n more replicas of a rule. Earlier replicas may move, but all keep
// a store. So the order of the calls is the order of priority.
func (m *matching) place(rule, n int) {
	for ; n > 0 && m.augment(rule, map[int]bool{}); n-- {
		m.rules[rule].Count++
	}
}

// augment gives a rule one more store: a free one, or one whose rule finds another in turn.
func (m *matching) augment(rule int, tried map[int]bool) bool {
	for i, store := range m.stores {
		if tried[i] || !m.allows(rule, store) {
			continue
		}
		other, taken := m.ruleOf[i]
		tried[i], m.ruleOf[i] = true, rule
		if !taken || m.augment(other, tried) {
			return true
		}
		m.ruleOf[i] = other
	}
	return false
}

// allows tells whether a store fits a rule, which has no replica in its failure domain yet.
func (m *matching) allows(rule int, store pdstate.Store) bool {
	r := m.rules[rule]
	if !r.Matches(store) {
		return false
	}
	for i, owner := range m.ruleOf {
		if owner == rule && r.Place(m.stores[i]) == r.Place(store) {
			return false
		}
	}
	return true
}

// placeSpares places up to n voting replicas on the stores of like. It adds a rule for them, unless
// there is one.
func (m *matching) placeSpares(like pdstate.Rule, n int) {
	if like.Role == "leader" {
		like.Role = "voter"
	}
	i := slices.IndexFunc(m.rules, func(r pdstate.Rule) bool {
		return r.Role == like.Role && !r.IsWitness &&
			reflect.DeepEqual(r.LabelConstraints, like.LabelConstraints)
	})
	if i < 0 {
		// PD gives the peers of a region to the rules in their order, so the new one comes last.
		i = len(m.rules)
		last := m.rules[i-1]
		like.ID, like.Index = fmt.Sprint(last.ID, "-", i), last.Index
		like.Count, like.IsWitness, like.Override = 0, false, false
		m.rules = append(m.rules, like)
	}
	m.place(i, n)
}

// fits tells whether the stores can have all replicas of the set at once.
func (set ruleSet) fits(stores []pdstate.Store) bool {
	m := newMatching(set, stores)
	for i, r := range set {
		m.place(i, r.Count)
		if m.rules[i].Count < r.Count {
			return false
		}
	}
	return true
}

// relax returns rules that fit the stores, and keep as many voters as these allow. The stores go
// first to the voters of the old rules. A voter without a store moves to the stores of another
// rule, or else to any store. Learners get the rest.
//
// For example, two voters in the lost east and one in the west become three in the west.
func (set ruleSet) relax(stores []pdstate.Store) ruleSet {
	m := newMatching(set, stores)
	for i := range m.rules {
		m.rules[i].IsolationLevel = "" // two replicas in one place are better than one replica
	}
	placeAll := func(kind func(pdstate.Rule) bool) {
		for i, r := range set {
			if kind(r) {
				m.place(i, r.Count-m.rules[i].Count)
			}
		}
	}
	placeAll(canLead)
	// A set without a leader only adds to the replicas of another group, which needs stores, too.
	standsAlone := set.count(canLead) > 0
	if standsAlone && m.rules.count(canLead) == 0 {
		for i, r := range set {
			if votes(r) {
				m.rules[i].Role, m.rules[i].IsWitness = "voter", false
			}
		}
	}
	placeAll(votes)
	if standsAlone {
		anywhere := m.rules[slices.IndexFunc(set, canLead)]
		anywhere.LabelConstraints = nil
		for _, like := range append(slices.Clone(m.rules), anywhere) {
			if votes(like) {
				m.placeSpares(like, set.count(votes)-m.rules.count(votes))
			}
		}
	}
	placeAll(learns)
	for i, r := range set {
		m.rules[i].IsolationLevel = r.IsolationLevel
		if !m.rules.fits(stores) {
			m.rules[i].IsolationLevel = ""
		}
	}
	relaxed := slices.DeleteFunc(m.rules, func(r pdstate.Rule) bool { return r.Count == 0 })
	if len(relaxed) > 0 {
		relaxed[0].Override = set[0].Override
	}
	return relaxed
}
