// Package mariadb lets a real MariaDB server judge the SQL that we write.
package mariadb

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

// Server is a MariaDB server on a socket.
type Server struct {
	socket string
	pid    int
}

// Start starts a server that ends with the test. Without MariaDB, the test is skipped; with
// TIKV_REPAIR_ORACLE=1 it fails. flags are added to those of mariadbd.
func Start(t *testing.T, flags ...string) *Server {
	t.Helper()
	if testing.Short() {
		t.Skip("no real servers with -short")
	}
	if err := Installed(); err != nil {
		if os.Getenv("TIKV_REPAIR_ORACLE") == "1" {
			t.Fatal(err)
		}
		t.Skip(err)
	}
	dir, err := os.MkdirTemp("", "maria") // the path of a socket must be short
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	s, stop, err := Run(dir, flags...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stop)
	return s
}

// Installed returns an error if a program is missing.
func Installed() error {
	for _, tool := range []string{"mariadbd", "mariadb", "mariadb-install-db", "mariadb-dump"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%w (install mariadb-server)", err)
		}
	}
	return nil
}

// Run starts a server with its data in dir.
func Run(dir string, flags ...string) (s *Server, stop func(), err error) {
	data, s := filepath.Join(dir, "data"), &Server{socket: filepath.Join(dir, "s")}
	// A starting server deletes the temporary tables in its tmpdir, also those of other servers.
	user := []string{"--no-defaults", "--datadir=" + data, "--tmpdir=" + dir}
	if os.Getuid() == 0 {
		user = append(user, "--user=root")
	}
	out, err := exec.Command("mariadb-install-db", append(user, "--skip-test-db",
		"--auth-root-authentication-method=normal")...).CombinedOutput()
	if err != nil {
		return nil, nil, fmt.Errorf("mariadb-install-db: %w\n%s", err, out)
	}
	cmd := exec.Command("mariadbd", slices.Concat(user, []string{"--socket=" + s.socket,
		"--skip-networking", "--innodb-flush-log-at-trx-commit=0", "--default-time-zone=+05:00"},
		flags)...)
	var log bytes.Buffer
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		return nil, nil, err
	}
	s.pid = cmd.Process.Pid
	ended := make(chan error, 1)
	go func() { ended <- cmd.Wait() }()
	stop = func() { _ = cmd.Process.Kill(); <-ended }
	for deadline := time.Now().Add(time.Minute); ; {
		if exec.Command("mariadb", s.args("-e", "select 1")...).Run() == nil {
			return s, stop, nil
		}
		select {
		case err := <-ended:
			return nil, nil, fmt.Errorf("mariadbd: %w\n%s", err, log.String())
		case <-time.After(50 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			stop()
			return nil, nil, fmt.Errorf("mariadbd does not answer\n%s", log.String())
		}
	}
}

// CPU returns the seconds of processor time that the server has used; 0 if Linux does not say.
func (s *Server) CPU() float64 {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.pid))
	_, after, _ := bytes.Cut(b, []byte(") "))
	var user, system float64
	if f := bytes.Fields(after); len(f) > 12 {
		_, _ = fmt.Sscan(string(f[11])+" "+string(f[12]), &user, &system)
	}
	return (user + system) / 100
}

// Socket returns the path at which the server listens.
func (s *Server) Socket() string { return s.socket }

// Connect are the arguments with which a client finds the server.
func (s *Server) Connect() []string {
	return []string{"--no-defaults", "--socket=" + s.socket, "--user=root"}
}

func (s *Server) args(more ...string) []string {
	return append(append(s.Connect(), "-N", "-B", "-r"), more...)
}

// Run runs statements and returns what they print.
func (s *Server) Run(t *testing.T, input []byte, args ...string) string {
	t.Helper()
	cmd := exec.Command("mariadb", s.args(args...)...)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return string(out)
}
