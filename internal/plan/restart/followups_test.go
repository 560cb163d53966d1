package restart

import (
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

func lostTable(name string, id int64, owner loss.Owner) loss.Table {
	return loss.Table{Name: name, IDs: []int64{id}, Owner: owner, Certainty: loss.Certain,
		AnyAge: true}
}

func indexOfCommand(steps []Step, part string) int {
	return slices.IndexFunc(steps,
		func(s Step) bool { return strings.Contains(strings.Join(s.Commands, "\n"), part) })
}

func inputWithLoss(accepted []string, tables ...loss.Table) Input {
	return Input{Stores: []KeptStore{{StoreID: 1, Dir: "/store"}}, MayLose: true,
		Loss: &loss.Summary{Tables: tables, Accepted: accepted},
		Repair: &AfterRepair{Tables: []int64{4, 10, 12},
			TableNames: map[int64]string{4: "`mysql`.`user`", 10: "`shop`.`a`", 12: "`shop`.`b`"},
			Counters:   &Counters{Behind: []Counter{{SQL: "ALTER TABLE t"}}}}}
}

func TestStepsAfterLostTables(t *testing.T) {
	steps := Steps(inputWithLoss([]string{"empty-region"}, lostTable("shop.a", 10, loss.User),
		loss.Table{Name: "shop.b", Owner: loss.User, Certainty: loss.Possible},
		lostTable("mysql.user", 4, loss.System)))
	restore := slices.IndexFunc(steps, func(s Step) bool { return s.Problems != nil })
	if restore < 0 || !slices.Equal(steps[restore].Tables, []string{"shop.a"}) ||
		!slices.Equal(steps[restore+1].Tables, []string{"mysql.user"}) {
		t.Fatalf("no step lists the tables to restore: %+v", steps)
	}
	start := slices.IndexFunc(steps, func(s Step) bool { return s.Kind == KindStartClients })
	// The counters need a login, and a restore creates tables, so it needs the counters.
	order := []int{start, indexOfCommand(steps, "skip-grant-table"),
		indexOfCommand(steps, "ALTER TABLE t"), restore, indexOfCommand(steps, "ADMIN CHECK")}
	if start < 0 || !slices.IsSorted(order) {
		t.Fatalf("the steps have the order %v", order)
	}
	if checks := steps[order[4]].Commands; len(checks) != 1 || !strings.Contains(checks[0], "`b`") {
		t.Errorf("the lost tables are checked, too: %q", checks)
	}
}

func TestNoLogInStepIfOnlyTheLastWritesMayBeLost(t *testing.T) {
	steps := Steps(inputWithLoss(nil,
		loss.Table{Name: "mysql.user", Owner: loss.System, Certainty: loss.Possible}))
	if i := indexOfCommand(steps, "skip-grant-table"); i >= 0 {
		t.Errorf("%+v", steps[i])
	}
}

func TestNoStepNeedsTiDBAfterALostSchema(t *testing.T) {
	accounts := lostTable("mysql.user", 4, loss.System)
	steps := Steps(inputWithLoss([]string{"lost-schema"}, accounts))
	for _, s := range steps {
		if s.Kind == KindStartClients || s.Kind == KindCounters || s.Discards {
			t.Errorf("%+v", s)
		}
	}
	if indexOfCommand(steps, "ADMIN CHECK") >= 0 || indexOfCommand(steps, "tidb-server") >= 0 ||
		!slices.ContainsFunc(steps, func(s Step) bool {
			return strings.Contains(s.Run.String(),
				" dump ")
		}) {
		t.Errorf("%+v", steps)
	}
}
