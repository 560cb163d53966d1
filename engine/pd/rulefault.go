package pd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
)

// ruleFaults returns one fault if PD would refuse its placement rules at its start; otherwise nil.
// PD refuses them if a key range has no usable rules, for example only a rule for learners.
//
// The fault describes the first bad range. Its cure is a set of additional rules that give voters
// to all bad ranges. A PD that was never bootstrapped has no cluster, and gets no fault.
func (k *MemberState) ruleFaults() []pdstate.Fault {
	// p only receives the configuration. p.Rules stays empty if placement rules are switched off.
	// p.MaxReplicas is 0 if PD has not saved it; the default is 3.
	var p pdstate.ClusterState
	fillConfig(k, &p)
	set := pdstate.RuleSet{Rules: p.Rules, Groups: k.RuleGroups,
		MaxReplicas: cmp.Or(p.MaxReplicas, 3)}
	for _, s := range k.Stores {
		set.Stores = append(set.Stores, s.toPDState())
	}
	bad := set.BadRanges()
	if len(bad) == 0 || !k.Bootstrapped {
		return nil
	}
	first := bad[0]
	reason := fmt.Sprintf("its placement rules fail with %q for the keys from %s to %s", first.Why,
		cmp.Or(strings.ToUpper(first.Start), "the first"),
		cmp.Or(strings.ToUpper(first.End), "the last"))
	if len(bad) > 1 {
		reason += ", and for others"
	}
	for _, r := range first.Rules {
		reason += fmt.Sprintf("; %s/%s has the role %s", r.GroupID, r.ID, r.Role)
	}
	// PD first deletes the rules that it cannot load, and that can be the cause of a bad range. So
	// name the first such rule.
	for _, r := range set.Rules {
		if !set.Loads(r) {
			reason += fmt.Sprintf("; PD deletes %s/%s, which is invalid or matches no store",
				r.GroupID, r.ID)
			break
		}
	}
	return []pdstate.Fault{{Dir: k.Dir, Path: k.Etcd.Backend, Reason: reason,
		Cure: pdstate.CureRules, Rules: set.Cure(bad)}}
}
