// Package sqlclient connects to TiDB, MySQL or MariaDB as the mysql client would. It obeys all
// options of ~/.my.cnf that decide where and how safely it connects, or refuses the file.
package sqlclient

import (
	"cmp"
	"context"
	"crypto/tls"
	"database/sql"
	"errors"
	"io"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/core/hint"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
)

// Server has what the operator has passed. An empty or zero field was not passed. A field that was
// passed wins over the option file.
type Server struct {
	Host              string
	Port              uint16
	User              string
	Password          string // MYSQL_PWD
	CACert, Cert, Key string // --cacert, --cert, --key
	OptionFile        string // path of ~/.my.cnf, which need not exist
}

// Client opens connections to one server. It is safe for concurrent use.
type Client struct {
	Address string // HOST:PORT or the path of a socket, for screens
	db      *sql.DB
}

// loginTimeout bounds a login, because a server of another protocol may never greet.
const loginTimeout = 30 * time.Second

// New reads the option file and the certificates. It connects to nothing.
func New(fs fsys.FS, s Server) (*Client, error) {
	file, err := readOptions(fs, s.OptionFile)
	if err != nil {
		return nil, err
	}
	c := mysql.NewConfig()
	c.User = cmp.Or(s.User, file["user"].value, "root")
	c.Passwd = cmp.Or(s.Password, file["password"].value)
	if o := file["password"]; o.bare && s.Password == "" {
		return nil, o.refuse("password has no value, and there is no prompt", "set MYSQL_PWD")
	}
	c.MultiStatements, c.ClientFoundRows, c.Logger = true, true, &mysql.NopLogger{}
	c.MaxAllowedPacket = 0 // that of the server
	if c.Net, c.Addr, err = s.address(file); err != nil {
		return nil, err
	}
	if err := s.configureTLS(fs, file, c); err != nil {
		return nil, err
	}
	// With this hook, each connection gets a copy of c. Otherwise the driver would delete c.TLS for
	// all connections, without a lock, when one server behind the address offers no TLS.
	_ = c.Apply(mysql.BeforeConnect(func(context.Context, *mysql.Config) error { return nil }))
	connector, err := mysql.NewConnector(c)
	if err != nil {
		return nil, &errs.Error{Class: errs.ErrUsage, Op: "connect to", Path: c.Addr, Err: err}
	}
	db := sql.OpenDB(connector)
	db.SetMaxIdleConns(0) // a used connection has settings, and may have an open transaction
	return &Client{Address: c.Addr, db: db}, nil
}

// address chooses between TCP and the socket. As in the mysql client, a port in the file does not
// rule out the socket. A port in s does, because another server may listen at the socket.
func (s Server) address(file options) (network, address string, err error) {
	host, socket := cmp.Or(s.Host, file["host"].value), file["socket"].value
	protocol := strings.ToLower(file["protocol"].value)
	local := host == "" || host == "localhost"
	switch {
	case s.Port != 0 || s.Host != "" && !local || protocol == "tcp":
	case local && socket != "":
		return "unix", socket, nil
	case protocol == "socket":
		return "", "", file["protocol"].refuse("protocol=SOCKET needs the option socket, and no "+
			"other host than localhost", "correct the file, or pass --host and --port")
	}
	port, err := strconv.ParseUint(cmp.Or(file["port"].value, "0"), 10, 16)
	if err != nil {
		return "", "", file["port"].refuse("port has an invalid value", correctLine)
	}
	port = cmp.Or(uint64(s.Port), port, 4000)
	return "tcp", net.JoinHostPort(cmp.Or(host, "127.0.0.1"), strconv.FormatUint(port, 10)), nil
}

// Connect opens a new connection, which accepts several statements in one request, and counts
// matched instead of changed rows. Closing it ends the session, and so rolls back a transaction.
func (c *Client) Connect(ctx context.Context) (*sql.Conn, error) {
	login, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	conn, err := c.db.Conn(login)
	switch {
	case err == nil:
		return conn, nil
	case ctx.Err() != nil:
		return nil, errs.Interrupted(ctx)
	case login.Err() != nil: // as a cause, the deadline would count as an interrupt
		err = errors.New("the server has not answered in " + loginTimeout.String())
	}
	e := &errs.Error{Class: errs.ErrIO, Op: "connect to", Path: c.Address, Err: err}
	next := "check --host, --port, --user and --cacert, and ~/.my.cnf. The password comes from " +
		"MYSQL_PWD or that file"
	switch {
	case errors.Is(err, mysql.ErrNoTLS):
		next = "check --host and --port. To connect without TLS, omit --cacert and --cert, and " +
			"delete the ssl options from ~/.my.cnf"
	case errors.As(err, new(*tls.CertificateVerificationError)):
		next = "check --host, and pass the CA of the server with --cacert. To accept a " +
			"certificate for another host name, set ssl-mode=VERIFY_CA in ~/.my.cnf"
	case isHandshakeError(err):
		e.Reason = "the TLS handshake has failed"
		next = "the TLS of the server may be too old, as in MySQL 5.7. To connect without " +
			"encryption, set ssl-mode=DISABLED under [client] in ~/.my.cnf"
	}
	e.Advice = hint.Words(next)
	return nil, e
}

// isHandshakeError tells whether err is from crypto/tls, which has no type for most of its errors.
// A failed read is from there too, because the driver reports its own as mysql.ErrInvalidConn.
func isHandshakeError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && (op.Op == "read" || op.Op == "remote error" || op.Op == "local error") ||
		errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) ||
		strings.HasPrefix(err.Error(), "tls: ")
}

// Close ends all idle connections. The caller closes those that it holds.
func (c *Client) Close() { _ = c.db.Close() }
