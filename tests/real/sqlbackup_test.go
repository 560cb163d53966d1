package real

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tikv-repair/tikv-repair/core/pdstate"
	"github.com/tikv-repair/tikv-repair/internal/plan/restart"
	"github.com/tikv-repair/tikv-repair/mvcc"
)

// A log backup and a full backup have copied a wrong UPDATE, which a rewind then deletes. The
// screens must name the task, resume must pause it, and BR must behave as they say.
func TestSQLBackups(t *testing.T) {
	need(t, "br", findBesidePD("br"))
	c := newEmptyTiDB(t, layout{zones: "a", logBackup: true})
	c.skipsLeases = true
	c.accounts = 1 // the next login must not create the bank again
	folder := func(name string) string { return "--storage=local://" + c.path(name) }
	const sum = "SELECT SUM(price) FROM crm.items"
	c.exec("CREATE DATABASE crm; CREATE TABLE crm.items (id INT PRIMARY KEY, price INT)")
	c.br("log", "start", "--task-name=nightly-pitr", folder("secret-log"))
	c.exec("INSERT INTO crm.items VALUES (1, 400), (2, 600)")
	good := c.now()
	c.exec("UPDATE crm.items SET price = 0")
	wrong := c.now()
	c.br("backup", "db", "--db=crm", "--backupts="+wrong.String(), folder("old"))
	var checkpoint mvcc.TS
	c.await("the log backup has the UPDATE", func() bool {
		time.Sleep(5 * time.Second)
		checkpoint = c.readLogCheckpoint()
		return checkpoint > wrong
	})
	c.tellKeysOfBR()
	end := c.now()
	c.crash()

	reset := []string{"reset", "--to-ts", good.String(), "--pd", "pd", "--yes", "store0"}
	asJSON := c.run(0, append(reset, "--dry-run", "--json", "--html", "page.html")...)
	tasks := c.parse(asJSON).Plan.PD.Tasks
	if len(tasks) != 1 || tasks[0].Checkpoint < checkpoint || tasks[0].Checkpoint > end {
		c.Fatalf("the plan has %#v, and BR had the checkpoint %s", tasks, checkpoint)
	}
	page, err := os.ReadFile(c.path("page.html"))
	check(t, err)
	verbose := c.run(0, append(reset, "--verbose")...)
	for _, shown := range []string{asJSON, string(page), verbose} {
		if !strings.Contains(shown, "nightly-pitr") || strings.Contains(shown, "secret-log") ||
			!strings.Contains(shown, tasks[0].Checkpoint.String()) {
			c.Errorf("want the task and its checkpoint, and not its storage:\n%s", shown)
		}
	}

	left := c.resumeForSteps()
	c.reconnect()
	c.exec("INSERT INTO crm.items VALUES (3, 10)")
	// TiKV flushes a log every 15 seconds.
	if c.within(25*time.Second, func() bool {
		time.Sleep(5 * time.Second)
		return c.readLogCheckpoint() > end
	}) {
		c.Error("the log backup continues after the rewind")
	}
	if !strings.Contains(c.readOpenSteps(), "nightly-pitr") ||
		!strings.Contains(left, "Take a new full backup") {
		c.Error("status must name the paused task, and resume the new full backup")
	}
	c.pasteLine(left, `br log stop .*`)
	if open := c.readOpenSteps(); strings.Contains(open, "log stop") ||
		!strings.Contains(open, "Take a new full backup") {
		c.Error("status must drop the removal of the task, and keep the new full backup")
	}

	c.br("log", "start", "--task-name=nightly-pitr", folder("new-log")) // refuses a second task
	c.br("backup", "db", "--db=crm", folder("new"))
	c.br("backup", "db", "--db=crm", "--lastbackupts="+wrong.String(), folder("increment"))
	c.stopLogBackupAsInPod(tasks) // BR restores nothing while a task exists
	restore := func(backups ...string) int64 {
		c.exec("DROP DATABASE crm")
		for _, name := range backups {
			c.br("restore", "db", "--db=crm", folder(name))
		}
		return c.number(sum)
	}
	served, fromNew, fromOld := c.number(sum), restore("new"), restore("old", "increment")
	c.Logf("the cluster has the sum %d, the new full backup %d, the old one with its increment %d",
		served, fromNew, fromOld)
	if served != 1010 || fromNew != 1010 || fromOld != 10 {
		c.Error("want 1010, 1010 and 10")
	}
}

// br runs a command of BR, which must succeed.
func (c *cluster) br(args ...string) string {
	c.Helper()
	stdout, stderr, status := c.execute(findBesidePD("br"),
		append(args, "--pd="+c.pdAddress, "--log-file=br.log")...)
	c.tell("$ br %s\n%s", strings.Join(args, " "), stdout)
	if status != 0 {
		c.Fatalf("br ends with %d: %s", status, stderr)
	}
	return string(stdout)
}

// readLogCheckpoint asks BR for the checkpoint of the log backup; 0 if there is no task.
func (c *cluster) readLogCheckpoint() (ts mvcc.TS) {
	status := c.br("log", "status", "--json")
	for _, m := range regexp.MustCompile(`"checkpoint": *(\d+)`).FindAllStringSubmatch(status, -1) {
		_, err := fmt.Sscan(m[1], &ts)
		check(c.T, err)
	}
	return ts
}

// tellKeysOfBR puts BR's records into the story. The tests of engine/pd have such bytes.
func (c *cluster) tellKeysOfBR() {
	start, end := pdstate.BR.KeyRange()
	answer, err := c.callEtcd("kv/range", object{"key": []byte(start), "range_end": []byte(end)})
	check(c.T, err)
	var keys struct{ KVs []struct{ Key, Value []byte } }
	check(c.T, json.Unmarshal(answer, &keys))
	for _, kv := range keys.KVs {
		c.tell("%+q: %+q", kv.Key, kv.Value)
	}
}

// stopLogBackupAsInPod pastes the command for Kubernetes, without its "kubectl exec".
func (c *cluster) stopLogBackupAsInPod(tasks []pdstate.ReplicationTask) {
	for _, s := range restart.Steps(restart.Input{Live: &pdstate.ClusterState{Tasks: tasks},
		URL: "http://" + c.pdAddress, Edited: true, MayLose: true,
		Tools: restart.Tools{CurlInPod: "curl"}}) {
		if s.Kind == restart.KindAfter && len(s.Tasks) > 0 {
			c.pasteLine(s.Commands[0], ".+")
		}
	}
	if c.readLogCheckpoint() != 0 {
		c.Fatal("BR still has a task")
	}
}
