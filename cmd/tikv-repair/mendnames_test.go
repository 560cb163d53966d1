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

// mend names the tables that may have lost rows, in the names of TiDB. It names none if the raft
// logs have given all rows back.
func TestMendNamesTables(t *testing.T) {
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	for _, c := range []struct {
		file string
		at   int
		want string
	}{
		{"/data/db/000018.sst", 100000, "records restored from the raft logs"},
		{"/data/raft-engine/0000000000000001.raftlog", 0, "tables (Shop.orders, Shop.items, "},
	} {
		bad := clone(mem)
		// After a repair, the raft logs are no proof: they lack the records that it has written.
		if err := bad.RemoveAll("/data/" + journal.UndoRoot); err != nil {
			t.Fatal(err)
		}
		disk := memfs.New(bad)
		b, err := fsys.ReadFile(disk, c.file, fsys.LargeFile)
		if err != nil {
			t.Fatal(err)
		}
		b[c.at] ^= 0xFF
		if err := fsys.WriteFileSync(disk, c.file, b, ""); err != nil {
			t.Fatal(err)
		}
		_, status, out, errs := onDisk(bad, "mend --dry-run /data", sector{})
		if status != 0 || !strings.Contains(out, c.want) ||
			strings.Contains(out, "possible  ") != strings.Contains(c.want, "Shop.") {
			t.Errorf("%s: exit status %d\n%s%s", c.file, status, out, errs)
		}
	}
}
