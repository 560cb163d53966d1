package real

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

// This file has the scenarios in which PD does not fit TiDB's schema.

// definitions give PD each kind of record that TiDB keeps there, except rules for TiFlash.
var definitions = []string{
	`CREATE PLACEMENT POLICY single CONSTRAINTS = "{+zone=a: 1}"`,
	`CREATE PLACEMENT POLICY pair LEADER_CONSTRAINTS = "[+zone=a]" FOLLOWERS = 1`,
	`CREATE TABLE events (id BIGINT PRIMARY KEY AUTO_INCREMENT) PLACEMENT POLICY = pair
		PARTITION BY RANGE (id) (PARTITION old VALUES LESS THAN (10) PLACEMENT POLICY = single,
		PARTITION new VALUES LESS THAN (MAXVALUE))`,
	"ALTER TABLE events ATTRIBUTES 'merge_option=deny'",
	"ALTER TABLE events PARTITION old ATTRIBUTES 'merge_option=allow'",
	`CREATE RESOURCE GROUP batch RU_PER_SEC = 500 PRIORITY = LOW BURSTABLE
		QUERY_LIMIT = (EXEC_ELAPSED = '10m' ACTION = KILL WATCH = SIMILAR DURATION = '1h')`,
	"CREATE USER reports RESOURCE GROUP batch; GRANT SELECT ON bank.* TO reports",
}

var mistakes = []string{
	"CREATE TABLE scratch (id INT PRIMARY KEY AUTO_INCREMENT) PLACEMENT POLICY = single",
	"ALTER TABLE accounts PLACEMENT POLICY = single",
	"UPDATE archive SET n = 0",
	"DROP TABLE archive",
	"TRUNCATE TABLE events",
	"ALTER TABLE receipts ADD INDEX (amount)",
	"ALTER TABLE notes ATTRIBUTES 'merge_option=deny'",
	"ALTER USER app RESOURCE GROUP `default`; DROP RESOURCE GROUP web",
	"ALTER RESOURCE GROUP batch RU_PER_SEC = 1",
	"ALTER RESOURCE GROUP `default` BACKGROUND = (TASK_TYPES = 'br')",
	"CREATE RESOURCE GROUP later RU_PER_SEC = 1",
}

// After each outage, PD must have the records that TiDB had given it at the time of the schema.
func TestSQLSchemaInPD(t *testing.T) {
	c := newTiDB(t, threeStores, 1000)
	c.closeBank()
	plain := c.saveMoment()
	for _, statement := range definitions {
		c.exec(statement)
	}
	c.fill("archive", 500, "(%[1]d, %[1]d)")
	c.fill("events", 500, "(%d)")
	c.replicasFitDefinitions()
	good, want, defined := c.now(), c.recordsInPD(), c.saveMoment()
	for _, statement := range mistakes {
		c.exec(statement)
	}
	c.replicasFitDefinitions()
	mistaken := c.saveMoment()

	judge := func(c *sqlBank) {
		if diff := cmp.Diff(want, c.recordsInPD()); diff != "" {
			c.Errorf("PD has other records: -want +got\n%s", diff)
		}
		c.wantRows(500, "archive WHERE n = id")
		c.wantRows(500, "events")
		c.exec("ALTER RESOURCE GROUP web RU_PER_SEC = 200000")
		c.exec("CREATE RESOURCE GROUP later RU_PER_SEC = 1")
		c.tablesHold()
	}
	c.from(mistaken, "mistakes", func(c *sqlBank) {
		if strings.Contains(c.checkAll(), "pd-schema") {
			c.Error("check finds a difference before the rewind")
		}
		c.backInService(c.readme("A release or a person", good))
		judge(c)
	})
	c.from(defined, "old PD", func(c *sqlBank) {
		c.restoreFrom(plain, "pd")
		if !strings.Contains(c.checkAll(), "pd-schema") {
			c.Error("check finds no difference")
		}
		c.startBySteps(c.pdSteps("pd"))
		judge(c)
	})
	c.from(defined, "lost PD", func(c *sqlBank) {
		c.replacePD()
		c.startBySteps(c.pdSteps())
		judge(c)
	})
	c.from(defined, "lost PD and stores", func(c *sqlBank) {
		c.lose(1, 2)
		// check of one store cannot know that the others are lost.
		args, _ := c.accept([]string{"recover", "--failed-stores", join(c.lostIDs()), "store0"})
		c.run(0, args...)
		c.replacePD()
		c.reopen(printedSQL(c.resumeForSteps()), defined.at)
		judge(c)
	})
}

// pdSteps returns the steps that inspect prints for the stores, and for directories of PD.
func (c *cluster) pdSteps(pdDirs ...string) string {
	c.Helper()
	steps := c.run(0, slices.Concat([]string{"inspect", "--pd-steps"}, pdDirs, c.dirs())...)
	return strings.ReplaceAll(steps, `"${PD_URL:?}"`, "http://"+c.pdAddress)
}

// replacePD deletes PD's directory, and makes a new one with the printed pd-recover.
func (c *cluster) replacePD() {
	c.Helper()
	program, _ := exec.LookPath(filepath.Join(filepath.Dir(installed.pd), "pd-recover"))
	need(c.T, "pd-recover", program)
	check(c.T, os.RemoveAll(c.path("pd")))
	c.startPD()
	c.pasteLine(c.pdSteps(), `pd-recover -.*`)
	kill(c.pd)
}

// startBySteps starts a cluster whose stores need no repair. Before TiKV starts, it pastes the
// requests that raise PD's ids, and those that make PD fit the schema.
func (c *sqlBank) startBySteps(steps string) {
	c.Helper()
	c.startPD()
	c.await("PD has loaded the cluster", func() bool { return c.get("stores", new(object)) == nil })
	c.pasteLine(steps, `curl -X .*/(base-alloc-id|config/(rule|group|region-label)).*`)
	c.start(c.all()...)
	c.reopen(printedSQL(steps), time.Now())
}

// recordsInPD returns TiDB's placement rules, attributes and resource groups, each as a line.
func (c *sqlBank) recordsInPD() (lines []string) {
	c.Helper()
	var bundles []struct {
		ID       string `json:"group_id"`
		Index    int    `json:"group_index"`
		Override bool   `json:"group_override"`
		Rules    []object
	}
	check(c.T, c.get("config/placement-rule", &bundles))
	for _, b := range bundles {
		if b.ID == "pd" {
			continue
		}
		for _, r := range b.Rules {
			lines = append(lines, fmt.Sprintln(b.ID, b.Index, b.Override, r["index"],
				r["start_key"], r["end_key"], r["role"], r["count"], r["label_constraints"]))
		}
	}
	var labels []object
	check(c.T, c.get("config/region-label/rules", &labels))
	for _, rule := range labels {
		if strings.HasPrefix(fmt.Sprint(rule["id"]), "schema/") {
			lines = append(lines, fmt.Sprint(rule))
		}
	}
	// TiDB reads this table from PD.
	lines = append(lines, column[string](c, "SELECT CONCAT_WS(' ', name, ru_per_sec, priority, "+
		"burstable, query_limit, background) FROM information_schema.resource_groups")...)
	slices.Sort(lines)
	return lines
}
