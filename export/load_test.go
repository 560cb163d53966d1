package export

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pingcap/tidb/pkg/parser"
	"github.com/pingcap/tidb/pkg/parser/ast"

	"github.com/tikv-repair/tikv-repair/engine/base"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/shop"
	"github.com/tikv-repair/tikv-repair/tidb"
)

// client writes what it gets into a file, and answers questions as a new cluster does.
const client = `#!/bin/sh
text=$(cat)
case $text in
*new_collation_enabled*) echo True ;;
*) printf '%s\n' "$text" >> "$LOG" ;;
esac
`

// IMPORT INTO names the columns that the files have, and runs in the SQL mode of the dump. A
// cluster with other collations gets nothing.
func TestLoadScript(t *testing.T) {
	_, s := storeWith(t, define(7000, "it's [x]", column(2, 1, "twice", intType,
		`,"generated_expr_string":"id*2"`)+","+column(3, 2, "c", intType, ""), "", shop.Begin),
		put{handleKey(7000, 1), row(3, 5), shop.T1})
	for _, f := range []Format{SQL, CSV} {
		c, tables := tablesAt(t, s, shop.T1, "it's [x]")
		c.collations = "True"
		dir := t.TempDir()
		_, err := c.Write(t.Context(), base.NewOS(), dir, tables, Options{Format: f,
			Meter: new(scan.Meter)})
		must(t, err)
		fake, log := filepath.Join(dir, "client"), filepath.Join(dir, "log")
		must(t, os.WriteFile(fake, []byte(client), 0o755))
		load := func() ([]byte, error) {
			cmd := exec.Command("sh", filepath.Join(dir, "load.sh"), "import", "-h", "x")
			cmd.Env = append(os.Environ(), "MYSQL="+fake, "LOG="+log, "FOLDER=/it's/here")
			return cmd.CombinedOutput()
		}
		if out, err := load(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		sent, err := os.ReadFile(log)
		must(t, err)
		all, _, err := parser.New().ParseSQL(string(sent))
		must(t, err)
		into, ok := all[len(all)-1].(*ast.ImportIntoStmt)
		if !ok || len(into.ColumnsAndUserVars) != 2 || into.Format == nil ||
			*into.Format != string(f) || len(into.Options) != strings.Count(string(f), "csv") ||
			into.Path != "/it's/here/Audit.it's [[]x].*."+string(f) {
			t.Errorf("%s", sent)
		}
		if !strings.Contains(string(sent), sqlHead+"IMPORT INTO") {
			t.Errorf("IMPORT INTO runs in the cluster's SQL mode:\n%s", sent)
		}
		c.collations = "False"
		must(t, os.WriteFile(filepath.Join(dir, "load.sh"), []byte(c.loadScript(tables)), 0o644))
		must(t, os.Remove(log))
		if out, err := load(); err == nil || !strings.Contains(string(out), "bootstrap = False") {
			t.Errorf("%v\n%s", err, out)
		}
		if _, err := os.Stat(log); err == nil || c.Needs() == "" {
			t.Error("a cluster with other collations got statements")
		}
	}
}

// Old clusters do not have the row, or have False in it.
func TestCollations(t *testing.T) {
	for text, want := range map[string]string{"new_collation_enabled False": "False",
		"new_collation_enabled True": "True", "bootstrapped True": "False", "other True": ""} {
		c := &Cluster{}
		var values []tidb.Value
		for _, s := range strings.Fields(text) {
			values = append(values, tidb.Value{Form: tidb.Text, Data: []byte(s)})
		}
		c.noteCollation(values)
		if c.collations != want {
			t.Errorf("%s: %q", text, c.collations)
		}
	}
}
