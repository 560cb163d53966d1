package sqlclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/go-sql-driver/mysql"

	"github.com/tikv-repair/tikv-repair/core/errs"
	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

const password = "se#cr; `et"

// startServer starts MariaDB with a socket and a port. Its user dba has the password.
func startServer(t *testing.T, flags ...string) (*mariadb.Server, uint16) {
	listener, port := listen(t)
	check(t, listener.Close())
	s := mariadb.Start(t, append(flags, "--skip-networking=0", "--bind-address=127.0.0.1",
		fmt.Sprint("--port=", port))...)
	s.Run(t, []byte("CREATE USER dba@localhost IDENTIFIED BY '"+password+"'"))
	return s, port
}

// whoAmI answers with the user, the transport, and the version of TLS.
const whoAmI = `SELECT CONCAT_WS(' ', SUBSTRING_INDEX(USER(), '@', 1),
	IF(HOST LIKE '%:%', 'tcp', 'socket'), NULLIF(VARIABLE_VALUE, ''))
	FROM information_schema.PROCESSLIST, information_schema.SESSION_STATUS
	WHERE ID = CONNECTION_ID() AND VARIABLE_NAME = 'SSL_VERSION'`

// login returns the answer to whoAmI, or the error.
func login(t *testing.T, s Server) (answer string) {
	client, err := New(fsys.NewOS(), s)
	check(t, err)
	defer client.Close()
	conn, err := client.Connect(t.Context())
	if err != nil {
		if !errors.Is(err, errs.ErrIO) || strings.Contains(said(err), password) {
			t.Error("the error has another class, or shows the password:", err)
		}
		return "error: " + said(err)
	}
	defer conn.Close()
	check(t, conn.QueryRowContext(t.Context(), whoAmI).Scan(&answer))
	return answer
}

type loginCase struct {
	flags   Server
	options string
	want    string // the answer to whoAmI, or "error: " and a part of the error
	judged  bool   // the mariadb client knows the options, and must do the same
}

func tryLogins(t *testing.T, s *mariadb.Server, port uint16, cases []loginCase) {
	for _, c := range cases {
		c.flags.OptionFile = writeFile(t, fmt.Sprintf("[client]\nuser=dba\nhost=127.0.0.1\n"+
			"port=%d\nsocket=%s\n[mysql]\npassword='%s' # new\n%s\n", port, s.Socket(), password,
			c.options))
		got := login(t, c.flags)
		cause, fails := strings.CutPrefix(c.want, "error: ")
		if got != c.want && !(fails && strings.Contains(got, cause)) {
			t.Errorf("%+v: %s", c, got)
		}
		if !c.judged {
			continue
		}
		args := []string{"--defaults-file=" + c.flags.OptionFile, "-NBe", whoAmI}
		if c.flags.Port != 0 {
			args = append(args, fmt.Sprint("--port=", c.flags.Port))
		}
		out, err := exec.Command("mariadb", args...).Output()
		if (err != nil) != fails || !fails && strings.TrimSpace(string(out)) != got {
			t.Errorf("%+v: the client has %q, %v", c, out, err)
		}
	}
}

func TestTLSAndPasswords(t *testing.T) {
	cert, key := writeCertificate(t)
	otherCA, _ := writeCertificate(t)
	s, port := startServer(t, "--ssl-ca="+cert, "--ssl-cert="+cert, "--ssl-key="+key)
	s.Run(t, []byte("CREATE USER x509@localhost IDENTIFIED BY '"+password+"' REQUIRE X509"))
	const secure, unverified = "dba tcp TLSv1.3", "error: ssl-mode=VERIFY_CA"
	ca, pair := "\nssl-ca="+cert, "\nuser=x509\nssl-cert="+cert+"\nssl-key="+key
	otherName := "host=localhost\nprotocol=tcp" + ca
	tryLogins(t, s, port, []loginCase{
		{Server{}, "", secure, true},
		{Server{CACert: cert}, "", secure, false},
		{Server{User: "x509", CACert: cert, Cert: cert, Key: key}, "", "x509 tcp TLSv1.3", false},
		{Server{User: "x509"}, "", "error: denied", false},
		{Server{CACert: otherCA}, ca, unverified, false},
		{Server{Password: password + "2"}, "", "error: denied", false},
		{Server{}, "password=" + password, "error: denied", true}, // # begins a comment
		{Server{}, ca + pair, "x509 tcp TLSv1.3", true},
		{Server{}, pair, unverified, false},
		{Server{}, pair + "\nssl-mode=REQUIRED", "x509 tcp TLSv1.3", false},
		{Server{}, "skip-ssl", "dba tcp", true},
		{Server{}, "ssl\nloose_ssl=off", "dba tcp", true},
		{Server{}, "skip-ssl\nenable-ssl", secure, true},
		{Server{}, "tls_version=TLSv1.2", "dba tcp TLSv1.2", true},
		{Server{}, "ssl-verify-server-cert", unverified, true},
		{Server{}, "ssl-verify-server-cert" + ca, secure, true},
		{Server{}, "ssl-verify-server-cert\n" + otherName, unverified, false},
		{Server{}, "skip-ssl-verify-server-cert\n" + otherName, secure, true},
		{Server{}, "ssl-mode=disabled", "dba tcp", false},
		{Server{CACert: cert}, "ssl-mode=DISABLED", secure, false},
		{Server{CACert: otherCA}, "ssl-mode=REQUIRED", unverified, false},
		{Server{}, "ssl-mode=PREFERRED", secure, false},
		{Server{}, "ssl-mode=REQUIRED", secure, false},
		{Server{}, "ssl-mode=REQUIRED\nhost=localhost", "dba socket TLSv1.3", false},
		{Server{}, "ssl-mode=VERIFY_CA\n" + otherName, secure, false},
		{Server{}, "ssl-mode=VERIFY_CA\nssl-ca=" + otherCA, unverified, false},
		{Server{}, "ssl-mode=VERIFY_IDENTITY" + ca, secure, false},
		{Server{}, "ssl-mode=VERIFY_IDENTITY\n" + otherName, unverified, false},
		{Server{}, otherName, unverified, false},
	})
}

func TestServerWithoutTLS(t *testing.T) {
	cert, key := writeCertificate(t)
	s, port := startServer(t, "--skip-ssl", "--max-allowed-packet=1M")
	const noTLS = "error: does not support TLS"
	tryLogins(t, s, port, []loginCase{
		{Server{}, "", "dba tcp", true},
		{Server{}, "host=localhost", "dba socket", true},
		{Server{}, "host=localhost\nprotocol=tcp", "dba tcp", true},
		{Server{Port: port}, "host=localhost", "dba tcp", true},
		{Server{}, "!include " + writeFile(t, "[client]\nuser=root\npassword="), "root tcp", true},
		{Server{}, "ssl-verify-server-cert", noTLS, true},
		{Server{}, "ssl-mode=PREFERRED", "dba tcp", false},
		{Server{}, "ssl", noTLS, false},
		{Server{}, "ssl-mode=REQUIRED", noTLS, false},
		{Server{}, "ssl-mode=REQUIRED\nhost=localhost", noTLS, false},
		{Server{}, "ssl-mode=VERIFY_CA\nssl-ca=" + cert, noTLS, false},
		{Server{}, "ssl-mode=VERIFY_IDENTITY", noTLS, false},
		{Server{}, "ssl-mode=PREFERRED\nssl-ca=" + cert, noTLS, false},
		{Server{CACert: cert}, "skip-ssl", noTLS, false},
		{Server{Cert: cert, Key: key}, "ssl-mode=PREFERRED", noTLS, false},
	})

	client, err := New(fsys.NewOS(), Server{Port: port})
	check(t, err)
	defer client.Close()
	s.Run(t, []byte("CREATE DATABASE d; CREATE TABLE d.t SELECT 1 n"))
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 2 {
				if err := useConnection(t.Context(), client); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
}

// useConnection checks the promises of Connect. It leaves a variable and a lock behind.
func useConnection(ctx context.Context, client *Client) error {
	conn, err := client.Connect(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	result, err := conn.ExecContext(ctx, "BEGIN; SET @uses = IFNULL(@uses, 0) + 1; "+
		"UPDATE d.t SET n = 1 WHERE @uses = 1")
	if err != nil {
		return err
	}
	if n, _ := result.RowsAffected(); n != 1 {
		return fmt.Errorf("%d rows have matched", n)
	}
	_, err = conn.ExecContext(ctx, "DO 0"+strings.Repeat(" ", 1<<20))
	if !errors.Is(err, mysql.ErrPktTooLarge) {
		return fmt.Errorf("a large request: %v", err)
	}
	return nil
}

// A server offers TLS, but fails in the handshake.
func TestFailedHandshake(t *testing.T) {
	pair, err := tls.LoadX509KeyPair(writeCertificate(t))
	check(t, err)
	greeting := "\x0a5.7.20\x00\x01\x00\x00\x0012345678\x00\x0f\xaa\x2d\x02\x00\x0b\x00\x15" +
		strings.Repeat("\x00", 10) + "123456789012\x00mysql_native_password\x00"
	for name, answer := range map[string]func(net.Conn){
		"old version": func(c net.Conn) {
			_ = tls.Server(c, &tls.Config{Certificates: []tls.Certificate{pair},
				MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11}).Handshake()
		},
		"no TLS": func(c net.Conn) {
			_, _ = c.Read(make([]byte, 1<<16))
			_, _ = io.WriteString(c, "\x16\x00\x00\x02\xff\x13\x04#08S01Bad handshake")
		},
		"hangs up": func(c net.Conn) { _, _ = c.Read(make([]byte, 1<<16)) },
		"resets":   func(c net.Conn) { _, _ = c.Read(make([]byte, 1)) },
	} {
		listener, port := listen(t)
		go func() {
			if c, err := listener.Accept(); err == nil {
				defer c.Close()
				_, _ = c.Write(append([]byte{byte(len(greeting)), 0, 0, 0}, greeting...))
				_, _ = io.ReadFull(c, make([]byte, 36)) // the request for TLS
				answer(c)
			}
		}()
		if got := login(t, Server{Port: port}); !strings.Contains(got, "ssl-mode=DISABLED") {
			t.Errorf("%s: %s", name, got)
		}
	}
}

func TestNoGreeting(t *testing.T) {
	listener, port := listen(t)
	client, err := New(fsys.NewOS(), Server{Port: port})
	check(t, err)
	defer client.Close()
	ctx, cancel := context.WithCancel(t.Context())
	go func() {
		if c, err := listener.Accept(); err == nil {
			defer c.Close()
			cancel()
		}
	}()
	if _, err := client.Connect(ctx); !errors.Is(err, errs.ErrInterrupted) {
		t.Error(err)
	}
	check(t, listener.Close())
	_, err = client.Connect(t.Context())
	wantError(t, err, "check --host, --port")
}
