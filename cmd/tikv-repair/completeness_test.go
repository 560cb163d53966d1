package main

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/internal/inspect/describe"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// doubtsIn returns the doubts in the JSON of a reading command.
func doubtsIn(t *testing.T, out string) (all []export.Doubt) {
	t.Helper()
	for d := json.NewDecoder(strings.NewReader(out)); d.More(); {
		var doc json.RawMessage
		if err := d.Decode(&doc); err != nil {
			t.Fatal(err)
		}
		if doc[0] != '[' {
			doc = slices.Concat([]byte("["), doc, []byte("]"))
		}
		var verdicts []export.Completeness
		if err := json.Unmarshal(doc, &verdicts); err != nil {
			t.Fatal(err)
		}
		for _, v := range verdicts {
			all = append(all, v.Doubts...)
		}
	}
	return all
}

// wantDoubt runs a command as it is, and with --json. It returns the first doubt with the reason.
func (s *site) wantDoubt(reason export.Reason, line string, dirs ...string) export.Doubt {
	s.Helper()
	_, talk := s.run(2, line, dirs...)
	out, _ := s.run(2, line+" --json", dirs...)
	for _, d := range doubtsIn(s.T, out) {
		if d.Reason == reason && strings.Contains(talk, string(reason)) {
			return d
		}
	}
	s.Fatalf("%s: no doubt %s\n%s%.2000s", line, reason, talk, out)
	return export.Doubt{}
}

func TestEachReaderKnowsTheSafePoint(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-torn-in-job")
	const at = "2026-12-30T12:47:30Z" // GC has left 133 of the 500 accounts
	for _, line := range []string{"dump --at " + at, "tables --at " + at,
		"dump --format csv -o /out --table shop.accounts --at " + at,
		"history --since " + at + " --until 2026-12-30T13:10:00Z"} {
		if d := s.wantDoubt("before-safe-point", line, "/store0"); d.Time <= at {
			t.Errorf("%s: %+v", line, d)
		}
	}
	s.wantTexts(string(s.file("/out/shop.accounts-schema.sql")),
		"-- INCOMPLETE: the time is before the GC safe point")
}

// Without mysql.tidb, as in a cluster without TiDB, only PD has the safe point.
func TestSafePointOfPD(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-torn-in-job")
	// No TiDB is in this keyspace, so the reader finds no mysql.tidb.
	const line = "history --keyspace 1 --until 2026-12-30T13:10:00Z --since 2026-12-30T"
	s.wantDoubt("unknown-safe-point", line+"12:55:00Z", "/store0")
	_, talk := s.run(2, line+"12:55:00Z", "/store0", "/pd")
	s.wantTexts(talk, onlyUnproven)
	d := s.wantDoubt("before-safe-point", line+"12:47:00Z", "/pd", "/store0")
	if d.Time != "2026-12-30T12:54:09.656Z" {
		t.Errorf("%+v", d)
	}
}

func TestCountsOfALaggingRange(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-torn-in-job")
	const at = "2026-12-30T13:14:52Z"
	for _, line := range []string{"tables --at " + at, "tables",
		"history --since 2026-12-30T13:14:00Z --until " + at} {
		d := s.wantDoubt("lagging", line+" --table shop.notes", "/store0")
		if d.TS == 0 || d.Start == "" {
			t.Errorf("%s: %+v", line, d)
		}
	}
}

// A minority cannot show that an idle range has missed no write.
func TestMinorityIsUnproven(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-mistakes")
	const line = "dump --at " + beforeMistakes
	s.wantDoubt("unproven", line, "/store1")
	s.run(0, line, "/store0", "/store1")
}

func TestUnlistedSSTIsADoubt(t *testing.T) {
	t.Parallel()
	s := &site{T: t, mem: fixtures.Mem(t, "multi3-ingest")}
	hurt(t, s.mem, "/store0/db/MANIFEST-000005", func(b []byte) []byte { return b[:301] })
	d := s.wantDoubt("damaged-store", "dump --at 471206267084603394", "/store0")
	if d.Problem != "unlisted-sst" {
		t.Errorf("%+v", d)
	}
}

// tidb-mistakes has transfers until afterTransfers. Between beforeMistakes and afterMistakes, it
// drops one table, and truncates another.
const (
	afterTransfers = mvcc.TS(471501318000000000) // 12:46:28
	afterMistakes  = "471501391249539074"
)

func TestDroppedTablesAreNotOmittedSilently(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-mistakes")
	diff := "diff --from " + beforeMistakes + " --to " + afterMistakes
	s.wantDoubt("omitted-table", diff, s.dirs...)
	out, _ := s.run(2, diff+" --json", s.dirs...)
	s.wantTexts(out, `"table":"shop.archive"`, `"table":"shop.events"`)
	s.run(0, diff+" --table shop.accounts", s.dirs...)
}

// rewriteValue commits a new version of the first key whose value has a text.
func (s *site) rewriteValue(at mvcc.TS, has, was, now string) {
	s.Helper()
	out, _ := s.run(0, fmt.Sprintf("dump --at %d --from 6D --to 6E", at), s.dirs...)
	for line := range strings.Lines(out) {
		fields := strings.Fields(line)
		key, value := must(hex.DecodeString(fields[0])), must(hex.DecodeString(fields[1]))
		if bytes.HasPrefix(value, []byte(has)) {
			putInto(s.T, s.mem, s.dirs, writeRecord(key, mvcc.WritePut, at, at+1),
				report.Record{CF: scan.CFDefault, Key: mvcc.DataKey(key, at),
					Value: bytes.ReplaceAll(value, []byte(was), []byte(now))})
			return
		}
	}
	s.Fatalf("no value begins with %s", has)
}

// Each transfer writes accounts, transfers and notes. Then a column of accounts is renamed.
func TestNoScriptRevertsHalfATransaction(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-mistakes")
	const diff = "diff --format sql --from 2026-12-30T12:46:00Z --to 2026-12-30T12:46:30Z"
	script, _ := s.run(0, diff, s.dirs...)
	s.wantTexts(script, "DELETE FROM `shop`.`transfers`", "UPDATE `shop`.`accounts`")

	s.rewriteValue(afterTransfers, `{"id":112,"name"`, `"version"`, `"edition"`)
	for _, tables := range []string{"", " --table shop.*"} {
		script, talk := s.run(2, diff+tables, s.dirs...)
		s.wantTexts(script, "!DELETE", "!UPDATE", "nothing was changed")
		s.wantTexts(talk, "split-transactions", "shop.accounts: the same transactions")
	}
	script, _ = s.run(0, diff+" --table shop.transfers", s.dirs...)
	s.wantTexts(script, "DELETE FROM `shop`.`transfers`")
}

// One store, which may be the one that is read, has silently lost a version.
func TestEachReaderAvoidsAWrongReplica(t *testing.T) {
	t.Parallel()
	const at = afterTransfers
	lines := []string{"tables --table shop.transfers",
		fmt.Sprintf("diff --from %d --to %d", at-1, at+1),
		fmt.Sprintf("history --json --since %d --until %d", at-1, at+1)}
	s := newSite(t, "tidb-mistakes")
	rows, _ := s.run(0, fmt.Sprintf("dump --at %d --from %X", at, describe.TableRowKey(117, 0)),
		s.dirs...)
	transfer := must(hex.DecodeString(strings.Fields(rows)[0]))
	deletion := writeRecord(transfer, mvcc.WriteDelete, at, at+1)
	putInto(t, s.mem, s.dirs, deletion)
	var want []string
	for _, line := range lines {
		out, _ := s.run(0, line, s.dirs...)
		want = append(want, out)
	}
	for wrong := range s.dirs {
		s := newSite(t, "tidb-mistakes")
		putInto(t, s.mem, slices.Delete(slices.Clone(s.dirs), wrong, wrong+1), deletion)
		for i, line := range lines {
			if got, _ := s.run(0, line, s.dirs...); got != want[i] {
				t.Errorf("%s, without the version on %s:\n%s\nwant:\n%s", line, s.dirs[wrong], got,
					want[i])
			}
		}
	}
}

func TestHistoryCountsDroppedTables(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-mistakes")
	out, _ := s.run(0, "tables --json --table shop.archive --at "+beforeMistakes, s.dirs...)
	var tables []struct {
		ID int64 `json:"table_id"`
	}
	if err := json.Unmarshal([]byte(out), &tables); err != nil {
		t.Fatal(err)
	}
	at := must(mvcc.ParseTS(beforeMistakes))
	putInto(t, s.mem, s.dirs,
		writeRecord(describe.TableRowKey(tables[0].ID, 1), mvcc.WriteDelete, at+1, at+2))
	out, _ = s.run(0, "history --verbose --since "+beforeMistakes+" --until "+afterMistakes,
		s.dirs...)
	s.wantTexts(out, "shop.archive")
}

// The second run keeps the finished files, and must not forget the damage.
func TestRerunOfADumpKnowsTheDamage(t *testing.T) {
	t.Parallel()
	s := &site{T: t, mem: shop.Mem(t)}
	fs := memfs.New(s.mem)
	addRows(t, fs, "/data", 3000)
	store := must(scan.Open(fs, "/data", scan.Options{}))
	sst := store.DB.TablePath(slices.MaxFunc(store.DB.CF(scan.CFWrite).Files(),
		func(a, b rocks.LevelFile) int { return cmp.Compare(a.Size, b.Size) }).Number)
	store.Close()
	hurt(t, s.mem, sst, func(b []byte) []byte { b[len(b)/2] ^= 1; return b })
	for range 2 {
		_, talk := s.run(2, "dump --format sql -o /out --at "+shop.T2.String(), "/data")
		s.wantTexts(talk, "damaged-replica")
	}
}

// The stored column shop.days.day has 2024-05-17, and a load in UTC computes 2024-05-16.
func TestGeneratedColumnsAreChecked(t *testing.T) {
	r := newRealTypes(t)
	dump := fmt.Sprintf("dump --table shop.days --at %d --format ", r.facts.End)
	script, _ := r.run(0, dump+"sql", r.dirs...)
	for range 2 { // the second run reads no rows
		r.run(0, dump+"csv -o /out", r.dirs...)
		check := string(r.file("/out/shop.days-check.txt"))
		if !strings.Contains(check, "CAST(`day` AS CHAR)") || !strings.HasSuffix(script, check) {
			t.Errorf("load.sh checks:\n%s\nand the script is:\n%s", check, script)
		}
	}
	_, talk := r.run(2, dump+"csv", r.dirs...)
	r.wantTexts(talk, "unchecked-column")
}
