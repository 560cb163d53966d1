package export

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pelletier/go-toml/v2"
	"github.com/pingcap/tidb/pkg/parser"
	"github.com/pingcap/tidb/pkg/parser/ast"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tidb"
	"github.com/tikv-repair/tikv-repair/tidb/rowsql"
)

// client logs what it gets, and answers as a new cluster does. A view fails until the view that it
// reads exists. So does any text that has $FAILS.
const client = `#!/bin/sh
text=$(cat)
case $text in
*new_collation_enabled*) echo "${COLLATIONS:-True}"; exit ;;
*"VIEW "?vjson1*) grep -q 'VIEW .vjson2' "$LOG" || exit 1 ;;
*"VIEW "?vbroken* | *"${FAILS:-no such text}"*) echo ERROR 1146 >&2; exit 1 ;;
esac
printf '%s\n' "$text" >> "$LOG"
`

// lightning logs its files, and keeps its configuration under the name of the first one.
const lightning = `#!/bin/sh
echo "lightning:" $(ls -L "$4") >> "$LOG"
cp "$2" "$LOG.$(ls "$4" | head -n 1)"
`

// dumped is a folder with tables of a real TiDB, and with stand-ins for the programs of load.sh.
type dumped struct {
	*testing.T
	dir string
}

func dumpTypes(t *testing.T, f Format, names ...string) dumped {
	s, err := scan.Open(memfs.New(fixtures.Mem(t, "tidb-types")), "/data", scan.Options{})
	must(t, err)
	defer s.Close()
	c, _ := tablesAt(t, s, mvcc.MaxTS-1)
	tables := slices.DeleteFunc(c.All(), func(t *Table) bool {
		return !slices.Contains(names, string(t.Info.Name))
	})
	c.Zone, err = ParseZone("Asia/Shanghai")
	must(t, err)
	d := dumped{t, t.TempDir()}
	_, err = c.Write(t.Context(), fsys.NewOS(), d.dir+"/out", tables,
		Options{Format: f, Meter: new(scan.Meter)})
	must(t, err)
	d.write("mysql", client)
	d.write("tidb-lightning", lightning)
	d.write("config", "")
	return d
}

func (d dumped) write(name, text string) {
	must(d, os.WriteFile(filepath.Join(d.dir, name), []byte(text), 0o755))
}

func (d dumped) read(name string) string {
	text, err := os.ReadFile(filepath.Join(d.dir, name))
	must(d, err)
	return string(text)
}

// load runs load.sh, and returns what the programs got, and what it printed.
func (d dumped) load(mode string, wantStatus int, env ...string) (sent, said string) {
	d.Helper()
	d.write("log", "")
	cmd := exec.Command("sh", "out/load.sh", mode, "-h", "x")
	cmd.Dir, cmd.Env = d.dir, append(env, "PATH="+d.dir+":"+os.Getenv("PATH"), "CONFIG=config",
		"LOG="+d.dir+"/log")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != wantStatus {
		d.Fatalf("%s: %v, want status %d\n%s", mode, err, wantStatus, out)
	}
	return d.read("log"), string(out)
}

// IMPORT INTO names the columns that the files have, and runs in the SQL mode of the dump. A
// cluster with other collations gets nothing.
func TestLoadScript(t *testing.T) {
	for _, f := range []Format{SQL, CSV} {
		d := dumpTypes(t, f, "days")
		sent, _ := d.load("import", 0, "FOLDER=/it's/[x]")
		all, _, err := parser.New().ParseSQL(sent)
		must(t, err)
		at := slices.IndexFunc(all, func(s ast.StmtNode) bool {
			return strings.Contains(s.Text(), "IMPORT INTO")
		})
		into, ok := all[at].(*ast.ImportIntoStmt)
		if !ok || len(into.ColumnsAndUserVars) != 2 || into.Format == nil ||
			*into.Format != string(f) || len(into.Options) != strings.Count(string(f), "csv") ||
			into.Path != "/it's/[[]x]/shop.days.*."+string(f) {
			t.Errorf("%s", sent)
		}
		if !strings.Contains(sent, rowsql.Head+rowsql.AllowForeignText+
			rowsql.SetZone("Asia/Shanghai")+"IMPORT INTO") {
			t.Errorf("IMPORT INTO runs in the cluster's SQL mode or zone:\n%s", sent)
		}
		sent, said := d.load("import", 1, "COLLATIONS=False")
		if sent != "" || !strings.Contains(said, "bootstrap = True") {
			t.Errorf("a cluster with other collations got %q\n%s", sent, said)
		}
	}
}

// In each way, rows come first. What fails stops nothing else, and is named at the end.
func TestLoadReachesItsEnd(t *testing.T) {
	d := dumpTypes(t, SQL, "typed", "whole", "vbroken", "vjson1", "vjson2")
	for mode, rows := range map[string]string{"mysql": "INSERT INTO `whole`",
		"import":    "IMPORT INTO `shop`.`whole`",
		"lightning": "lightning: shop.whole.000000000.sql\n"} {
		// In each way, the client gets the table typed.
		sent, said := d.load(mode, 1, "FAILS=INSERT INTO `typed`")
		first, views, _ := strings.Cut(sent, " VIEW ")
		if !strings.Contains(first, rows) || !strings.Contains(views, " VIEW `vjson1`") {
			t.Errorf("%s has sent:\n%s", mode, sent)
		}
		if !strings.HasPrefix(said, "-- shop.typed, column j: ") || !strings.HasSuffix(said,
			"loaded:\n  shop.typed.000000000.sql\n  shop.vbroken-schema-view.sql\n") {
			t.Errorf("%s says:\n%s", mode, said)
		}
	}
	sent, _ := d.load("mysql", 1, "FAILS=CREATE TABLE `whole`")
	if strings.Contains(sent, "INSERT") {
		t.Errorf("a table that exists already gets rows:\n%s", sent)
	}
}

func TestLightningGetsZoneAndMode(t *testing.T) {
	d := dumpTypes(t, CSV, "days", "times")
	for _, config := range []string{
		"[tidb]\nport = 4000",
		"\ufeff[ tidb ] # ours\r\n  sql-mode = ''\r\nport = 4000\r\n[mydumper]\r\n",
		"[tidb]\nport = 4000\n[tidb.session-vars]\n\"time_zone\" = 'SYSTEM'\n",
	} {
		d.write("config", config)
		d.load("lightning", 0)
		for table, zone := range map[string]string{"days": "Asia/Shanghai", "times": "+00:00"} {
			var got struct {
				TiDB struct {
					Port int
					Mode string            `toml:"sql-mode"`
					Vars map[string]string `toml:"session-vars"`
				}
			}
			text := d.read("log.shop." + table + ".000000000.csv")
			must(t, toml.Unmarshal([]byte(strings.TrimPrefix(text, "\ufeff")), &got))
			if x := got.TiDB; x.Port != 4000 || x.Mode != rowsql.Mode ||
				x.Vars["time_zone"] != zone {
				t.Errorf("%s gets:\n%s", table, text)
			}
		}
	}
	d.write("config", "[tidb]\nsession-vars = { time_zone = 'SYSTEM' }\n")
	if sent, said := d.load("lightning", 1); sent != "" || !strings.Contains(said, "as sections") {
		t.Errorf("%s%s", sent, said)
	}
}

func TestParseZone(t *testing.T) {
	for name, want := range map[string]string{"+8:00": "08:00", "-03:30": "20:30", "-0:30": "23:30",
		"+14:00": "14:00", "Asia/Kolkata": "05:30", "UTC": "00:00",
		"": "", "Local": "", "SYSTEM": "", "8": "", "+14:01": "", "-13:00": "", "+08:00'": ""} {
		got := ""
		if zone, err := ParseZone(name); err == nil {
			got = time.Unix(0, 0).In(zone).Format("15:04")
		}
		if got != want {
			t.Errorf("midnight of UTC in %q is %q, want %q", name, got, want)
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
		if c.collations != want || (c.Needs() != "") != (want == "False") {
			t.Errorf("%s: %q", text, c.collations)
		}
	}
}
