package replay

import (
	"bytes"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/raftstate"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// The file of an ingest command is found and read, and what is wrong with it is named.
func TestImportedTable(t *testing.T) {
	const dir = "/store1/import/"
	mem := fixtures.Mem(t, "ingest-tail")
	names, err := mem.List(dir)
	if err != nil {
		t.Fatal(err)
	}
	var file raftstate.ImportName
	for _, name := range names {
		if n, ok := raftstate.ParseImportName(name); ok {
			file = n
		}
	}
	m := &raftstate.SST{UUID: file.UUID, CF: file.CF}
	content := fixtures.File(t, "ingest-tail", "store1/import/"+file.String())
	write := func(b []byte) {
		t.Helper()
		f, err := mem.Create(dir+file.String(), vfs.WriteCategoryUnspecified)
		if err == nil {
			// with -race, this file system scrambles what it has taken
			_, err = f.Write(bytes.Clone(b))
		}
		if err != nil || f.Close() != nil {
			t.Fatal(err)
		}
	}
	look := func(want string) {
		t.Helper()
		s := openStore(t, fixtures.Disk(mem), "/store1")
		defer s.Close()
		x, reason, _, err := openImportSST(s, m, ownLog(s, 12).findImportFile)
		if err != nil || (x == nil) != (want != "") || !strings.Contains(reason, want) {
			t.Errorf("%v, %q, %v; want %q", x, reason, err, want)
		}
	}
	// The two families of one writer have the same uuid.
	other := file
	other.CF = scan.CFDefault
	if err := mem.Rename(dir+file.String(), dir+other.String()); err != nil {
		t.Fatal(err)
	}
	look("not in import/")
	write(content)
	look("")
	damaged := bytes.Clone(content)
	damaged[100] ^= 1
	write(damaged)
	look("checksum")
	write(fixtures.File(t, "single-levels", "data/db/"+someTable(t)))
	look("not made to be ingested")
}

func someTable(t *testing.T) string {
	names, err := fixtures.Mem(t, "single-levels").List("/data/db")
	if err != nil {
		t.Fatal(err)
	}
	for _, n := range names {
		if strings.HasSuffix(n, ".sst") {
			return n
		}
	}
	t.Fatal("no table")
	return ""
}
