package main

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// sqlRow has the values of a row by column. A column that is NULL is not in it.
type sqlRow map[string]string

// realTiDB is a store that a real TiDB wrote, with that TiDB's answers.
type realTiDB struct {
	*site
	types map[string]map[string]string // by table and column; without generated columns
	ts    struct{ Before, After uint64 }
}

func newRealTiDB(t *testing.T) *realTiDB {
	r := &realTiDB{site: newSite(t, "tidb-tables"), types: map[string]map[string]string{}}
	if err := json.Unmarshal(r.file("/facts.json"), &r.ts); err != nil {
		t.Fatal(err)
	}
	for _, f := range r.tsv("/columns.tsv") {
		if r.types[f[0]] == nil {
			r.types[f[0]] = map[string]string{}
		}
		r.types[f[0]][f[1]] = f[2]
	}
	return r
}

var unescapeSQL = strings.NewReplacer(`\0`, "\x00", `\n`, "\n", `\r`, "\r", `\t`, "\t",
	`\Z`, "\x1a", `\\`, `\`, `\'`, `'`, `\"`, `"`)

// tsv reads the output of mysql --batch.
func (r *realTiDB) tsv(name string) (lines [][]string) {
	for line := range strings.Lines(string(r.file(name))) {
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		for i, f := range fields {
			fields[i] = unescapeSQL.Replace(f)
		}
		lines = append(lines, fields)
	}
	return lines
}

// selected returns TiDB's answer to SELECT * for each table.
func (r *realTiDB) selected(when string) map[string][]sqlRow {
	files, err := r.mem.List("/" + when)
	if err != nil {
		r.Fatal(err)
	}
	tables := map[string][]sqlRow{}
	for _, file := range files {
		table, lines := strings.TrimSuffix(file, ".tsv"), r.tsv("/"+when+"/"+file)
		for _, line := range lines[1:] {
			row := sqlRow{}
			for i, column := range lines[0] {
				if line[i] != "NULL" && r.types[table][column] != "" {
					row[column] = line[i]
				}
			}
			tables[table] = append(tables[table], row)
		}
	}
	return tables
}

var (
	csvValue   = regexp.MustCompile(`"(?:[^"\\]|\\.)*"|[^,\r\n]+`)
	sqlValue   = regexp.MustCompile(`x?'(?:[^'\\]|\\.)*'|[^(),;\n]+`)
	sqlComment = regexp.MustCompile(`/\*T! .*? \*/`)
	sqlColumn  = regexp.MustCompile("`(?:[^`]|``)*`")
)

// dumped reads a file that dump wrote.
func (r *realTiDB) dumped(name string) (rows []sqlRow) {
	file, values, null := string(r.file(name)), csvValue, `\N`
	if strings.HasSuffix(name, ".sql") {
		_, file, _ = strings.Cut(file, "` (")
		file, values, null = sqlComment.ReplaceAllString(file, ""), sqlValue, "NULL"
	}
	types := r.types[strings.Split(name, ".")[1]]
	head, body, _ := strings.Cut(file, "\n")
	columns := csvValue.FindAllString(head, -1)
	if values == sqlValue {
		columns = sqlColumn.FindAllString(head, -1)
	}
	for line := range strings.Lines(body) {
		fields, row := values.FindAllString(line, -1), sqlRow{}
		if len(fields) != len(columns) {
			r.Fatalf("%s: %d values for %d columns: %.200q", name, len(fields), len(columns), line)
		}
		for i, f := range fields {
			column := strings.ReplaceAll(columns[i][1:len(columns[i])-1], "``", "`")
			switch {
			case f == null:
			case f[0] == 'x':
				b, err := hex.DecodeString(f[2 : len(f)-1])
				if err != nil {
					r.Fatal(err)
				}
				row[column] = string(b)
			case f[0] == '"' || f[0] == '\'':
				row[column] = unescapeSQL.Replace(f[1 : len(f)-1])
			case types[column] == "enum" || types[column] == "set":
				row[column] = "" // a number stands for an empty text
			default:
				row[column] = f
			}
		}
		rows = append(rows, row)
	}
	return rows
}

// spelled returns a value in one spelling. dump differs from SELECT where SELECT loses something:
// it has the zone of a TIMESTAMP, all digits of a FLOAT, and the point of 3.0 in JSON.
func spelled(sqlType, v string) string {
	switch sqlType {
	case "timestamp":
		return strings.TrimSuffix(v, "+00:00")
	case "float", "double":
		f, err := strconv.ParseFloat(v, 64)
		if err != nil {
			return v
		}
		// SELECT prints six digits of these.
		if sqlType == "float" && (math.Abs(f) < 1e-15 || math.Abs(f) >= 1e15) {
			return fmt.Sprintf("%.5e", float32(f))
		}
		return fmt.Sprint(f)
	case "json", "vector":
		var document any
		if _, err := strconv.ParseUint(v, 10, 64); err != nil && // a float64 would round it
			json.Unmarshal([]byte(v), &document) == nil {
			return fmt.Sprintf("%#v", document)
		}
	}
	return v
}

// values returns column=value for the values of each row, sorted.
func (r *realTiDB) values(table string, rows []sqlRow) (out [][]string) {
	for _, row := range rows {
		var values []string
		for _, column := range slices.Sorted(maps.Keys(row)) {
			v := spelled(r.types[table][column], row[column])
			values = append(values, fmt.Sprintf("%s=%q", column, v))
		}
		out = append(out, values)
	}
	slices.SortFunc(out, slices.Compare)
	return out
}

func (r *realTiDB) compare(file, table string, got, want []sqlRow) {
	r.Helper()
	if len(got) != len(want) {
		r.Errorf("%s: %d rows, TiDB has %d", file, len(got), len(want))
		return
	}
	wanted := r.values(table, want)
	for i, row := range r.values(table, got) {
		only := func(a, b []string) []string {
			return slices.DeleteFunc(slices.Clone(a), func(v string) bool {
				return slices.Contains(b, v)
			})
		}
		if !slices.Equal(row, wanted[i]) {
			r.Errorf("%s has %.200s\nTiDB has %.200s", file, only(row, wanted[i]),
				only(wanted[i], row))
		}
	}
}

// dump writes the tables into a folder, and returns the rows of each.
func (r *realTiDB) dump(format string, at uint64, flags string) map[string][]sqlRow {
	dir := fmt.Sprint("/out", r.runs)
	r.run(0, fmt.Sprintf("dump --format %s --at %d -o %s %s", format, at, dir, flags), r.dirs...)
	files, err := r.mem.List(dir)
	if err != nil {
		r.Fatal(err)
	}
	tables := map[string][]sqlRow{}
	for _, file := range files {
		if f := strings.Split(file, "."); len(f) == 4 && f[3] == format { // db.table.number.format
			tables[f[1]] = append(tables[f[1]], r.dumped(dir+"/"+file)...)
		}
	}
	return tables
}

func TestRealTiDBRowsAreDumped(t *testing.T) {
	t.Parallel()
	r := newRealTiDB(t)
	for when, at := range map[string]uint64{"before": r.ts.Before, "after": r.ts.After} {
		want := r.selected(when)
		for _, format := range []string{"sql", "csv"} {
			got := r.dump(format, at, "")
			if len(got) != len(want) || len(want) < 20 {
				t.Errorf("%s: %d tables, TiDB has %d", when, len(got), len(want))
			}
			for table := range want {
				r.compare(when+"/"+table+"."+format, table, got[table], want[table])
			}
		}
	}
}

func TestRealTiDBRowsAreCounted(t *testing.T) {
	t.Parallel()
	r := newRealTiDB(t)
	out, _ := r.run(0, "tables --json", r.dirs...)
	var lines []struct {
		Table string
		Rows  int
	}
	if err := json.Unmarshal([]byte(out), &lines); err != nil {
		t.Fatal(err)
	}
	got, want := map[string]int{}, map[string]int{}
	for _, l := range lines {
		got[l.Table] = l.Rows
	}
	for table, rows := range r.selected("after") {
		want[table] = len(rows)
	}
	if !maps.Equal(got, want) {
		t.Errorf("got %v\nTiDB has %v", got, want)
	}
}

func TestRealTiDBDroppedRowsAreDumped(t *testing.T) {
	t.Parallel()
	r := newRealTiDB(t)
	want := r.selected("before")
	var found []string
	for name, rows := range r.dump("csv", r.ts.After, "--include-dropped") {
		table, _, ok := strings.Cut(name, "_dropped_")
		if ok {
			found = append(found, table)
		}
		if ok && table != "by_range" { // the partition that was reorganized
			r.compare(name, table, rows, want[table])
		}
	}
	slices.Sort(found)
	if !slices.Equal(found, []string{"by_range", "dropped", "truncated"}) {
		t.Errorf("dropped tables: %v", found)
	}
}
