package main

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan"
	"github.com/tikv-repair/tikv-repair/internal/plan/loss"
)

// These tests repair the shop of a real TiDB. facts.json of each fixture has what SQL answered.

// beforeMistakes is the T of tidb-mistakes.
const beforeMistakes = "471501350278791169"

// sumUp returns the rows of a table of the shop, and the sum of its last column.
func (s *site) sumUp(table string) (rows, sum int) {
	s.Helper()
	out, _ := s.run(0, "dump --at 18446744073709551615 --format csv --table shop."+table, s.dirs...)
	for _, line := range strings.Split(strings.TrimSpace(out), "\n")[1:] {
		n, _ := strconv.Atoi(strings.TrimSpace(line[strings.LastIndex(line, ",")+1:])) // or NULL
		rows, sum = rows+1, sum+n
	}
	return rows, sum
}

// The last command of check makes transactions consistent, although T is inside ADD INDEX.
func TestShopIsLostDuringAJob(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	out, _ := s.run(0, "check --json --html /page.html /pd /store0")
	var checked struct{ Choices []choice.JSON }
	if err := json.Unmarshal([]byte(out), &checked); err != nil || len(checked.Choices) != 2 {
		t.Fatalf("%v: want two choices in %s", err, out)
	}
	keep, rewind := checked.Choices[0], checked.Choices[1]
	if keep.StaysWrong.PartialCount != 14 || rewind.StaysWrong.PartialCount != 0 ||
		rewind.Deletion.Commits != 21 {
		t.Errorf("%+v", checked)
	}
	screen, _ := s.run(0, "check /pd /store0")
	inOrder(t, screen, "21 commits with 25 rows of your tables, the last 22.5s", "--force=job-at-t",
		"keep all commits, and at least 14 partial transactions")
	inOrder(t, string(s.file("/page.html")),
		"14 transactions stay partially committed, and data INCONSISTENT, in shop.accounts",
		"--force=job-at-t")
	screen, _ = s.run(1, "recover -n --failed-stores 1,2 --to-ts consistent --pd /pd /store0")
	inOrder(t, screen, "keep this T, then run ADMIN CANCEL", "rewind to before the job")

	screen, _ = s.run(0, strings.TrimPrefix(rewind.Command, "tikv-repair")+" --yes")
	inOrder(t, screen, "ADMIN CANCEL DDL JOBS 137;", "ADMIN CHECK TABLE `shop`.`accounts`;")
	_, versions := s.sumUp("accounts")
	if transfers, _ := s.sumUp("transfers"); transfers != 776 || versions != 2*775 {
		t.Errorf("%d transfers, and %d changes of accounts", transfers, versions)
	}
}

func TestShopTakesMistakesBack(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	if screen, _ := s.run(0, "check /pd", s.dirs...); strings.Contains(screen, "pd-schema") {
		t.Errorf("PD fits the schema before the rewind:\n%s", screen)
	}
	screen, _ := s.run(0, "reset --yes --pd /pd --to-ts "+beforeMistakes, s.dirs...)
	inOrder(t, screen, "resource group web (not in PD), placement of shop.accounts (only in PD), "+
		"placement of table 132 (only in PD), attributes of shop.notes (only in PD)",
		"shop.items 500 500", "mysql.user", loss.HousekeepingName,
		"reverts this DDL: DROP TABLE shop.archive, TRUNCATE TABLE shop.events")
	if rows, losses := s.sumUp("items"); rows != 500 || losses != 125250 {
		t.Errorf("%d items cost %d", rows, losses)
	}
	screen, _ = s.run(0, "inspect --pd-steps /pd", s.dirs...)
	inOrder(t, screen, `"name":"web"`, `"fill_rate":100000`, "TiDB_DDL_112", `"action":"del"`,
		"TiDB_DDL_132", `{"deletes":["schema/shop/notes"]}`, "Start TiKV")
}

func TestShopHasLostPD(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	screen, _ := s.run(0, "inspect --pd-steps", s.dirs...)
	inOrder(t, screen, "placement of shop.accounts (not in PD)", `"action":"add"`,
		`{"key":"merge_option","value":"deny"}`, "Start TiKV")
	screen, _ = s.run(0, "reset -n --verbose --to-ts "+beforeMistakes, s.dirs...)
	inOrder(t, screen, "from the table mysql.tidb")
}

// ADD INDEX has ended. The log of the new index still ends with its ingest, and import/ has the
// file of an attempt before a split.
func TestShopHasFinishedAJob(t *testing.T) {
	s := newSite(t, "tidb-mistakes")
	s.dirs, s.facts.Failed = []string{"/store1"}, []uint64{2, 4}
	p := s.recover(0, "--dry-run --pd /pd")
	for _, l := range p.Losses.Of(plan.FatePossible) {
		if l.Since == 0 {
			t.Errorf("%s may lack rows of any age", l.Name)
		}
	}
	v := p.Consistency
	if len(v.Housekeeping.IDs) == 0 || slices.ContainsFunc(v.InDoubt(),
		func(id int64) bool { return slices.Contains(v.Housekeeping.IDs, id) }) {
		t.Errorf("TiDB's leases and statistics are not apart: %+v", v)
	}

	// With the epoch of today's region, the same file belongs to an import that still runs.
	const file = "/store1/import/262740d9-e157-4f16-98ce-ec9572dc3888_"
	if err := s.mem.Rename(file+"1261_5_70_write_2.sst", file+"2025_5_72_write_2.sst"); err != nil {
		t.Fatal(err)
	}
	screen, _ := s.run(0, "recover -n --failed-stores 2,4 --pd /pd /store1")
	inOrder(t, screen, "shop.items: rows of any age")
}
