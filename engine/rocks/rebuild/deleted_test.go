package rebuild_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/engine/rocks"
	"github.com/tikv-repair/tikv-repair/scan"
	"github.com/tikv-repair/tikv-repair/tests/fixtures"
	oracle "github.com/tikv-repair/tikv-repair/tests/oracle/rocksdb"
)

// A compaction drops deletions. Its old tables are still there when the MANIFEST is lost, and one
// of them has only records that are deleted by now. They do not come back.
func TestDeletedRecordsStayOut(t *testing.T) {
	fs := fsys.NewOS()
	for _, name := range []string{"single-levels", "single-lz4-ranges"} {
		for _, cf := range []string{scan.CFRaft, scan.CFLock} {
			dir := fixtures.Dir(t, name) + "/data"
			db := dir + "/db"
			oracle.LDBDelete(t, db, scan.CFWrite, []byte("zz")) // writes the logs into tables
			aside := t.TempDir()
			old, err := filepath.Glob(db + "/*.sst")
			must(t, err)
			for _, p := range old {
				must(t, os.Link(p, filepath.Join(aside, filepath.Base(p))))
			}
			oracle.LDBCompact(t, db, cf, 1<<20)
			want := content(t, fs, dir, rocks.ManifestNeeded)
			withoutManifest(t, vfs.Default, db)
			for _, p := range old {
				err := os.Link(filepath.Join(aside, filepath.Base(p)), p)
				if err != nil && !errors.Is(err, os.ErrExist) {
					t.Fatal(err)
				}
			}
			same(t, name+" "+cf+" with all old tables",
				content(t, fs, dir, rocks.ManifestMended), want)
		}
	}
}
