package etcd

import (
	"reflect"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/tikv-repair/tikv-repair/engine/fsys"
	"github.com/tikv-repair/tikv-repair/tests/memfs"
)

// The last attributes count, the log before the snapshots, also where a block of reading ends. A
// member whose attributes are lost does not get those of the next.
func TestPublished(t *testing.T) {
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
	const wal = "/0/members/1f/attributes\x1a\x33" + `{"name":"pd-1","clientURLs":["http://`
	write("/m/snap/1.snap", `{"Path":"/0/members/2a/attributes","CreatedIndex":3,"Value":`+
		`"{\"name\":\"pd 2\",\"clientURLs\":[\"http://b:1\",\"http://c:1\"]}"},`+
		`{"Path":"/0/members/1f/attributes","Value":"{\"name\":\"old\",\"clientURLs\":[]}"}`)
	write("/m/wal/0.wal", "/0/members/44/attributes, lost "+wal+`a:1"]}`)
	write("/m/wal/1.wal", strings.Repeat("\x00", 1<<20-20)+wal+`a:2"]}`+
		strings.Repeat("\x00", 1<<20)+"/0/members/33/attributes broken")
	want := map[uint64]Attributes{0x1f: {"pd-1", []string{"http://a:2"}},
		0x2a: {"pd 2", []string{"http://b:1", "http://c:1"}}}
	if got := Published(fs, "/m"); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}
