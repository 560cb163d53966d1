package restart

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/core/placement"
)

// After a loss of stores, PD's placement rules may demand more replicas, or other labels, than the
// remaining stores have. PD then cannot complete the regions. This file adds the steps that relax
// such rules. pdrulesfit.go finds the new rules, and pdrulesback.go the way back.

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
	words := humanize.Plural(r.Count, r.Role, r.Role+"s")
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

// ruleChange is a set of rules that the stores cannot satisfy, and its replacement.
type ruleChange struct {
	old, relaxed ruleSet
	placement.Owner
}

// addRelaxPlacementRules changes the rules that the remaining stores cannot satisfy. PD promotes no
// learner and replaces no replica of such a rule.
func (s *stepBuilder) addRelaxPlacementRules() {
	if !s.hasLostReplicas() {
		return
	}
	if s.pd == nil || len(s.pd.Rules) == 0 {
		s.addLowerMaxReplicas()
		return
	}
	var ofPolicies, others []ruleChange
	for _, c := range s.findRuleChanges() {
		switch {
		case c.old.isDefault() && !s.pd.OwnDefaultRule:
			s.addRelaxSettings(c.old[0], c.relaxed[0])
		case c.Policy != "" || c.Dropped:
			placement.Renumber(c.relaxed, c.old[0])
			ofPolicies = append(ofPolicies, c)
		default:
			others = append(others, c)
		}
	}
	s.addRelaxOtherRules(others)
	s.addRelaxPolicies(ofPolicies)
}

// hasLostReplicas tells whether the cluster has lost a store, now or earlier, or the repair has
// made learners of voters. Otherwise all rules serve as well as they did before.
func (s *stepBuilder) hasLostReplicas() bool {
	if len(s.tombstones)+len(s.storesIn(pdstate.StoreTombstone)) > 0 {
		return true
	}
	if r := s.input.Repair; r != nil {
		return len(r.FailedStores) > 0 || r.Learners > 0
	}
	return s.pd == nil || len(s.unregisteredStores()) > 0 // a new PD cannot tell
}

// unregisteredStores returns the stores that a new PD learns only when TiKV starts.
func (s *stepBuilder) unregisteredStores() []uint64 {
	return s.pd.Unknown(slices.Sorted(maps.Keys(s.stays)))
}

func (s *stepBuilder) findRuleChanges() (changes []ruleChange) {
	if len(s.input.Stores) == 0 {
		return nil
	}
	rules, stores, unlabelled := s.pd.Rules, s.remainingStores(), s.unregisteredStores()
	// If the stopped PD cannot load its rules, include those that the cure of this fault adds.
	if f := s.ruleFault(); f != nil && s.input.Live == nil {
		rules = slices.Concat(rules, f.Rules.Rules)
	}
	for _, id := range unlabelled {
		stores = append(stores, pdstate.Store{ID: id})
	}
	ownerOf := s.input.Schema.Owners()
	for _, set := range splitRules(rules) {
		if len(unlabelled) > 0 && set.count(hasLabels)+set.count(isolates) > 0 || set.fits(stores) {
			continue
		}
		// PD refuses to lose the last rule with a leader.
		if relaxed := set.relax(stores); relaxed.count(canLead) > 0 || set.count(canLead) == 0 {
			changes = append(changes, ruleChange{set, relaxed, ownerOf(set[0])})
		}
	}
	return changes
}

func hasLabels(r pdstate.Rule) bool { return len(r.LabelConstraints) > 0 }
func isolates(r pdstate.Rule) bool  { return r.IsolationLevel != "" }

// isDefault tells whether the set is the one rule that PD makes of its replication settings.
func (set ruleSet) isDefault() bool {
	r := set[0]
	return len(set) == 1 && r.GroupID == "pd" && r.ID == "default" && canLead(r) && !hasLabels(r)
}

// keepsVoters tells whether a region has as many voters after the change as before.
func (c ruleChange) keepsVoters() bool { return c.relaxed.count(votes) >= c.old.count(votes) }

// describe says which replicas a region has after the change.
func (c ruleChange) describe() string {
	all := func(set ruleSet) int { return set.count(votes) + set.count(learns) }
	words := humanize.Plural(all(c.relaxed), "replica", "replicas")
	if all(c.relaxed) < all(c.old) {
		words = fmt.Sprintf("only %s, not %d", words, all(c.old))
	}
	var demands []string
	for _, r := range c.relaxed {
		if demand := Demand(r); hasLabels(r) || isolates(r) {
			demands = append(demands, demand)
		} else {
			demands = append(demands, demand+" on any store")
		}
	}
	if len(demands) > 0 && c.old.count(hasLabels)+c.old.count(isolates)+c.old.count(learns) > 0 {
		words += ": " + strings.Join(demands, ", ")
	}
	return words
}

// addRelaxPolicies changes the rules that TiDB has made. TiDB can also make them again.
func (s *stepBuilder) addRelaxPolicies(changes []ruleChange) {
	byPolicy := map[string][]ruleChange{}
	for _, c := range changes {
		if !c.Dropped { // TiDB's GC deletes the rules of a dropped table
			byPolicy[c.Policy] = append(byPolicy[c.Policy], c)
		}
	}
	step := Step{What: "Relax PD's rules for the placement policies that the stores cannot satisfy",
		Later: "when you have added stores with the lost labels, let TiDB apply its policies " +
			"again. Each line of SQL takes a policy as it is then"}
	for _, policy := range slices.Sorted(maps.Keys(byPolicy)) {
		r := Relaxation{Command: placement.Resend(policy), KeepsVoters: true}
		names := map[string]bool{}
		for _, c := range byPolicy[policy] {
			r.Digests, names[c.Name] = append(r.Digests, c.relaxed.digest()), true
			r.KeepsVoters = r.KeepsVoters && c.keepsVoters()
		}
		r.request = requestOldRules(s.input, byPolicy[policy]...)
		const most = 4
		r.Effect = fmt.Sprintf("policy %s (%s) has %s", policy,
			strings.Join(humanize.First(slices.Sorted(maps.Keys(names)), most), ", "),
			byPolicy[policy][0].describe())
		step.Relaxed = append(step.Relaxed, r)
	}
	s.addRelaxInBatch(step, changes)
}

// addRelaxOtherRules changes the operator's own rules, and those of an unknown policy.
func (s *stepBuilder) addRelaxOtherRules(changes []ruleChange) {
	step := Step{What: "Relax the placement rules that the stores cannot satisfy",
		Later: "when you have added stores with the lost labels, set the old rules again. " +
			"max-replicas does not do that. A line skips rules that you have changed since"}
	for _, c := range changes {
		name := cmp.Or(c.Name, "the rule group "+c.old[0].GroupID)
		r := Relaxation{Effect: name + " has " + c.describe(),
			Command: s.restoreRules(c.old, c.relaxed), Digests: []string{c.relaxed.digest()},
			// A set without a leader only adds replicas to those of another group.
			KeepsVoters: c.keepsVoters() || c.old.count(canLead) == 0,
			request:     requestOldRules(s.input, c)}
		if len(c.relaxed) == 0 {
			r.Deleted = scopeOf(c.old[0])
		}
		step.Relaxed = append(step.Relaxed, r)
	}
	s.addRelaxInBatch(step, changes)
}

// addRelaxInBatch adds a step that makes all changes in one request.
func (s *stepBuilder) addRelaxInBatch(step Step, changes []ruleChange) {
	var batch []any
	for _, c := range changes {
		batch = append(batch, replaceRules(c.old, c.relaxed)...)
	}
	if len(batch) > 0 {
		step.Done = s.curlGet("config/rules") + " shows the new rules"
		step.Warnings = listEffects("", step.Relaxed)
		s.addRelaxing(step, post("config/rules/batch", batch))
	}
}

func (s *stepBuilder) addRelaxing(step Step, request pdstate.Request) {
	step.Kind, step.Warnings = KindRules, append(step.Warnings, s.lostStoreWarnings()...)
	step.Why = s.remainingText() + ", and PD promotes no learner while a replica has no store"
	step.LaterCommand = strings.Join(step.laterCommands(), "\n")
	if step.LaterCommand == "" {
		step.Later = ""
	} else if slices.ContainsFunc(step.Relaxed, Relaxation.lowersVoters) {
		step.Later = beforeNewStores
	}
	s.addRequests(&step, request)
	s.add(step)
}

// addRelaxSettings changes the default rule through PD's replication settings. If both are equal,
// PD keeps them so. After a change of the rule alone, max-replicas would show the old value, and
// setting it would have no effect.
func (s *stepBuilder) addRelaxSettings(old, relaxed pdstate.Rule) {
	effect := "a region by default has " +
		ruleChange{old: ruleSet{old}, relaxed: ruleSet{relaxed}}.describe()
	what := fmt.Sprintf("Set max-replicas to %d", relaxed.Count)
	if old.IsolationLevel != relaxed.IsolationLevel {
		what += ", and let PD put several replicas into one " + old.IsolationLevel
	}
	s.addRelaxing(Step{What: what, Done: s.curlGet("config/replicate") + " shows the new values",
		Later: "when you have added stores, restore isolation-level. The line keeps a newer value",
		Relaxed: []Relaxation{{Effect: effect, Command: s.restoreSettings(old, relaxed),
			MaxReplicas: relaxed.Count, Isolation: relaxed.IsolationLevel,
			KeepsVoters: relaxed.Count >= old.Count, request: replaceSettings(relaxed, old)}}},
		replaceSettings(old, relaxed))
}

// addLowerMaxReplicas lowers max-replicas if no placement rules are known: with a new PD, an unread
// PD, or rules that are off.
func (s *stepBuilder) addLowerMaxReplicas() {
	want := 3 // PD's default
	if s.pd != nil && s.pd.MaxReplicas != 0 {
		want = s.pd.MaxReplicas
	}
	if have := s.possibleReplicas(); have > 0 && have < want {
		s.addRelaxSettings(pdstate.Rule{Count: want}, pdstate.Rule{Count: have})
	}
}

func replaceSettings(from, to pdstate.Rule) pdstate.Request {
	body := map[string]any{"max-replicas": to.Count}
	if from.IsolationLevel != to.IsolationLevel {
		body["isolation-level"] = to.IsolationLevel
	}
	return post("config/replicate", body)
}

// replaceRules returns the operations of config/rules/batch that replace one set by another.
func replaceRules(from, to ruleSet) (batch []any) {
	for _, r := range from.without(to) {
		batch = append(batch, map[string]string{"group_id": r.GroupID, "id": r.ID, "action": "del"})
	}
	for _, r := range to {
		batch = append(batch, addRule{r, "add"})
	}
	return batch
}

// without returns the rules whose ids the other set lacks.
func (set ruleSet) without(other ruleSet) ruleSet {
	return slices.DeleteFunc(slices.Clone(set), func(r pdstate.Rule) bool {
		return slices.ContainsFunc(other, func(o pdstate.Rule) bool { return o.ID == r.ID })
	})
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
