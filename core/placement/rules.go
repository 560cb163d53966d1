package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// TiDB makes these placement rules:
//
//	group                   rule                      for
//	TiDB_DDL_<table>        table_rule_<table>_N      a table with a policy
//	                        partition_rule_<id>_N     each partition of such a table
//	TiDB_DDL_<partition>    partition_rule_<id>_N     a partition with a policy of its own
//	tiflash                 table-<id>-r              the rows of a table or a partition
//	TiDB_GLOBAL, TiDB_META  <policy>_rule_N           ALTER RANGE, which only PD records
//
// Source: pingcap/tidb v8.5 pkg/ddl/placement, pkg/domain/infosync/tiflash_manager.go.

const (
	policyGroupPrefix = "TiDB_DDL_"
	tiFlashGroup      = "tiflash"
	// PD applies groups, and the rules within a group, in the order of these indexes.
	tableIndex, partitionIndex, tiFlashIndex = 40, 80, 120
)

// rangeGroups has the name of each range of ALTER RANGE, by its group.
var rangeGroups = map[string]string{"TiDB_GLOBAL": "range global", "TiDB_META": "range meta"}

// ruleSet has TiDB's rules of one group for one range of keys.
type ruleSet struct {
	want, have []pdstate.Rule
	// group has the settings that the wanted rules need; zero if PD has them for certain.
	group pdstate.RuleGroup
	// policy is the source of the wanted rules; zero for TiFlash.
	policy Policy
	// sql lets TiDB send the wanted rules.
	sql []string
}

// ruleSetKey identifies a ruleSet. id is that of its table or partition; 0 for ALTER RANGE.
type ruleSetKey struct {
	group string
	id    int64
}

type ruleSets map[ruleSetKey]*ruleSet

func (s *Schema) policy(name string) Policy {
	if i := slices.IndexFunc(s.Policies, func(p Policy) bool { return p.Name == name }); i >= 0 {
		return s.Policies[i]
	}
	return Policy{}
}

// place returns the rules of a policy with the group, the index and the keys of at. Their ids
// are at.ID and a number.
func (p Policy) place(at pdstate.Rule) (rules []pdstate.Rule) {
	for i, r := range p.Rules {
		r.GroupID, r.ID, r.Index = at.GroupID, fmt.Sprint(at.ID, i), at.Index
		r.StartKey, r.EndKey = at.StartKey, at.EndKey
		rules = append(rules, r)
	}
	return rules
}

// wantPolicy adds the rules for the policy of owner, which is t or one of its partitions.
func (sets ruleSets) wantPolicy(t *Table, owner Object, p Policy) {
	group := pdstate.RuleGroup{ID: fmt.Sprint(policyGroupPrefix, owner.ID), Index: partitionIndex,
		Override: true}
	covered := []Object{owner}
	if owner.ID == t.ID {
		group.Index, covered = tableIndex, t.withPartitions()
	}
	for _, o := range covered {
		at := pdstate.Rule{GroupID: group.ID, ID: fmt.Sprintf("partition_rule_%d_", o.ID),
			Index: partitionIndex, StartKey: tableKey(o.ID, ""), EndKey: tableKey(o.ID+1, "")}
		if o.ID == t.ID {
			at.ID = fmt.Sprintf("table_rule_%d_", o.ID)
		}
		if o.ID == owner.ID {
			at.Index = tableIndex
		}
		sets[ruleSetKey{group.ID, o.ID}] = &ruleSet{want: p.place(at), group: group,
			policy: p, sql: []string{Resend(p.Name)}}
	}
}

func tiFlashRuleID(id int64) string { return fmt.Sprintf("table-%d-r", id) }

// wantTiFlash adds the rules for the TiFlash replicas of a table in the database db.
func (sets ruleSets) wantTiFlash(db string, t *Table) {
	alter := fmt.Sprintf("ALTER TABLE %s.%s SET TIFLASH REPLICA ",
		tidb.Quote(db), tidb.Quote(t.Name))
	again, separator := fmt.Sprint(alter, t.TiFlash.Count), " LOCATION LABELS "
	for _, label := range t.TiFlash.LocationLabels {
		again += separator + quoteText(label)
		separator = ", "
	}
	withRows := t.Partitions
	if len(withRows) == 0 {
		withRows = []Object{t.Object}
	}
	for _, o := range withRows {
		r := pdstate.Rule{GroupID: tiFlashGroup, ID: tiFlashRuleID(o.ID), Index: tiFlashIndex,
			StartKey: tableKey(o.ID, "_r"), EndKey: tableKey(o.ID+1, ""), Role: learner,
			Count: t.TiFlash.Count, LocationLabels: t.TiFlash.LocationLabels,
			LabelConstraints: []pdstate.LabelConstraint{
				{Key: "engine", Op: "in", Values: []string{"tiflash"}}}}
		sets[ruleSetKey{tiFlashGroup, o.ID}] = &ruleSet{want: []pdstate.Rule{r},
			group: pdstate.RuleGroup{ID: tiFlashGroup, Index: tiFlashIndex},
			sql:   []string{alter + "0;", again + ";"}}
	}
}

// wantedRules returns the rules that the tables of the schema ask for.
func (c *comparison) wantedRules() ruleSets {
	sets := ruleSets{}
	for _, t := range c.Tables {
		for _, o := range t.withPartitions() {
			if o.Policy != "" {
				sets.wantPolicy(&t, o, c.policy(o.Policy))
			}
		}
		if t.TiFlash != nil {
			sets.wantTiFlash(c.Databases[t.Database], &t)
		}
	}
	return sets
}

// setOf returns the set of a rule that PD has, and adds that set if it is new. It returns nil for
// a rule that must stay: TiDB has not made it, or its table is dropped.
func (c *comparison) setOf(sets ruleSets, r pdstate.Rule) *ruleSet {
	id := tableOf(r.StartKey)
	policy, isOfRange := policyOfRange(r)
	isOfPolicy := ownerOf(r) != 0
	isOfTiFlash := r.GroupID == tiFlashGroup && r.ID == tiFlashRuleID(id)
	if !isOfRange && (!isOfPolicy && !isOfTiFlash || c.isDropped(id)) {
		return nil
	}
	key := ruleSetKey{r.GroupID, id}
	if sets[key] == nil {
		sets[key] = &ruleSet{}
		if isOfRange {
			p := c.policy(policy)
			r.ID = stemOf(r)
			sets[key] = &ruleSet{want: p.place(r), policy: p, sql: []string{Resend(p.Name)}}
		}
	}
	return sets[key]
}

// fitsNoStore tells whether PD would refuse a rule, or might never find a store for it.
func (c *comparison) fitsNoStore(r pdstate.Rule) bool {
	if len(r.LabelConstraints) == 0 {
		return false
	}
	if len(c.pd.Stores) == 0 {
		// A new PD takes any rule. It learns the labels when the stores start, and TiFlash
		// does not start with them.
		return c.lostStores || r.GroupID == tiFlashGroup
	}
	return !slices.ContainsFunc(c.pd.Stores, func(s pdstate.Store) bool {
		return s.State != pdstate.StoreTombstone && r.Matches(s)
	})
}

func (c *comparison) compareRules() {
	sets := c.wantedRules()
	for _, r := range c.pd.Rules {
		if set := c.setOf(sets, r); set != nil {
			set.have = append(set.have, r)
		}
	}
	byID := func(a, b ruleSetKey) int {
		return cmp.Or(cmp.Compare(a.id, b.id), cmp.Compare(a.group, b.group))
	}
	var removed, added []pdstate.Rule
	hasSQL, hasGroup := map[string]bool{}, map[string]bool{}
	for _, key := range slices.SortedFunc(maps.Keys(sets), byID) {
		set := sets[key]
		if have := toJSON(normalize(set.have)); have == toJSON(normalize(set.want)) ||
			set.have != nil && have == toJSON(normalize(set.policy.olderRules())) {
			continue
		}
		d := Difference{Topic: Placement, Name: cmp.Or(rangeGroups[key.group], c.nameOf(key.id)),
			Change: changeOf(set.want != nil, set.have != nil)}
		if d.Change == OnlyInPD {
			// PARTITION BY gives a table a new id, and leaves the group of the old one behind.
			owner := ownerOf(set.have[0])
			d.Leftover = owner != 0 && c.isDropped(owner) && key.id <= c.LastID
			if rangeGroups[key.group] != "" {
				c.ClearedRanges = append(c.ClearedRanges, d.Name)
			}
		}
		if key.group == tiFlashGroup {
			d.Topic = TiFlashReplicas
		}
		if slices.ContainsFunc(set.want, c.fitsNoStore) {
			c.BySQL = append(c.BySQL, d)
			if !hasSQL[set.sql[0]] {
				c.SQL, hasSQL[set.sql[0]] = append(c.SQL, set.sql...), true
			}
			continue
		}
		c.ByAPI = append(c.ByAPI, d)
		removed, added = append(removed, set.have...), append(added, set.want...)
		// A group without rules has no effect, so this request needs no undo.
		if set.group.ID != "" && !hasGroup[key.group] {
			hasGroup[key.group] = true
			c.Requests = append(c.Requests, request("POST", "config/rule_group", set.group))
		}
	}
	if len(removed)+len(added) > 0 {
		c.send(replaceRules(removed, added), replaceRules(added, removed))
		c.Rules = append(withoutRules(c.Rules, removed), added...)
	}
}

// withoutRules returns the rules whose group and id none of the others has.
func withoutRules(rules, others []pdstate.Rule) []pdstate.Rule {
	type name struct{ group, id string }
	taken := map[name]bool{}
	for _, r := range others {
		taken[name{r.GroupID, r.ID}] = true
	}
	return slices.DeleteFunc(slices.Clone(rules),
		func(r pdstate.Rule) bool { return taken[name{r.GroupID, r.ID}] })
}

// replaceRules returns the request that replaces some rules by others, all at once.
func replaceRules(old, wanted []pdstate.Rule) pdstate.Request {
	type operation struct {
		pdstate.Rule
		Action string `json:"action"`
	}
	var batch []operation
	for _, r := range withoutRules(old, wanted) {
		batch = append(batch, operation{r, "del"})
	}
	for _, r := range wanted {
		batch = append(batch, operation{r, "add"})
	}
	return request("POST", "config/rules/batch", batch)
}
