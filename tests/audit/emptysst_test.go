package audit

import (
	"os"
	"testing"

	"github.com/tikv-repair/tikv-repair/tests/fixtures"
)

// A power failure soon after a copy leaves files of length 0: the MANIFEST, and one of the newest
// SSTs. The raft logs have the rows of that SST, and nothing proves that they have all.
func TestEmptySSTWithoutManifest(t *testing.T) {
	t.Parallel()
	dir := fixtures.Dir(t, "v857-levels")
	const dump = "dump --quiet --at 471206504529133578 data"
	rows := want(t, dir, 0, dump)
	must(t, os.Truncate(dir+"/data/db/000213.sst", 0))
	shorten(t, dir+"/data/db/MANIFEST-*", 0)
	wantNoClaim(t, want(t, dir, 0, "mend --yes data", "possible 6 tables"))
	got, _ := run(t, dir, dump)
	for _, table := range []int64{70, 71, 80, 83, 86, 89} {
		if count(got, table) != count(rows, table) {
			t.Errorf("table %d has %d rows, and had %d", table, count(got, table), count(rows, table))
		}
	}
}
