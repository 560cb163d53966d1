package reenter

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/tidb"
)

type column struct {
	name, quoted string
	kind         kind
	expression   string // of a generated column
	isStored     bool   // a generated column is on disk
	isNullable   bool
	isIndexed    bool
	// updatesItself: the column has ON UPDATE CURRENT_TIMESTAMP.
	updatesItself bool
	// isAmount: the operator has passed the column to --amount.
	isAmount bool
}

// table is the definition that the server has now.
type table struct {
	name, quoted string // name is that of the file
	// columns are those that a statement can write, and all lists positions in it.
	columns   []*column
	all       []int
	positions map[string]int
	// key has the positions of the primary key, or of a NOT NULL unique key; nil if none.
	key []int
	// flaw says why no row of the table can be written safely. It is nil for most tables.
	flaw error
}

// findTable returns the table for a name of the file, or nil. The name of the database and that of
// the table can both contain dots.
func (s *session) findTable(name string) (*table, error) {
	var found [][2]string
	for i := 1; i < len(name)-1; i++ {
		if name[i] != '.' {
			continue
		}
		exists, err := s.hasTable(tidb.Quote(name[:i]) + "." + tidb.Quote(name[i+1:]))
		if err != nil {
			return nil, err
		}
		if exists {
			found = append(found, [2]string{name[:i], name[i+1:]})
		}
	}
	switch {
	case !strings.Contains(name, "."):
		return &table{flaw: mismatchf("the file has rows of %s, which no schema names", name)}, nil
	case len(found) > 1:
		return &table{flaw: mismatchf("several tables have the name %s", name)}, nil
	case len(found) == 0:
		return nil, nil
	}
	return s.readTable(found[0][0], found[0][1])
}

func (s *session) readTable(database, name string) (*table, error) {
	t := &table{name: database + "." + name, quoted: tidb.Quote(database) + "." + tidb.Quote(name),
		positions: map[string]int{}}
	where := fmt.Sprintf("WHERE table_schema = %s AND table_name = %s", quoteText(database),
		quoteText(name))
	var generated []*column
	err := s.query("SELECT column_name, data_type, generation_expression, extra, is_nullable "+
		"FROM information_schema.columns "+where+" ORDER BY ordinal_position", func(r row) {
		extra := strings.ToUpper(r[3].data)
		c := &column{name: r[0].data, quoted: tidb.Quote(r[0].data), kind: kinds[r[1].data],
			expression: r[2].data, isStored: strings.Contains(extra, "STORED"),
			updatesItself: strings.Contains(extra, "ON UPDATE"), isNullable: r[4].data == "YES"}
		if c.expression != "" {
			generated = append(generated, c)
			return
		}
		t.positions[c.name] = len(t.columns)
		t.columns, t.all = append(t.columns, c), append(t.all, len(t.columns))
	})
	if err != nil {
		return nil, err
	}
	if err := s.readIndexes(t, generated); err != nil {
		return nil, err
	}
	canRollBack, err := s.hasRow("SELECT 1 FROM information_schema.tables %s AND engine IN "+
		"(SELECT engine FROM information_schema.engines WHERE transactions = 'YES')", where)
	if err != nil || !canRollBack {
		t.flaw = mismatchf("%s is a view, or its engine has no transactions", t.name)
		return t, err
	}
	return t, s.checkTimeZone(t, generated)
}

// readIndexes sets the key of t, and marks the indexed columns.
func (s *session) readIndexes(t *table, generated []*column) error {
	var names []string
	keys, unusable := map[string][]int{}, map[string]bool{}
	columns := slices.Concat(t.columns, generated)
	err := s.query("SHOW INDEX FROM "+t.quoted, func(r row) {
		isUnique, index, name := r[1].data == "0", r[2].data, r[4].data
		i := slices.IndexFunc(columns, func(c *column) bool {
			return strings.EqualFold(c.name,
				name)
		})
		if i >= 0 {
			columns[i].isIndexed = true
		}
		if !isUnique || i < 0 || i >= len(t.columns) || columns[i].isNullable {
			unusable[index] = true
		}
		names, keys[index] = append(names, index), append(keys[index], i)
	})
	for _, index := range slices.Insert(names, 0, "PRIMARY") {
		if t.key == nil && !unusable[index] {
			t.key = keys[index]
		}
	}
	return err
}

// checkTimeZone sets the flaw of a table that stores a column such as DATE(ts). Its value depends
// on the zone of the session that writes the row. That is UTC here, but the server's for others.
func (s *session) checkTimeZone(t *table, generated []*column) error {
	zoned := slices.DeleteFunc(slices.Clone(t.columns),
		func(c *column) bool { return c.kind != timestampKind })
	for _, c := range generated { // it can use only earlier generated columns
		isUsed := func(z *column) bool {
			return strings.Contains(strings.ToLower(c.expression), strings.ToLower(z.quoted))
		}
		if !slices.ContainsFunc(zoned, isUsed) {
			continue
		}
		zoned = append(zoned, c)
		if !c.isStored && !c.isIndexed {
			continue
		}
		return s.query("SELECT IF(@@global.time_zone = 'SYSTEM', @@system_time_zone, "+
			"@@global.time_zone)", func(r row) {
			if zone := r[0].data; zone != "UTC" && zone != "Etc/UTC" && zone != utcOffset {
				t.flaw = mismatchf("column %s of %s is generated from a TIMESTAMP, and the time "+
					"zone of the server is %s, not UTC", c.name, t.name, zone)
			}
		})
	}
	return nil
}

// bind returns the field row or before of a line; nil if it is no object.
func (t *table) bind(object gjson.Result) (r row, err error) {
	if !object.IsObject() {
		return nil, nil
	}
	r = make(row, len(t.columns))
	object.ForEach(func(name, v gjson.Result) bool {
		i, ok := t.positions[name.Str]
		if !ok {
			err = mismatchf("%s has no column %s that can be written", t.name, name.Str)
		} else if r[i], ok = parseValue(v); !ok {
			err = t.wrongType(i)
		}
		return ok
	})
	return r, err
}

func (t *table) wrongType(position int) error {
	return mismatchf("a value of the file does not match the type of column %s of %s",
		t.columns[position].name, t.name)
}

// literals returns the SQL for some columns of a row, by their positions in the table.
func (t *table) literals(r row, positions []int) ([]string, error) {
	all := make([]string, len(r))
	for _, i := range positions {
		var ok bool
		if all[i], ok = t.columns[i].kind.literal(r[i]); !ok || r[i].form == absent {
			return nil, t.wrongType(i)
		}
	}
	return all, nil
}

// join returns a part of SQL for each of some columns.
func (t *table) join(positions []int, separator string, part func(int, *column) string) string {
	parts := make([]string, len(positions))
	for n, i := range positions {
		parts[n] = part(i, t.columns[i])
	}
	return strings.Join(parts, separator)
}

func (t *table) columnList(positions []int) string {
	return t.join(positions, ", ", func(_ int, c *column) string { return c.quoted })
}

// tuple returns some values of a row as an element of VALUES.
func (t *table) tuple(r row, positions []int) (string, error) {
	literals, err := t.literals(r, positions)
	if err != nil {
		return "", err
	}
	list := t.join(positions, ", ", func(i int, _ *column) string { return literals[i] })
	return "(" + list + ")", nil
}

// whereKeyIn returns a clause that selects the rows with the keys of some rows.
func (t *table) whereKeyIn(rows ...row) (string, error) {
	var tests []string
	for _, r := range rows {
		literals, err := t.literals(r, t.key)
		if err != nil {
			return "", err
		}
		if len(t.key) == 1 {
			tests = append(tests, literals[t.key[0]])
			continue
		}
		tests = append(tests, t.join(t.key, " AND ",
			func(i int, c *column) string { return c.quoted + " = " + literals[i] }))
	}
	tests = slices.Compact(tests)
	if len(t.key) == 1 {
		return " WHERE " + t.columnList(t.key) + " IN (" + strings.Join(tests, ", ") + ")", nil
	}
	return " WHERE " + strings.Join(tests, " OR "), nil
}

// fetch returns the rows that the server has under the keys of some rows. suffix ends the query.
func (s *session) fetch(t *table, suffix string, rows ...row) (found []row, err error) {
	if len(rows) == 0 {
		return nil, nil
	}
	where, err := t.whereKeyIn(rows...)
	if err != nil {
		return nil, err
	}
	columns := t.join(t.all, ", ", func(_ int, c *column) string {
		if c.kind == floatKind || c.kind == doubleKind { // MySQL would print only six digits
			return c.quoted + " + 0e0"
		}
		return c.quoted
	})
	err = s.query("SELECT "+columns+" FROM "+t.quoted+where+suffix,
		func(r row) { found = append(found, r) })
	return found, err
}

// identity returns a text that is equal for rows with equal values in some columns.
func (t *table) identity(r row, positions []int) string {
	id := make([]byte, 0, 128)
	for _, i := range positions {
		v := t.columns[i].kind.canonical(r[i])
		id = append(binary.AppendUvarint(id, uint64(len(v))), v...)
	}
	return string(id)
}

// differences returns the names of those of some columns in which two rows differ.
func (t *table) differences(a, b row, positions []int) (names []string) {
	for _, i := range positions {
		if c := t.columns[i]; c.kind.canonical(a[i]) != c.kind.canonical(b[i]) {
			names = append(names, c.name)
		}
	}
	return names
}

// describeKey returns a text such as "id = 7" for a row of the file.
func (t *table) describeKey(r row) string {
	return t.join(t.key, ", ", func(i int, c *column) string {
		literal, _ := c.kind.literal(r[i])
		return c.name + " = " + literal
	})
}
