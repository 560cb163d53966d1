package audit

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A power failure soon after a copy empties the MANIFEST, and empties or takes one of the newest
// SSTs. RocksDB's info log does not name that SST. The raft logs have its rows.
func TestSSTLostWithManifest(t *testing.T) {
	for name, lose := range map[string]func(string) error{
		"empty":   func(path string) error { return os.Truncate(path, 0) },
		"missing": os.Remove,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := fixtures.Dir(t, "v857-levels")
			const dump = "dump --quiet --at 471206504529133578 data"
			rows := want(t, dir, 0, dump)
			must(t, lose(dir+"/data/db/000213.sst"))
			shorten(t, dir+"/data/db/MANIFEST-*", 0)
			want(t, dir, 0, "mend --yes data", "records restored from the raft logs")
			got := want(t, dir, 0, dump)
			for _, table := range []int64{70, 71, 80, 83, 86, 89} {
				if n, before := count(got, table), count(rows, table); n != before {
					t.Errorf("table %d has %d rows, and had %d", table, n, before)
				}
			}
		})
	}
}

// No raft log has the rows of the missing SST. Only the other replicas show which region has lost
// rows.
func TestMissingSSTWithoutATrace(t *testing.T) {
	t.Parallel()
	dir, stores := copies(t, "v857-levels")
	addSST(t, stores[0], 0, end, rows(114, 0, 50))
	addSST(t, stores[1], 0, end, rows(114, 0, 50))
	must(t, os.Remove(addSST(t, stores[2], 0, end, rows(114, 0, 50))))
	shorten(t, dir+"/s3/db/MANIFEST-*", 0)
	want(t, dir, 1, "mend --yes s3", "other-replicas")
	want(t, dir, 0, recoverAll, "Data loss: none", "1 replica deleted")
	wantRows(t, dir, 114, 50, "s1 s2 s3")
}

// The last record of the MANIFEST has added an ingested SST.
func TestManifestLosesAnIngest(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "multi3-ingest")
	const beforeLastRecord = 301
	must(t, os.Truncate(dir+"/store1/db/MANIFEST-000005", beforeLastRecord))
	want(t, dir, 1, "check store1", "unlisted-sst", "300 in table 90")
	want(t, dir, 0, "mend --yes store1")
	dump, _ := run(t, dir, "dump --at "+later+" store1")
	if n := strings.Count(dump, "74800000000000005A5F72"); n != 300 {
		t.Errorf("table 90 has %d rows, want 300", n)
	}

	// store0 was killed within an ingest, which TiKV repeats.
	waiting, err := filepath.Glob(dir + "/store0/import/*.sst")
	must(t, err)
	must(t, os.Link(waiting[0], dir+"/store0/db/000030.sst"))
	if out := want(t, dir, 0, "check store0"); strings.Contains(out, "unlisted-sst") {
		t.Error("check reports the SST of an unfinished ingest")
	}
}
