package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/core/limits"
	"github.com/tikv-repair/tikv-repair/internal/inspect/cluster"
	"github.com/tikv-repair/tikv-repair/internal/ops/recommend/choice"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

const (
	lagWarning = "not known to have reached"
	// onlyUnproven ends a read of a minority that shows no sign of lag.
	onlyUnproven = "the output may be incomplete (unproven)"
)

// In tidb-served-on, the last replica of transfers0 ends at 16:34:29. Its store, and the tables of
// most tenants, get writes until 16:39:33.
func TestReadersWarnOnlyOfSuspectedRanges(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-served-on")
	const day = "2027-01-02T"
	for _, c := range []struct {
		table, at string
		lags      bool
	}{
		{"transfers0", day + "16:34:28Z", false},
		{"transfers0", day + "16:34:32Z", true},
		{"accounts0", day + "16:34:32Z", false},
		{"transfers3", day + "17:00:00Z", false},
	} {
		status := map[bool]int{true: 2}[c.lags]
		table := " --table shop." + c.table
		sql, talk := s.run(status, "dump --format sql --at "+c.at+table, s.dirs...)
		period := " --from " + day + "16:34:20Z --to " + c.at
		undo, diffTalk := s.run(status, "diff --format sql"+period+table, s.dirs...)
		for text, mark := range map[string]string{sql: "INCOMPLETE", undo: "INCOMPLETE",
			talk: lagWarning, diffTalk: lagWarning} {
			if strings.Contains(text, mark) != c.lags {
				t.Errorf("%+v: %q in:\n%.500s", c, mark, text)
			}
		}
	}

	// Here the consistent time only marks the stop of the healthy regions.
	s.run(2, "dump --format sql --at consistent -o /out", s.dirs...)
	var incomplete []string
	for _, name := range must(s.mem.List("/out")) {
		if table, ok := strings.CutSuffix(name, "-schema.sql"); ok &&
			strings.Contains(string(s.file("/out/"+name)), "INCOMPLETE") {
			incomplete = append(incomplete, table)
		}
	}
	slices.Sort(incomplete)
	out, _ := s.run(0, "check --json", s.dirs...)
	var checked struct{ Choices []choice.JSON }
	if err := json.Unmarshal([]byte(out), &checked); err != nil {
		t.Fatal(err)
	}
	v := checked.Choices[len(checked.Choices)-1].StaysWrong
	named := strings.Split(v.Silent.Names+", "+v.Unproven.Names, ", ")
	slices.Sort(named)
	if named = slices.Compact(named); !slices.Equal(incomplete, named) {
		t.Errorf("dump marks %q, and check names %q", incomplete, named)
	}

	// The cluster continues with the repaired rows.
	s.recover(0, "")
	s.run(0, "dump --format sql --table shop.transfers0 --at "+day+"16:34:32Z", s.dirs...)
}

// The ledger of a bank tells which acknowledged rows a dump is missing.
func TestDumpWarnsOfMissingCommits(t *testing.T) {
	fixtures.Long(t)
	eachBank(t, func(s *site) {
		rows, _ := s.run(2, dumpAll, s.dirs...)
		ledger := must(bank.ReadLedger(string(s.file("/ledger.tsv"))))
		first := mvcc.MaxTS
		for _, c := range must(bank.Read(rows)).Judge(ledger, bank.Disks{}, bank.Claims{}).Lost {
			first = min(first, c.CommitTS)
		}
		_, talk := s.run(2, fmt.Sprint("dump --at ", first), s.dirs...)
		s.wantTexts(talk, lagWarning, "!all keys")
		_, talk = s.run(2, "dump --at consistent", s.dirs...)
		s.wantTexts(talk, "!"+lagWarning, onlyUnproven)
	})
}

// Without a raft log there is no plan, but the rows stay readable.
func TestDumpSaysThatLagsAreUnknown(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "multi3-lost2")
	if err := mem.RemoveAll("/store2/raft-engine"); err != nil {
		t.Fatal(err)
	}
	got := read(t, mem, dumpAll, "/store2")
	if got.status != 2 || got.out == "" || !strings.Contains(got.talk, lagWarning) ||
		!strings.Contains(got.talk, "cannot tell whether single regions lag") {
		t.Errorf("exit status %d\n%s", got.status, got.talk)
	}
}

// Three transfers of tenant 0 have lost their row in transfers0. They survive only in accounts0,
// which is healthy.
func TestPrintedHistoryListsPartialTransactions(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-served-on")
	out, _ := s.run(0, "recover --yes --html /page.html"+s.failed(), s.dirs...)
	command := regexp.MustCompile(`history --.*`).FindString(out)
	s.wantTexts(string(s.file("/page.html")), "history --verbose --since")

	list, _ := s.run(0, command)
	s.wantTexts(list, "shop.accounts0", "shop.transfers0", "shop.accounts1", "!shop.accounts2",
		"!omits")
	list, _ = s.run(0, command+" --json")
	var listed struct{ Transactions []cluster.Transaction }
	if err := json.Unmarshal([]byte(list), &listed); err != nil {
		t.Fatal(err)
	}
	var partial []mvcc.TS
	for _, txn := range listed.Transactions {
		if len(txn.Tables) == 1 {
			partial = append(partial, txn.Start)
		}
	}
	want := []mvcc.TS{471572852316569604, 471572852565344259, 471572852841381889}
	if !slices.Equal(partial, want) || len(listed.Transactions) != 8 {
		t.Errorf("want 8 transactions, of which %v are partial: %s", want, list)
	}
}

// In tidb-torn-in-job, the partial transactions are the smallest ones. One is TiDB's own.
func TestPrintedHistoryHasAllKnownPartialTransactions(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-torn-in-job")
	partial := s.recover(0, "--dry-run --pd /pd").Consistency.Partial
	out, _ := s.run(0, "recover --yes --pd /pd"+s.failed(), s.dirs...)
	list, _ := s.run(0, regexp.MustCompile(`history --.*`).FindString(out))
	partial = slices.DeleteFunc(partial,
		func(txn report.PartialTxn) bool { return txn.Missing[0].Table != "shop.accounts" })
	if len(partial) != 13 {
		t.Fatalf("%d transfers are known to be partial", len(partial))
	}
	for _, txn := range partial {
		s.wantTexts(list, txn.StartTS.String())
	}
}

// It shrinks the caps, so it does not run in parallel.
func TestHistoryCountsTheRowsThatItDoesNotList(t *testing.T) {
	s := newSite(t, "tidb-torn-in-job")
	const history = "history --verbose --since 2026-12-30T13:14:28.501Z --until " + farAhead
	defer limits.Shrink(3)()
	out, _ := s.run(2, history+" --json", s.dirs...)
	var listed struct {
		Transactions []cluster.Transaction
		UnlistedRows int64 `json:"unlisted_rows"`
	}
	if err := json.Unmarshal([]byte(out), &listed); err != nil {
		t.Fatal(err)
	}
	rows := listed.UnlistedRows
	for _, txn := range listed.Transactions {
		rows += txn.Puts + txn.Deletes
	}
	if listed.UnlistedRows == 0 || rows != 25 {
		t.Errorf("want 25 rows, of which some are not listed: %+v", listed)
	}
	out, _ = s.run(2, history, s.dirs...)
	s.wantTexts(out, fmt.Sprintf("smallest transactions, with %d rows", listed.UnlistedRows))
}

// With shrunk caps, the few locks of a fixture count as many, so that only those of the table are
// judged. That changes neither the rows nor the status.
func TestOneTableAmongManyLocks(t *testing.T) {
	for name, tables := range map[string][]string{
		"tidb-served-on":   {"transfers0", "accounts1", "accounts3 --where-handle 5..9"},
		"tidb-torn-in-job": {"accounts", "transfers", "notes"},
	} {
		mem, dirs := fixtures.Mem(t, name), fixtures.Stores(t, name)
		for _, table := range tables {
			line := "dump --format csv --at " + farAhead + " --table *." + table
			want := read(t, mem, line, dirs...)
			restore := limits.Shrink(1)
			got := read(t, mem, line, dirs...)
			sameOnHosts(t, mem, dirs, line)
			restore()
			if got.out != want.out || got.status != want.status || want.out == "" {
				t.Errorf("%s: status %d, and not %d\n%s\n%s", line, got.status, want.status,
					got.talk, want.talk)
			}
		}
	}
}
