package runbooks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/oracle/mariadb"
)

// This file has the helpers with which the tests run reenter and sinks.md against MariaDB.

// sink is a MariaDB server. Its time zone is not UTC.
type sink struct {
	*mariadb.Server
	home string // has the .my.cnf that names the socket
	port string
}

func startSink(t *testing.T) *sink {
	fixtures.Long(t)
	t.Parallel()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	port := fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
	check(t, listener.Close())
	s := &sink{home: t.TempDir(), port: port,
		Server: mariadb.Start(t, "--skip-networking=0", "--bind-address=127.0.0.1", "--port="+port)}
	check(t, os.WriteFile(filepath.Join(s.home, ".my.cnf"),
		[]byte("[client]\nsocket="+s.Socket()+"\n"), 0o600))
	return s
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (s *sink) query(t *testing.T, sql string) string {
	t.Helper()
	return s.Run(t, []byte("SET NAMES utf8mb4; SET time_zone = '+00:00'; "+sql))
}

// readRows returns the rows of some tables of the database shop, sorted.
func (s *sink) readRows(t *testing.T, tables ...string) (rows []string) {
	t.Helper()
	for _, table := range tables {
		text := s.query(t, fmt.Sprintf("SELECT '%s', t.* FROM shop.%[1]s t", table))
		rows = append(rows, slices.Sorted(strings.Lines(text))...)
	}
	return rows
}

func (s *sink) wantRows(t *testing.T, want []string, tables ...string) {
	t.Helper()
	if got := s.readRows(t, tables...); !slices.Equal(got, want) {
		t.Errorf("the sink has %d rows, want %d:\n%.1500q\nwant\n%.1500q", len(got), len(want),
			strings.Join(got, ""), strings.Join(want, ""))
	}
}

// load replaces the content of the sink with some tables of a dump.
func (s *sink) load(t *testing.T, dump string, tables ...string) {
	t.Helper()
	sql := "DROP DATABASE IF EXISTS tidb_cdc; DROP DATABASE IF EXISTS shop; " +
		"CREATE DATABASE shop; USE shop; SET foreign_key_checks = 0, sql_mode = '';\n"
	for _, table := range tables {
		prefix := filepath.Join(dump, "shop."+table)
		rows, err := filepath.Glob(prefix + ".*.sql")
		check(t, err)
		for _, file := range append([]string{prefix + "-schema.sql"}, rows...) {
			text, err := os.ReadFile(file)
			check(t, err)
			sql += string(text)
		}
	}
	s.query(t, sql)
}

// reenter runs that command on a file. It must exit with a status, and print some texts.
func (s *sink) reenter(t *testing.T, file []line, flags string, status int, texts ...string) {
	t.Helper()
	var content bytes.Buffer
	for _, l := range file {
		check(t, json.NewEncoder(&content).Encode(l))
	}
	s.reenterBytes(t, content.Bytes(), flags, status, texts...)
}

func (s *sink) reenterBytes(t *testing.T, content []byte, flags string, status int,
	texts ...string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lost.jsonl")
	check(t, os.WriteFile(path, content, 0o600))
	cmd := exec.Command(filepath.Join(command, "tikv-repair"),
		append([]string{"reenter", path},
			strings.Fields(strings.Replace(flags, "PORT", s.port, 1))...)...)
	cmd.Env = append(os.Environ(), "HOME="+s.home, "MYSQL_PWD=", "COLUMNS=10000")
	out, _ := cmd.CombinedOutput()
	isMissing := func(text string) bool { return !bytes.Contains(out, []byte(text)) }
	if cmd.ProcessState.ExitCode() != status || slices.ContainsFunc(texts, isMissing) {
		t.Errorf("%s, want %d and %q:\n%s", cmd.ProcessState, status, texts, out)
	}
}

// The flags with which reenter reaches the sink.
const (
	atSink = "--host localhost --port PORT --user root"
	revert = "--revert " + atSink
)

// revertOnly returns the flags for a sink whose changefeed replicates only some tables of a file.
func revertOnly(t *testing.T, file []line, tables ...string) string {
	flags := revert
	for _, l := range file {
		var name string
		check(t, json.Unmarshal(l["table"], &name))
		flag := " --ignore-table " + name + " "
		if table, ok := strings.CutPrefix(name, "shop."); ok && !slices.Contains(tables, table) &&
			!strings.Contains(flags, flag) {
			flags += flag
		}
	}
	return flags
}

// stores is a fixture in a world. dirs are the arguments that name its directories.
type stores struct {
	*world
	dirs string
}

func newStores(t *testing.T, fixture string) stores {
	words, dirs := []string{fixture}, ""
	for _, dir := range fixtures.Stores(t, fixture) {
		name := filepath.Base(dir)
		words, dirs = append(words, name+"=/data/"+name), dirs+" /data/"+name
	}
	return stores{newWorld(t, fixture, words, false), dirs}
}

func (s stores) run(t *testing.T, command string) {
	t.Helper()
	if out, status := s.shell(t, "tikv-repair "+command+s.dirs); status != 0 {
		t.Fatalf("%s: status %d\n%s", command, status, strings.Join(out, "\n"))
	}
}

// dump returns a folder with the SQL of some tables at a time.
func (s stores) dump(t *testing.T, at uint64, tables ...string) string {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "dump")
	s.run(t, fmt.Sprintf("dump --format sql --time-zone UTC --at %d -o %s --table shop.%s", at, dir,
		strings.Join(tables, " --table shop.")))
	return dir
}

// line is a line of a deleted-rows file.
type line map[string]json.RawMessage

// rewind runs a repair, and returns its deleted-rows file.
func (s stores) rewind(t *testing.T, command string) (file []line) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "lost.jsonl")
	s.run(t, command+" --yes --deleted-rows "+path)
	content, err := os.ReadFile(path)
	check(t, err)
	for text := range bytes.Lines(content) {
		var l line
		check(t, json.Unmarshal(text, &l))
		file = append(file, l)
	}
	return file
}

func resetTo(ts uint64) string {
	return fmt.Sprint("reset --safe-point 1 --force=most-rows-lost --to-ts ", ts)
}

// withoutDDL returns the file that a rewind would write if the fixture had no DDL after its T. It
// drops the lines of TiDB's schema, and corrects the count.
func withoutDDL(t *testing.T, file []line) (rest []line) {
	var end map[string]any
	check(t, json.Unmarshal(file[len(file)-1]["end"], &end))
	for _, l := range file {
		if string(l["table"]) != `"meta"` {
			rest = append(rest, l)
		}
	}
	end["lines"] = len(rest)
	encoded, err := json.Marshal(end)
	check(t, err)
	return edit(rest, func(l line) {
		if l["end"] != nil {
			l["end"] = encoded
		}
	})
}

// edit returns a copy of a file, after change has seen each line.
func edit(file []line, change func(line)) (edited []line) {
	for _, l := range file {
		l = maps.Clone(l)
		change(l)
		edited = append(edited, l)
	}
	return edited
}
