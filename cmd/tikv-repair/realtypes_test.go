package main

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// realTypes is the fixture tidb-types. A real TiDB takes back the SQL that these tests pin: see
// TestSQLRoundTrip and TestSQLTakeBack in tests/real.
type realTypes struct {
	*realTiDB
	facts struct {
		End   uint64
		Wrong map[string]struct{ Commit uint64 }
	}
	answers map[string]struct {
		DB, Name, Kind, Create string
		Columns                []string // expressions
		Next                   uint64   // of the counter
		Rows                   [][]string
	}
}

func newRealTypes(t *testing.T) *realTypes {
	t.Parallel()
	r := &realTypes{realTiDB: &realTiDB{site: newSite(t, "tidb-types"),
		types: map[string]map[string]string{}}}
	if err := errors.Join(json.Unmarshal(r.file("/facts.json"), &r.facts),
		json.Unmarshal(r.file("/answers.json"), &r.answers)); err != nil {
		t.Fatal(err)
	}
	return r
}

var columnLine = regexp.MustCompile("(?m)^  `(\\w+)` (\\w+)(.*)")

// answered returns TiDB's rows of a table without the generated columns, and notes their types.
func (r *realTypes) answered(name string) (rows []sqlRow) {
	a := r.answers[name]
	r.types[a.Name] = map[string]string{}
	for _, cells := range a.Rows {
		row := sqlRow{}
		for _, m := range columnLine.FindAllStringSubmatch(a.Create, -1) {
			column, sqlType, rest := m[1], m[2], m[3]
			text, err := hex.DecodeString(cells[slices.Index(a.Columns, "`"+column+"`")])
			isNull := err != nil
			if !isNull && !strings.Contains(rest, "GENERATED") {
				row[column], r.types[a.Name][column] = string(text), sqlType
			}
		}
		rows = append(rows, row)
	}
	return rows
}

func TestRealTypesAreDumped(t *testing.T) {
	r := newRealTypes(t)
	want := map[string][]sqlRow{}
	for name, a := range r.answers {
		if a.DB == "shop" && a.Kind == "BASE TABLE" {
			want[a.Name] = r.answered(name)
		}
	}
	if len(want) != 77 {
		t.Errorf("%d tables", len(want))
	}
	for _, format := range []string{"sql", "csv"} {
		got := r.dump(format, r.facts.End, "--table shop.*")
		for table := range want {
			r.compare(table+"."+format, table, got[table], want[table])
		}
	}
}

func TestRealTypesAreEqualOrNamed(t *testing.T) {
	r := newRealTypes(t)
	dump := fmt.Sprintf("dump --format sql --at %d -o /out", r.facts.End)
	for range 2 { // the second run reads no rows
		_, said := r.run(0, dump, r.dirs...)
		named := regexp.MustCompile(`\w+, column \w+`).FindAllString(said, -1)
		if !slices.Equal(named, []string{"adddate, column d", "days, column day",
			"emptyenum, column e", "emptyenum, column s", "typed, column j",
			"u_day, column day", "u_stamp, column j", "u_virtual, column day"}) {
			t.Errorf("dump names %q", named)
		}
	}
	for _, c := range []struct{ file, want string }{
		{"shop.typed.000000000.sql", `,'$."maple"',CAST('2024-03-17 01:02:03.000000' AS DATETIME(6))`},
		{"shop.typed.000000000.sql", `,'$[0]',x'ff00'`},
		{"shop.typed.000000000.sql", `,'$',CAST('17' AS UNSIGNED)`},
		{"shop.down-sequence.txt", "RESTART WITH 2;"},
		{"shop.wheel-sequence.txt", "WITH 4;\nSELECT NEXTVAL(`wheel`);\nALTER"},
		{"shop.bykey-schema.sql", "BY KEY () "},
		{"shop.emptyenum.000000000.sql", "(1,0,''),\n(2,'',1),"},
		{"shop.whole-schema.sql", "double(17,0)"},
		{"shop.brief-schema.sql", "'17:30' HOUR_MINUTE"},
		{"shop_empty-schema-create.sql", "utf8mb4_general_ci"},
	} {
		if got := string(r.file("/out/" + c.file)); !strings.Contains(got, c.want) {
			t.Errorf("%s lacks %s:\n%s", c.file, c.want, got)
		}
	}
	for name, a := range r.answers {
		// With AUTO_ID_CACHE=1, TiDB has answered from its memory, which is behind the disk.
		if a.Kind != "BASE TABLE" || a.Next <= 1 || a.Name == "dense" {
			continue
		}
		create := r.file("/out/" + name + "-schema.sql")
		if !regexp.MustCompile(fmt.Sprintf(`(INCREMENT|BASE)=%d\b`, a.Next)).Match(create) {
			t.Errorf("TiDB goes on with %d, and not:\n%s", a.Next, create)
		}
	}
	r.run(16, dump+" --time-zone +08:00", r.dirs...) // it would keep the files of another zone
	r.run(0, dump+"8 --time-zone +08:00 --table shop.days,shop.times", r.dirs...)
	for table, want := range map[string]bool{"days": true, "times": false} {
		rows := string(r.file("/out8/shop." + table + ".000000000.sql"))
		if strings.Contains(rows, "TIME_ZONE='+08:00'*/;\nINSERT") != want {
			t.Errorf("%s has the wrong zone:\n%s", table, rows)
		}
	}
}

func TestRealTypesAreTakenBack(t *testing.T) {
	r := newRealTypes(t)
	const probeFirst = "(?s)`day`<=>'2024-05-17'.*--time-zone.*\nPREPARE .*\nINSERT [A-Z ]*`shop`.`u_"
	for _, c := range []struct{ name, flags, want string }{
		{"day", "", probeFirst},
		{"virtual", "", probeFirst},
		{"vector", "", `UPDATE .* WHERE .*'\[7,8\]'`},
		{"gbk", "", "UPDATE .* BINARY `v`<=>BINARY CONVERT.'maple' USING gbk"},
		{"case", "", "UPDATE .* BINARY `k`<=>'MAPLE'"},
		{"columns", "--keep-newer", "SET `a`=17 WHERE `id`=1 AND `a`<=>0;"},
		{"stamp", "", "UPDATE .* AS DATETIME"},
		{"twins", "", "PARTITION .`p1`. SET `v`='three' WHERE _tidb_rowid=1 "},
		{"bystander", "", "INSERT INTO `shop`.`u_bystander`"},
	} {
		script, _ := r.run(0, fmt.Sprintf("diff --format sql --transaction %d %s",
			r.facts.Wrong[c.name].Commit, c.flags), r.dirs...)
		if !regexp.MustCompile(c.want).MatchString(script) {
			t.Errorf("%s: no %s in:\n%s", c.name, c.want, script)
		}
	}
}

// With --schema, the client may write AUTO_RANDOM, and named partitions may have any ids.
func TestRealTypesWithGivenSchema(t *testing.T) {
	r := newRealTypes(t)
	schema := "USE shop;" + r.answers["shop.ranges"].Create + ";" + r.answers["shop.random"].Create
	err := fsys.WriteFileSync(memfs.New(r.mem), "/schema.sql", []byte(schema), "")
	if err != nil {
		t.Fatal(err)
	}
	_, said := r.run(0, fmt.Sprintf("dump --format sql --at %d -o /out --schema /schema.sql "+
		"--table-id shop.ranges=191,195,196,193 --table-id shop.random=231", r.facts.End),
		r.dirs...)
	if !strings.Contains(said, "7 rows of 2 tables") ||
		!strings.Contains(said, "counter of AUTO") ||
		!strings.Contains(string(r.file("/out/shop.random.000000000.sql")), "explicit_insert=1") {
		t.Error(said)
	}
}
