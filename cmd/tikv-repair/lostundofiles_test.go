package main

import (
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// A copy of a failing disk can have zeros in the journal of a repair that was done long ago. Such
// undo files are of no use any more, and keep no command from its work.
func TestLostUndoFiles(t *testing.T) {
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	const undoDir = "/data/" + journal.UndoRoot
	for _, name := range []string{"journal.json", "plan.json"} {
		disk := clone(mem)
		err := fsys.WriteFileSync(memfs.New(disk), undoDir+"/shop/"+name, make([]byte, 512), "")
		if err != nil {
			t.Fatal(err)
		}
		for _, line := range []string{
			"0 recover --dry-run /data = warning  lost-backup",
			"0 collect -o /data/report /data = store 1, 8 regions",
			"0 mend --dry-run /data = Nothing to do",
			"0 status /data = shop",
			"0 clean --space --dry-run /data = ",
			"0 tombstone --force=last-replica --yes --regions 2 /data = ",
			"0 discard --yes --plan-id shop /data = Deleted",
			"0 status /data = ",
		} {
			line, want, _ := strings.Cut(line, " = ")
			_, status, out, said := onDisk(disk, line[2:], sector{})
			if status != int(line[0]-'0') || !strings.Contains(out, want) {
				t.Errorf("%s: %s: exit status %d\n%s%s", name, line, status, out, said)
			}
		}
		if _, err := disk.Stat(undoDir + "/shop"); err == nil {
			t.Errorf("%s: the undo directory is still there", name)
		}
	}
}
