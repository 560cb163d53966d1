package main

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/mvcc"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/many"
)

// A lock on running stores is open only if a majority shows the lock of its primary key. mend never
// relies on that.
func TestMVCCOfLocksOnRunningStores(t *testing.T) {
	root, disk := fixtures.Dir(t, "tidb-mistakes"), fsys.NewOS()
	withoutPrimary := prewrite(nearRow, append(nearRow[:len(nearRow):len(nearRow)], 1))
	var dirs []string
	for i, name := range storeTrio {
		dir := filepath.Join(root, name)
		dirs = append(dirs, dir)
		if err := many.Put(disk, dir, prewrite(lockedRow, lockedRow), withoutPrimary); err != nil {
			t.Fatal(err)
		}
		if i == 0 {
			continue // this one stays stopped
		}
		lock, err := disk.LockFile(filepath.Join(dir, "LOCK"), fsys.Flock, fsys.LockExclusive)
		if err != nil {
			t.Fatal(err)
		}
		defer lock.Close()
	}
	run := func(line string, dirs ...string) string { // this process has the locks
		out, err := exec.Command("tikv-repair", append(strings.Fields(line), dirs...)...).
			CombinedOutput()
		if err != nil && !errors.As(err, new(*exec.ExitError)) {
			t.Fatal(err)
		}
		return string(out)
	}
	query := fmt.Sprintf("FROM information_schema.cluster_tidb_trx WHERE id = %s;", lockStart)
	contains(t, run("mvcc --key t_119_r_45", dirs...), "is still open", query)
	contains(t, run("mvcc --key t_119_r_45", dirs[1:]...), "is still open", query)
	contains(t, run("mvcc --key t_119_r_45", dirs[1]), "unknown outcome", query)
	contains(t, run("mvcc --key t_121_r_7", dirs...), "unknown outcome: TiKV is running", query)
	if out := run("mvcc --key t_119_r_45", dirs[0]); strings.Contains(out, query) {
		t.Errorf("a stopped store has no session:\n%s", out)
	}
	out := run("mend -n --key t_119_r_45 --force=multi-store --other-store "+dirs[1]+
		" --other-store "+dirs[2], dirs[0])
	if strings.Contains(out, "rolled back") {
		t.Errorf("mend decides an open transaction:\n%s", out)
	}
}

// A sentence is a key only if it is stored, or has quotes.
func TestMVCCRefusesASentence(t *testing.T) {
	t.Parallel()
	mem := fixtures.Mem(t, "tidb-mistakes")
	for _, sentence := range []string{
		"ERROR 1062 (23000): Duplicate entry 'U7@x' for key 'acct0.by_email'",
		`Duplicate entry '\x01\xE4' for key 'PRIMARY'`,
		`[error="[kv:1062]Duplicate entry '7' for key 'items.PRIMARY'"]`,
		"Lock wait timeout exceeded; try restarting transaction\n"} {
		_, said := runOn(t, mem, 16, "mvcc", "--key", sentence, "/store0")
		contains(t, said, "contains no key")
	}
	const text = "my own key"
	out, _ := runOn(t, mem, 0, "mvcc", "--key", `"`+text+`"`, "/store0")
	contains(t, out, "nothing is stored")
	putInto(t, mem, storeTrio, writeRecord([]byte(text), mvcc.WriteDelete, 7, 8))
	out, _ = runOn(t, mem, 0, append([]string{"mvcc", "--key", text}, storeTrio...)...)
	contains(t, out, "delete")
}
