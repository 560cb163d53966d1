package real

import (
	"fmt"
	"math/rand"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/tests/rowjudge"
)

// This file makes the tables of the round trip from a seed.

// All tables have the columns id, mark and at. The keys and the generated columns use these.
var (
	keyForms = []string{
		"id int PRIMARY KEY",
		"id int",
		"id int PRIMARY KEY NONCLUSTERED",
		"id bigint unsigned AUTO_INCREMENT PRIMARY KEY",
		"id bigint AUTO_RANDOM PRIMARY KEY",
		"id int, k char(9) COLLATE utf8mb4_general_ci DEFAULT 'Key', PRIMARY KEY (k,id) CLUSTERED",
		"id int, k int AS (id+1) STORED, PRIMARY KEY (k,id)",
	}
	extras = []string{
		"KEY (mark)",
		"UNIQUE (mark,id)",
		"g date AS (DATE(at)) STORED, KEY (g)",
		"g date AS (DATE(at)), KEY (g)",
		"g int AS (HOUR(at)), UNIQUE (g,id)",
		"g datetime AS (FROM_UNIXTIME(mark*3600)), KEY (id,g)",
		"g varchar(20) COLLATE utf8mb4_general_ci AS (DAYNAME(at)), UNIQUE (g(4),id)",
		"KEY g ((MD5(at)))",
		"g decimal(20,9) AS (mark/7) STORED",
	}
	// sequences has options, by the number of values that are drawn.
	sequences = []string{"START WITH 9", "START WITH 7 INCREMENT BY 3 CACHE 10",
		"INCREMENT BY -2 MINVALUE -99 MAXVALUE 9 START WITH 9 NOCACHE",
		"MINVALUE -9 MAXVALUE 99 START WITH -7 NOCACHE",
		"MINVALUE 1 MAXVALUE 12 START WITH 5 INCREMENT BY 3 NOCACHE CYCLE"}
)

func pick[T any](r *rand.Rand, all []T) T { return all[r.Intn(len(all))] }

// seededDatabase is what one application has written.
type seededDatabase struct {
	name, zone string
	tables     []*seededTable
	// others make sequences and views. The view "broken" has lost its table.
	others []string
}

type seededTable struct {
	name       string
	statements []string
	// wrong is the statement to take back. since is a later write to its rows; "": none.
	wrong, since string
}

func newSeededDatabase(seed int) *seededDatabase {
	r := rand.New(rand.NewSource(int64(seed)))
	d := &seededDatabase{name: fmt.Sprint("seed", seed),
		zone: rowjudge.Zones[seed%len(rowjudge.Zones)]}
	for i, extra := range extras {
		d.tables = append(d.tables, newSeededTable(r, fmt.Sprint("t", i), extra))
	}
	for drawn, options := range sequences {
		d.others = append(d.others, fmt.Sprintf("CREATE SEQUENCE s%d %s", drawn, options))
		for range drawn {
			d.others = append(d.others, fmt.Sprintf("DO NEXTVAL(s%d)", drawn))
		}
	}
	d.others = append(d.others, "CREATE VIEW v2 AS SELECT JSON_OBJECT('x', id) AS j FROM t0",
		"CREATE VIEW v1 AS SELECT COUNT(j->>'$.x') AS n FROM v2",
		"CREATE TABLE gone (id int)", "CREATE VIEW broken AS SELECT id FROM gone",
		"DROP TABLE gone")
	return d
}

func newSeededTable(r *rand.Rand, name, extra string) *seededTable {
	t := &seededTable{name: name}
	do := func(format string, args ...any) {
		t.statements = append(t.statements, fmt.Sprintf(format, args...))
	}
	// types has the type of the columns c0, c1, and so on.
	var types []rowjudge.Type
	insert := func(id uint64) string {
		s := fmt.Sprintf("INSERT INTO %s SET id=%d, mark=%d, at=%s", name, id, id%100,
			pick(r, rowjudge.Moments))
		for i, ty := range types {
			s += fmt.Sprintf(", c%d=%s", i, pick(r, ty.Values))
		}
		return s
	}

	key := pick(r, keyForms)
	onUpdate := pick(r, []string{"", "", " ON UPDATE CURRENT_TIMESTAMP"})
	columns := []string{key, "old int DEFAULT 1, mark int, at timestamp NULL" + onUpdate, extra}
	for i := range 2 + r.Intn(4) {
		types = append(types, pick(r, rowjudge.Types))
		columns = append(columns, fmt.Sprintf("c%d %s", i, types[i].Name))
	}
	options := pick(r, []string{"", "PARTITION BY HASH (id) PARTITIONS 2",
		"TTL=at+INTERVAL '99:6' YEAR_MONTH TTL_ENABLE='OFF'"})
	do("CREATE TABLE %s (%s) %s", name, strings.Join(columns, ", "), options)
	for id := range uint64(4) {
		do("%s", insert(id+1))
	}
	added := pick(r, rowjudge.Types)
	do("ALTER TABLE %s ADD c%d %s DEFAULT %s %s", name, len(types), added.Name, added.Added,
		pick(r, []string{"", "FIRST"}))
	types = append(types, added)
	do("ALTER TABLE %s %s", name, pick(r, []string{"DROP old", "MODIFY old bigint",
		"ALTER old SET DEFAULT 2"}))
	do("%s", insert(5))
	if strings.Contains(key, "AUTO_INCREMENT") { // only the counter remembers this row
		do("%s", insert(pick(r, []uint64{900_000, 1<<63 + 5})))
		do("DELETE FROM %s WHERE id>5", name)
	}

	// Each UPDATE assigns at. If ON UPDATE did, TiDB 8.5 would leave the index of g wrong.
	i := r.Intn(len(types))
	values := slices.Clone(types[i].Values)
	r.Shuffle(len(values), func(a, b int) { values[a], values[b] = values[b], values[a] })
	update := fmt.Sprintf("UPDATE %s SET mark=mark+10, c%d=%s, at=%s", name, i, values[0],
		pick(r, []string{"at", pick(r, rowjudge.Moments)}))
	t.wrong = pick(r, []string{update, update, update, "DELETE FROM " + name + " WHERE id>1",
		"UPDATE " + name + " SET id=id+11, at=at", insert(6)})
	if t.wrong == update && r.Intn(3) > 0 {
		// TiDB skips an UPDATE between two values with the same text, so the way leads over NULL.
		const write = "UPDATE %s SET c%d=%s, at=at WHERE id>3;"
		t.since = fmt.Sprintf(write, name, i, "NULL") + fmt.Sprintf(write, name, i, values[1])
	}
	return t
}
