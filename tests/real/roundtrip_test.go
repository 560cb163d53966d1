package real

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
)

// This file lets TiDB take back what dump and diff write.

// TiDB writes the tables of some seeds to three stores. A fresh cluster in another zone loads their
// dumps. Each definition, value and counter is then as it was, unless dump has named its column.
func TestSQLRoundTrip(t *testing.T) {
	lightning, _ := exec.LookPath(filepath.Join(filepath.Dir(installed.tidb), "tidb-lightning"))
	inPath, _ := exec.LookPath("tidb-lightning")
	lightning = cmp.Or(lightning, inPath)
	need(t, "tidb-lightning", lightning)
	c, databases := newSeededTiDB(t, threeStores)
	for _, d := range databases {
		c.execIn(d, d.others...)
	}
	at := c.now()
	want := map[*seededDatabase]facts{}
	for _, d := range databases {
		want[d] = c.readDatabase(d)
	}
	time.Sleep(pastRecent)
	c.crash()
	warnings := map[string]string{}
	for _, d := range databases {
		for _, format := range []string{"sql", "csv"} {
			warnings[d.name+format] = c.run(0, append([]string{"dump", "--at", at.String(),
				"--format", format, "--time-zone", d.zone, "--table", d.name + ".*", "-o",
				d.name + format}, c.dirs()...)...)
		}
	}

	c.replaceByEmptyCluster()
	c.exec("SET GLOBAL time_zone='Europe/Lisbon'")
	c.write("lightning.toml", fmt.Sprintf(lightningConfig, c.path("sorted"), port(c.address),
		c.number("SELECT status_port FROM information_schema.tidb_servers_info"), c.pdAddress))
	c.env = append(c.env, "CONFIG=lightning.toml", "TMPDIR="+c.dir,
		"PATH="+filepath.Dir(lightning)+":"+os.Getenv("PATH"))
	type way struct{ mode, format string }
	bulk := []way{{"import", "csv"}, {"lightning", "sql"}, {"import", "sql"}, {"lightning", "csv"}}
	for i, d := range databases {
		for _, w := range []way{{"mysql", "sql"}, bulk[i%len(bulk)]} {
			folder := d.name + w.format
			c.loadDump(folder, w.mode)
			c.wantFacts(folder+" by "+w.mode, c.readDatabase(d), want[d], warnings[folder])
			c.exec("DROP DATABASE " + d.name)
		}
	}
}

const lightningConfig = `[lightning]
check-requirements = false # the stores are small
[checkpoint]
enable = false
[tikv-importer]
backend = "local"
sorted-kv-dir = %q
[post-restore]
analyze = "off"
[tidb]
host = "127.0.0.1"
port = %s
status-port = %d
user = "root"
pd-addr = %q
`

// pastRecent is the time after which dump and diff trust that all replicas have reached a T.
const pastRecent = 11 * time.Second

// Each table of some seeds gets a wrong statement, and the script of diff takes it back. In a wrong
// zone, or after a newer write, the script must do no harm.
func TestSQLTakeBack(t *testing.T) {
	c, databases := newSeededTiDB(t, oneStore)
	commits, want := map[*seededTable]mvcc.TS{}, map[*seededTable]facts{}
	for _, d := range databases {
		for _, table := range d.tables {
			// In the end, the table must be as if only the newer write had happened.
			since := cmp.Or(table.since, "DO 0")
			c.execIn(d, "BEGIN", since)
			want[table] = c.readRows(d, table.name)
			c.execIn(d, "ROLLBACK", table.wrong)
			commits[table] = c.lastCommit()
			c.exec(since)
		}
	}
	time.Sleep(pastRecent)
	stopped := 0
	for _, d := range databases {
		for _, table := range d.tables {
			takeBack := func(flags ...string) string {
				return c.takeBack(d, table.name, commits[table], want[table], flags)
			}
			flags := []string{"--time-zone"}
			if table.since != "" {
				said := takeBack("--time-zone", d.zone)
				if !strings.Contains(said, "written since") {
					c.Errorf("%s.%s: the script misses a newer write: %s", d.name, table.name, said)
				}
				flags = []string{"--keep-newer", "--time-zone"}
			}
			// If a wrong zone does not stop the script, a second run must change nothing.
			zone := "-11:00"
			if strings.Contains(takeBack(append(flags, zone)...), "pass the --time-zone") {
				zone = d.zone
				stopped++
			}
			if said := takeBack(append(flags, zone)...); said != "" {
				c.Errorf("%s.%s: %s", d.name, table.name, said)
			}
		}
	}
	c.Logf("%d statements are taken back; a wrong zone has stopped %d scripts", len(want), stopped)
	if stopped == 0 {
		c.Error("no table has needed its zone")
	}
}

// A script that would break a foreign key, or lose a new column or row, changes nothing. It
// names the cause and the next step, and it works once that cause is gone.
func TestSQLScriptStops(t *testing.T) {
	client, _ := exec.LookPath("mysql")
	need(t, "mysql", client)
	c, d := newEmptyTiDB(t, oneStore), &seededDatabase{name: "test", zone: "+00:00"}
	c.db.SetMaxOpenConns(1)
	c.execIn(d, "CREATE TABLE parent (id int PRIMARY KEY, u int UNIQUE)",
		"CREATE TABLE child (id int PRIMARY KEY, p int, FOREIGN KEY (p) REFERENCES parent (id))",
		"INSERT INTO parent VALUES (1,1), (2,2)", "INSERT INTO child VALUES (1,1)",
		"CREATE TABLE heap (id int, g double AS (id/7) STORED, KEY (id))",
		"INSERT INTO heap (id) VALUES (1)", "SET tidb_opt_write_row_id=1",
		"SET GLOBAL tidb_txn_assertion_level=OFF") // as in a cluster from before 6.0
	for _, x := range []struct{ table, wrong, since, step, cure string }{
		{"child", "DELETE FROM child", "DELETE FROM parent WHERE id=1",
			"Restore a deleted parent", "INSERT INTO parent VALUES (1,1)"},
		{"parent", "INSERT INTO parent VALUES (3,3)", "INSERT INTO child VALUES (3,3)",
			"delete the newer child", "DELETE FROM child WHERE id=3"},
		{"parent", "UPDATE parent SET u=9 WHERE id=2",
			"ALTER TABLE parent ADD note int; UPDATE parent SET note=1",
			"written since", "ALTER TABLE parent DROP note"},
		{"heap", "DELETE FROM heap", "INSERT INTO heap (id, _tidb_rowid) VALUES (2,1)",
			"See --keep-newer", "DELETE FROM heap"},
	} {
		want := c.readRows(d, x.table)
		c.execIn(d, x.wrong)
		commit := c.lastCommit()
		c.execIn(d, strings.Split(x.since, "; ")...)
		time.Sleep(pastRecent)
		if said := c.takeBack(d, x.table, commit, want, nil); !strings.Contains(said, x.step) {
			c.Errorf("after %s, the script says %q, want %q", x.since, said, x.step)
		}
		c.exec(x.cure)
		if said := c.takeBack(d, x.table, commit, want, nil); said != "" {
			c.Errorf("after %s: %s", x.cure, said)
		}
	}
}

// lastCommit returns the commit timestamp of the session's last transaction.
func (c *sqlBank) lastCommit() mvcc.TS {
	return mvcc.TS(c.number("SELECT JSON_EXTRACT(@@tidb_last_txn_info, '$.commit_ts')"))
}

// takeBack makes and runs the script for a transaction, and returns its error. The table must then
// have the wanted rows or, after an error, be unchanged.
func (c *sqlBank) takeBack(d *seededDatabase, table string, commit mvcc.TS, want facts,
	flags []string) (failure string) {
	c.Helper()
	what := fmt.Sprint(d.name, ".", table, " ", flags)
	script, warnings, status := c.execute(*tool, slices.Concat([]string{"diff", "--format", "sql",
		"--transaction", commit.String()}, flags, c.dirs())...)
	if status != 0 {
		c.Fatalf("%s: diff ends with %d: %s", what, status, warnings)
	}
	before := c.readRows(d, table)
	c.write("undo.sql", string(script))
	_, said, status := c.execute("sh", append([]string{"-c", `mysql --comments "$@" < undo.sql`,
		"sh"}, c.clientFlags()...)...)
	c.tell("%s:\n%s%s", what, script, said)
	if status != 0 {
		want, failure = before, string(said)
	}
	c.wantFacts(what, c.readRows(d, table), want, string(warnings))
	c.checkIndexes(d, table)
	return failure
}

// newSeededTiDB starts a cluster with a database for each seed. c.db has a single session.
func newSeededTiDB(t *testing.T, l layout) (c *sqlBank, databases []*seededDatabase) {
	client, _ := exec.LookPath("mysql")
	need(t, "mysql", client)
	c = newEmptyTiDB(t, l)
	c.db.SetMaxOpenConns(1)
	c.exec("SET GLOBAL tidb_gc_enable = OFF")
	for _, seed := range chosenSeeds(t) {
		d := newSeededDatabase(seed)
		c.exec("CREATE DATABASE " + d.name)
		for _, table := range d.tables {
			c.execIn(d, table.statements...)
		}
		databases = append(databases, d)
	}
	return c, databases
}

// replaceByEmptyCluster deletes all disks of a stopped cluster, and starts one with a single store.
func (c *sqlBank) replaceByEmptyCluster() {
	for _, dir := range append(c.dirs(), "pd") {
		check(c.T, os.RemoveAll(c.path(dir)))
	}
	c.stores = c.stores[:1]
	c.write("pd.toml", fmt.Sprintf(pdConfig, 1, ""))
	c.startPD()
	c.start(0)
	c.awaitStores()
	c.startTiDB()
	c.db.SetMaxOpenConns(1)
}

// execIn runs statements in the session of a database's application.
func (c *sqlBank) execIn(d *seededDatabase, statements ...string) {
	c.Helper()
	check(c.T, c.try("USE "+d.name+"; SET sql_mode='ALLOW_INVALID_DATES', time_zone='"+d.zone+
		"', allow_auto_random_explicit_insert=1, tidb_enable_fast_table_check=0"))
	for _, s := range statements {
		c.exec(s)
	}
}

func (c *sqlBank) clientFlags() []string {
	return []string{"-h", "127.0.0.1", "-P", port(c.address), "-u", "root"}
}

// loadDump runs load.sh, which must name the broken view at its end, and nothing else.
func (c *sqlBank) loadDump(folder, mode string) {
	c.Helper()
	out, said, status := c.execute("sh", append([]string{folder + "/load.sh", mode},
		c.clientFlags()...)...)
	c.tell("$ sh %s/load.sh %s   (exit status %d)\n%s%s", folder, mode, status, out, said)
	if status == 0 || !onlyBrokenView.Match(said) {
		c.Errorf("%s by %s ends with %d: %s", folder, mode, status, said)
	}
}

var onlyBrokenView = regexp.MustCompile(`All else is loaded:\n  \w+\.broken-schema-view.sql\n$`)

// facts are the answers of TiDB, by what they describe: "DB.TABLE, column NAME", for example.
type facts map[string]string

// readDatabase returns all definitions, rows and counters. It also checks the indexes.
func (c *sqlBank) readDatabase(d *seededDatabase) facts {
	c.Helper()
	all := facts{}
	for _, table := range d.tables {
		c.checkIndexes(d, table.name)
		maps.Copy(all, c.readRows(d, table.name))
		var name, create string
		check(c.T, c.db.QueryRow("SHOW CREATE TABLE "+table.name).Scan(&name, &create))
		// A load may raise a counter by the size of a cache. That leaves its first digit.
		all[name+", definition"] = counterOption.ReplaceAllString(create, "$1")
	}
	all["scales"] = fmt.Sprint(column[string](c, "SELECT CONCAT_WS(' ', table_name, column_name, "+
		"numeric_precision, numeric_scale) FROM information_schema.columns "+
		"WHERE table_schema = ? AND table_name LIKE 't%' ORDER BY 1", d.name))
	all["view"] = fmt.Sprint(c.number("SELECT n FROM v1"))
	for i := range sequences {
		// As a restart does, this makes TiDB forget the values in its cache.
		c.exec(fmt.Sprintf("ALTER SEQUENCE s%d NOCACHE", i))
		next := fmt.Sprintf("SELECT NEXTVAL(s%d)", i)
		all[next] = fmt.Sprint(c.number(next))
	}
	return all
}

var counterOption = regexp.MustCompile(`(AUTO_INCREMENT=-?\d)\d+|AUTO_RANDOM_BASE=\d+`)

// hiddenByText has expressions for what the text of the column @ does not show, by its type.
var hiddenByText = map[string]string{"enum": "@+0", "set": "@+0", "float": "@+0e0",
	"json": "JSON_TYPE(@), JSON_STORAGE_SIZE(@), JSON_TYPE(JSON_EXTRACT(@->'$.*[2]', '$[0]'))"}

// readRows returns the values of each column, in UTC, and with all that their text hides.
func (c *sqlBank) readRows(d *seededDatabase, table string) facts {
	c.Helper()
	c.execIn(d)
	check(c.T, c.try("SET time_zone='+00:00'"))
	var names, expressions []string
	for _, line := range column[string](c, "SELECT CONCAT(column_name, ' ', data_type) FROM "+
		"information_schema.columns WHERE table_schema = ? AND table_name = ?", d.name, table) {
		name, kind, _ := strings.Cut(line, " ")
		names = append(names, d.name+"."+table+", column "+name)
		parts := "IFNULL(HEX(CONCAT(@)), 'NULL'), " + cmp.Or(hiddenByText[kind], "NULL")
		expressions = append(expressions,
			"CONCAT_WS(':', "+strings.ReplaceAll(parts, "@", name)+")")
	}
	all := facts{}
	for _, row := range column[string](c, "SELECT CONCAT_WS('|', "+strings.Join(expressions, ", ")+
		") FROM "+table+" USE INDEX () ORDER BY id") {
		for i, value := range strings.Split(row, "|") {
			all[names[i]] += value + ", "
		}
	}
	return all
}

// checkIndexes compares each index with the rows, in the zone of the application.
func (c *sqlBank) checkIndexes(d *seededDatabase, table string) {
	c.Helper()
	c.execIn(d)
	if err := c.try("ADMIN CHECK TABLE " + table); err != nil {
		c.Error(d.name, err)
	}
}

// wantFacts demands equal facts. The only excuse is a warning that names the column, and says that
// CSV cannot hold its values, or that they move with the date. One about the zone excuses nothing.
func (c *sqlBank) wantFacts(what string, got, want facts, warnings string) {
	c.Helper()
	warnings = strings.Join(strings.Fields(warnings), " ")
	for _, name := range slices.Sorted(maps.Keys(want)) {
		excuse := regexp.QuoteMeta(name) + `: [^:]*(with --format sql|the date of each read)`
		switch {
		case got[name] == want[name]:
		case regexp.MustCompile(excuse).MatchString(warnings):
			c.Logf("%s: %s differs, and was named", what, name)
		default:
			c.Errorf("%s: %s is\n%s\nwant\n%s", what, name, got[name], want[name])
		}
	}
}
