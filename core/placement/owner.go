package placement

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// Owner is the table, the partition or the range for which TiDB has made a rule of a policy. It is
// zero for any other rule.
type Owner struct {
	Name    string
	Policy  string // "": unknown
	Dropped bool
}

// Owners returns a function that finds the owner of a rule. s may be nil.
func (s *Schema) Owners() func(pdstate.Rule) Owner {
	s = cmp.Or(s, &Schema{Partial: true})
	c, policies := comparison{Schema: s, names: s.fullNames()}, map[int64]string{}
	for _, t := range s.Tables {
		for _, o := range t.withPartitions() {
			policies[o.ID] = o.Policy
		}
	}
	return func(r pdstate.Rule) Owner {
		if policy, ok := policyOfRange(r); ok {
			return Owner{Name: rangeGroups[r.GroupID], Policy: policy}
		}
		id := ownerOf(r)
		if id == 0 {
			return Owner{}
		}
		return Owner{c.nameOf(id), policies[id], !s.Partial && c.isDropped(id)}
	}
}

// Renumber gives rules of a policy ids that TiDB understands, but never gives. So the rules differ
// from any that TiDB sends later. like is one of TiDB's rules for the same keys.
func Renumber(rules []pdstate.Rule, like pdstate.Rule) {
	const first = 900
	for i := range rules {
		rules[i].ID = fmt.Sprint(stemOf(like), first+i)
	}
}

// stemOf returns the id of a rule without its last number.
func stemOf(r pdstate.Rule) string { return strings.TrimRight(r.ID, "0123456789") }

// policyOfRange returns the policy from which ALTER RANGE has made a rule.
func policyOfRange(r pdstate.Rule) (policy string, ok bool) {
	policy, ok = strings.CutSuffix(stemOf(r), "_rule_")
	return policy, ok && rangeGroups[r.GroupID] != ""
}

// ownerOf returns the id of the table or partition from whose policy TiDB has made a rule; else 0.
func ownerOf(r pdstate.Rule) int64 {
	number, ok := strings.CutPrefix(r.GroupID, policyGroupPrefix)
	kind := strings.TrimSuffix(stemOf(r), fmt.Sprintf("_rule_%d_", tableOf(r.StartKey)))
	if !ok || kind != "table" && kind != "partition" {
		return 0
	}
	id, _ := strconv.ParseInt(number, 10, 64)
	return id
}
