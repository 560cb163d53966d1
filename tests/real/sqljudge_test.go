package real

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/bank"
	"github.com/tikv-repair/tikv-repair/tests/rowjudge"
)

var shrinks = flag.Int("shrink", 0, "SQLJudge shrinks a case of so many kinds of findings")

// TiDB judges reenter, its --revert and the script of diff on the cases of some seeds.
func TestSQLJudge(t *testing.T) {
	need(t, "tidb-server", installed.tidb)
	cases, err := rowjudge.ParseCases(*seeds)
	check(t, err)
	// All tables share a region, with or without -shrunk: there are thousands of them.
	c := judged{&sqlBank{cluster: newServers(t, oneStore), address: freeAddress()}}
	c.disks.Hold, c.skipsLeases = map[bank.Version]bool{}, true
	c.bank = &clients{Client: c.connect(), stop: func() {}}
	c.startTiDB()
	c.accounts = 1 // the next login finds its database
	// Ingests and distributed tasks take seconds for each index. diff needs a GC safe point.
	c.exec("SET GLOBAL tidb_gc_enable = OFF, GLOBAL tidb_enable_auto_analyze = OFF, " +
		"GLOBAL tidb_enable_dist_task = OFF, GLOBAL tidb_ddl_enable_fast_reorg = OFF")
	c.exec(fmt.Sprintf("INSERT IGNORE INTO mysql.tidb VALUES ('tikv_gc_safe_point', '%s', '')",
		c.now().Time().Add(-time.Hour).Format("20060102-15:04:05.000 -0700")))
	(&rowjudge.Judge{T: t, Tool: *tool, Address: c.address, Cluster: c}).Test(cases, *shrinks)
}

// judged is a rowjudge.Cluster.
type judged struct{ *sqlBank }

func (c judged) Stores() (dirs []string) {
	time.Sleep(pastRecent)
	c.tell("the histories are played")
	for _, dir := range c.dirs() {
		dirs = append(dirs, c.path(dir))
	}
	return dirs
}

func (c judged) Rewind(to mvcc.TS) string {
	c.awaitJobs()
	c.crash()
	file := c.path(fmt.Sprint("deleted-", to, ".jsonl"))
	_, lastLines, _ := strings.Cut(c.run(0, slices.Concat([]string{"reset", "--yes", "--pd", "pd",
		"--to-ts", to.String(), "--force=most-rows-lost", "--deleted-rows", file}, c.dirs())...),
		"\nPlan: ")
	check(c.T, os.RemoveAll(c.path("resume.out"))) // has the screen of an earlier reset
	c.resume()
	c.reconnect()
	for _, line := range printedSQL(lastLines) {
		if !strings.HasPrefix(line, "ADMIN CHECK") { // the judge checks its tables
			c.tell("> %s (error: %v)", line, c.try(line))
		}
	}
	c.awaitJobs()
	return file
}
