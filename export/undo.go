package export

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/tikv-repair/tikv-repair/advice"
	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/plan/text"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// Undo prints an SQL script for a running cluster. The script takes back the changes between two
// times: it deletes added rows, updates changed rows, and inserts deleted rows again.
//
// The script is one transaction. A statement touches a row only if the row still has all values of
// the later time. At the end, the script counts the rows that are as they were at the earlier time.
// If one is missing, it rolls back. So a single row that somebody has written since stops the
// entire script, and a second run changes nothing.
//
// With KeepNewer, values that somebody has written since stay, and all others come back. Only rows
// whose change touches a unique key must still be as they were at the later time.
type Undo struct {
	From, To *Cluster // the data at the earlier and at the later time
	Tables   []*Table
	One      *One     // the only transaction between the two times; nil: all of them
	About    []string // more lines for the top of the file
	Warn     func(line string)
	// Whole lets the caller refuse rows that may be incomplete. If it is set, Print calls it after
	// reading the changes. If it returns an error, Print writes nothing.
	Whole func() error

	KeepNewer bool

	// out buffers the script. Print sets it.
	out *bufio.Writer
	// wantSum is the value that the SQL variable @tikv_repair must reach for the script to commit.
	// Each writeCheck adds to it.
	wantSum int64
	// optionalRows counts the rows that the script checks only to report them. writeRowCheck adds
	// to it if KeepNewer is set.
	optionalRows int64
}

// tableUndo has the facts from which the statements for one table are made. Undo.prepare sets all
// fields, in one pass over the table's changes.
type tableUndo struct {
	*Table
	name    string // with the database, in backticks
	columns []*tidb.Column
	// count has all rows that differ, including those that cannot be taken back.
	count *Changes
	rows  [3]int64 // by Change: those that the statements take back
	// unique has the columns that are part of a unique key.
	unique   map[*tidb.Column]bool
	computed bool // a unique key has a generated column
	// moved counts the rows whose change touches a unique key. The script deletes and inserts these
	// rows instead of updating them, so that rows can swap values.
	moved int64
	// restoredKeys has the keyCondition of each row that gets its earlier values back. It is filled
	// only if the primary key is not clustered: then an added row can have the same primary key.
	restoredKeys map[string]bool
	// cache has all undoable changes, and cacheSize their approximate bytes. cache is nil if they
	// exceed maxCacheSize.
	cache     []change
	cacheSize int

	keepNewer bool
}

// change is one row that differs between the two times.
type change struct {
	what Change
	// values has the row on both sides, with the indexes earlier and later. A side is nil
	// if the row does not exist then, or does not decode.
	values [2][]tidb.Value
	// key is the user key of the row.
	key []byte
}

// maxCacheSize is how many bytes of changes are kept for each table. Above it, they are read again
// for each kind of statement.
const maxCacheSize = 32 << 20

// Print writes the statements, and returns the changes of each table.
func (u *Undo) Print(ctx context.Context, w io.Writer) (done []*Changes, err error) {
	u.out = bufio.NewWriter(w)
	// Read all changes before anything is written. Keep the tables that have rows to take back.
	var tables []*tableUndo
	for _, t := range u.Tables {
		if t.Info.ComputedKey() {
			return nil, &base.Error{Class: base.ErrUnsupported, Op: "make the statements",
				Reason: "the primary key of " + t.Name() + " has a generated column",
				Advice: advice.Say("name the other tables with `--table`")}
		}
		x, err := u.prepare(ctx, t)
		if err != nil {
			return nil, err
		}
		done = append(done, x.count)
		if x.rows != [3]int64{} {
			tables = append(tables, x)
		}
	}
	scope, err := u.describeScope(ctx)
	if err != nil {
		return nil, err
	}
	if u.Whole != nil {
		if err := u.Whole(); err != nil {
			return nil, err
		}
	}
	if lines := u.To.Incomplete(u.Tables).Lines(); len(lines) > 0 {
		u.out.WriteString(incompleteComments(append(lines,
			"these statements may take back only a part.")))
	}
	u.writeHeader(append(scope, u.About...), tables)
	if len(tables) == 0 {
		return done, base.IO("write", "the output", u.out.Flush())
	}
	if err := u.writeChanges(ctx, tables); err != nil {
		return nil, err
	}
	// The script commits only if these checks pass.
	for _, x := range tables {
		if err := u.writeTableChecks(ctx, x); err != nil {
			return nil, err
		}
	}
	if err := u.writeForeignKeyChecks(ctx, tables); err != nil {
		return nil, err
	}
	u.writeCommit()
	return done, base.IO("write", "the output", u.out.Flush())
}

// writeChanges writes the DELETEs first, and the INSERTs last: a new row may hold a unique value
// that an old one needs.
func (u *Undo) writeChanges(ctx context.Context, tables []*tableUndo) error {
	if err := u.writeStatements(ctx, tables, deleteStatement); err != nil {
		return err
	}
	// The check of the moved rows needs the state right after the DELETEs.
	moved := int64(0)
	for _, x := range tables {
		moved += x.moved
	}
	if moved > 0 {
		if err := u.writeMovedCheck(ctx, tables, moved); err != nil {
			return err
		}
	}
	if err := u.writeStatements(ctx, tables, updateStatement); err != nil {
		return err
	}
	return u.writeStatements(ctx, tables, insertStatement)
}

// writeStatements writes one kind of statement for the changes of all tables.
func (u *Undo) writeStatements(ctx context.Context, tables []*tableUndo,
	statementOf func(*tableUndo, change) rowStatement) error {
	for _, x := range tables {
		out := &statementBatch{w: u.out}
		err := u.eachChange(ctx, x, func(c change) {
			if p := statementOf(x, c); p.head != "" {
				out.add(p)
			}
		})
		out.flush()
		if err != nil {
			return err
		}
	}
	return nil
}

// prepare reads the changes of a table, counts them, and caches them if they fit in memory.
func (u *Undo) prepare(ctx context.Context, t *Table) (x *tableUndo, err error) {
	x = &tableUndo{Table: t, name: t.quotedName(), columns: tidb.NewRows(t.Info).Columns,
		restoredKeys: map[string]bool{}, cache: []change{}, keepNewer: u.KeepNewer}
	x.unique, x.computed = t.Info.Unique()
	keyedByHandle := t.Info.PKIsHandle || t.Info.IsCommonHandle || t.Info.HiddenKey()
	x.count, err = Diff(ctx, u.From, u.To, t, failOnDamage, func(what Change,
		values [2][]tidb.Value, key []byte) error {
		c := change{what, values, key}
		if !c.isUndoable() {
			return nil
		}
		x.rows[what]++
		if x.isMoved(c) {
			x.moved++
		}
		if what != Added && !keyedByHandle {
			x.restoredKeys[t.Info.Where(x.columns, values[earlier], key)] = true
		}
		if x.cache != nil {
			c = c.clone(&x.cacheSize)
			x.cache = append(x.cache, c)
		}
		if x.cacheSize > maxCacheSize {
			x.cache = nil
		}
		return nil
	})
	return x, err
}

// eachChange calls fn for each undoable change of a table, from the cache or from the stores.
func (u *Undo) eachChange(ctx context.Context, x *tableUndo, fn func(change)) error {
	if x.cache != nil {
		for _, c := range x.cache {
			fn(c)
		}
		return nil
	}
	_, err := Diff(ctx, u.From, u.To, x.Table, failOnDamage, func(what Change,
		values [2][]tidb.Value, key []byte) error {
		if c := (change{what, values, key}); c.isUndoable() {
			fn(c)
		}
		return nil
	})
	return err
}

// isUndoable tells whether the script takes a change back. The row must decode at each time at
// which it exists. A changed row must also differ in a column; it does not if only a dropped column
// has changed.
func (c change) isUndoable() bool {
	switch c.what {
	case Added:
		return c.values[later] != nil
	case Deleted:
		return c.values[earlier] != nil
	}
	return c.values[earlier] != nil && c.values[later] != nil && len(c.changedColumns()) > 0
}

// changedColumns returns the indexes of the columns whose value has changed.
func (c change) changedColumns() (out []int) {
	for i := range c.values[later] {
		if !isSameValue(c.values[earlier][i], c.values[later][i]) {
			out = append(out, i)
		}
	}
	return out
}

// clone returns a deep copy of c, and adds its approximate bytes to size.
func (c change) clone(size *int) change {
	c.key = bytes.Clone(c.key)
	for i, values := range c.values {
		c.values[i] = nil
		for _, v := range values {
			c.values[i] = append(c.values[i], tidb.Value{Form: v.Form, Data: bytes.Clone(v.Data)})
			const valueOverhead = 32
			*size += len(v.Data) + valueOverhead
		}
	}
	return c
}

// isMoved tells whether c is an update that may touch a unique key.
func (x *tableUndo) isMoved(c change) bool {
	if c.what != Changed {
		return false
	}
	for _, i := range c.changedColumns() {
		if x.computed || x.unique[x.columns[i]] {
			return true
		}
	}
	return false
}

func (t *Table) quotedName() string {
	return tidb.Quote(t.DB.Name) + "." + tidb.Quote(string(t.Info.Name))
}

// keyCondition returns the SQL condition that finds the row by its key. side is earlier or later.
func (x *tableUndo) keyCondition(c change, side int) string {
	return x.Info.Where(x.columns, c.values[side], c.key)
}

// deleteStatement returns the DELETE for an added or a moved row, and no statement for others.
func deleteStatement(x *tableUndo, c change) (stmt rowStatement) {
	if c.what != Added && !x.isMoved(c) {
		return stmt
	}
	stmt = rowStatement{head: "DELETE FROM " + x.name + " WHERE ", separator: orRow,
		row: x.keyCondition(c, later) + x.valueCondition(c.values[later], nil)}
	// Count the moved rows that the DELETE really finds, for writeMovedCheck.
	if c.what == Changed {
		stmt.tail = ";\nSET @tikv_repair_moved=@tikv_repair_moved+ROW_COUNT()"
	}
	return stmt
}

// updateStatement returns the UPDATE for a changed row that is not moved, and no statement for
// others.
func updateStatement(x *tableUndo, c change) (stmt rowStatement) {
	if c.what != Changed || x.isMoved(c) {
		return stmt
	}
	written := x.columnsToRestore(c)
	stmt = rowStatement{head: "UPDATE " + x.name + " SET ", separator: orRow,
		key: x.keyCondition(c, later)}
	for i, column := range x.columns {
		// Name a column with ON UPDATE CURRENT_TIMESTAMP too, or the server would set it to the
		// present time.
		pinsTime := column.OnUpdateNow() && !x.keepNewer
		if slices.Contains(written, i) || pinsTime {
			stmt.set = append(stmt.set, tidb.Quote(string(column.Name)))
			stmt.values = append(stmt.values, string(tidb.AppendSQL(nil, c.values[earlier][i])))
			// The UPDATEs of several rows are joined with a CASE. If a CASE could convert this
			// value (Mixes is false), the row needs a statement of its own.
			stmt.alone = stmt.alone || !column.Mixes(c.values[earlier][i])
		}
	}
	// The row must still have its later values: in the restored columns with keepNewer, and
	// otherwise in all columns, for which nil stands.
	if !x.keepNewer {
		written = nil
	}
	stmt.row = stmt.key + x.valueCondition(c.values[later], written)
	return stmt
}

// columnsToRestore returns the indexes of the columns that must get their earlier values. With
// keepNewer, it leaves out columns with ON UPDATE CURRENT_TIMESTAMP, unless only those changed.
func (x *tableUndo) columnsToRestore(c change) (out []int) {
	out = c.changedColumns()
	if x.keepNewer {
		rest := slices.DeleteFunc(slices.Clone(out), func(i int) bool {
			return x.columns[i].OnUpdateNow()
		})
		if len(rest) > 0 {
			return rest
		}
	}
	return out
}

// insertStatement returns the INSERT for a deleted or a moved row, and no statement for others. The
// INSERT does nothing if the row's primary key or a unique key is taken.
func insertStatement(x *tableUndo, c change) (stmt rowStatement) {
	if c.what != Deleted && !x.isMoved(c) {
		return stmt
	}
	var names, values []string
	for i, column := range x.columns {
		names = append(names, tidb.Quote(string(column.Name)))
		values = append(values, string(tidb.AppendSQL(nil, c.values[earlier][i])))
	}
	// Give the row its old hidden row id. The key has that id with the sign bit flipped.
	if x.Info.HiddenKey() {
		_, handle := tidb.SplitRow(c.key)
		names = append(names, "_tidb_rowid")
		values = append(values, fmt.Sprint(int64(binary.BigEndian.Uint64(handle)^1<<63)))
	}
	into, row := "INSERT INTO "+x.name+" ("+strings.Join(names, ",")+") ", strings.Join(values, ",")
	return rowStatement{head: into + "VALUES\n", row: "(" + row + ")", separator: ",\n",
		tail: "\nON DUPLICATE KEY UPDATE " + names[0] + "=" + names[0]}
}

// valueCondition returns " AND " and a comparison with values for each column whose index is in
// places; for all columns if places is nil. It skips columns that SQL cannot compare.
func (x *tableUndo) valueCondition(values []tidb.Value, places []int) string {
	var b strings.Builder
	add := func(i int) {
		if x.columns[i].Compares() {
			b.WriteString(" AND " + x.columns[i].Equals(values[i]))
		}
	}
	for _, i := range places {
		add(i)
	}
	if places == nil {
		for i := range values {
			add(i)
		}
	}
	return b.String()
}

// describeScope returns the first lines of the script: which transactions it takes back, and which
// cascaded changes it does not. It also passes warnings to u.Warn.
func (u *Undo) describeScope(ctx context.Context) (lines []string, err error) {
	if o := u.One; o != nil {
		lines = append(lines,
			fmt.Sprintf("This takes back 1 transaction: it committed at %s = %s, "+
				"and began at %s.", o.Commit, o.Commit.RFC3339(), o.Start))
	} else {
		n, err := u.To.countTransactions(ctx, u.From.T, u.Tables)
		if err != nil {
			return nil, err
		}
		line := fmt.Sprintf("This takes back %s: all that committed after %s and until %s.",
			text.Plural(int64(n), "transaction", "transactions"), u.From.T.RFC3339(),
			u.To.T.RFC3339())
		lines = append(lines, line)
		if n > 1 {
			u.Warn(line + " --transaction takes back a single one.")
		}
	}
	for _, name := range u.To.cascadedTables(u.Tables) {
		line := "Rows of " + name + " that changed through a foreign key do not come back: add " +
			"--table " + name
		lines = append(lines, line)
		u.Warn(line)
	}
	return lines, nil
}

// writeHeader writes what the statements do, and prepares the session.
func (u *Undo) writeHeader(about []string, tables []*tableUndo) {
	say := func(format string, args ...any) {
		u.out.WriteString(tidb.Comment(fmt.Sprintf(format, args...)))
	}
	for _, line := range about {
		say("%s", line)
	}
	if len(tables) == 0 {
		say("There is nothing to take back.")
		return
	}
	// TiDB accepts explicit values for AUTO_RANDOM and _tidb_rowid only with these settings.
	random, hidden := "", ""
	for _, x := range tables {
		var parts []string
		for i, what := range []string{"deleted", "changed back", "inserted again"} {
			if n := x.rows[i]; n > 0 {
				parts = append(parts, text.Plural(n, "row is ", "rows are ")+what)
			}
		}
		say("%s: %s", x.Name(), strings.Join(parts, ", "))
		if x.count.Unfit > 0 {
			say("%s: %s not decode, and left alone", x.Name(),
				text.Plural(x.count.Unfit, "row does", "rows do"))
		}
		if x.Info.AutoRandomBits > 0 {
			random = "/*T! SET @@allow_auto_random_explicit_insert=1 */;\n"
		}
		if x.Info.HiddenKey() {
			hidden = "/*T! SET @@tidb_opt_write_row_id=1 */;\n"
		}
	}
	since := "If somebody has written one of these rows since, it changes nothing and ends with an " +
		"error."
	if u.KeepNewer {
		since = "Values that somebody has written since stay."
	}
	say("All of it is one transaction. %s Run it with: mysql --comments < FILE", since)
	// Each statement must see what others have committed before it, and lock what it writes.
	u.out.WriteString(sqlHead + random + hidden +
		"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;\n" +
		"/*T! SET @@tidb_txn_mode='pessimistic' */;\nSET autocommit=0;\nSTART TRANSACTION;\n" +
		"SET @tikv_repair=0, @tikv_repair_rows=0, @tikv_repair_moved=0, @tikv_repair_was=0;\n")
}

// writeCommit writes the end of the script, which commits if all checks have passed. Otherwise the
// script rolls back and fails. TiDB has no SIGNAL, so the script fails by preparing its error
// message as a statement. This also works with clients that continue after an error.
func (u *Undo) writeCommit() {
	why := "nothing was changed: a row was written since. See --keep-newer"
	if u.KeepNewer {
		why = "nothing was changed: a unique key or a foreign key needs newer rows"
	}
	prepare := func(ifPassed, ifFailed string) {
		fmt.Fprintf(u.out, "SET @tikv_repair_end=IF(@tikv_repair=%d,'%s','%s');\n"+
			"PREPARE tikv_repair FROM @tikv_repair_end;\n", u.wantSum, ifPassed, ifFailed)
	}
	prepare("COMMIT", "ROLLBACK")
	u.out.WriteString("EXECUTE tikv_repair;\n")
	prepare("DO 0", why)
	if u.KeepNewer {
		fmt.Fprintf(u.out, "SELECT CONCAT(@tikv_repair_rows,' of %d') AS `rows as they were`;\n",
			u.optionalRows)
	}
}
