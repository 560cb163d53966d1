package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/journal"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
	"github.com/tikv-repair/tikv-repair/tests/shop"
)

// In a copy by ddrescue, the first sector of a table is zeros, and the identity of the store was
// there. Its regions, earlier undo files or TiKV's log tell the ids.
func TestLostIdentity(t *testing.T) {
	const table, log = "/data/db/000016.sst", "/srv/tikv/single-clean-stop/tikv0.log"
	whole := fixtures.CrashMem(t, shop.Fixture)
	shop.Add(t, whole) // leaves undo files
	s, err := scan.Open(memfs.New(whole), "/data", scan.Options{})
	if err != nil {
		t.Fatal(err)
	}
	id, address := s.Ident, s.Layout.Config.Address
	s.Close()
	write := func(mem *vfs.MemFS, path, text string) {
		t.Helper()
		if err := mem.MkdirAll(mem.PathDir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := fsys.WriteFileSync(memfs.New(mem), path, []byte(text), ""); err != nil {
			t.Fatal(err)
		}
	}
	b, err := fsys.ReadFile(memfs.New(whole), table, fsys.LargeFile)
	if err != nil {
		t.Fatal(err)
	}
	clear(b[:4096])
	write(whole, table, string(b))
	start := func(cluster uint64, address string) string {
		return fmt.Sprintf(`[INFO] [common.rs:326] ["connect to PD cluster"] [cluster_id=%d]
[INFO] [raft_server.rs:197] ["put store to PD"] [store="id: %d address: \"%s\" version: \"8.5.7\""]
`, cluster, id.StoreID, address)
	}
	for _, test := range []struct {
		name string
		add  func(*vfs.MemFS) // nil: the undo files are there
		from string           // "": nothing has the id of the cluster
	}{
		{"backup", nil, "the undo files in /data/tikv-repair/shop"},
		{"log", func(mem *vfs.MemFS) {
			write(mem, log, start(7, address)+start(id.ClusterID, address)+start(8, "10.0.0.9:1"))
		}, "TiKV's log " + log},
		{"older log", func(mem *vfs.MemFS) {
			write(mem, log, "[INFO] nothing\n")
			older := strings.TrimSuffix(log, ".log")
			write(mem, older+"-2026-12-01T00-00-00.000.log", start(7, address))
			write(mem, older+"-2026-12-02T00-00-00.000.log", start(id.ClusterID, address))
		}, "TiKV's log /srv/tikv/single-clean-stop/tikv0-2026-12-02T00-00-00.000.log"},
		{"log of another store", func(mem *vfs.MemFS) { write(mem, log, start(7, "10.0.0.9:1")) },
			""},
	} {
		t.Run(test.name, func(t *testing.T) {
			mem := clone(whole)
			if test.add != nil {
				if err := mem.RemoveAll("/data/" + journal.UndoRoot); err != nil {
					t.Fatal(err)
				}
				test.add(mem)
			}
			line := "mend --other-replicas=lost --yes /data"
			if test.from == "" {
				_, status, out, said := onDisk(mem, "recover --dry-run /data", sector{})
				if status != 1 || !strings.Contains(out, "cluster id is unknown") ||
					!strings.Contains(said, "next: tikv-repair mend --pd PD-DIR /data") {
					t.Errorf("recover: exit status %d\n%s%s", status, out, said)
				}
				line = fmt.Sprintf("%s --cluster-id %d", line, id.ClusterID)
			}
			_, status, out, said := onDisk(mem, line, sector{})
			if status != 0 || !strings.Contains(said, test.from) {
				t.Fatalf("%s: exit status %d\n%s%s", line, status, out, said)
			}
			s, err := scan.Open(memfs.New(mem), "/data", scan.Options{})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			if s.Ident.ClusterID != id.ClusterID || s.Ident.StoreID != id.StoreID {
				t.Errorf("the identity is %+v, want %+v", s.Ident, id)
			}
		})
	}
}
