package reenter

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/internal/ops/sqlclient"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// session is one connection. It never reconnects, because a new one would not have the transaction.
type session struct {
	ctx    context.Context
	conn   *sql.Conn
	target rowsql.Target
	// maxPacket is the server's max_allowed_packet.
	maxPacket int
	// setting is the one that the session has; the zero value if that is unknown.
	setting setting
}

// setting has the variables of a session that differ between rows.
type setting struct {
	zone string
	// isLenient is for a value that a strict server refuses. It would then change any other value
	// that does not fit, so a lenient write needs a check.
	isLenient bool
}

func strictIn(zone *time.Location) setting { return setting{zone: rowsql.ZoneName(zone)} }

func (s setting) statement() string {
	mode := rowsql.Mode
	if !s.isLenient {
		mode += ",STRICT_ALL_TABLES"
	}
	return "SET time_zone = " + rowsql.QuoteText(s.zone) + ", sql_mode = '" + mode + "'"
}

// An optimistic transaction of TiDB takes no locks before its commit. Other servers see a comment.
const (
	beginOptimistic  = "BEGIN /*T! OPTIMISTIC */"
	beginPessimistic = "BEGIN /*T! PESSIMISTIC */"
)

// beginDryRun makes TiDB check unique keys at once, because no commit will.
const beginDryRun = "SET autocommit = 0 /*T! , tidb_constraint_check_in_place = 1 */; " +
	beginOptimistic

func connect(ctx context.Context, client *sqlclient.Client) (*session, error) {
	conn, err := client.Connect(ctx)
	if err != nil {
		return nil, err
	}
	return newSession(ctx, conn)
}

// connectAgain is connect for a session that is not needed. A proxy with a limit may let it wait
// until another one ends, so it soon gives up.
func connectAgain(ctx context.Context, client *sqlclient.Client) (*session, error) {
	login, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	conn, err := client.Connect(login)
	if err != nil {
		return nil, err
	}
	return newSession(ctx, conn)
}

func newSession(ctx context.Context, conn *sql.Conn) (*session, error) {
	s := &session{ctx: ctx, conn: conn}
	if err := s.prepare(); err != nil {
		s.close()
		return nil, fmt.Errorf("cannot prepare the session: %w", err)
	}
	return s, nil
}

func (s *session) prepare() error {
	if _, err := s.exec(rowsql.Head + "SET autocommit = 1"); err != nil {
		return err
	}
	// The name in VERSION() is a setting of TiDB, but only TiDB runs the comment.
	err := s.query("SELECT 0 /*T! + 1 */, VERSION(), @@max_allowed_packet", func(r []string) {
		s.target = rowsql.MySQL
		switch {
		case r[0] == "1":
			s.target = rowsql.TiDB
		case strings.Contains(r[1], "MariaDB"):
			s.target = rowsql.MariaDB
		}
		s.maxPacket, _ = strconv.Atoi(r[2]) // it is a number
	})
	if err != nil || s.target != rowsql.TiDB {
		return err
	}
	// TiDB must not repeat a transaction by itself, because nobody would count its rows. A sink
	// that serves reads from the sync points of TiCDC refuses writes, unless the last one is off.
	const unknownVariable = 1193
	_, err = s.exec(rowsql.AllowAutoRandom + rowsql.AllowForeignText +
		"SET tidb_retry_limit = 0; SET tidb_enable_external_ts_read = OFF")
	if errorNumber(err) == unknownVariable { // before v6.4
		return nil
	}
	return err
}

// close ends the connection, so that the server rolls back an open transaction.
func (s *session) close() { _ = s.conn.Close() }

// exec runs statements in one request, and returns the number of rows that each has matched.
func (s *session) exec(statements string) (rows []int64, err error) {
	err = s.conn.Raw(func(conn any) error {
		result, err := conn.(driver.ExecerContext).ExecContext(s.ctx, statements, nil)
		if err == nil {
			rows = result.(mysql.Result).AllRowsAffected()
		}
		return err
	})
	return rows, err
}

// query calls use for each row of a result, in which NULL is "". use must send nothing to the
// server.
func (s *session) query(statement string, use func([]string)) error {
	rows, err := s.conn.QueryContext(s.ctx, statement)
	if err != nil {
		return err
	}
	defer rows.Close()
	names, err := rows.Columns()
	if err != nil {
		return err
	}
	texts, targets := make([]sql.NullString, len(names)), make([]any, len(names))
	for i := range texts {
		targets[i] = &texts[i]
	}
	for rows.Next() {
		if err := rows.Scan(targets...); err != nil {
			return err
		}
		r := make([]string, len(texts))
		for i, t := range texts {
			r[i] = t.String
		}
		use(r)
	}
	return rows.Err()
}

// queryIn is query for a statement with the values of a table.
func (s *session) queryIn(f *form, statement string, use func([]string)) error {
	if err := s.checkLength(statement); err != nil {
		return err
	}
	if want := strictIn(f.Zone); s.setting != want {
		if _, err := s.exec(want.statement()); err != nil {
			return err
		}
		s.setting = want
	}
	return s.query(statement, use)
}

// checkLength fails for a statement at which the server would close the connection.
func (s *session) checkLength(statement string) error {
	const margin = 1024 // for a setting, and the header of the packet
	if len(statement)+margin > s.maxPacket {
		return mismatchf("its statement has %d bytes: raise the server's max_allowed_packet",
			len(statement))
	}
	return nil
}

// hasRow tells whether a query has a result. A missing table has no rows.
func (s *session) hasRow(format string, args ...any) (found bool, err error) {
	err = s.query(fmt.Sprintf(format, args...), func([]string) { found = true })
	if isMissingTable(err) {
		return false, nil
	}
	return found, err
}

// hasTable asks the table itself, because information_schema hides those without a privilege.
func (s *session) hasTable(quoted string) (bool, error) {
	err := s.query("SELECT 1 FROM "+quoted+" LIMIT 0", func([]string) {})
	if isMissingTable(err) {
		return false, nil
	}
	return err == nil, err
}

// createTable creates one of our own tables, unless it exists.
func (s *session) createTable(database, name, columns string) error {
	exists, err := s.hasTable(database + "." + name)
	if err == nil && !exists {
		_, err = s.exec(fmt.Sprintf("CREATE DATABASE IF NOT EXISTS %s; CREATE TABLE IF NOT EXISTS "+
			"%[1]s.%s (%s) ENGINE = InnoDB", database, name, columns))
	}
	return err
}

// errorNumber returns the number of an error that the server has sent, or 0.
func errorNumber(err error) uint16 {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return e.Number
	}
	return 0
}

func isMissingTable(err error) bool {
	const noSuchDatabase, noSuchTable = 1049, 1146
	return errorNumber(err) == noSuchDatabase || errorNumber(err) == noSuchTable
}

func isDenied(err error) bool {
	const databaseDenied, tableDenied = 1044, 1142
	return errorNumber(err) == databaseDenied || errorNumber(err) == tableDenied
}

func isDuplicate(err error) bool { return errorNumber(err) == 1062 }

// isCollision tells whether another session was in the way, so that a repetition may succeed.
func isCollision(err error) bool {
	const deadlock, schemaChanged, writeConflict = 1213, 8028, 9007
	return slices.Contains([]uint16{deadlock, schemaChanged, writeConflict}, errorNumber(err))
}

// isRejection tells whether the server has refused a row for its values. Other errors, such as a
// missing privilege or a timeout, say nothing about the row.
func isRejection(err error) bool {
	e, ok := errors.AsType[*mysql.MySQLError](err)
	if !ok {
		return false
	}
	// The classes of SQLSTATE for truncated data, invalid data, and violated constraints.
	if class := string(e.SQLState[:2]); class == "01" || class == "22" || class == "23" {
		return true
	}
	const noDefault, wrongValue, noPartition, checkViolated = 1364, 1366, 1526, 3819
	return slices.Contains([]uint16{noDefault, wrongValue, noPartition, checkViolated}, e.Number)
}
