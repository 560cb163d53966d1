package placement

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// This file works out which replicas a placement policy asks for. A policy has one of two forms:
//
//	PRIMARY_REGION="a" REGIONS="a,b" FOLLOWERS=4        by the store label "region"
//	CONSTRAINTS="[+disk=ssd]" LEADER_CONSTRAINTS="…"    by any labels
//
// Constraints are YAML. A list holds for all replicas of a role. A map such as {+zone=a: 2} also
// gives their numbers. Source: pingcap/tidb v8.5 pkg/ddl/placement.

// Policy is a placement policy.
type Policy struct {
	Name string `json:"name"` // in lower case
	// Rules have only roles, counts and labels.
	Rules []pdstate.Rule `json:"rules"`
	// Alter is the definition of the policy, as a statement.
	Alter string `json:"alter"`
}

// Resend returns a line of SQL that lets TiDB send the rules of all tables and ranges of a policy
// to PD. It alters the policy to the definition that it has when the line runs, so it overwrites no
// newer one. Only SHOW has that definition: information_schema lacks SURVIVAL_PREFERENCES.
func Resend(policy string) string {
	return "SET @p = ''; SHOW PLACEMENT WHERE (@p := IF(LOWER(Target) = " +
		quoteText("policy "+policy) + ", Placement, @p)) IS NULL; SET @p = CONCAT(" +
		quoteText("ALTER PLACEMENT POLICY "+tidb.Quote(policy)+" ") +
		", @p); PREPARE p FROM @p; EXECUTE p; DROP PREPARE p;"
}

func quoteText(s string) string {
	return "'" + strings.NewReplacer(`'`, `''`, `\`, `\\`).Replace(s) + "'"
}

// olderRules returns the rules that TiDB 6.1 has made of the policy. With PRIMARY_REGION, it put
// followers into the other regions, and not voters. An upgrade does not send the rules again.
func (p Policy) olderRules() []pdstate.Rule {
	rules := slices.Clone(p.Rules)
	first := slices.IndexFunc(rules, func(r pdstate.Rule) bool { return r.Role == leader })
	if first < 0 || !strings.Contains(p.Alter, "` PRIMARY_REGION=") {
		return rules
	}
	for i, r := range rules {
		if toJSON(r.LabelConstraints) != toJSON(rules[first].LabelConstraints) {
			rules[i].Role = follower
		}
	}
	return rules
}

// The roles of a placement rule.
const leader, voter, follower, learner = "leader", "voter", "follower", "learner"

const defaultFollowers = 2

// policyOptions is TiDB's PlacementSettings.
type policyOptions struct {
	PrimaryRegion       string `json:"primary_region"`
	Regions, Schedule   string
	Followers, Learners int
	Constraints         string
	LeaderConstraints   string `json:"leader_constraints"`
	FollowerConstraints string `json:"follower_constraints"`
	LearnerConstraints  string `json:"learner_constraints"`
	SurvivalPreferences string `json:"survival_preferences"`
}

func (s *Schema) addPolicy(value []byte) error {
	name, create, err := tidb.ParsePolicy(value)
	if err != nil {
		return err
	}
	var o policyOptions
	if err := json.Unmarshal(withoutVersion(value), &o); err != nil {
		return err
	}
	rules, err := o.rules()
	if err != nil {
		return fmt.Errorf("placement policy %s: %w", name, err)
	}
	alter := strings.Replace(create, "CREATE PLACEMENT POLICY IF NOT EXISTS",
		"ALTER PLACEMENT POLICY", 1)
	s.Policies = append(s.Policies, Policy{strings.ToLower(name), rules, strings.TrimSpace(alter)})
	return nil
}

func (o policyOptions) rules() ([]pdstate.Rule, error) {
	var locations []string
	if err := yaml.Unmarshal([]byte(o.SurvivalPreferences), &locations); err != nil {
		return nil, err
	}
	rules, err := o.rulesByConstraints()
	if strings.TrimSpace(o.PrimaryRegion) != "" {
		rules = o.rulesByRegion()
	}
	for i := range rules {
		rules[i].LocationLabels = locations
	}
	return normalize(rules), err
}

// rulesByRegion puts the leader and a share of the voters into the primary region.
func (o policyOptions) rulesByRegion() []pdstate.Rule {
	primary, regions := strings.TrimSpace(o.PrimaryRegion), strings.Split(o.Regions, ",")
	var others []string
	for _, r := range regions {
		if name := strings.TrimSpace(r); name != primary {
			others = append(others, name)
		}
	}
	slices.Sort(others)
	in := func(regions ...string) []pdstate.LabelConstraint {
		if len(regions) == 0 {
			return nil
		}
		return []pdstate.LabelConstraint{{Key: "region", Op: "in", Values: regions}}
	}
	voters := 1 + cmp.Or(o.Followers, defaultFollowers)
	share := (voters + len(regions) - 1) / len(regions)
	if strings.EqualFold(o.Schedule, "majority_in_primary") {
		share = voters/2 + 1
	}
	return []pdstate.Rule{{Role: leader, Count: 1, LabelConstraints: in(primary)},
		{Role: voter, Count: share - 1, LabelConstraints: in(primary)},
		{Role: voter, Count: voters - share, LabelConstraints: in(others...)}}
}

func (o policyOptions) rulesByConstraints() (rules []pdstate.Rule, err error) {
	// A list in CONSTRAINTS holds for all roles. A map there replaces the default replicas, so only
	// the roles with constraints of their own are added to it.
	var common []string
	notList := yaml.Unmarshal([]byte(o.Constraints), &common)
	if notList != nil {
		if rules, err = parseRole(voter, 0, o.Constraints, nil); err != nil {
			return nil, err
		}
	}
	hasDefaults := len(rules) == 0
	for _, r := range []struct {
		role        string
		count       int
		constraints string
	}{
		{leader, 1, o.LeaderConstraints},
		{voter, cmp.Or(o.Followers, defaultFollowers), o.FollowerConstraints},
		{learner, o.Learners, o.LearnerConstraints},
	} {
		if hasDefaults || r.constraints != "" || r.role == learner {
			more, err := parseRole(r.role, r.count, r.constraints, common)
			if err != nil {
				return nil, err
			}
			rules = append(rules, more...)
		}
	}
	return rules, nil
}

// parseRole returns the rules for the constraints of one role. count applies if these are a list.
func parseRole(role string, count int, constraints string,
	common []string) ([]pdstate.Rule, error) {
	var list []string
	if err := yaml.Unmarshal([]byte(constraints), &list); err == nil {
		r, err := newRule(role, count, slices.Concat(list, common))
		return []pdstate.Rule{r}, err
	}
	var counts map[string]int
	if err := yaml.Unmarshal([]byte(constraints), &counts); err != nil {
		return nil, err
	}
	var rules []pdstate.Rule
	for labels, count := range counts {
		r, err := newRule(role, count, slices.Concat(strings.Split(labels, ","), common))
		if err != nil {
			return nil, err
		}
		rules = append(rules, r)
	}
	return rules, nil
}

// newRule reads terms such as "+zone=a", "-disk=hdd" and "#evict-leader".
func newRule(role string, count int, terms []string) (pdstate.Rule, error) {
	r := pdstate.Rule{Role: role, Count: count}
	for _, term := range terms {
		if term == "#evict-leader" {
			if role == voter {
				r.Role = follower
			}
			continue
		}
		key, value, ok := strings.Cut(strings.TrimSpace(term), "=")
		op := map[string]string{"+": "in", "-": "notIn"}[key[:min(1, len(key))]]
		if !ok || op == "" {
			return r, fmt.Errorf("%q is no constraint", term)
		}
		r.LabelConstraints = append(r.LabelConstraints, pdstate.LabelConstraint{Op: op,
			Key: strings.TrimSpace(key[1:]), Values: strings.Split(strings.TrimSpace(value), ",")})
	}
	return r, nil
}

// normalize returns the one form of all lists of rules that ask for the same replicas of a range.
// Releases of TiDB differ in how they divide and order the rules of a policy.
func normalize(rules []pdstate.Rule) (out []pdstate.Rule) {
	storesOf := func(r pdstate.Rule) string { return toJSON(normalConstraints(r)) }
	rules = slices.DeleteFunc(slices.Clone(rules),
		func(r pdstate.Rule) bool { return r.Count <= 0 })
	// If only the stores of the leader's rule may lead, all voting replicas there are alike.
	alike := ""
	if i := slices.IndexFunc(rules, func(r pdstate.Rule) bool { return r.Role == leader }); i >= 0 {
		leadsElsewhere := func(r pdstate.Rule) bool {
			return r.Leads() && storesOf(r) != storesOf(rules[i])
		}
		if !slices.ContainsFunc(rules, leadsElsewhere) {
			alike = storesOf(rules[i])
		}
	}
	byKind := map[string]pdstate.Rule{}
	for _, r := range rules {
		if r.Role != learner && storesOf(r) == alike {
			r.Role = voter
		}
		kind := r.Role + storesOf(r)
		byKind[kind] = pdstate.Rule{Role: r.Role, Count: r.Count + byKind[kind].Count,
			LabelConstraints: normalConstraints(r), LocationLabels: r.LocationLabels}
	}
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		out = append(out, byKind[kind])
	}
	return out
}

// normalConstraints returns the constraints of a rule sorted, and each once. It leaves out the one
// by which older releases exclude TiFlash: PD does that by itself.
func normalConstraints(r pdstate.Rule) (out []pdstate.LabelConstraint) {
	byText := map[string]pdstate.LabelConstraint{}
	for _, c := range r.LabelConstraints {
		if c.Key != "engine" || c.Op != "notIn" {
			byText[toJSON(c)] = c
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byText)) {
		out = append(out, byText[key])
	}
	return out
}
