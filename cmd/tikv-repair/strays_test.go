package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// Without region records, the rows are still there. Commands read them, and say that there may be
// too many. Another store that has its region records is the better source.
func TestLostRegionRecords(t *testing.T) {
	const raftTable = "/db/000019.sst"
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	if ok, err := vfs.Clone(mem, mem, "/data", "/old"); !ok || err != nil {
		t.Fatal(ok, err)
	}
	// The other store lacks all write records, too.
	for _, table := range []string{raftTable, "/db/000018.sst"} {
		if err := mem.Remove("/old" + table); err != nil {
			t.Fatal(err)
		}
	}
	times := " --since " + shop.T1.String() + " --until " + shop.T2.String()
	for _, line := range []string{
		"tables", "dump --at " + shop.T3.String(), "history" + times,
		"dump --format csv --table shop.orders --at " + shop.T3.String(),
		"diff --from " + shop.T1.String() + " --to " + shop.T2.String(),
	} {
		_, _, want, _ := onDisk(mem, line+" /data", sector{})
		lost := clone(mem)
		if err := lost.Remove("/data" + raftTable); err != nil {
			t.Fatal(err)
		}
		_, status, got, errs := onDisk(lost, line+" /data", sector{})
		if got != want || status != 2 || !strings.Contains(errs, "had moved to other stores") {
			t.Errorf("%s: exit status %d\n%s\n%s\nwant:\n%s", line, status, errs, got, want)
		}
		want, _, _ = strings.Cut(want, "\nNext\n") // has the arguments
		if _, _, got, errs := onDisk(mem, line+" /old /data", sector{}); !strings.HasPrefix(
			got,
			want,
		) {
			t.Errorf("%s, two stores\n%s\n%s\nwant:\n%s", line, errs, got, want)
		}
	}
}

// Tables whose schema cannot be read are named by their id. diff shows keys instead.
func TestUnreadableSchema(t *testing.T) {
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	times := []any{shop.T1, shop.T2}
	for line, want := range map[string]string{
		"tables /data": "\nunknown.table 9000     3    610B  2026-11-21T05:10:00.000Z  9000\n",
		fmt.Sprintf("history --since %s --until %s /data", times...): "  unknown.table 9000\n",
		fmt.Sprintf("diff --from %s --to %s /data", times...):        "\n~ table 9000 row 1: ",
	} {
		_, status, out, errs := onDisk(mem, line, sector{path: "/data/db/000018.sst"})
		if status != 8 || !strings.Contains(out, want) {
			t.Errorf("%s: exit status %d\n%s\n%s", line, status, errs, out)
		}
	}
}

// Without region records, recover does not say that the rows are lost: they are still there.
func TestRecoverLostRegionRecords(t *testing.T) {
	mem := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, mem)
	if err := mem.Remove("/data/db/000019.sst"); err != nil {
		t.Fatal(err)
	}
	_, status, out, _ := onDisk(mem, "recover --dry-run /data", sector{})
	out = strings.Join(strings.Fields(out), " ")
	if status != 1 || !strings.Contains(out, "but store 1 still holds") ||
		!strings.Contains(out, "They may be old or incomplete next: PD has the ranges") ||
		strings.Contains(out, "next: nothing") {
		t.Errorf("exit status %d\n%s", status, out)
	}
}

// A write-ahead log had the only record of a region. recover takes its range from PD.
func TestRecoverRegionFromPD(t *testing.T) {
	mem := fixtures.Mem(t, "multi5-lost3", fixtures.WithPD())
	hurt(t, mem, "/store0/db/000004.log", func(b []byte) []byte {
		clear(b[:4096])
		return b
	})
	_, _, out, errs := onDisk(mem,
		"recover --failed-stores 1,5,9 --pd /pd --dry-run --verbose /store0 /store1", sector{})
	if !strings.Contains(out, "  16, on store 4: ") ||
		strings.Contains(out, "empty-region") {
		t.Error(out, errs)
	}
}
