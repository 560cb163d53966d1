package pd

import (
	"fmt"
	"strings"
	"testing"
)

// member is one of three members, whose database ends at an entry.
func member(id, entry uint64) *MemberState {
	return &MemberState{Dir: fmt.Sprintf("/pd%d", id), Etcd: Etcd{MemberID: id, ClusterID: 99,
		Index: entry, Members: []EtcdMember{{ID: 1, Name: "a"}, {ID: 2, Name: "b"},
			{ID: 3, Name: "c"}}}}
}

func TestCompare(t *testing.T) {
	stranger, unknown, learner := member(2, 100), member(2, 90), member(2, 100)
	stranger.Etcd.ClusterID = 7
	unknown.Etcd.ClusterID, unknown.Etcd.MemberID = 0, 0
	learner.Etcd.Members[1].Learner = true
	for _, c := range []struct {
		story    string
		members  []*MemberState
		newest   string
		given    int
		warnings string // parts, separated by |
	}{
		{"three killed together: the one that has applied the most",
			[]*MemberState{member(1, 99), member(2, 101), member(3, 100)}, "/pd2", 3, ""},
		{"one of three", []*MemberState{member(1, 100)}, "/pd1", 1,
			"1 of 3 voting members, no majority"},
		{"the same member twice", []*MemberState{member(1, 90), member(1, 100)}, "/pd1", 1,
			"the same member 1|no majority"},
		{"nothing tells whose directory it is", []*MemberState{member(1, 100), unknown}, "/pd1", 1,
			"no majority"},
		{"a learner may be a voter by now", []*MemberState{learner, member(1, 90)}, "/pd2", 1,
			"1 of 3 voting members"},
		{"another cluster's", []*MemberState{member(1, 100), stranger}, "/pd1", 2,
			"different etcd clusters"},
	} {
		got := compare(c.members)
		if got.Newest != c.newest || got.Order[0] != c.newest ||
			got.Given != c.given || !strings.HasPrefix(got.Why, c.newest+" ends at entry 10") {
			t.Errorf("%s: %+v", c.story, got)
		}
		text := strings.Join(got.Warnings, "\n")
		if c.warnings == "" && text != "" {
			t.Errorf("%s: warnings %s", c.story, text)
		}
		for part := range strings.SplitSeq(c.warnings, "|") {
			if !strings.Contains(text, part) {
				t.Errorf("%s: warnings %q do not say %q", c.story, text, part)
			}
		}
	}
}
