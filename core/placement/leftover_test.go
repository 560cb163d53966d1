package placement

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/tidb"
)

func TestLeftoversOfTiDB(t *testing.T) {
	const policy, attributes = 1, 8
	partitionBy := func(s *Schema) {
		s.Tables[0].ID = 13
		s.History = append(s.History, tidb.FinishedJob{TableID: 10, NewTableID: 13})
	}
	newPartition := func(s *Schema) { s.Tables[0].Partitions[0].ID = 13 }
	for name, c := range map[string]struct {
		traits int
		change func(*Schema)
		want   bool
	}{
		"PARTITION BY with a policy":   {policy, partitionBy, true},
		"PARTITION BY with attributes": {attributes, partitionBy, true},
		"EXCHANGE PARTITION": {attributes, func(s *Schema) {
			newPartition(s)
			_ = s.addJob([]byte(`{"id":14,"type":42,"schema_id":1,"table_id":13}`))
		}, true},
		"PD has missed a new partition": {attributes, newPartition, false},
		"a policy is rewound": {policy,
			func(s *Schema) { s.Tables[0].Policy = "" }, false},
	} {
		s, pd := schemaWith(c.traits), pdWith(t, c.traits)
		c.change(s)
		// TiDB sends the rules for new ids, and keeps the old ones.
		pd.Rules = append(pd.Rules, withoutRules(s.Compare(pd, false).Rules, pd.Rules)...)
		got := s.Compare(pd, false).ByAPI
		isWrong := func(d Difference) bool { return d.Leftover != c.want }
		if len(got) == 0 || slices.ContainsFunc(got, isWrong) {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestPrimaryRegionOfOlderTiDB(t *testing.T) {
	in := func(region string) []pdstate.LabelConstraint {
		return []pdstate.LabelConstraint{{Key: "region", Op: "in", Values: []string{region}}}
	}
	s := schemaWith(1)
	s.Policies[0].Rules = []pdstate.Rule{{Role: voter, Count: 2, LabelConstraints: in("a")},
		{Role: follower, Count: 1, LabelConstraints: in("b")}}
	pd := &pdstate.ClusterState{Rules: s.Compare(nil, false).Rules}
	for primary, fits := range map[string]bool{"a": true, "b": false} {
		s.Policies = nil
		err := s.addPolicy([]byte(`{"name":{"O":"p"},"regions":"a,b","primary_region":"` +
			primary + `"}`))
		if got := s.Compare(pd, false).ByAPI; err != nil || fits != (len(got) == 0) {
			t.Errorf("%s: %v, %v", primary, got, err)
		}
	}
}

func TestResendQuotes(t *testing.T) {
	got := Resend("a'`b")
	if !strings.Contains(got, "'policy a''`b'") || !strings.Contains(got, "POLICY `a''``b` '") {
		t.Error(got)
	}
}
