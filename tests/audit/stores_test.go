package audit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/internal/plan/report"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// run is tool for a command whose status is in question. It returns all output.
func run(t *testing.T, dir, line string) (out string, status int) {
	t.Helper()
	return runWith(t, program, dir, line)
}

// runWith is run for another build of the program.
func runWith(t *testing.T, program, dir, line string) (out string, status int) {
	t.Helper()
	cmd := exec.Command(program, append(strings.Fields(line), "--progress=none")...)
	cmd.Dir = dir
	b, _ := cmd.CombinedOutput()
	status = cmd.ProcessState.ExitCode()
	if !strings.HasPrefix(line, "dump") {
		t.Logf("$ tikv-repair %s\n%sstatus %d", line, b, status)
	}
	return string(b), status
}

// want is run for a command that must end with a status, and print some texts.
func want(t *testing.T, dir string, status int, line string, texts ...string) string {
	t.Helper()
	out, got := run(t, dir, line)
	if got != status {
		t.Fatalf("%s: status %d, want %d", line, got, status)
	}
	contains(t, strings.Join(strings.Fields(out), " "), texts...)
	return out
}

// wantNoClaim checks that a repair does not call its result complete or proven.
func wantNoClaim(t *testing.T, out string) {
	t.Helper()
	for _, claim := range []string{"Data loss: none", "proven consistent", "and verified"} {
		if strings.Contains(out, claim) {
			t.Errorf("the repair says %q", claim)
		}
	}
}

// wantRows checks how many rows of a table each of some lists of stores has.
func wantRows(t *testing.T, dir string, table int64, n int, stores ...string) {
	t.Helper()
	for _, store := range stores {
		if dump, _ := run(t, dir, "dump --at "+later+" "+store); count(dump, table) != n {
			t.Errorf("%s has %d rows of table %d, want %d", store, count(dump, table), table, n)
		}
	}
}

// copies turns a fixture of one store into the stores s1, s2 and s3, which all have all regions.
func copies(t *testing.T, fixture string) (dir string, stores []string) {
	dir = t.TempDir()
	for i := range 3 {
		one, name := filepath.Join(dir, "unpacked"), filepath.Join(dir, fmt.Sprint("s", i+1))
		fixtures.DirAt(t, fixture, one)
		must(t, os.Rename(filepath.Join(one, "data"), name))
		must(t, os.RemoveAll(one))
		stores = append(stores, name)
	}
	must(t, many.Spread(disk, stores))
	return dir, stores
}

func versions(keys [][]byte, ts mvcc.TS) (all []report.Record) {
	for _, k := range keys {
		all = append(all, version(k, ts-1, ts))
	}
	return all
}

func deletion(key []byte, ts mvcc.TS) report.Record {
	return report.Record{CF: scan.CFWrite, Key: mvcc.DataKey(key, ts),
		Value: (&mvcc.Write{Type: mvcc.WriteDelete, StartTS: ts - 1}).Append(nil)}
}

func put(t *testing.T, stores []string, records ...report.Record) {
	for _, s := range stores {
		must(t, many.Put(disk, s, records...))
	}
}

func remove(t *testing.T, store string, records []report.Record) {
	for i := range records {
		records[i].Value = nil
	}
	must(t, many.Delete(disk, store, records...))
}
