package ddl

import (
	"fmt"
	"strings"
	"testing"
)

// A table has a caveat if TiDB keeps a result in which the session has a say.
func TestCaveats(t *testing.T) {
	for rest, want := range map[string]string{
		"g date AS (DATE(ts)) STORED)":                       "{zone column g}",
		"g date AS (DATE(ts)))":                              "",
		"g date AS (DATE(TS)) UNIQUE)":                       "{zone column g}",
		"g int AS (HOUR(ts))) PARTITION BY HASH (g)":         "{zone column g}",
		"v text AS (CONCAT(ts)), g text AS (MD5(v)) STORED)": "{zone column g}",
		"g timestamp AS (dt) STORED)":                        "{zone column g}",
		"g text AS (FROM_UNIXTIME(n)) STORED)":               "{zone column g}",
		"g datetime AS (j->>'$.at') STORED)":                 "{zone column g}",
		"KEY k ((MD5(ts))))":                                 "{zone index k}",
		"CONSTRAINT c CHECK (HOUR(ts) > 8))":                 "{zone constraint c}",
		"CONSTRAINT c CHECK (HOUR(dt) > 8))":                 "",
		"KEY (ts)) PARTITION BY KEY (ts)":                    "{zone the partition key}",
		"KEY (ts)) PARTITION BY HASH (UNIX_TIMESTAMP(ts))":   "",
		"g int AS (WEEK(dt)) STORED)":                        "{mode column g}",
		"g year AS (n))":                                     "{generated-year column g}",
		"g int AS (u - 1) STORED)":                           "{mode column g}",
		"g double AS (n / 3) STORED)":                        "{mode column g}",
		"g int AS (n - `day`) STORED)":                       "",
		"g text AS (j->>'$.ts/''`ts` date') STORED)":         "",
		"KEY k ((CAST(j->'$.days' AS date ARRAY))))":         "",
	} {
		table := readOneTable(t, "CREATE TABLE t (ts timestamp, dt datetime, n int, `day` int, "+
			"u int unsigned, j json, "+rest+";")
		if got := fmt.Sprint(table.Forms[0].Caveats()); got != "["+want+"]" {
			t.Errorf("%s: %s, want %s", rest, got, want)
		}
	}
}

func TestClientTakesCreate(t *testing.T) {
	const value = `'a\0\r\n'`
	create := readOneTable(t, "CREATE TABLE t (b binary(4) DEFAULT "+value+");").Create
	if !strings.Contains(create, value) {
		t.Errorf("%q", create)
	}
}

func readOneTable(t *testing.T, statement string) *Table {
	t.Helper()
	s := Schema{Memory: 1 << 20}
	if err := s.Read(strings.NewReader(statement), "db"); err != nil {
		t.Fatal(statement, err)
	}
	tables, err := s.Tables()
	if err != nil {
		t.Fatal(statement, err)
	}
	return tables[0]
}
