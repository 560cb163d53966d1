package main

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/inspect/export"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

func TestHistoryLeadsToTheRowsThatDDLHasRemoved(t *testing.T) {
	t.Parallel()
	s := newSite(t, "tidb-mistakes")
	const history = "history --since " + beforeMistakes + " --until " + afterMistakes
	out, _ := s.run(0, history, s.dirs...)
	s.wantTexts(out, "DROP TABLE shop.archive", "TRUNCATE TABLE shop.events", "!0 deleted",
		"Rows by table table written deleted size shop.items 500 0")
	for table, action := range map[string]string{"events": "TRUNCATE", "archive": "DROP"} {
		out, _ = s.run(0, history+" --table shop."+table, s.dirs...)
		s.wantTexts(out, action+" TABLE shop."+table, "!no commit", "!shop.items")

		out, _ = s.run(0, history+" --json --table shop."+table, s.dirs...)
		var doc struct{ DDL []export.DDL }
		if err := json.Unmarshal([]byte(out), &doc); err != nil || len(doc.DDL) != 1 {
			t.Fatal(err, out)
		}
		dump := strings.TrimPrefix(doc.DDL[0].Command, "tikv-repair ")
		_, talk := s.run(0, strings.Replace(dump, "-o ", "-o /", 1))
		s.wantTexts(talk, "500 rows of 1 table")

		_, talk = s.run(0, fmt.Sprintf("dump --at %s --format sql --include-dropped -o /%s "+
			"--table shop.%[2]s", afterMistakes, table), s.dirs...)
		s.wantTexts(talk, "500 rows of")
	}
	_, talk := s.run(16, "dump --format sql --table shop.archive --at "+afterMistakes, s.dirs...)
	s.wantTexts(talk, "tables --include-dropped")
	out, _ = s.run(0, history+" --json --verbose", s.dirs...)
	s.wantTexts(out, `"table": "shop.items", "puts": 500`, `"buckets"`, `"transactions"`)
	if slices.ContainsFunc(strings.Split(out, "\n"), func(line string) bool {
		key, _, isField := strings.Cut(line, `":`)
		return isField && key != strings.ToLower(key)
	}) {
		t.Errorf("the JSON has a name of Go: %s", out)
	}
}

// A real TiDB takes several commits for most of these statements.
func TestHistoryNamesTheStatementsOfARealTiDB(t *testing.T) {
	t.Parallel()
	r := newRealTiDB(t)
	out, _ := r.run(0, fmt.Sprintf("history --verbose --since %d --until %d",
		r.ts.Before-600_000<<18, r.ts.After), r.dirs...)
	r.wantTexts(out, "REORGANIZE PARTITION shop.by_range: p2 20", "!DROP PARTITION",
		"EXCHANGE PARTITION shop.by_range: p0. To export",
		"ALTER TABLE shop.added: column gone was dropped. To export",
		"DROP TABLE shop.dropped. To export", "TRUNCATE TABLE shop.truncated. To export")
}

// shop.added is table 148. Its column gone was dropped, and others were added.
func TestOldDefinitionReadsItsOwnTable(t *testing.T) {
	r := newRealTypes(t)
	const schema = "USE shop; CREATE TABLE added (id int PRIMARY KEY, gone int);"
	if err := fsys.WriteFileSync(memfs.New(r.mem), "/old.sql", []byte(schema), ""); err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"", " --table-id shop.added=148"} {
		out, talk := r.run(2, fmt.Sprint("dump --format csv --schema /old.sql --at ", r.facts.End,
			id), r.dirs...)
		r.wantTexts(out+talk, `"id","gone" 1,2 2,\N`, "unfit-rows")
	}
}
