package loss

import (
	"slices"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
)

func TestNameOf(t *testing.T) {
	schema := map[int64]report.TableName{
		1: {DB: "mysql", Name: "stats_meta"},
		2: {DB: "mysql.stats_x", Name: "orders"},
		3: {DB: "sys.old", Name: "a partition b"},
		4: {DB: "shop", Name: "events", Partition: "p0"},
		5: {DB: "mysql", Name: "user"},
	}
	for id, want := range map[int64]Naming{
		1:                {Name: "mysql.stats_meta", Owner: Housekeeping},
		2:                {Name: "mysql.stats_x.orders", Owner: User},
		3:                {Name: "sys.old.a partition b", Owner: User},
		4:                {"shop.events partition p0", User, "shop.events"},
		5:                {Name: "mysql.user", Owner: System},
		6:                {Name: "table 6", Owner: Unnamed},
		EndOfReservedIDs: {Name: "table 281474976710655", Owner: Housekeeping},
	} {
		if got := NameOf(schema, id); got != want {
			t.Errorf("%d: %+v, want %+v", id, got, want)
		}
	}
}

func TestNoTableIsPossibleAndUnlikely(t *testing.T) {
	got := Join([]Table{
		{Name: "shop.events", IDs: []int64{5}, Owner: User, Certainty: Unlikely},
		{Name: "shop.events", IDs: []int64{4}, Owner: User, Certainty: Possible},
		{Name: "shop.notes", IDs: []int64{6}, Owner: User, Certainty: Unlikely}})
	if len(got) != 2 || got[0].Certainty != Possible || !slices.Equal(got[0].IDs, []int64{4, 5}) ||
		got[1].Name != "shop.notes" {
		t.Errorf("%+v", got)
	}
}
