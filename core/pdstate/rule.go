package pdstate

import (
	"fmt"
	"slices"
	"strings"
)

// Rule is a placement rule. Its JSON is the one of PD's API.
type Rule struct {
	GroupID          string            `json:"group_id"`
	ID               string            `json:"id"`
	Index            int               `json:"index,omitempty"`
	Override         bool              `json:"override,omitempty"`
	StartKey         string            `json:"start_key"` // hex
	EndKey           string            `json:"end_key"`   // hex; "": the end of the key space
	Role             string            `json:"role"`      // leader, voter, follower, learner
	IsWitness        bool              `json:"is_witness"`
	Count            int               `json:"count"`
	LabelConstraints []LabelConstraint `json:"label_constraints,omitempty"`
	LocationLabels   []string          `json:"location_labels,omitempty"`
	IsolationLevel   string            `json:"isolation_level,omitempty"`
}

// LabelConstraint selects stores by one label (tikv/pd release-8.5
// pkg/schedule/placement/label_constraint.go).
type LabelConstraint struct {
	Key    string   `json:"key"`
	Op     string   `json:"op"` // in, notIn, exists, notExists
	Values []string `json:"values,omitempty"`
}

func (c LabelConstraint) matches(labels map[string]string) bool {
	v := labels[c.Key]
	switch c.Op {
	case "in":
		return v != "" && slices.Contains(c.Values, v)
	case "notIn":
		return v == "" || !slices.Contains(c.Values, v)
	case "exists":
		return v != ""
	case "notExists":
		return v == ""
	}
	return false
}

// Matches tells whether a rule may place a replica on a store. PD leaves out a store with an
// exclusive label unless the rule names that label.
func (r Rule) Matches(s Store) bool {
	for key := range s.Labels {
		exclusive := strings.HasPrefix(key, "$") || key == engineLabel || key == "exclusive"
		namesLabel := func(c LabelConstraint) bool { return c.Key == key }
		if exclusive && !slices.ContainsFunc(r.LabelConstraints, namesLabel) {
			return false
		}
	}
	return !slices.ContainsFunc(r.LabelConstraints, func(c LabelConstraint) bool {
		return !c.matches(s.Labels)
	})
}

// Leads tells whether a replica of the rule can become the leader.
func (r Rule) Leads() bool { return r.Role == "leader" || r.Role == "voter" }

// Place returns the failure domain of a store: its labels down to the rule's isolation level, or
// its id if there is no such level. No two replicas of the rule may share a domain.
func (r Rule) Place(s Store) string {
	i := slices.Index(r.LocationLabels, r.IsolationLevel)
	if r.IsolationLevel == "" || i < 0 {
		return fmt.Sprint(s.ID)
	}
	var parts []string
	for _, key := range r.LocationLabels[:i+1] {
		parts = append(parts, s.Labels[key])
	}
	return strings.Join(parts, "\x00")
}
