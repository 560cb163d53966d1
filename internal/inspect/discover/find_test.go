package discover

import (
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// One store for each way to find it: a process, a unit of tiup, a unit with a configuration, and a
// usual place.
func TestFind(t *testing.T) {
	fs := memfs.New(vfs.NewMem())
	write := func(name, text string) {
		t.Helper()
		if err := fs.MkdirAll(fs.PathDir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := fsys.WriteFileSync(fs, name, []byte(text), ""); err != nil {
			t.Fatal(err)
		}
	}
	store := func(dir string) { write(dir+"/db/CURRENT", "MANIFEST-000001\n") }
	for _, dir := range []string{"/disk 1/run", "/disk2/tiup", "/disk3/package", "/data/tikv-4"} {
		store(dir)
	}
	write("/proc/17/cmdline",
		"bin/tikv-server\x00--data-dir\x00/disk 1/run\x00")
	write("/proc/18/cmdline", "vi\x00--data-dir\x00/disk5/other\x00")
	store("/disk5/other")
	write("/etc/systemd/system/tikv-20160.service", "ExecStart=/deploy/scripts/run_tikv.sh\n")
	write("/deploy/scripts/run_tikv.sh",
		"exec bin/tikv-server \\\n    --data-dir \"/disk2/tiup/\" \\\n --config conf/tikv.toml\n")
	write("/lib/systemd/system/tikv.service",
		"ExecStart=/usr/bin/tikv-server --config=/etc/tikv/tikv.toml\n")
	write("/etc/tikv/tikv.toml", "[storage]\ndata-dir = \"/disk3/package\"\n")
	write("/data/tikv-5/README", "no store\n")
	write("/tidb-data/pd-2379/member/wal/0.wal", "")
	write(
		"/data/tikv-4/last_tikv.toml",
		"[pd]\nendpoints = [\"10.0.0.1:2379\", \"10.0.0.2:2379\"]\n",
	)
	write("/disk2/tiup/last_tikv.toml", "[pd]\nendpoints = [\"http://10.0.0.2:2379\"]\n")
	write("/tidb-data/pd-2379/member/wal/0.wal", "/0/members/1f/attributes "+
		`{"name":"pd-1","clientURLs":["http://10.0.0.1:2379"]}`)
	want := Found{Stores: []string{"/data/tikv-4", "/disk 1/run", "/disk2/tiup", "/disk3/package"},
		PDs: []string{"/tidb-data/pd-2379"}, Running: []string{"/disk 1/run"}}
	got := Find(fs)
	clusters := fmt.Sprintf("%+v", got.Clusters)
	got.Clusters = nil
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v\nwant %+v", got, want)
	}
	if len(clusters) == 0 || !strings.Contains(clusters,
		"{Stores:[/data/tikv-4 /disk2/tiup] PDs:[/tidb-data/pd-2379] ") ||
		!strings.Contains(clusters, "{Stores:[/disk 1/run] PDs:[] ") {
		t.Error(clusters)
	}
}
