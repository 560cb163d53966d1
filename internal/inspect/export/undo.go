package export

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/humanize"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// Undo prints an SQL script for a running cluster. The script takes back the changes between two
// times: it deletes added rows, updates changed rows, and inserts deleted rows again.
//
// The script is one transaction. A statement touches a row only if the row still has all values of
// the later time. At the end, the script counts the rows that are as they were at the earlier time.
// If one is missing, it rolls back. So a single row that somebody has written since stops the
// entire script, and a second run changes nothing.
//
// The script reverts entire transactions, and is for the newest schema. If either is not certain,
// it has no statements that write.
//
// With KeepNewer, values that somebody has written since stay, and all others come back, column by
// column. Only rows whose change touches a unique key must still exist.
type Undo struct {
	From, To *Cluster // the data at the earlier and at the later time
	Tables   []*Table
	One      *One     // the only transaction between the two times; nil: all of them
	About    []string // more lines for the top of the file
	Warn     func(line string)
	// Selected tells that the operator has chosen the tables, and wants no others reverted.
	Selected bool

	KeepNewer bool

	// Print sets out, which buffers the script, and the tables and keys of the newest schema.
	out         *bufio.Writer
	newest      map[int64]*Table
	foreignKeys []*foreignKey
	// zone is that of the session at the end of the script so far.
	zone *time.Location
	// wantSum is the value that the SQL variable @tikv_repair must reach for the script to commit.
	// Each writeCheck adds to it.
	wantSum int64
	// optionalRows counts the rows that the script checks only to report them. writeRowCheck adds
	// to it if KeepNewer is set.
	optionalRows int64
}

// Print writes the statements, and returns the changes of each table.
func (u *Undo) Print(ctx context.Context, w io.Writer) (done []*Changes, err error) {
	if u.newest, err = u.To.newestTables(ctx); err != nil {
		return nil, err
	}
	u.out, u.foreignKeys = bufio.NewWriter(w), foreignKeysOf(u.newest)
	// Read all changes before anything is written. Keep the tables that have rows to take back.
	var tables []*tableUndo
	var notes []string
	for _, t := range u.Tables {
		x, err := u.prepare(ctx, t)
		if err != nil {
			return nil, err
		}
		done, notes = append(done, x.count), append(notes, x.notes...)
		if x.rows != [3]int64{} {
			tables = append(tables, x)
		}
	}
	writers, err := u.To.findWriters(ctx, u.From.T, u.Tables)
	if err != nil {
		return nil, err
	}
	verdict, err := u.judge(ctx, writers)
	if err != nil {
		return nil, err
	}
	u.out.WriteString(strings.Join(verdict.comments(), ""))
	if at := slices.IndexFunc(verdict.Doubts, Doubt.forbidsScript); at >= 0 {
		u.writeRefusal(verdict.Doubts[at].Reason)
		return done, errs.IO("write", "the output", u.out.Flush())
	}
	scope := u.describeScope(len(writers))
	notes = append(notes, u.describeCaveats(tables)...)
	for _, line := range notes {
		u.Warn(line)
	}
	u.writeHeader(slices.Concat(scope, u.About, notes), tables)
	if len(tables) == 0 {
		return done, errs.IO("write", "the output", u.out.Flush())
	}
	for _, x := range tables {
		if err := u.writeProbe(ctx, x); err != nil {
			return nil, err
		}
	}
	if err := u.writeChanges(ctx, tables); err != nil {
		return nil, err
	}
	if err := u.writeFinalChecks(ctx, tables); err != nil {
		return nil, err
	}
	u.writeCommit()
	if slices.ContainsFunc(tables, (*tableUndo).hasAccounts) {
		u.out.WriteString("FLUSH PRIVILEGES;\n")
	}
	return done, errs.IO("write", "the output", u.out.Flush())
}

// hasAccounts tells whether TiDB reads the table into its cache of privileges.
func (x *tableUndo) hasAccounts() bool {
	return slices.Contains([]string{"mysql.user", "mysql.db", "mysql.tables_priv",
		"mysql.columns_priv", "mysql.global_priv", "mysql.global_grants", "mysql.role_edges",
		"mysql.default_roles"}, strings.ToLower(x.table.Name()))
}

// writeChanges writes the DELETEs first, and the INSERTs last: a new row may hold a unique value
// that an old one needs.
func (u *Undo) writeChanges(ctx context.Context, tables []*tableUndo) error {
	if err := u.writeStatements(ctx, tables, deleteRow); err != nil {
		return err
	}
	if err := u.writeFoundCheck(ctx, tables); err != nil { // it needs the state after the DELETEs
		return err
	}
	steps := []step{updateRow, insertRow}
	if u.KeepNewer {
		steps = []step{updateRow, updateLinked, updateColumns, insertRow}
	}
	for _, s := range steps {
		if err := u.writeStatements(ctx, tables, s); err != nil {
			return err
		}
	}
	return nil
}

// writeStatements writes one step for the changes of all tables.
func (u *Undo) writeStatements(ctx context.Context, tables []*tableUndo, statementsOf step) error {
	for _, x := range tables {
		u.switchZone(x.Zone)
		batch := rowsql.Batch{Emit: u.writeStatement}
		err := u.eachChange(ctx, x, func(c change) {
			for _, stmt := range statementsOf(x, c) {
				batch.Add(stmt)
			}
		})
		if err != nil {
			return err
		}
		batch.Flush()
	}
	return nil
}

// switchZone gives the session a zone, unless it has it; nil is UTC.
func (u *Undo) switchZone(zone *time.Location) {
	if zone != u.zone {
		u.out.WriteString(rowsql.SetZone(rowsql.ZoneName(zone)))
		u.zone = zone
	}
}

// describeCaveats returns a line for each part of the tables that needs the right zone, or that
// does not come back as it was.
func (u *Undo) describeCaveats(tables []*tableUndo) (lines []string) {
	for _, x := range tables {
		for _, caveat := range slices.Concat(x.Info.Caveats(), x.inexact) {
			switch caveat.Kind {
			case tidb.ByMode: // the probe tests it, and it nearly always passes
			case tidb.GeneratedYear: // concerns only importers
			case tidb.ByZone:
				lines = append(lines, x.table.describe(caveat, "it depends on the time zone. If "+
					rowsql.ZoneName(x.Zone)+" does not match the rows, the script changes "+
					"nothing. Then pass the application's zone with --time-zone ZONE"))
			default:
				lines = append(lines, x.table.describe(caveat, u.To.explain(caveat, SQL)))
			}
		}
	}
	return lines
}

// describeScope returns the first lines of the script: which transactions it takes back, and which
// cascaded changes it does not. It also passes warnings to u.Warn.
func (u *Undo) describeScope(transactions int) (lines []string) {
	if o := u.One; o != nil {
		lines = append(lines,
			fmt.Sprintf("This reverts 1 transaction: it committed at %s = %s, and began at %s.",
				o.Commit, o.Commit.RFC3339(), o.Start))
	} else {
		which := "all"
		if u.To.only != nil {
			which = "the selected ones"
		}
		line := fmt.Sprintf("This reverts %s: %s that committed after %s and until %s.",
			humanize.Plural(transactions, "transaction", "transactions"), which,
			u.From.T.RFC3339(), u.To.T.RFC3339())
		lines = append(lines, line)
		if transactions > 1 && u.To.only == nil {
			u.Warn(line + " --transaction reverts a single one.")
		}
	}
	for _, name := range u.To.cascadedTables(u.Tables) {
		line := "Rows of " + name + " that changed through a foreign key do not come back: add " +
			"--table " + name
		lines = append(lines, line)
		u.Warn(line)
	}
	return lines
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
		say("There is nothing to revert.")
		return
	}
	// TiDB accepts explicit values for AUTO_RANDOM and _tidb_rowid only with these settings.
	random, hidden := "", ""
	for _, x := range tables {
		var parts []string
		for i, what := range []string{"deleted", "changed back", "inserted again"} {
			if n := x.rows[i]; n > 0 {
				parts = append(parts, humanize.Plural(n, "row is ", "rows are ")+what)
			}
		}
		say("%s: %s", x.table.Name(), strings.Join(parts, ", "))
		if x.Info.AutoRandomBits > 0 {
			random = rowsql.AllowAutoRandom
		}
		if x.Info.HiddenKey() {
			hidden = rowsql.AllowRowID
		}
	}
	since := "If somebody has written one of these rows since, it changes nothing and ends with " +
		"an error."
	if u.KeepNewer {
		since = "Values that somebody has written since stay."
	}
	say("All of it is one transaction. %s Run it with: mysql --comments < FILE", since)
	// Each statement must see what others have committed before it, and lock what it writes.
	u.out.WriteString(rowsql.Head + rowsql.AllowForeignText + random + hidden +
		"SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED;\n" +
		"/*T! SET @@tidb_txn_mode='pessimistic' */;\nSET autocommit=0;\nSTART TRANSACTION;\n" +
		"SET @tikv_repair_why='';\n" +
		"SET @tikv_repair=0, @tikv_repair_rows=0, @tikv_repair_moved=0, @tikv_repair_was=0;\n")
}

// writePrepare prepares one of two statements: the first if all checks so far have passed. Both are
// expressions of SQL.
func (u *Undo) writePrepare(ifPassed, ifFailed string) {
	fmt.Fprintf(u.out, "SET @tikv_repair_end=IF(@tikv_repair=%d,%s,%s);\n"+
		"PREPARE tikv_repair FROM @tikv_repair_end;\n", u.wantSum, ifPassed, ifFailed)
}

// writeStop ends the script if a check has failed, with the message of writeCause. TiDB has no
// SIGNAL, so the script fails by preparing that message as a statement.
func (u *Undo) writeStop() {
	u.writePrepare("'DO 0'", "CONCAT('nothing was changed: ',@tikv_repair_why)")
}

// writeCommit writes the end of the script, which commits if all checks have passed. Otherwise the
// script rolls back and fails. This also works with clients that continue after an error.
func (u *Undo) writeCommit() {
	u.writePrepare("'COMMIT'", "'ROLLBACK'")
	u.out.WriteString("EXECUTE tikv_repair;\n")
	u.writeStop()
	if u.KeepNewer {
		fmt.Fprintf(u.out, "SELECT CONCAT(@tikv_repair_rows,' of %d') AS `rows as they were`;\n",
			u.optionalRows)
	}
}
