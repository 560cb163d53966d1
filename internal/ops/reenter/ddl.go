package reenter

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidwall/gjson"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// TiDB keeps the definition of each table under a key, so the file has each version of it since T.
// A DDL job takes several transactions, but mostly only one of them changes what clients see.

// DDL is a transaction of the file that has changed tables.
type DDL struct {
	Transaction mvcc.TS  `json:"transaction"`
	Commit      mvcc.TS  `json:"commit_ts"`
	Tables      []string `json:"tables"`
	Changes     []string `json:"changes"`
	// Statement is "" if the file does not have the job, as with TiDB 6.1 or earlier.
	Statement string `json:"statement,omitempty"`

	// before and after are the changed tables. A table that clients do not see is absent.
	before, after []definition
	// ids are those of all these tables, and of their partitions.
	ids []int64
	// keepsRows is true if an earlier row still belongs under the same names, in the same form.
	keepsRows bool
	// isRepeated: the operator has run it on the server.
	isRepeated bool
}

func (d *DDL) String() string {
	return cmp.Or(d.Statement, strings.Join(d.Tables, ", ")+": "+strings.Join(d.Changes, "; "))
}

// touches tells whether the DDL has changed a table of some lines, or another one of its name.
func (d *DDL) touches(effects []*effect) bool {
	return slices.ContainsFunc(effects, func(e *effect) bool {
		return slices.Contains(d.ids, e.tableID) || slices.Contains(d.Tables, e.table)
	})
}

// hasColumn tells whether a table has a column before or after the DDL.
func (d *DDL) hasColumn(table, column string) bool {
	part := "column " + strings.ToLower(column)
	has := func(t definition) bool { return slices.Contains(t.Parts(), part) }
	return slices.Contains(d.Tables, table) &&
		slices.ContainsFunc(slices.Concat(d.before, d.after), has)
}

// definition is a table in the database with an id.
type definition struct {
	*tidb.TableInfo
	database int64
}

// copying is a change of whether TiDB fills a partition with copies of rows, as it does during
// REORGANIZE PARTITION. Each write of that time is in two partitions, of which clients see one.
type copying struct {
	commit  mvcc.TS
	was, is bool
}

// schemaHistory collects the DDL from the lines of a file. The keys of the schema sort before
// those of rows, so it is complete when the first row comes.
type schemaHistory struct {
	byStart map[mvcc.TS]*DDL
	copies  map[int64][]copying // by the id of a partition
	// isDefined has the ids of the tables with a definition in the file. bare has the steps of
	// jobs, which count only for other tables.
	isDefined map[int64]bool
	bare      []*DDL
}

func newSchemaHistory() *schemaHistory {
	return &schemaHistory{byStart: map[mvcc.TS]*DDL{}, copies: map[int64][]copying{},
		isDefined: map[int64]bool{}}
}

// add takes any line.
func (h *schemaHistory) add(l *line) {
	switch {
	case l.table == "mysql.tidb_ddl_job" && h.byStart[l.start] != nil:
		job, _ := hex.DecodeString(l.row.Get("job_meta.hex").Str) // without it, Changes must do
		if query := gjson.GetBytes(job, "query").Str; query != "" {
			h.byStart[l.start].Statement = strings.Clone(query)
		}
	case l.isSchemaStep():
		value, _ := hex.DecodeString(l.value) // it then names no table
		action, id := tidb.ParseDiff(value)
		h.bare = append(h.bare, &DDL{Transaction: l.start, Commit: l.commit, ids: []int64{id},
			Changes: []string{cmp.Or(action, "its definition has changed")}})
	case l.kind == mvcc.KeyMeta:
		key, _ := hex.DecodeString(l.key)
		if database, id, ok := tidb.TableKey(tidb.Bare(key)); ok {
			h.addDefinition(l, database, id)
		}
	}
}

func (h *schemaHistory) addDefinition(l *line, database, id int64) {
	h.isDefined[id] = true
	before, beforeErr := parseDefinition(l.beforeValue, l.before.Raw == "null")
	after, afterErr := parseDefinition(l.value, l.isDelete)
	was, is := copiesIn(before), copiesIn(after)
	for _, id := range slices.Concat(was, is) {
		h.copies[id] = append(h.copies[id],
			copying{l.commit, slices.Contains(was, id), slices.Contains(is, id)})
	}
	isReadable := beforeErr == nil && afterErr == nil
	if isReadable && describe(before) == describe(after) {
		return
	}
	d := h.byStart[l.start]
	if d == nil {
		d = &DDL{Transaction: l.start, Commit: l.commit}
		h.byStart[l.start] = d
	}
	d.ids = append(d.ids, id)
	if !isReadable {
		d.Changes = append(d.Changes, fmt.Sprintf("a definition of table %d is unreadable", id))
	}
	if before != nil {
		d.before = append(d.before, definition{before, database})
		d.ids = append(d.ids, before.RowIDs()...)
	}
	if after != nil {
		d.after = append(d.after, definition{after, database})
		d.ids = append(d.ids, after.RowIDs()...)
	}
}

// parseDefinition returns nil for a table that clients do not see, or that has no rows.
func parseDefinition(hexValue string, isAbsent bool) (*tidb.TableInfo, error) {
	if isAbsent {
		return nil, nil
	}
	value, _ := hex.DecodeString(hexValue) // ParseTableInfo fails, too
	t, err := tidb.ParseTableInfo(value)
	if err != nil || t.State != tidb.Public || !t.HasRows() {
		return nil, err
	}
	return t, nil
}

// describe returns a text that is equal for definitions that clients cannot tell apart.
func describe(t *tidb.TableInfo) string {
	if t == nil {
		return ""
	}
	return fmt.Sprint(t.CreateTable(0), t.RowIDs())
}

// copiesIn returns the partitions of a table that have only copies of its rows.
func copiesIn(t *tidb.TableInfo) (ids []int64) {
	if t == nil || t.Partition == nil || len(t.Partition.Adding) == 0 {
		return nil
	}
	for _, p := range slices.Concat(t.Partition.Adding, t.Partition.Dropping) {
		if !slices.Contains(t.RowIDs(), p.ID) {
			ids = append(ids, p.ID)
		}
	}
	return ids
}

// isCopy tells whether a line is in such a partition.
func (h *schemaHistory) isCopy(l *line) (isCopy bool) {
	for _, c := range h.copies[l.tableID] { // the newest first
		if c.commit <= l.commit {
			return c.is
		}
		isCopy = c.was
	}
	return isCopy
}

// list returns the DDL in the order of the commits. Only the rows show the names of databases, so
// effects has those of all lines.
func (h *schemaHistory) list(effects []effect) []*DDL {
	names := map[int64]string{} // of the tables, by the ids of their rows
	for _, e := range effects {
		names[e.tableID] = e.table
	}
	all := slices.Collect(maps.Values(h.byStart))
	databases := findDatabases(all, effects)
	for _, d := range all {
		d.explain(databases)
	}
	for _, d := range h.bare {
		if id := d.ids[0]; !h.isDefined[id] && h.byStart[d.Transaction] == nil && names[id] != "" {
			d.Tables, all = []string{names[id]}, append(all, d)
		}
	}
	slices.SortFunc(all, func(a, b *DDL) int {
		return cmp.Or(cmp.Compare(a.Commit, b.Commit), cmp.Compare(a.Transaction, b.Transaction))
	})
	return all
}

// findDatabases returns the names of the databases, each with its dot, by their ids.
func findDatabases(all []*DDL, effects []effect) map[int64]string {
	byID := map[int64][]definition{}
	for _, d := range all {
		for _, t := range slices.Concat(d.before, d.after) {
			for _, id := range t.RowIDs() {
				byID[id] = append(byID[id], t)
			}
		}
	}
	databases := map[int64]string{}
	for _, e := range effects {
		for _, t := range byID[e.tableID] {
			if database, ok := strings.CutSuffix(e.table, "."+string(t.Name)); ok {
				databases[t.database] = database + "."
			}
		}
	}
	return databases
}

// explain sets Tables, Changes and keepsRows.
func (d *DDL) explain(databases map[int64]string) {
	d.keepsRows = d.Changes == nil
	for _, t := range slices.Concat(d.before, d.after) {
		if name := databases[t.database] + string(t.Name); !slices.Contains(d.Tables, name) {
			d.Tables = append(d.Tables, name)
		}
	}
	for _, t := range d.after {
		if _, ok := findSame(d.before, t); !ok {
			d.Changes = append(d.Changes, fmt.Sprintf("table %s was created", t.Name))
		}
	}
	for _, old := range d.before {
		t, ok := findSame(d.after, old)
		changes := []string{fmt.Sprintf("table %s was dropped", old.Name)}
		switch {
		case !ok:
		case t.database != old.database:
			changes = []string{fmt.Sprintf("table %s was moved to another database", old.Name)}
		case t.ID != old.ID:
			changes = []string{fmt.Sprintf("table %s was truncated or exchanged", old.Name)}
		default:
			if changes = t.Changes(old.TableInfo); changes == nil {
				changes = []string{"its indexes, constraints or options have changed"}
			}
		}
		d.Changes = append(d.Changes, changes...)
		d.keepsRows = d.keepsRows && ok && t.database == old.database && t.Extends(old.TableInfo)
	}
}

// findSame returns the table that has the id of t, or else its name.
func findSame(in []definition, t definition) (_ definition, ok bool) {
	i := slices.IndexFunc(in, func(o definition) bool { return o.ID == t.ID })
	if i < 0 {
		i = slices.IndexFunc(in,
			func(o definition) bool { return o.database == t.database && o.Name == t.Name })
	}
	if i < 0 {
		return t, false
	}
	return in[i], true
}

// isPresent tells whether the DDL only adds a table or parts of one, which the server has.
func (d *DDL) isPresent(find func(name string) (*table, error)) (bool, error) {
	if !d.keepsRows || len(d.after) != 1 || len(d.Tables) != 1 {
		return false, nil
	}
	parts := d.after[0].Parts()
	if len(d.before) > 0 {
		if old := d.before[0].Parts(); len(old) >= len(parts) || !isSubset(old, parts) {
			return false, nil
		}
	}
	t, err := find(d.Tables[0])
	return err == nil && t.info != nil && isSubset(parts, t.info.Parts()), err
}

func isSubset(some, all []string) bool {
	return !slices.ContainsFunc(some, func(s string) bool { return !slices.Contains(all, s) })
}
