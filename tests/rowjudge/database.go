package rowjudge

import (
	"cmp"
	"database/sql"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
)

// database is a session of the application, and what it has read last.
type database struct {
	r      *run
	name   string
	isTwin bool
	conn   *sql.Conn
	schema *schema
	rows   rows
}

// rows has all rows of a database by their uid.
type rows map[string]*row

type row struct {
	table, partition string
	// values has a fact for each stored column, by its name: see factOf.
	values map[string]string
	// parent is the uid of the row to which p refers, or orphan.
	parent string
	// rowID is _tidb_rowid, if the judge needs it for a key. It may differ in the twin.
	rowID string
}

const null, orphan = "NULL", "missing"

func (r *row) String() string {
	if r == nil {
		return "no row"
	}
	text := strings.TrimSpace(r.table + " " + r.partition)
	for _, name := range slices.Sorted(maps.Keys(r.values)) {
		text += fmt.Sprintf(" %s=%q", name, r.values[name])
	}
	return text
}

// changedRows returns the uids of the rows that differ.
func changedRows(a, b rows) []string {
	uids := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(uids)
	return slices.DeleteFunc(slices.Compact(uids),
		func(uid string) bool { return a[uid].String() == b[uid].String() })
}

func (d *database) session() *sql.Conn {
	if d.conn == nil {
		conn, err := d.r.pool.Conn(d.r.T.Context())
		d.r.check(err)
		d.conn = conn
		d.must("SET sql_mode='ALLOW_INVALID_DATES', time_zone='" + d.r.plot.zone + "' /*T! , " +
			"allow_auto_random_explicit_insert=1, tidb_enable_fast_table_check=0, " +
			"tidb_txn_mode='pessimistic' */")
		_, _ = d.exec("USE " + d.name) // create says so again
	}
	return d.conn
}

func (d *database) disconnect() {
	if d.conn != nil {
		_ = d.conn.Close()
		d.conn = nil
	}
}

// exec returns the number of changed rows, or the refusal of the server.
func (d *database) exec(statement string) (int64, error) {
	if d.isTwin {
		statement = forTwin.Replace(statement)
	}
	result, err := d.session().ExecContext(d.r.T.Context(), statement)
	const syntaxError = 1064
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok && e.Number != syntaxError {
		return 0, err
	} else if err != nil {
		d.r.fail(Broken, "%s: %v", statement, err)
	}
	return result.RowsAffected()
}

func (d *database) must(statement string) {
	if _, err := d.exec(statement); err != nil {
		d.r.fail(Broken, "%s: %v", statement, err)
	}
}

// query returns the only column of a result, sorted.
func (d *database) query(statement string) (all []string, _ error) {
	result, err := d.session().QueryContext(d.r.T.Context(), statement)
	if err != nil {
		return nil, err
	}
	defer result.Close()
	for result.Next() {
		var text string
		d.r.check(result.Scan(&text))
		all = append(all, text)
	}
	slices.Sort(all)
	return all, result.Err()
}

func (d *database) mustQuery(statement string) []string {
	all, err := d.query(statement)
	if err != nil {
		d.r.fail(Broken, "%s: %v", statement, err)
	}
	return all
}

// factOf returns an expression that tells all values of a column apart, also those with equal text.
func (d dialect) factOf(c column) string {
	fact := "@"
	switch {
	case c.is("enum", "set(", "bit("):
		fact = "@+0"
	case c.is("float"):
		fact = "@+0e0"
	case c.is("gbk") || c.is("latin1") && !d.isTiDB: // TiDB stores UTF-8, or any bytes in latin1
		fact = "CONVERT(@ USING utf8mb4)"
	case c.is("json") && d.isReal:
		fact = "@, ' ', CONCAT_WS(' ', JSON_TYPE(@), JSON_STORAGE_SIZE(@), " +
			"JSON_TYPE(JSON_EXTRACT(@->'$.*[2]', '$[0]')))"
	}
	return "IFNULL(HEX(CONCAT(" + strings.ReplaceAll(fact, "@", c.name) + ")), 'NULL')"
}

func (t *table) storedColumns() []column {
	return slices.DeleteFunc(slices.Clone(t.columns), column.isVirtual)
}

func unite(selects []string) string { return strings.Join(selects, " UNION ALL ") }

// read reads all rows, in UTC, and from each partition.
func (d *database) read() rows {
	var selects []string
	for _, t := range d.schema.tables {
		facts := []string{"uid"}
		if d.r.isTiDB && !t.isClustered() {
			facts[0] = "_tidb_rowid"
		}
		for _, c := range t.storedColumns() {
			facts = append(facts, d.r.factOf(c))
		}
		from := func(partition, clause string) {
			selects = append(selects, fmt.Sprintf(
				"SELECT CONCAT_WS('|', '%s', '%s', %s) FROM %[1]s %[4]s USE INDEX ()",
				t.name, partition, strings.Join(facts, ", "), clause))
		}
		for _, p := range t.partitions {
			from(p.name, "PARTITION ("+p.name+")")
		}
		if t.partitions == nil {
			from("", "")
		}
	}
	d.rows = rows{}
	if selects == nil {
		return d.rows
	}
	for _, line := range d.mustQuery(fmt.Sprintf("SET time_zone='+00:00'; %s; SET time_zone='%s'",
		unite(selects), d.r.plot.zone)) {
		r := d.parseRow(strings.Split(line, "|"))
		uid := r.values["uid"]
		for d.rows[uid] != nil {
			uid += " again"
		}
		d.rows[uid] = r
	}
	for _, r := range d.rows {
		d.findParent(r)
	}
	return d.rows
}

func (d *database) parseRow(fields []string) *row {
	r := &row{table: fields[0], partition: fields[1], rowID: fields[2], values: map[string]string{}}
	for i, c := range d.schema.named(r.table).storedColumns() {
		fact := fields[3+i]
		if b, err := hex.DecodeString(fact); err == nil {
			fact = string(b)
		}
		if c.is("decimal", "datetime") && strings.Contains(fact, ".") { // as after MODIFY
			fact = strings.TrimSuffix(strings.TrimRight(fact, "0"), ".")
		}
		r.values[c.name] = fact
	}
	return r
}

func (d *database) findParent(child *row) {
	t := d.schema.tagged(d.schema.named(child.table).parent)
	if t == nil || child.values["p"] == null {
		return
	}
	child.parent = orphan
	for uid, r := range d.rows {
		if r.table == t.name && strings.EqualFold(r.values["id"], child.values["p"]) {
			child.parent = uid
		}
	}
}

// readIndexes returns what the application finds through each index, in its own zone.
func (d *database) readIndexes() map[string]string {
	found := map[string]string{}
	for _, t := range d.schema.tables {
		for _, x := range t.indexes {
			var facts []string
			for _, p := range x.parts {
				facts = append(facts, d.r.factOf(*t.column(p.tag)))
			}
			from := fmt.Sprintf(" FROM %s FORCE INDEX (%s)", t.name, x.name)
			selects := []string{"SELECT CONCAT_WS(',', " + strings.Join(facts, ", ") + ")" + from}
			// A scan may compute an expression again. A lookup needs the right entry.
			if p := x.parts[0]; p.tag == "g" || p.form[0] == '(' {
				value := fmt.Sprintf(p.form, p.tag)
				for _, v := range d.mustQuery(fmt.Sprintf("SELECT DISTINCT CONCAT(%s) FROM %s "+
					"USE INDEX () WHERE CONCAT(%[1]s) IS NOT NULL", value, t.name)) {
					selects = append(selects,
						fmt.Sprintf("SELECT CONCAT(uid)%s WHERE %s = '%s'", from, value, v))
				}
			}
			found[t.name+", index "+x.name] = fmt.Sprint(d.query(unite(selects)))
		}
		if d.r.isTiDB {
			_, err := d.exec("ADMIN CHECK TABLE " + t.name)
			found[t.name+", ADMIN CHECK TABLE"] = fmt.Sprint("fails: ", err != nil)
		}
	}
	return found
}

// wantRows demands that the database has these rows.
func (r *run) wantRows(kind string, want rows) {
	got := r.db.read()
	for _, uid := range changedRows(got, want) {
		r.fail(kind, "uid %s is\n  %s\nwant\n  %s", uid, got[uid], want[uid])
	}
}

func (r *run) wantIndexes(want map[string]string) {
	got := r.db.readIndexes()
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if got[name] != want[name] {
			r.fail("indexes differ", "%s has\n  %s\nwant\n  %s", name, cmp.Or(got[name], "nothing"),
				want[name])
		}
	}
}
