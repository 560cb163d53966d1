package restart

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/pdstate"
	"github.com/tikv-repair/tikv-repair/plan/text"
)

// After a loss of stores, PD's placement rules may demand more replicas, or other labels, than the
// remaining stores have. PD then cannot complete the regions. This file adds a step that relaxes
// such rules, with the command that restores them later.

func describeConstraint(c pdstate.LabelConstraint) string {
	switch c.Op {
	case "exists":
		return c.Key + " is set"
	case "notExists":
		return c.Key + " is not set"
	case "notIn":
		return c.Key + " not in (" + strings.Join(c.Values, ", ") + ")"
	}
	return c.Key + " in (" + strings.Join(c.Values, ", ") + ")"
}

// Demand is the number of replicas, their role and their stores, in words.
func Demand(r pdstate.Rule) string {
	words := text.Plural(r.Count, r.Role, r.Role+"s")
	separator := " where "
	for _, c := range r.LabelConstraints {
		words += separator + describeConstraint(c)
		separator = " and "
	}
	if r.IsolationLevel != "" {
		words += ", each in another " + r.IsolationLevel
	}
	return words
}

// takeStores chooses stores for the replicas of a rule, removes them from free, and returns their
// number. That is less than r.Count if too few stores fit.
func takeStores(r pdstate.Rule, free *[]pdstate.Store) int {
	used := map[string]bool{}
	*free = slices.DeleteFunc(slices.Clone(*free), func(s pdstate.Store) bool {
		if len(used) == r.Count || !r.Matches(s) || used[r.Place(s)] {
			return false
		}
		used[r.Place(s)] = true
		return true
	})
	return len(used)
}

// countPlaceable returns how many replicas of a rule find a store. It leaves stores unchanged.
func countPlaceable(r pdstate.Rule, stores []pdstate.Store) int { return takeStores(r, &stores) }

// ruleChange is a rule that the stores cannot satisfy, and its replacement; nil: the rule is
// deleted.
type ruleChange struct {
	Old pdstate.Rule
	New *pdstate.Rule
}

// findRuleChanges finds the rules that these stores cannot satisfy. It looks at the rules of one
// group and one key range together, because their replicas need different stores.
func findRuleChanges(rules []pdstate.Rule, stores []pdstate.Store) []ruleChange {
	type set struct{ group, start, end string }
	var order []set
	sets := map[set][]pdstate.Rule{}
	for _, r := range rules {
		if r.GroupID == "tiflash" { // TiDB manages these
			continue
		}
		k := set{r.GroupID, r.StartKey, r.EndKey}
		if sets[k] == nil {
			order = append(order, k)
		}
		sets[k] = append(sets[k], r)
	}
	var out []ruleChange
	for _, k := range order {
		out = append(out, relaxRuleSet(sets[k], stores)...)
	}
	return out
}

// relaxRuleSet returns the changes after which the stores satisfy the rules of one group and key
// range; nil if they do already. It drops an isolation level that costs replicas, lowers the
// counts, and deletes the rules for which no store is left.
func relaxRuleSet(rules []pdstate.Rule, stores []pdstate.Store) []ruleChange {
	// The rule with the smallest choice of stores comes first.
	matchingStores := func(r pdstate.Rule) int {
		n := 0
		for _, s := range stores {
			if r.Matches(s) {
				n++
			}
		}
		return n
	}
	rules = slices.Clone(rules)
	slices.SortStableFunc(rules, func(a, b pdstate.Rule) int {
		return cmp.Compare(matchingStores(a), matchingStores(b))
	})
	// relaxed[i] becomes the relaxed form of rules[i].
	relaxed := slices.Clone(rules)
	if canSatisfy(relaxed, stores) {
		return nil
	}
	// A region needs a leader on one of the stores that stay. If no rule allows that, take the
	// first rule whose replicas may lead, and drop its label constraints. It then asks for the
	// voters of all rules together, and moves to the front, so that it chooses its stores first.
	canLead := slices.ContainsFunc(rules, func(r pdstate.Rule) bool {
		return r.Leads() && matchingStores(r) > 0
	})
	if i := slices.IndexFunc(rules, pdstate.Rule.Leads); i >= 0 && !canLead {
		relaxed[i].Role, relaxed[i].LabelConstraints, relaxed[i].Count = "voter", nil, 0
		for _, r := range rules {
			if r.Role != "learner" {
				relaxed[i].Count += r.Count
			}
		}
		relaxed[0], relaxed[i] = relaxed[i], relaxed[0]
		rules[0], rules[i] = rules[i], rules[0]
	}
	// Each rule in turn takes the stores that it can use. takeStores removes them from free.
	var out []ruleChange
	free := stores
	for i, r := range relaxed {
		// Two replicas in one place are better than one replica.
		notIsolated := r
		notIsolated.IsolationLevel = ""
		if countPlaceable(notIsolated, free) > countPlaceable(r, free) {
			r = notIsolated
		}
		r.Count = takeStores(r, &free)
		switch {
		case r.Count == 0:
			out = append(out, ruleChange{Old: rules[i]})
		case r.Count != rules[i].Count || r.Role != rules[i].Role ||
			r.IsolationLevel != rules[i].IsolationLevel ||
			len(r.LabelConstraints) != len(rules[i].LabelConstraints):
			out = append(out, ruleChange{rules[i], &r})
		}
	}
	return out
}

// canSatisfy tells whether each rule, in this order, finds enough stores that no earlier rule has
// taken.
func canSatisfy(rules []pdstate.Rule, stores []pdstate.Store) bool {
	for _, r := range rules {
		if taken := takeStores(r, &stores); taken < r.Count {
			return false
		}
	}
	return true
}

// maxRuleNames bounds the rules that a step names.
const maxRuleNames = 10

// addRelaxPlacementRules changes the rules that the remaining stores cannot satisfy. PD promotes no
// learner and replaces no replica of such a rule.
func (s *stepBuilder) addRelaxPlacementRules() {
	if s.pd == nil || len(s.pd.Rules) == 0 {
		s.addLowerMaxReplicas()
		return
	}
	if len(s.input.Stores) == 0 {
		return
	}
	rules, stores := s.pd.Rules, s.remainingStores()
	// If the stopped PD cannot load its rules, include those that the cure of this fault adds.
	if f := s.ruleFault(); f != nil && s.input.Live == nil {
		rules = slices.Concat(rules, f.Rules.Rules)
	}
	for _, id := range s.pd.Unknown(slices.Sorted(maps.Keys(s.stays))) {
		// After pd-recover, a store registers when TiKV starts. Until then its labels are unknown.
		stores = append(stores, pdstate.Store{ID: id})
		rules = slices.DeleteFunc(slices.Clone(rules), func(r pdstate.Rule) bool {
			return len(r.LabelConstraints) > 0 || r.IsolationLevel != ""
		})
	}
	changes := findRuleChanges(rules, stores)
	if len(changes) == 0 {
		return
	}
	const why = "PD promotes no learner while a rule lacks a store"
	// If only pd/default changes, and it follows PD's replication settings, change these settings.
	first := changes[0]
	onlyDefault := len(changes) == 1 && first.Old.GroupID == "pd" && first.Old.ID == "default"
	followsSettings := len(first.Old.LabelConstraints) == 0 && !s.pd.OwnDefaultRule
	if onlyDefault && followsSettings && first.New != nil {
		s.addRelaxDefaultRule(first.Old, *first.New, why)
		return
	}
	s.addRelaxInBatch(changes, why)
}

// addRelaxInBatch adds the step that makes all changes in one request.
func (s *stepBuilder) addRelaxInBatch(changes []ruleChange, why string) {
	var names []string
	hasRuleOfTiDB := false
	var batch, restoreBatch []any
	for _, c := range changes {
		remedy, op := "delete it", any(map[string]string{"group_id": c.Old.GroupID, "id": c.Old.ID,
			"action": "del"})
		if c.New != nil {
			remedy, op = "change it to "+Demand(*c.New), addRule{*c.New, "add"}
		}
		names = append(names, fmt.Sprintf("%s/%s wants %s: %s", c.Old.GroupID, c.Old.ID,
			Demand(c.Old), remedy))
		batch, restoreBatch = append(batch, op), append(restoreBatch, addRule{c.Old, "add"})
		hasRuleOfTiDB = hasRuleOfTiDB || strings.HasPrefix(c.Old.GroupID, "TiDB_DDL_")
	}
	if n := len(names) - maxRuleNames; n > 0 {
		names = append(names[:maxRuleNames],
			fmt.Sprintf("and %s", text.Plural(n, "more rule", "more rules")))
	}
	step := Step{Kind: KindRules, What: "Change the placement rules that the remaining stores " +
		"cannot satisfy. " + strings.Join(names, "; "),
		Why:  s.remainingText() + ", and " + why,
		Done: s.curlGet("config/rules") + " shows the new rules", Warnings: s.lostStoreWarnings(),
		Later:        "when the lost site is rebuilt, set the old rules again",
		LaterCommand: s.curl(post("config/rules/batch", restoreBatch))}
	s.addRequests(&step, post("config/rules/batch", batch))
	if hasRuleOfTiDB {
		step.Warnings = append(step.Warnings, "TiDB writes its rules again when you change the "+
			"table or its policy: change the policy with ALTER PLACEMENT POLICY, too")
	}
	s.add(step)
}

const laterStores = "when you have added stores, set the old value again"

// addRelaxDefaultRule changes the only rule that most clusters have, through PD's replication
// configuration: if both are equal, PD keeps them so.
func (s *stepBuilder) addRelaxDefaultRule(old, relaxed pdstate.Rule, why string) {
	config := func(r pdstate.Rule) pdstate.Request {
		body := map[string]any{"max-replicas": r.Count}
		if old.IsolationLevel != relaxed.IsolationLevel {
			body["isolation-level"] = r.IsolationLevel
		}
		return post("config/replicate", body)
	}
	what := fmt.Sprintf("Set max-replicas to %d", relaxed.Count)
	if old.IsolationLevel != relaxed.IsolationLevel {
		what += ", and let PD put several replicas into one " + old.IsolationLevel
	}
	step := Step{Kind: KindRules, What: what,
		Why:      fmt.Sprintf("PD wants %s, and %s. %s", Demand(old), s.remainingText(), why),
		Done:     s.curlGet("config/replicate") + " shows the new values",
		Warnings: s.lostStoreWarnings(),
		Later:    laterStores, LaterCommand: s.curl(config(old))}
	s.addRequests(&step, config(relaxed))
	s.add(step)
}

// addLowerMaxReplicas lowers max-replicas if no placement rules are known: with a new PD, an unread
// PD, or rules that are off.
func (s *stepBuilder) addLowerMaxReplicas() {
	have := s.possibleReplicas()
	want := 3 // PD's default
	if s.pd != nil && s.pd.MaxReplicas != 0 {
		want = s.pd.MaxReplicas
	}
	if have == 0 || have >= want {
		return
	}
	limit := func(n int) pdstate.Request {
		return post("config/replicate", map[string]int{"max-replicas": n})
	}
	step := Step{Kind: KindRules, What: fmt.Sprintf("Set max-replicas to %d", have),
		Why: fmt.Sprintf("PD wants %d replicas, and %s. It cannot complete the replicas", want,
			s.remainingText()),
		Done:     s.curlGet("config/replicate") + fmt.Sprintf(` shows "max-replicas": %d`, have),
		Warnings: s.lostStoreWarnings(),
		Later:    laterStores, LaterCommand: s.curl(limit(want))}
	s.addRequests(&step, limit(have))
	s.add(step)
}

// possibleReplicas is how many replicas a region can have.
func (s *stepBuilder) possibleReplicas() int {
	if s.input.Repair != nil && s.input.Repair.Replicas != 0 {
		return s.input.Repair.Replicas
	}
	return len(s.input.Stores)
}

func (s *stepBuilder) remainingText() string {
	if n := s.possibleReplicas(); n != 1 {
		return fmt.Sprintf("%d stores are left", n)
	}
	return "1 store is left"
}

// addRule is the rule in a request to config/rules/batch.
type addRule struct {
	pdstate.Rule
	Action string `json:"action"`
}
