package loss

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/tikv-repair/tikv-repair/core/problem"
)

// refusesNoRepair are the problems that --force never has to accept. They are notes and warnings,
// or cannot be accepted, or only check reports them.
var refusesNoRepair = strings.Fields(`
	above-min-resolved address-taken bad-override bad-record cluster-mix cluster-start
	cluster-version data-outside-regions encryption-leftover fenced gc-stalled leftover-files
	lost-backup lost-identity lost-regions lost-versions lost-writes low-space missing-report
	missing-value needs-snapshot new-store orphan-region orphan-row other-replicas outdated-rows
	pd-damage pd-emptied pd-ids pd-moved pd-new pd-recovering pd-removed pd-schema pd-start
	pd-unjoined pd-unlisted pending-pod pending-snapshot plan-fault refused-setting region-leftover
	region-transition relaxed-replicas removed-store repeated-sequence report-mismatch
	rows-not-saved sql-unavailable store-absent store-labels store-twice stores-behind-pd
	stores-unfit stray-keys tail-stops tiflash-store tombstone-store unknown-format unusable-peer
	old-data-unread raft-backlog raft-move
	disk-full pd-histories no-data other-directory unsupported-feature unsupported-format`)

func TestEachProblemDeclaresItsFollowUp(t *testing.T) {
	for _, name := range problem.Names() {
		if _, isDeclared := FollowUpOf(name); isDeclared == slices.Contains(refusesNoRepair, name) {
			t.Errorf("%s must be either in problemsByFollowUp or in refusesNoRepair", name)
		}
	}
	declared := 0
	for _, problems := range problemsByFollowUp {
		declared += len(problems)
	}
	if declared != len(followUpByName) {
		t.Error("a problem has two follow-ups")
	}
}

func TestJoinHasEachTableOnce(t *testing.T) {
	got := Join([]Table{
		{Name: "mysql.user", Owner: System, Certainty: Certain, Rows: 900},
		{Name: "shop.log", Keys: "partition p0", IDs: []int64{7}, Owner: User, Certainty: Certain,
			Rows: 2},
		{Name: "shop.log", Keys: "partition p1", IDs: []int64{8}, Owner: User, Certainty: Certain,
			Rows: 3, AnyAge: true},
		{Name: "shop.log", IDs: []int64{9}, Owner: User, Certainty: Possible},
		{Keys: "a to b", Owner: KeyRange, Certainty: Certain},
		{Keys: "c to d", Owner: KeyRange, Certainty: Certain},
	})
	want := []Table{
		{Name: "shop.log", Keys: "several ranges", IDs: []int64{7, 8}, Owner: User,
			Certainty: Certain, Rows: 5, AnyAge: true},
		{Name: "shop.log", IDs: []int64{9}, Owner: User, Certainty: Possible},
		{Keys: "a to b", Owner: KeyRange, Certainty: Certain},
		{Keys: "c to d", Owner: KeyRange, Certainty: Certain},
		{Name: "mysql.user", Owner: System, Certainty: Certain, Rows: 900},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestMerge(t *testing.T) {
	lost := Table{Name: "shop.a", Owner: User, Certainty: Certain, Rows: 5}
	first := &Summary{Tables: []Table{lost}, Accepted: []string{"lost-schema"},
		Deleted: &Rewind{T: 200, Newest: 300, Commits: 4}, Missing: NewPeriod(150, 400, true)}
	if diff := cmp.Diff(first, Merge(first, first)); diff != "" {
		t.Error("each store of a repair has the same summary, and it counts twice:", diff)
	}
	second := &Summary{Tables: []Table{lost}, Accepted: []string{"empty-region"},
		Deleted: &Rewind{T: 100, Newest: 200, Commits: 6}, Missing: NewPeriod(90, 0, false)}
	both := Merge(first, second)
	if len(both.Tables) != 1 || both.Tables[0].Rows != 5 || both.Deleted.T != 100 ||
		both.Deleted.Newest != 300 || both.Deleted.Commits != 10 ||
		*both.Missing != *NewPeriod(90, 400, true) ||
		!slices.Equal(both.Accepted, []string{"empty-region", "lost-schema"}) {
		t.Errorf("%+v, %+v, %+v", both, both.Deleted, both.Missing)
	}
	if !both.Permanent().ForbidsTiDB() || !both.Permanent().IsEmpty() || second.Permanent() != nil {
		t.Errorf("the permanent parts are %+v and %+v", both.Permanent(), second.Permanent())
	}
}

// Plans, undo files and the state of resume store these two forms.
func TestRewindKeepsItsJSON(t *testing.T) {
	for _, stored := range []string{`{"to_ts":"5","to_time":"x"}`,
		`{"to_ts":"5","to_time":"x","newest_commit_ts":"9","commits":1,"estimated":true,"rows":4,` +
			`"user_rows":3,"index_entries":2,"rows_estimated":true,"raw_entries":6,` +
			`"tables":[{"owner":"user","certainty":"certain"}],"only_rows":true}`} {
		var r Rewind
		if err := json.Unmarshal([]byte(stored), &r); err != nil {
			t.Fatal(err)
		}
		if again, err := json.Marshal(r); string(again) != stored {
			t.Errorf("%s has become %s: %v", stored, again, err)
		}
	}
}
