package reenter

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/internal/ops/pdclient"
)

// Server says how to reach TiDB, MySQL or MariaDB.
type Server struct {
	Host           string
	Port           uint16
	User, Password string
	// With one of these PEM files, TLS is required, and the server's certificate is verified.
	// Otherwise TLS is used if the server offers it, as by the mysql client.
	CACert, Cert, Key string
	// OptionFile is the path of .my.cnf, which need not exist. It supplies the password and the PEM
	// files if they are empty here, and the socket for the host localhost.
	OptionFile string
}

func (s Server) configure(fs fsys.FS) (*mysql.Config, error) {
	options, err := readOptionFile(fs, s.OptionFile)
	if err != nil {
		return nil, err
	}
	c := mysql.NewConfig()
	c.Net, c.Addr = "tcp", net.JoinHostPort(s.Host, strconv.Itoa(int(s.Port)))
	if socket := options["socket"]; socket != "" && s.Host == "localhost" {
		c.Net, c.Addr = "unix", socket
	}
	c.User, c.Passwd = s.User, cmp.Or(s.Password, options["password"])
	c.Timeout, c.Logger = 30*time.Second, &mysql.NopLogger{}
	c.MultiStatements, c.ClientFoundRows = true, true
	c.MaxAllowedPacket = 0 // that of the server
	pem := pdclient.Options{CACert: cmp.Or(s.CACert, options["ssl-ca"]),
		Cert: cmp.Or(s.Cert, options["ssl-cert"]), Key: cmp.Or(s.Key, options["ssl-key"])}
	if pem.CACert+pem.Cert+pem.Key != "" {
		if c.TLS, err = pdclient.LoadCertificates(fs, pem); err == nil {
			c.TLS.ServerName = s.Host
		}
	} else if c.Net == "tcp" {
		c.TLS, c.AllowFallbackToPlaintext = &tls.Config{InsecureSkipVerify: true}, true
	}
	return c, err
}

// session is one connection. It never reconnects, because a new one would not have the transaction.
type session struct {
	ctx     context.Context
	db      *sql.DB
	conn    *sql.Conn
	address string
}

// sessionSettings make the server write the values of the file unchanged. The file has times in
// UTC, and has the rows that foreign keys have cascaded to. The literals of value.go depend on the
// character set, and on backslash escapes. TiDB must check unique keys at once, and must not repeat
// a transaction by itself, because nobody would check the counts of its rows.
const sessionSettings = "SET NAMES utf8mb4; SET autocommit = 0, time_zone = '+00:00', " +
	"foreign_key_checks = 0, " +
	"sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES' " +
	"/*T! , allow_auto_random_explicit_insert = 1, tidb_constraint_check_in_place = 1, " +
	"tidb_retry_limit = 0 */"

// An optimistic transaction of TiDB takes no locks before its commit. Other servers see a comment.
const (
	beginOptimistic  = "BEGIN /*T! OPTIMISTIC */"
	beginPessimistic = "BEGIN /*T! PESSIMISTIC */"
)

func connect(ctx context.Context, fs fsys.FS, server Server) (*session, error) {
	config, err := server.configure(fs)
	if err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(config)
	if err != nil {
		return nil, usagef("%v", err)
	}
	s := &session{ctx: ctx, db: sql.OpenDB(connector), address: config.Addr}
	// A server of another protocol may never greet.
	greeted, cancel := context.WithTimeout(ctx, config.Timeout)
	defer cancel()
	if s.conn, err = s.db.Conn(greeted); err == nil {
		_, err = s.exec(sessionSettings)
	}
	if err != nil {
		s.close()
		return nil, &errs.Error{Class: cmp.Or(errs.Interrupted(ctx), errs.ErrIO), Op: "connect to",
			Path: s.address, Reason: err.Error(),
			Advice: hint.Words("check --host, --port, --user and --cacert. The password comes " +
				"from MYSQL_PWD or ~/.my.cnf")}
	}
	return s, nil
}

// close ends the connection, so that the server rolls back an open transaction.
func (s *session) close() {
	if s.conn != nil {
		_ = s.conn.Close()
	}
	_ = s.db.Close()
}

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

// query calls use for each row of a result. use must send nothing to the server.
func (s *session) query(statement string, use func(row)) error {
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
		r := make(row, len(texts))
		for i, t := range texts {
			r[i] = value{form: null}
			if t.Valid {
				r[i] = value{text, t.String}
			}
		}
		use(r)
	}
	return rows.Err()
}

// hasRow tells whether a query has a result. A missing table has no rows.
func (s *session) hasRow(format string, args ...any) (found bool, err error) {
	err = s.query(fmt.Sprintf(format, args...), func(row) { found = true })
	if isMissingTable(err) {
		return false, nil
	}
	return found, err
}

// hasTable asks the table itself, because information_schema hides those without a privilege.
func (s *session) hasTable(quoted string) (bool, error) {
	err := s.query("SELECT 1 FROM "+quoted+" LIMIT 0", func(row) {})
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
